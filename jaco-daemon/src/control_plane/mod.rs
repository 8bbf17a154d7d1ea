//! The daemon's implementation of the API. Each submodule implements all or part of a trait from
//! `jaco_core::ports::control_plane`.

mod active_member;
mod admission;
mod cluster;
mod cluster_restore;
mod deployments;
mod images;
mod layer_pushes;
mod notify;
mod one_off;
mod rehearsals;
mod restores;
mod snapshots;
mod state;
mod volumes;

use std::sync::{Arc, OnceLock, Weak};

use active_member::ActiveMember;
use anyhow::Context;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::members::attempts::Attempts;
use parking_lot::{Mutex, RwLock};

use crate::address::Endpoints;
use crate::components::NodeComponents;
use crate::config::Config;
use crate::identity::{self, Identity};
use crate::ports::{DaemonPorts, MemberApis};
use crate::services::local_node::LocalStorage;
use crate::storage::MemberStorage;
use crate::supervisor::{StopReason, Supervisor, without_deadline};
use crate::{drive, relocation, removal};

/// The API of this daemon, before and after it joins a cluster.
pub(crate) struct LocalControlPlane {
    config: Arc<Config>,
    ports: DaemonPorts,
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

impl LocalControlPlane {
    /// Creates a daemon that is not yet a member.
    pub(crate) fn new(
        ports: DaemonPorts,
        config: Arc<Config>,
        supervisor: Arc<Supervisor>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            config,
            ports,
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

    pub(crate) fn membership(&self) -> Option<Arc<ActiveMember>> {
        self.membership.read().clone()
    }

    /// Rejects all future calls with `reason`.
    pub(crate) fn refuse_all_calls(&self, reason: Error) {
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
    pub(crate) async fn activate(
        &self,
        identity: Identity,
        storage: MemberStorage,
    ) -> anyhow::Result<()> {
        let is_only_member = storage.log.snapshot().nodes.len() == 1;
        let endpoints = Endpoints::restore(
            &self.config,
            &*self.ports.host,
            identity.address,
            is_only_member,
        )
        .await?;
        let node = NodeComponents::new(
            &self.ports,
            &self.config,
            &identity,
            &storage.link,
            Some(&storage.backups.media),
        )?;
        let daemon = self.this.upgrade().context("the daemon is stopping")?;
        let supervisor = &self.supervisor;

        let apis = MemberApis {
            api_address: endpoints.listen,
            cluster_address: endpoints.cluster,
            control_plane: Arc::clone(&daemon) as _,
            node: Arc::clone(&node.api),
            storage: Arc::new(LocalStorage {
                blobs: Arc::clone(&storage.blobs),
                keys: Arc::clone(&storage.keys),
            }),
        };
        storage.server.serve(supervisor, apis).await?;
        identity::publish_ca(&*self.ports.files, &self.config, &identity);
        drive::start(
            supervisor,
            &node,
            &storage,
            &self.ports,
            Arc::clone(&daemon) as _,
        );

        let announcement = relocation::announce(Arc::clone(&storage.keys), endpoints);
        supervisor.spawn_task("address_change", "", without_deadline(announcement));

        // A member must not run with a state that has stopped following the log.
        let log = Arc::clone(&storage.log);
        supervisor.stop_after("raft", StopReason::LogFailed, async move {
            let reason = log.ended().await;
            tracing::error!(subsystem = "raft", reason, "raft storage failed; exiting");
        });

        let teardown = removal::Teardown {
            supervisor: Arc::clone(supervisor),
            signals: Arc::clone(&node.signals),
            runtime: Arc::clone(&node.ports.containers.runtime),
            bridges: Arc::clone(&node.bridges),
            firewall: Arc::clone(&node.ports.network.firewall),
            mesh: Arc::clone(&node.ports.network.mesh),
            keys: Arc::clone(&storage.keys),
            repositories: Arc::clone(&node.repositories),
        };
        let removed = removal::when_removed(
            node.member.clone(),
            identity.member,
            Arc::clone(&storage.log),
            teardown,
        );
        *self.membership.write() = Some(Arc::new(ActiveMember::new(node, storage)));
        supervisor.stop_after("removal", StopReason::Removed, removed);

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

        identity::refuse_go_state(&*self.ports.files, &self.config)
    }
}
