//! The state of a rollout: which replicas are stable, whether it is complete, and whether it has
//! failed (spec 05, Rolling updates).

use std::sync::Arc;
use std::time::Duration;

use super::waiting::Dependencies;
use crate::cluster::command::Step;
use crate::cluster::deployment::{Cause, Deployment, Replacement, Replica, ReplicaState};
use crate::cluster::rollout::{Rollout, RolloutStatus};
use crate::id::ServiceName;
use crate::manifest::spec::{
    FailureAction, Healthcheck, Placement, ServiceKind, ServiceSpec, UpdateConfig, UpdateOrder,
};
use crate::time::Timestamp;

/// A step takes no longer than this, unless its health check does.
const STEP_LIMIT: Duration = Duration::from_secs(60);

/// The engine's defaults for a health check that does not say.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
const RETRIES: u32 = 3;

/// A node that has not reported on the new image for this long runs an older version, which never
/// does.
const REPLACEMENT_REPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// One service's rollout while it moves, or how replicas are replaced when there is none.
#[derive(Clone)]
pub(super) struct Update<'a> {
    name: &'a ServiceName,
    rollout: Option<&'a Rollout>,
    spec: &'a ServiceSpec,
    /// Its replicas have data on their nodes.
    keeps_data: bool,
    dependencies: Dependencies,
    now: Timestamp,
}

impl<'a> Update<'a> {
    pub(super) fn of(
        deployment: &'a Deployment,
        name: &'a ServiceName,
        spec: &'a ServiceSpec,
        now: Timestamp,
    ) -> Self {
        Self {
            name,
            rollout: deployment.rollouts.get(name),
            spec,
            keeps_data: spec.is_stateful(),
            dependencies: Dependencies::of(deployment, spec),
            now,
        }
    }

    /// The same for a service whose image may declare data.
    pub(super) fn with_data(self, keeps_data: bool) -> Self {
        Self { keeps_data, ..self }
    }

