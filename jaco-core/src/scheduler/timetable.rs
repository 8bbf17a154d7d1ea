//! When the services with a schedule are due.
//!
//! Invariants (`tests/schedules.rs`): no run begins twice, however leaders and clocks change; of
//! the runs that were missed, one is made up for.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::command::Step;
use crate::cluster::deployment::Deployment;
use crate::id::{DeploymentName, ServiceName};
use crate::manifest::spec::DeploymentSpec;
use crate::time::Timestamp;

/// A record that is further ahead of the clock is from a leader whose clock was wrong.
const WRONG_AFTER: Duration = Duration::from_secs(3_600);

/// The next run of each service of a deployment. Kept from one plan to the next, since they take a
/// while to find.
#[derive(Clone, Debug, Default)]
pub(super) struct Timetable {
    /// What they were found in.
    spec: Option<Arc<DeploymentSpec>>,
    runs: BTreeMap<ServiceName, ScheduledRun>,
}

#[derive(Clone, Debug)]
struct ScheduledRun {
    /// Until when the runs of its schedule were begun.
    begun: Timestamp,
    next: Option<Timestamp>,
}

impl Timetable {
    /// Follows a deployment, and finds anew only what has changed.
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

    /// The runs that begin now, one a service.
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

    /// When there is something to do next.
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
        self.begun.since(now) > WRONG_AFTER
    }
}
