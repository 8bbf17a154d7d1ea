//! The daemon's implementation of the API. Each submodule implements all or part of a trait from
//! `jaco_core::ports::control_plane`.

mod active_member;
mod admission;
mod cluster;
mod deployments;
mod images;
mod notify;
mod one_off;
mod snapshots;
mod state;
mod volumes;

use std::sync::{Arc, OnceLock, Weak};

use anyhow::Context;
use jaco_core::cluster::attempts::Attempts;
use jaco_core::error::{Error, ErrorCode};
use parking_lot::{Mutex, RwLock};

use super::address::Endpoints;
use super::config::Config;
use super::identity::{self, Identity};
use super::supervisor::{Supervisor, without_deadline};
use super::wiring::{self, MemberStorage};
use super::{drive, exit};
use active_member::ActiveMember;

/// The daemon's top-level state, before and after it joins a cluster.
pub(super) struct Daemon {
    config: Arc<Config>,
    supervisor: Arc<Supervisor>,
    membership: RwLock<Option<Arc<ActiveMember>>>,
    /// Held while creating or joining a cluster, so that only one attempt runs at a time.
    changing: tokio::sync::Mutex<()>,
    /// Failed join attempts, tracked for rate limiting.
    attempts: Mutex<Attempts>,
    /// Held while admitting a host, so that hosts are admitted one at a time.
    admitting: tokio::sync::Mutex<()>,
    /// Set once the one-off containers abandoned by the previous daemon process have been ended.
    abandoned: tokio::sync::OnceCell<()>,
    /// The error that all calls return while this member's disk is full.
    stalled: OnceLock<Error>,
    /// A weak reference to `self`, for tasks that outlive a call.
    this: Weak<Self>,
}

impl Daemon {
    /// Creates a daemon that is not yet a member.
    pub(super) fn new(config: Arc<Config>, supervisor: Arc<Supervisor>) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            config,
            supervisor,
            membership: RwLock::new(None),
            changing: tokio::sync::Mutex::new(()),
            attempts: Mutex::default(),
            admitting: tokio::sync::Mutex::new(()),
            abandoned: tokio::sync::OnceCell::new(),
            stalled: OnceLock::new(),
            this: Weak::clone(this),
        })
    }

    pub(super) fn membership(&self) -> Option<Arc<ActiveMember>> {
        self.membership.read().clone()
    }

    /// Rejects all future calls with `reason`.
    pub(super) fn refuse_all_calls(&self, reason: Error) {
        let _ = self.stalled.set(reason);
    }

    fn require_member(&self) -> Result<Arc<ActiveMember>, Error> {
        self.require_not_stalled()?;
        self.membership().ok_or_else(|| {
            let message = "this node is not part of a cluster yet";
            Error::new(ErrorCode::ClusterUninitialized, message)
        })
    }

    /// Starts all services and drivers of a member.
    pub(super) async fn activate(
        &self,
        identity: Identity,
        storage: MemberStorage,
    ) -> anyhow::Result<()> {
        let endpoints = Endpoints::restore(&self.config, identity.address).await?;
        let node = wiring::node_components(&self.config, &identity, &storage.link)?;
        let daemon = self.this.upgrade().context("the daemon is stopping")?;
        let (supervisor, local) = (&self.supervisor, Arc::clone(&node.api));
        wiring::serve_remote(
            supervisor,
            &endpoints,
            &storage,
            local,
            Arc::clone(&daemon) as _,
        )
        .await?;
        wiring::serve_metrics(supervisor, &self.config, &storage);
        identity::publish_ca(&self.config, &identity);
        drive::start(supervisor, &node, &storage);
        supervisor.spawn_forever("raft", exit::when_log_fails(storage.log()));
        let teardown = exit::Teardown {
            supervisor: Arc::clone(supervisor),
            runtime: Arc::clone(&node.runtime),
            bridges: Arc::clone(&node.bridges),
            firewall: Arc::clone(&node.firewall),
            mesh: Arc::clone(&node.mesh),
            keys: Arc::clone(&storage.keys),
            repositories: Arc::clone(&node.repositories),
        };
        let removed = exit::when_removed(node.member.clone(), storage.log(), teardown);
        *self.membership.write() = Some(Arc::new(ActiveMember::new(node, storage)));
        supervisor.spawn_forever("removal", removed);
        // This task has no deadline because it must wait for a leader.
        supervisor.spawn_task(
            "one_off_recovery",
            "",
            without_deadline(daemon.end_abandoned_with_retry()),
        );
        Ok(())
    }

    fn require_not_stalled(&self) -> Result<(), Error> {
        self.stalled
            .get()
            .map_or(Ok(()), |error| Err(error.clone()))
    }

    fn require_non_member(&self) -> Result<(), Error> {
        self.require_not_stalled()?;
        if self.membership().is_some() {
            let message = "this node is already part of a cluster";
            return Err(Error::new(ErrorCode::ClusterAlreadyInitialized, message));
        }
        identity::refuse_go_state(&self.config)
    }
}
