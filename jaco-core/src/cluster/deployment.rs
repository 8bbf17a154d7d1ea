//! Deployments: their revisions, rollouts and replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use imbl::OrdMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::failed_run::FailedRun;
use super::image_updates::TagRecords;
use super::migrations::MigratedData;
use super::one_off::OneOff;
use super::page_check::PageCheck;
use super::releases::ReleaseRecord;
pub(crate) use super::replica::{AWAITED_VOLUME, EXIT_CODE, SILENT_PORTS};
pub use super::replica::{
    Cause, CauseKind, Observation, Phase, RESET_FAILURES_AFTER, Replacement, Replica, ReplicaState,
    Restarts,
};
pub use super::revision_cause::RevisionCause;
use super::rollout::Rollout;
use super::rows::rows;
use super::sync_pair::SyncPair;
use super::update::UpdateRecord;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity, NodeName, ReplicaId, ServiceName};
use crate::manifest::Bundle;
use crate::manifest::host_access::Granted;
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};
use crate::time::Timestamp;
use crate::trace::TraceParent;

/// Number of revisions kept for `jaco history` and `jaco rollback`.
pub const KEPT_REVISIONS: usize = 10;

/// The treatment of requests while a deployment is under maintenance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    /// The text for clients, or empty for the default.
    pub message: String,
    /// Maximum time for which a request waits for the maintenance to end.
    pub hold: Option<Duration>,
}

/// The reservation of a deployment's releases by one identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeployLock {
    pub(crate) holder: Identity,
    pub(crate) message: String,
    pub(crate) since: Timestamp,
}

impl fmt::Display for DeployLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "locked by {} since {}: {}",
            self.holder, self.since, self.message
        )
    }
}

/// The wait of a deployment's requests during a volume move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MoveHold {
    /// The services that answered before the move, and must do so again.
    pub(crate) services: BTreeSet<ServiceName>,
    pub(crate) since: Timestamp,
    /// The time at which it ends anyway, once the move is over.
    pub(crate) until: Option<Timestamp>,
}

/// The replicated state of a deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    pub name: DeploymentName,
    /// The number of the revision that should run.
    pub current: u64,
    /// The newest [`KEPT_REVISIONS`] revisions, plus the latest releases and any revision that a
    /// replica still runs.
    pub revisions: OrdMap<u64, Arc<Revision>>,
    /// Set by `jaco delete`. The record is removed after the last replica.
    pub deleting: bool,
    /// The last replica number used by each service. Replicas of a global service have no number,
    /// so this holds the highest generation of its removed replicas. Never decreases.
    pub counters: BTreeMap<ServiceName, u64>,
    /// The last healthy revision: the newest whose replicas all ran, or whose rollouts completed. A
    /// failed rollout returns to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ran_whole: Option<u64>,
    /// The migrations that its data has had.
    #[serde(default)]
    pub migrated: MigratedData,
    /// The latest rollout of each service whose spec changed.
    pub rollouts: BTreeMap<ServiceName, Rollout>,
    /// The time at which each service was last held at its minimum replica count.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub held: BTreeMap<ServiceName, Timestamp>,
    /// One-off containers, by the synthetic service name under which they are placed.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub one_offs: OrdMap<ServiceName, Arc<OneOff>>,
    /// The number of the latest one-off container.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub last_one_off: u64,
    /// For each scheduled service, the time up to which its runs have been started.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub scheduled: BTreeMap<ServiceName, Timestamp>,
    /// The plan basis: the index of the last entry, other than a plan, that changed this
    /// deployment. Plans based on an older state are stale.
    #[serde(default)]
    pub ground: u64,
    /// Set while the routes are closed by `jaco maintenance on`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<Maintenance>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lock: Option<DeployLock>,
    /// Set while requests wait for the services that a volume move has interrupted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) move_hold: Option<MoveHold>,
    /// Set after going back, until the front pages of its routes have answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) page_check: Option<PageCheck>,
    /// The most recently failed containers, with their last log lines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_runs: Vec<Arc<FailedRun>>,
    /// The containers outside JACO that can write to the originals of its data, by node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) old_writers: BTreeMap<NodeName, BTreeSet<String>>,
    /// All replicas, including those that are draining or stopping.
    pub replicas: OrdMap<ReplicaId, Arc<Replica>>,
    /// The containers that `jaco stop` or `jaco restart` keeps for the next replicas.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub kept_containers: OrdMap<ReplicaId, KeptContainer>,
    /// The synchronous standbys of its databases, by the Docker name of their volume.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub sync_pairs: OrdMap<String, SyncPair>,
}

