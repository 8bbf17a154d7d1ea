//! Deployments: their revisions, rollouts and replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::failed_run::FailedRun;
use super::one_off::OneOff;
pub(crate) use super::replica::{AWAITED_VOLUME, SILENT_PORTS};
pub use super::replica::{
    Cause, FORGIVEN_AFTER, Observation, Phase, Replacement, Replica, ReplicaState, Restarts,
};
use super::rollout::Rollout;
use crate::id::{DeploymentName, Identity, ReplicaId, ServiceName};
use crate::manifest::Bundle;
use crate::manifest::host_access::Granted;
use crate::manifest::spec::{DeploymentSpec, ServiceSpec};
use crate::time::Timestamp;
use crate::trace::TraceParent;

/// How the cause of a revision begins that goes back to another.
pub(super) const ROLLBACK: &str = "rollback to ";

/// How many revisions are kept for `history` and `rollback` (spec 09).
pub const KEPT_REVISIONS: usize = 10;

/// One deployment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Deployment {
    /// Its name.
    pub name: DeploymentName,
    /// The revision that should run.
    pub current: u64,
    /// The newest [`KEPT_REVISIONS`], and any older one that a replica still runs.
    pub revisions: OrdMap<u64, Arc<Revision>>,
    /// Set by `delete`; the record goes when the last replica is gone.
    pub deleting: bool,
    /// The last replica number used, per service. For a global service, whose replicas have no
    /// number, the last generation of the ones that are gone. Never decreases.
    pub counters: BTreeMap<ServiceName, u64>,
    /// The newest revision that has run completely: a failed rollout returns to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ran_whole: Option<u64>,
    /// The latest rollout of each service whose spec changed.
    pub rollouts: BTreeMap<ServiceName, Rollout>,
    /// When each service was last held at its floor.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub held: BTreeMap<ServiceName, Timestamp>,
    /// One-off containers, by the service names that they are placed under.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub one_offs: OrdMap<ServiceName, Arc<OneOff>>,
    /// The number of the latest one.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub last_one_off: u64,
    /// The services that have a schedule, and until when their runs were begun.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub scheduled: BTreeMap<ServiceName, Timestamp>,
    /// Index of the newest entry, other than a plan, that changed it: plans based on an older state
    /// are void.
    #[serde(default)]
    pub ground: u64,
    /// The latest containers that failed, with the end of their logs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_runs: Vec<Arc<FailedRun>>,
    /// Replicas that should exist, including those on their way out.
    pub replicas: OrdMap<ReplicaId, Arc<Replica>>,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // as serde calls it
fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// One applied pair of manifests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Revision {
    /// Counts from 1 within the deployment.
    pub number: u64,
    /// When it was applied.
    pub at: Timestamp,
    /// By whom.
    pub identity: Identity,
    /// What the command was: `apply`, `rollback to 3`, `scale web=5`, `restart web`.
    pub cause: String,
    /// The resolved manifests as they were sent.
    pub bundle: Arc<Bundle>,
    /// What they mean, with later scaling applied.
    pub spec: Arc<DeploymentSpec>,
    /// The rights of whoever applied it.
    #[serde(default)]
    pub granted: Granted,
    /// The call that made it, in a distributed trace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<TraceParent>,
}

impl Deployment {
    /// The revision that should run.
    pub fn revision(&self) -> &Arc<Revision> {
        self.revisions
            .get(&self.current)
            .expect("the current revision is never pruned")
    }

    /// What should run now.
    pub fn spec(&self) -> &Arc<DeploymentSpec> {
        &self.revision().spec
    }

    /// The manifests that a replica was made from.
    pub fn spec_of(&self, replica: &Replica) -> &Arc<DeploymentSpec> {
        let own = self.revisions.get(&replica.revision);
        &own.unwrap_or_else(|| self.revision()).spec
    }

    /// What a replica's container is, by the revision that it was made from.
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

    /// Returns the revisions that can run without another command of a caller: the current one,
    /// those of replicas, and those that a failed rollout would return to.
    pub(crate) fn active_revisions(&self) -> impl Iterator<Item = &Arc<Revision>> {
        let mut numbers = BTreeSet::from([self.current]);
        numbers.extend(self.replicas.values().map(|replica| replica.revision));
        let moving = self.rollouts.values().filter(|rollout| rollout.is_moving());
        numbers.extend(moving.map(|rollout| rollout.from));
        numbers
            .into_iter()
            .filter_map(|number| self.revisions.get(&number))
    }

    /// What the next replica of a service is, and the revision that it is made from.
    pub fn next(&self, service: &ServiceName) -> Option<(&ServiceSpec, u64)> {
        match self.one_offs.get(service) {
            Some(one_off) => Some((&one_off.spec, one_off.revision)),
            None => Some((self.spec().services.get(service)?, self.current)),
        }
    }

    /// The revision before the current one, if it is kept.
    pub fn previous(&self) -> Option<u64> {
        self.revisions
            .keys()
            .rev()
            .copied()
            .find(|number| *number < self.current)
    }

    /// Whether the cluster went back from a revision by itself.
    pub fn has_failed(&self, revision: u64) -> bool {
        let next = self.revisions.get(&(revision + 1));
        let is_rollback = |next: &Arc<Revision>| next.cause.starts_with(ROLLBACK);
        next.is_some_and(|next| next.identity == Identity::system() && is_rollback(next))
    }

    /// True when the current revision is a rollback.
    pub fn is_rolled_back(&self) -> bool {
        self.revision().cause.starts_with(ROLLBACK)
    }

    /// Follows the schedules of a new revision. One that is new, or another, counts from now on.
    pub(super) fn reschedule(&mut self, spec: &DeploymentSpec, now: Timestamp) {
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

    /// The runs that the schedule of a service has begun, and what is left of those that ended.
    pub fn runs_of<'a>(
        &'a self,
        service: &'a ServiceName,
    ) -> impl Iterator<Item = &'a Arc<OneOff>> {
        // Their names begin with that of the service and the mark that no other name has.
        let own = self.one_offs.range(service.one_off(0)..);
        let own = own.take_while(|(name, _)| name.base() == *service);
        own.map(|(_, one_off)| one_off)
            .filter(|one_off| one_off.attendant.is_none())
    }

    /// Whether the log of a service has what a replica writes.
    pub fn has_log_of(&self, service: &ServiceName, replica: &Replica) -> bool {
        let is_run = || self.runs_of(service).any(|run| run.replica == replica.id);
        replica.service == *service || is_run()
    }

    /// The replicas of one service.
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
    /// Returns the trace of the apply, for as long as new containers count as its result.
    pub(crate) fn recent_trace(&self, now: Timestamp) -> Option<&TraceParent> {
        const TRACED_FOR: std::time::Duration = std::time::Duration::from_secs(3600);
        self.trace
            .as_ref()
            .filter(|_| now.since(self.at) < TRACED_FOR)
    }
}
