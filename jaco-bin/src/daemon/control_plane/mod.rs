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
use super::member::Member;
use super::wiring::{self, MemberServices};
use super::{drive, exit};
use active_member::ActiveMember;

/// One daemon, whether it is a member or not.
pub(super) struct Daemon {
    config: Arc<Config>,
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
    pub(super) fn new(config: Arc<Config>) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            config,
            membership: RwLock::new(None),
            changing: tokio::sync::Mutex::new(()),
            attempts: Mutex::default(),
            admitting: tokio::sync::Mutex::new(()),
            abandoned: tokio::sync::OnceCell::new(),
            stalled: OnceLock::new(),
            this: Weak::clone(this),
        })
    }

    fn membership(&self) -> Option<Arc<ActiveMember>> {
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

    /// The member, for the life cycle.
    pub(super) fn member(&self) -> Option<Arc<Member>> {
        self.membership()
            .map(|membership| Arc::clone(&membership.member))
    }

    /// Starts everything that a member does.
    pub(super) async fn activate(
        &self,
        identity: Identity,
        services: MemberServices,
    ) -> anyhow::Result<()> {
        let endpoints = Endpoints::restore(&self.config, identity.address).await?;
        let member = wiring::member(&self.config, &identity, &services.link())?;
        let daemon = self.this.upgrade().context("the daemon is stopping")?;
        let checks = wiring::checks(&member);
        let served = Arc::clone(&checks);
        wiring::serve_remote(&endpoints, &services, &member, served, daemon).await?;
        wiring::serve_metrics(&self.config, &services);
        identity::publish_ca(&self.config, &identity);
        drive::start(&member, &services);
        tokio::spawn(exit::when_log_fails(Arc::clone(&services.consensus)));
        let removed = exit::when_removed(
            Arc::clone(&member),
            Arc::clone(&services.consensus),
            Arc::clone(&services.keys),
        );
        let membership = Arc::new(ActiveMember {
            services,
            member,
            checks,
        });
        *self.membership.write() = Some(membership);
        if let Some(daemon) = self.this.upgrade() {
            tokio::spawn(daemon.end_abandoned_at_last());
        }
        tokio::spawn(removed);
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