/// A container that stays on its node when its replica stops.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptContainer {
    pub replica: Arc<Replica>,
    /// The origin of the replica, from which the container has its host name.
    pub(crate) origin: u64,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // serde passes a reference
fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// An applied version of a deployment's manifests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// The revision number, starting at 1 in each deployment.
    pub number: u64,
    /// The time at which the revision was applied.
    pub at: Timestamp,
    /// The identity that applied it.
    pub identity: Identity,
    pub cause: RevisionCause,
    /// The resolved manifests as they were sent.
    pub bundle: Arc<Bundle>,
    /// The parsed manifests, with any later scaling applied.
    pub spec: Arc<DeploymentSpec>,
    /// The rights of the caller that applied it.
    #[serde(default)]
    pub granted: Granted,
    /// The trace context of the API call that created it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<TraceParent>,
    pub(crate) release: ReleaseRecord,
    pub(crate) update: UpdateRecord,
    pub(crate) tags: TagRecords,
}

rows!(Deployment {
    values: [
        name,
        current,
        deleting,
        counters,
        ran_whole,
        migrated,
        rollouts,
        held,
        last_one_off,
        scheduled,
        ground,
        maintenance,
        lock,
        move_hold,
        page_check,
        failed_runs,
        old_writers
    ],
    tables: [one_offs, kept_containers, sync_pairs],
    nested: [revisions, replicas],
});

rows!(Revision {
    values: [
        number, at, identity, cause, bundle, spec, granted, trace, release, update, tags
    ],
});

impl Deployment {
    /// Returns the current revision.
    pub fn revision(&self) -> &Arc<Revision> {
        self.revisions
            .get(&self.current)
            .expect("the current revision is never pruned")
    }

    /// Changes a revision, if it is still kept.
    pub(crate) fn change_revision(&mut self, number: u64, change: impl FnOnce(&mut Revision)) {
        if let Some(revision) = self.revisions.get_mut(&number) {
            change(Arc::make_mut(revision));
        }
    }

    /// Returns the spec of the current revision.
    pub fn spec(&self) -> &Arc<DeploymentSpec> {
        &self.revision().spec
    }

    /// Returns the spec of the revision that a replica was created from.
    pub fn spec_of(&self, replica: &Replica) -> &Arc<DeploymentSpec> {
        let own = self.revisions.get(&replica.revision);
        &own.unwrap_or_else(|| self.revision()).spec
    }

    /// Returns the service spec that a replica was created from.
    pub fn service_of(&self, replica: &Replica) -> Option<&ServiceSpec> {
        if let Some(one_off) = self.one_offs.get(&replica.service) {
            return Some(&one_off.spec);
        }
        self.revisions
            .get(&replica.revision)?
            .spec
            .services
            .get(&replica.service)
    }

    /// Returns the revisions that can run without further user action: the current one, those of
    /// existing replicas, and those that a failed rollout would return to.
    pub(crate) fn active_revisions(&self) -> impl Iterator<Item = &Arc<Revision>> {
        let mut numbers = BTreeSet::from([self.current]);
        numbers.extend(self.replicas_and_standbys().map(|replica| replica.revision));
        let moving = self.rollouts.values().filter(|rollout| rollout.is_moving());
        numbers.extend(moving.map(|rollout| rollout.from));
        numbers
            .into_iter()
            .filter_map(|number| self.revisions.get(&number))
    }

    /// Returns the spec and revision number for the next replica of a service.
    pub fn next(&self, service: &ServiceName) -> Option<(&ServiceSpec, u64)> {
        match self.one_offs.get(service) {
            Some(one_off) => Some((&one_off.spec, one_off.revision)),
            None => Some((self.spec().services.get(service)?, self.current)),
        }
    }

    /// Returns true while a rollout of `service` is in progress.
    pub(crate) fn is_rolling_out(&self, service: &ServiceName) -> bool {
        self.rollouts.get(service).is_some_and(Rollout::is_moving)
    }

    /// Returns true while a failed update is being reverted.
    pub(crate) fn is_rolling_back(&self) -> bool {
        self.rollouts
            .values()
            .any(|rollout| rollout.is_moving() && rollout.is_rollback)
    }

