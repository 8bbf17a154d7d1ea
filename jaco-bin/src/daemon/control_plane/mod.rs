//! The daemon as its API sees it. Each file implements one of the traits of
//! `jaco_core::ports::control_plane`, or a part of it.

mod active_member;
mod admission;
mod cluster;
mod deployments;
mod images;
mod notify;
mod one_off;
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

/// One daemon, whether it is a member or not.
pub(super) struct Daemon {
    config: Arc<Config>,
    supervisor: Arc<Supervisor>,
    membership: RwLock<Option<Arc<ActiveMember>>>,
    /// Held while a cluster is formed or joined, so that only one such attempt runs.
    changing: tokio::sync::Mutex<()>,
    /// Failed attempts to join.
    attempts: Mutex<Attempts>,
    /// Held while a host is admitted: one after the other.
    admitting: tokio::sync::Mutex<()>,
    /// Set once the one-off containers of its time before this start are ended.
    abandoned: tokio::sync::OnceCell<()>,
    /// Why this member does not take part, while its disk is full.
    stalled: OnceLock<Error>,
    /// Itself, for tasks that outlive a call.
    this: Weak<Self>,
}

impl Daemon {
    /// A daemon that is not a member yet.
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

    /// Refuses every call from now on, with this reason.
    pub(super) fn stall(&self, reason: Error) {
        let _ = self.stalled.set(reason);
    }

    fn member_or_refuse(&self) -> Result<Arc<ActiveMember>, Error> {
        self.refuse_stalled()?;
        self.membership().ok_or_else(|| {
            let message = "this node is not part of a cluster yet";
            Error::new(ErrorCode::ClusterUninitialized, message)
        })
    }

    /// Starts everything that a member does.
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
            runtime: Arc::clone(&node.runtime),
            bridges: Arc::clone(&node.bridges),
            firewall: Arc::clone(&node.firewall),
            keys: Arc::clone(&storage.keys),
        };
        let removed = exit::when_removed(node.member.clone(), storage.log(), teardown);
        *self.membership.write() = Some(Arc::new(ActiveMember::new(node, storage)));
        supervisor.spawn_forever("removal", removed);
        // It waits for a leader.
        supervisor.spawn_task(
            "one_off_recovery",
            "",
            without_deadline(daemon.end_abandoned_at_last()),
        );
        Ok(())
    }

    fn refuse_stalled(&self) -> Result<(), Error> {
        self.stalled
            .get()
            .map_or(Ok(()), |error| Err(error.clone()))
    }

    fn refuse_member(&self) -> Result<(), Error> {
        self.refuse_stalled()?;
        if self.membership().is_some() {
            let message = "this node is part of a cluster already";
            return Err(Error::new(ErrorCode::ClusterAlreadyInitialized, message));
        }
        identity::refuse_go_state(&self.config)
    }
}
