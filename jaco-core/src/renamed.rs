//! Deprecated names of public methods, kept for compatibility with earlier releases.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use crate::access::Rights;
use crate::cluster::addresses::Pool;
use crate::cluster::attempts::Attempts;
use crate::cluster::backup::job::Job;
use crate::cluster::backup::schedule::BackupSchedule;
use crate::cluster::consensus::ConsensusStatus;
use crate::cluster::deployment::Deployment;
use crate::cluster::incidents::{Incident, Notifications, NotifiedState, ProblemKind};
use crate::cluster::mesh_pool::MeshPool;
use crate::cluster::state::CertificateStatus;
use crate::cluster::{ClusterState, Command};
use crate::id::ReceiverName;
use crate::images::LocalImage;
use crate::images::pruning::Record;
use crate::images::registries::RegistryCredentials;
use crate::manifest::spec::Content;
use crate::node::containers::pulls::PullFailures;
use crate::notify::Watch;
use crate::scheduler::placement::Occupancy;
use crate::time::Timestamp;
use crate::view::status::ServiceProgress;

impl Attempts {
    /// The former name of [`Self::refund`].
    #[deprecated(note = "renamed to `refund`")]
    pub fn forgive(&mut self, address: IpAddr) {
        self.refund(address);
    }

    /// The former name of [`Self::tracked_addresses`].
    #[deprecated(note = "renamed to `tracked_addresses`")]
    pub fn remembered(&self) -> usize {
        self.tracked_addresses()
    }
}

impl BackupSchedule {
    /// The former name of [`Self::is_overdue`].
    #[deprecated(note = "renamed to `is_overdue`")]
    pub fn is_late(&self, last: Timestamp, now: Timestamp) -> bool {
        self.is_overdue(last, now)
    }
}

impl ClusterState {
    /// The former name of [`Self::certificate_status`].
    #[deprecated(note = "renamed to `certificate_status`")]
    pub fn standing(&self, key_hash: &str, serial: &str) -> CertificateStatus {
        self.certificate_status(key_hash, serial)
    }

    /// The former name of [`Self::visible_to`].
    #[deprecated(note = "renamed to `visible_to`")]
    pub fn seen_with(self: &Arc<Self>, rights: &Rights) -> Arc<Self> {
        self.visible_to(rights)
    }
}

impl Content {
    /// The former name of [`Self::detached`].
    #[deprecated(note = "renamed to `detached`")]
    pub fn apart(size: u64) -> Self {
        Self::detached(size)
    }
}

impl Job {
    /// The former name of [`Self::partial_files`].
    #[deprecated(note = "renamed to `partial_files`")]
    pub fn leftovers<'a>(&self, names: &'a [String]) -> Vec<&'a str> {
        self.partial_files(names)
    }

    /// The former name of [`Self::expired`].
    #[deprecated(note = "renamed to `expired`")]
    pub fn surplus<'a>(&self, names: &'a [String]) -> Vec<&'a str> {
        self.expired(names)
    }
}

impl LocalImage {
    /// The former name of [`Self::has_name`].
    #[deprecated(note = "renamed to `has_name`")]
    pub fn is_called(&self, name: &str) -> bool {
        self.has_name(name)
    }
}

impl MeshPool {
    /// The former name of [`Self::is_disjoint_from`].
    #[deprecated(note = "renamed to `is_disjoint_from`")]
    pub fn is_apart_from(self, pool: Pool) -> bool {
        self.is_disjoint_from(pool)
    }
}

impl Notifications {
    /// The former name of [`Self::undelivered`].
    #[deprecated(note = "renamed to `undelivered`")]
    pub fn owed<'a>(
        &'a self,
        name: &'a ReceiverName,
    ) -> impl Iterator<Item = (u64, &'a Incident, NotifiedState)> {
        self.undelivered(name)
    }
}

impl Occupancy {
    /// The former name of [`Self::select_deployment`].
    #[deprecated(note = "renamed to `select_deployment`")]
    pub fn enter(&mut self, state: &ClusterState, deployment: &Deployment) {
        self.select_deployment(state, deployment);
    }
}

impl ProblemKind {
    /// The former name of [`Self::is_notifiable`].
    #[deprecated(note = "renamed to `is_notifiable`")]
    pub fn is_told(self) -> bool {
        self.is_notifiable()
    }
}

impl PullFailures {
    /// The former name of [`Self::set_credentials`].
    #[deprecated(note = "renamed to `set_credentials`")]
    pub fn pull_with(&mut self, credentials: &RegistryCredentials) {
        self.set_credentials(credentials);
    }
}

impl Record {
    /// The former name of [`Self::observe`].
    #[deprecated(note = "renamed to `observe`")]
    pub fn look(&mut self, images: &[LocalImage], wanted: &BTreeSet<String>, now: Timestamp) {
        self.observe(images, wanted, now);
    }
}

impl ServiceProgress {
    /// The former name of [`Self::is_converged`].
    #[deprecated(note = "renamed to `is_converged`")]
    pub fn is_steady(&self) -> bool {
        self.is_converged()
    }
}

impl Watch {
    /// The former name of [`Self::check`].
    #[deprecated(note = "renamed to `check`")]
    pub fn look(
        &mut self,
        state: &ClusterState,
        consensus: &ConsensusStatus,
        now: Timestamp,
    ) -> Option<Command> {
        self.check(state, consensus, now)
    }
}