    /// Returns the check of the front pages, unless that waits for a stopped service.
    pub(crate) fn open_page_check(&self) -> Option<&PageCheck> {
        self.page_check.as_ref().filter(|check| !check.is_deferred)
    }

    /// Returns true for a replica that has run in the last healthy revision, and is to be replaced.
    pub(crate) fn is_proven(&self, replica: &Replica) -> bool {
        Some(replica.revision) <= self.ran_whole && replica.revision != self.current
    }

    /// Returns the revision before the current one, if it is still kept.
    pub fn previous(&self) -> Option<u64> {
        self.revisions
            .keys()
            .rev()
            .copied()
            .find(|number| *number < self.current)
    }

    /// Returns true if the current revision is a rollback.
    pub fn is_rolled_back(&self) -> bool {
        self.revision().is_rollback()
    }

    /// Updates `scheduled` for a new revision. A new or changed schedule starts at `now`.
    pub(crate) fn reschedule(&mut self, spec: &DeploymentSpec, now: Timestamp) {
        let old = self.revisions.get(&(self.current - 1));
        let scheduled = spec.services.iter().filter_map(|(name, service)| {
            let schedule = service.schedule.as_ref()?;
            let before = old.and_then(|old| old.spec.services.get(name));
            let is_same = before.is_some_and(|before| before.schedule.as_ref() == Some(schedule));
            let begun = self.scheduled.get(name).filter(|_| is_same);
            Some((name.clone(), begun.copied().unwrap_or(now)))
        });
        self.scheduled = scheduled.collect();
    }

    /// Returns the scheduled runs of a service, including finished ones that are still kept.
    pub fn runs_of<'a>(
        &'a self,
        service: &'a ServiceName,
    ) -> impl Iterator<Item = &'a Arc<OneOff>> {
        // Their keys start with the service name and a reserved separator, so they are adjacent.
        let own = self.one_offs.range(service.one_off(0)..);
        let own = own.take_while(|(name, _)| name.base() == *service);
        own.map(|(_, one_off)| one_off)
            .filter(|one_off| !one_off.is_manual())
    }

    /// Returns true once a run's process has exited, or its record is gone.
    pub(crate) fn has_run_ended(&self, run: &OneOff) -> bool {
        let replica = self.replicas.get(&run.replica);
        run.is_placed && replica.is_none_or(|replica| replica.has_ended())
    }

    /// Returns true if the output of `replica` belongs in the logs of `service`.
    pub fn has_log_of(&self, service: &ServiceName, replica: &Replica) -> bool {
        let run = self.one_offs.get(&replica.service);

        replica.service == *service
            || run.is_some_and(|run| run.attendant.is_none() && replica.service.base() == *service)
    }

    /// Returns the containers of the synchronous standbys.
    pub fn standbys(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.sync_pairs
            .values()
            .filter_map(|pair| pair.replica.as_ref())
    }

    /// Returns all that has a node, addresses and a revision.
    pub fn replicas_and_standbys(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.replicas.values().chain(self.standbys())
    }

    /// Returns the replicas of a service.
    pub fn replicas_of<'a>(
        &'a self,
        service: &'a ServiceName,
    ) -> impl Iterator<Item = &'a Arc<Replica>> {
        self.replicas
            .values()
            .filter(move |replica| replica.service == *service)
    }
}

impl Revision {
    /// Returns true if the revision may bring a new version, unlike a scale, restart or rollback.
    pub(crate) fn is_update(&self) -> bool {
        matches!(
            self.cause,
            RevisionCause::Apply | RevisionCause::ImageUpdate
        )
    }

    pub(super) fn is_rollback(&self) -> bool {
        matches!(self.cause, RevisionCause::Rollback(_))
    }

    /// Returns the trace of the apply if it is recent enough to attribute new containers to it.
    pub(crate) fn recent_trace(&self, now: Timestamp) -> Option<&TraceParent> {
        const TRACED_FOR: std::time::Duration = std::time::Duration::from_secs(3600);
        self.trace
            .as_ref()
            .filter(|_| now.since(self.at) < TRACED_FOR)
    }
}

/// Returns the error for an unknown service, listing the services of the deployment.
pub fn service_not_found(spec: &DeploymentSpec, service: &ServiceName) -> Error {
    let declared: Vec<&str> = spec.services.keys().map(ServiceName::as_str).collect();
    let message = format!("deployment \"{}\" has no service \"{service}\"", spec.name);
    Error::new(ErrorCode::ServiceNotFound, message).with("services", declared.join(", "))
}
