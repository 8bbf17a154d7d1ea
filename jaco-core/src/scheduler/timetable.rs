//! Tracks when scheduled services are due.
//!
//! Invariants (`tests/scheduler/schedules.rs`): no run starts twice, regardless of leader and clock
//! changes; missed runs are caught up with a single run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::command::Step;
use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, ServiceName};
use crate::manifest::spec::DeploymentSpec;
use crate::time::Timestamp;

/// A record further than this in the future was written by a leader with a wrong clock.
const MAX_FUTURE_RECORD: Duration = Duration::from_secs(3_600);
/// The delay from which a run counts as missed.
const MISSED_AFTER: Duration = Duration::from_secs(60);

/// The next run of each scheduled service of a deployment. Cached between plans, since evaluating
/// cron expressions is slow.
#[derive(Clone, Debug, Default)]
pub(super) struct Timetable {
    /// The spec from which the runs were computed.
    spec: Option<Arc<DeploymentSpec>>,
    runs: BTreeMap<ServiceName, ScheduledRun>,
}

#[derive(Clone, Debug)]
struct ScheduledRun {
    /// The time up to which runs have been started.
    begun: Timestamp,
    next: Option<Timestamp>,
    skips_missed: bool,
    /// True while a run that is due would wait for the previous one.
    is_blocked: bool,
    /// True from such a wait until the next run, which is then late but not missed.
    was_blocked: bool,
}

impl Timetable {
    /// Updates the timetable from a deployment, recomputing only the entries that changed.
    pub(super) fn follow(&mut self, state: &ClusterState, deployment: &Deployment) {
        let spec = deployment.spec();
        let is_same = self.spec.as_ref().is_some_and(|it| Arc::ptr_eq(it, spec));
        let known = std::mem::take(&mut self.runs);
        let run = |(service, begun): (&ServiceName, &Timestamp)| {
            let known = known.get(service).filter(|run| run.begun == *begun);
            let next = match known.filter(|_| is_same) {
                Some(run) => run.next,
                None => spec.services.get(service)?.schedule.as_ref()?.next(*begun),
            };

            let triggers = spec.services.get(service)?.triggers.unwrap_or_default();
            let is_blocked = triggers.queues && has_open_run(state, deployment, service);
            let run = ScheduledRun {
                begun: *begun,
                next,
                skips_missed: triggers.skips_missed,
                is_blocked,
                was_blocked: is_blocked || known.is_some_and(|run| run.was_blocked),
            };
            Some((service.clone(), run))
        };
        self.runs = deployment.scheduled.iter().filter_map(run).collect();
        self.spec = Some(Arc::clone(spec));
    }

    /// Returns the runs to start now, at most one per service.
    pub(super) fn plan<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        now: Timestamp,
    ) -> impl Iterator<Item = Step> + 'a {
        let is_due = move |run: &ScheduledRun| run.at(now).is_some_and(|at| at <= now);
        let due = self.runs.iter().filter(move |(_, run)| is_due(run));
        due.map(move |(service, run)| Step::Run {
            deployment: deployment.clone(),
            service: service.clone(),
            until: now,
            begins: !run.is_wrong(now) && !run.is_skipped(now),
        })
    }

    /// Returns the time at which the next step is due.
    pub(super) fn next(&self, now: Timestamp) -> Option<Timestamp> {
        self.runs.values().filter_map(|run| run.at(now)).min()
    }
}

impl ScheduledRun {
    fn at(&self, now: Timestamp) -> Option<Timestamp> {
        if self.is_wrong(now) {
            Some(now)
        } else {
            self.next.filter(|_| !self.is_blocked)
        }
    }

    fn is_skipped(&self, now: Timestamp) -> bool {
        self.skips_missed
            && !self.was_blocked
            && self.next.is_some_and(|due| now.since(due) >= MISSED_AFTER)
    }

    fn is_wrong(&self, now: Timestamp) -> bool {
        self.begun.since(now) > MAX_FUTURE_RECORD
    }
}

/// Returns true if a run has not ended. One on a lost node holds no queue up.
fn has_open_run(state: &ClusterState, deployment: &Deployment, service: &ServiceName) -> bool {
    deployment
        .runs_of(service)
        .filter(|run| !run.is_over)
        .any(|run| {
            deployment
                .replicas
                .get(&run.replica)
                .map_or(!run.is_placed, |replica| {
                    !replica.has_ended() && !state.is_lost(&replica.node)
                })
        })
}
