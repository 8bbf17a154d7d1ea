//! The invariants. They watch the log and the hosts, and share no code with the planner.

mod copies;
pub(crate) mod data;
pub(crate) mod floating;
mod hooks;
mod jobs;
mod placement;
pub(crate) mod records;
mod rollouts;
pub(crate) mod rule;
pub(crate) mod services;
pub(crate) mod traffic;
mod writes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::volume_copies::TransferKind;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::ports::container_runtime::ContainerRequest;
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use self::data::DataHistory;
use self::floating::FloatingLink;
use self::hooks::HookHistory;
use self::jobs::Jobs;
use self::records::ProviderRecords;
use self::rule::{Broken, Commit};
use self::traffic::ResolvedAddresses;
use self::writes::WriteHistory;
use crate::fakes::FakeFileSystem;
use crate::sim::world::host::SimHost;

/// The history that the checks keep, and their verdict.
#[derive(Default)]
pub(crate) struct Checks {
    hosts: Vec<Arc<SimHost>>,
    watches_log: bool,
    /// The files of the store for backups.
    pub(crate) store: Arc<FakeFileSystem>,
    pub(crate) data: Mutex<DataHistory>,
    pub(crate) addresses: Mutex<ResolvedAddresses>,
    pub(crate) writes: Mutex<WriteHistory>,
    /// `None` in a run without a floating address.
    pub(crate) floating: Mutex<Option<FloatingLink>>,
    pub(crate) records: Mutex<ProviderRecords>,
    jobs: Mutex<Jobs>,
    pub(crate) hooks: Mutex<HookHistory>,
    /// The number of times that each notable event has happened.
    pub(crate) counts: Mutex<BTreeMap<&'static str, u64>>,
    /// The first violation, which ends the run.
    pub(crate) failure: SetOnce<Broken>,
}

impl Checks {
    pub(crate) fn new(hosts: Vec<Arc<SimHost>>, watches_log: bool) -> Self {
        Self {
            hosts,
            watches_log,
            ..Self::default()
        }
    }

    /// Ends the run if a check has failed.
    pub(crate) fn require(&self, result: Result<(), Broken>) {
        if let Err(broken) = result {
            let _ = self.failure.set(broken);
        }
    }

    pub(crate) fn count(&self, event: &'static str) {
        *self.counts.lock().entry(event).or_default() += 1;
    }

    pub(crate) fn after_commit(&self, commit: &Commit<'_>) {
        tracing::debug!(
            index = commit.after.index,
            rejected = commit.applied.as_ref().err().map(|error| &error.message),
            "committed {:.900}",
            serde_json::json!(commit.proposal.command.plain()).to_string()
        );
        if self.watches_log && commit.applied.is_ok() {
            self.require(self.check_commit(commit));
        }
    }

    pub(crate) fn after_start(&self, state: &ClusterState, container: &ContainerRequest) {
        self.count("containers");
        self.require(self.hooks.lock().check_start(container));
        self.require(self.jobs.lock().check_start(state, container));
        self.require(self.addresses.lock().check_start(container));
    }

    /// Checks the data in a container's volumes, and writes the next.
    pub(crate) fn write_data(&self, host: &Arc<SimHost>, id: &str, container: &ContainerRequest) {
        self.require(
            self.data
                .lock()
                .write(host, id, container, self.clock_error()),
        );
    }

    fn check_commit(&self, commit: &Commit<'_>) -> Result<(), Broken> {
        let Commit { before, after, .. } = *commit;
        let mut data = self.data.lock();
        for kind in data.note(commit) {
            self.count(match kind {
                TransferKind::Move => "moves",
                TransferKind::Promotion => "promotions",
                TransferKind::Restore => "restores",
            });
        }

        copies::check(after, &self.hosts, &self.store, &data)?;
        placement::check(after)?;
        if matches!(commit.proposal.command, Command::Schedule { .. }) {
            rollouts::check_floor(before, after)?;
            rollouts::check_stops(before, after, &self.hosts)?;
        }
        self.jobs.lock().check(commit)?;
        self.writes.lock().check(commit, &self.hosts)
    }

    fn clock_error(&self) -> Duration {
        self.hosts
            .iter()
            .map(|host| host.clock.largest_error())
            .max()
            .unwrap_or_default()
    }
}