    fn config(&self) -> &'a UpdateConfig {
        match self.rollout {
            Some(rollout) if rollout.is_rollback => &self.spec.rollback,
            _ => &self.spec.update,
        }
    }

    /// True while a rollout takes steps.
    pub(super) fn is_moving(&self) -> bool {
        self.moving().is_some()
    }

    fn moving(&self) -> Option<&'a Rollout> {
        self.rollout.filter(|rollout| rollout.is_moving())
    }

    /// True for a replica that is to make way for another one.
    pub(super) fn replaces(&self, replica: &Replica) -> bool {
        replica.spec_hash != self.spec.spec_hash
            || replica.service != *self.name
            || self.rollout.is_some_and(|r| r.renews(replica))
    }

    /// True if the replacement of a replica could start now: its image is on the node, and its
    /// dependencies are met.
    pub(super) fn may_stop(&self, replica: &Replica) -> bool {
        let Some(rollout) = self.moving() else {
            return self.dependencies.are_met();
        };
        let is_here = match self.replacement(replica) {
            Some(replacement) => replacement.is_here,
            None => self.now >= rollout.started_at + REPLACEMENT_REPORT_TIMEOUT,
        };
        is_here && self.dependencies.are_met()
    }

    /// The node's report on the image of a replica's replacement.
    fn replacement<'r>(&self, replica: &'r Replica) -> Option<&'r Replacement> {
        let reported = replica.observed.replacement.as_ref();
        reported.filter(|it| it.spec_hash == self.spec.spec_hash)
    }

    /// Why a replica cannot be replaced, once its node had time enough to get the image.
    fn unreplaceable(&self, replica: &Replica) -> Option<Cause> {
        let rollout = self.moving()?;
        let failure = self.replacement(replica)?.failure.clone()?;
        let is_late = self.now >= rollout.started_at + step_limit(self.spec);
        is_late.then(|| Cause {
            message: format!("{} keeps running: {}", replica.id, failure.message),
            ..failure
        })
    }

    /// True while stale replicas are left as they are.
    pub(super) fn is_paused(&self) -> bool {
        let paused = |rollout: &&Rollout| rollout.status == RolloutStatus::Paused;
        self.rollout.filter(paused).is_some()
    }

    /// How many replicas are replaced at a time; zero in the file means all.
    pub(super) fn parallelism(&self, wanted: usize) -> usize {
        match self.config().parallelism as usize {
            _ if self.spec.kind == ServiceKind::Job => wanted.max(1),
            0 => wanted.max(1),
            some => some,
        }
    }

    /// True when the new replica runs before the old one is stopped. Data, a fixed host and a
    /// job allow no second replica beside the first.
    pub(super) fn starts_first(&self) -> bool {
        let possible = !self.keeps_data
            && self.spec.kind == ServiceKind::Service
            && matches!(self.spec.placement, Placement::Spread | Placement::Pack);
        match self.config().order {
            Some(order) => order == UpdateOrder::StartFirst && possible,
            None => possible,
        }
    }

    /// True when a replica has proved itself, so that the next step may follow.
    pub(super) fn is_stable(&self, replica: &Replica) -> bool {
        match replica.state() {
            ReplicaState::Completed => replica.is_done(self.spec),
            ReplicaState::Running if !self.has_silent_ports(replica) => {
                self.stable_at(replica) <= self.now
            }
            _ => self.is_tolerated() && self.failure(replica).is_some(),
        }
    }

    /// True for a replica that runs and does not listen where the ones before it did.
    fn has_silent_ports(&self, replica: &Replica) -> bool {
        self.moving().is_some_and(|rollout| {
            let silent = replica.observed.silent_ports();
            !silent.is_subset(&rollout.silent_ports)
        })
    }

    /// When a running replica has run for `monitor`.
    pub(super) fn stable_at(&self, replica: &Replica) -> Timestamp {
        match self.moving() {
            Some(_) => replica.seen_at + self.config().monitor,
            None => replica.seen_at,
        }
    }

    /// True when the pause between two steps is over.
    pub(super) fn may_step(&self, current: &[&Arc<Replica>]) -> bool {
        self.next_step(current).is_none_or(|at| at <= self.now)
    }

    /// When the pause after the last step ends.
    pub(super) fn next_step(&self, current: &[&Arc<Replica>]) -> Option<Timestamp> {
        let delay = self.config().delay;
        let rollout = self.moving().filter(|_| delay > Duration::ZERO)?;
        let new = current.iter().filter(|r| r.placed_at >= rollout.started_at);
        new.map(|replica| self.stable_at(replica) + delay).max()
    }

    fn is_tolerated(&self) -> bool {
        self.config().failure_action == FailureAction::Continue
    }

    /// The deadline for a replica of this rollout to run and to listen. `None` while it waits for a
    /// volume or another service.
    pub(super) fn deadline(&self, replica: &Replica) -> Option<Timestamp> {
        let begun = match replica.state() {
            ReplicaState::Starting | ReplicaState::Running => replica.seen_at,
            _ if replica.observed.awaits_volume() => return None,
            _ => match self.dependencies {
                Dependencies::Met { since } => replica.placed_at.max(since),
                Dependencies::Open | Dependencies::Failed(_) => return None,
            },
        };
        Some(begun + step_limit(self.spec))
    }

    /// When the images of a rollout count as missing, and the nodes as silent.
    pub(super) fn image_deadlines(&self) -> impl Iterator<Item = Timestamp> {
        let rollout = self.moving().into_iter();
        let limits = [REPLACEMENT_REPORT_TIMEOUT, step_limit(self.spec)];
        rollout.flat_map(move |rollout| limits.map(|limit| rollout.started_at + limit))
    }

    /// Why a replica that this rollout placed has failed it.
    fn failure(&self, replica: &Replica) -> Option<Cause> {
        let rollout = self.moving()?;
        if replica.placed_at < rollout.started_at {
            return None;
        }
        let late = match replica.state() {
            ReplicaState::Failed | ReplicaState::Degraded => false,
            ReplicaState::Completed | ReplicaState::Pulling => return None,
            ReplicaState::Running if !self.has_silent_ports(replica) => return None,
            _ if self.deadline(replica).is_none_or(|at| self.now < at) => return None,
            // The observed cause already names the silent port.
            ReplicaState::Running => false,
            _ => true,
        };
        let mut cause = replica.observed.cause.clone().unwrap_or(Cause {
            code: None,
            message: format!("its state is {}", replica.state().as_str()),
            details: std::collections::BTreeMap::new(),
        });
        let words = if late { " did not start in time" } else { "" };
        cause.message = format!("{}{words}: {}", replica.id, cause.message);
        Some(cause)
    }

    /// Why the rollout has failed, if it has: too many replicas did, or what they wait for.
    fn verdict(&self, current: &[&Arc<Replica>], stale: &[&Arc<Replica>]) -> Option<Cause> {
        let rollout = self.moving()?;
        let waits = |replica: &&&Arc<Replica>| replica.state() == ReplicaState::Pending;
        let is_open = !stale.is_empty() || current.iter().any(|replica| waits(&replica));
        if let (Dependencies::Failed(cause), true) = (&self.dependencies, is_open) {
            return Some(cause.clone());
        }
        let mut failures: Vec<Cause> = current.iter().filter_map(|r| self.failure(r)).collect();
        let is_new = |replica: &&Arc<Replica>| replica.placed_at >= rollout.started_at;
        if !current.iter().any(is_new) {
            // Nothing was stopped for the new ones yet, since their image is missing.
            failures.extend(
                stale
                    .iter()
                    .filter_map(|replica| self.unreplaceable(replica)),
            );
        }
        let allowed =
            u64::from(self.config().max_failure_ratio_millis) * u64::from(self.spec.replicas);
        let is_over = failures.len() as u64 * 1_000 > allowed;
        failures.into_iter().next().filter(|_| is_over)
    }

    /// The step that ends the rollout now: failed, or done. `is_done` says that every replica
    /// is current and converged, and none is on its way out.
    pub(super) fn end(
        &self,
        deployment: &Deployment,
        current: &[&Arc<Replica>],
        stale: &[&Arc<Replica>],
        is_done: bool,
    ) -> Option<Step> {
        let rollout = self.moving()?;
        let end = |status, cause| Step::EndRollout {
            deployment: deployment.name.clone(),
            service: self.name.clone(),
            started_at: rollout.started_at,
            status,
            cause,
        };
        let verdict = self.verdict(current, stale);
        if let Some(mut cause) = verdict.filter(|_| !self.is_tolerated()) {
            let kept = deployment.revisions.contains_key(&rollout.from);
            let back = self.config().failure_action == FailureAction::Rollback
                && !rollout.is_rollback
                && !rollout.restarts;
            if back && !kept {
                let nothing = "; no revision before this one worked, so there is no rollback";
                cause.message.push_str(nothing);
            }
            return Some(if back && kept {
                Step::RollBack {
                    deployment: deployment.name.clone(),
                    service: self.name.clone(),
                    started_at: rollout.started_at,
                    cause,
                }
            } else {
                end(RolloutStatus::Paused, Some(cause))
            });
        }
        let status = if rollout.is_rollback {
            RolloutStatus::RolledBack
        } else {
            RolloutStatus::Completed
        };
        is_done.then(|| end(status, None))
    }
}

/// The health check's own start period plus its retries, when that is longer.
fn step_limit(spec: &ServiceSpec) -> Duration {
    let Some(Healthcheck::Test {
        interval,
        start_period,
        retries,
        ..
    }) = &spec.container.healthcheck
    else {
        return STEP_LIMIT;
    };
    let tries = retries.unwrap_or(RETRIES).saturating_add(1);
    let checks = interval.unwrap_or(RETRY_INTERVAL).saturating_mul(tries);
    STEP_LIMIT.max(start_period.unwrap_or_default().saturating_add(checks))
}
