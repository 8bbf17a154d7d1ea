//! Tracks when scheduled services are due.
//!
//! Invariants (`tests/scheduler/schedules.rs`): no run starts twice, regardless of leader and clock
//! changes; missed runs are caught up with a single run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::command::Step;
use crate::cluster::deployment::Deployment;
use crate::id::{DeploymentName, ServiceName};
use crate::manifest::spec::DeploymentSpec;
use crate::time::Timestamp;

/// A record further than this in the future was written by a leader with a wrong clock.
const MAX_FUTURE_RECORD: Duration = Duration::from_secs(3_600);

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
}

impl Timetable {
    /// Updates the timetable from a deployment, recomputing only the entries that changed.
    pub(super) fn follow(&mut self, deployment: &Deployment) {
        let spec = deployment.spec();
        let is_same = self.spec.as_ref().is_some_and(|it| Arc::ptr_eq(it, spec));
        let known = std::mem::take(&mut self.runs);
        let run = |(service, begun): (&ServiceName, &Timestamp)| {
            let known = known.get(service).filter(|run| run.begun == *begun);
            let next = match known.filter(|_| is_same) {
                Some(run) => run.next,
                None => spec.services.get(service)?.schedule.as_ref()?.next(*begun),
            };
            let begun = *begun;
            Some((service.clone(), ScheduledRun { begun, next }))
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
            begins: !run.is_wrong(now),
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
            self.next
        }
    }

    fn is_wrong(&self, now: Timestamp) -> bool {
        self.begun.since(now) > MAX_FUTURE_RECORD
    }
}
