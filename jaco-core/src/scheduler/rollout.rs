//! Evaluates a rollout: which replicas are stable, and whether it has completed or failed. See
//! `docs/concepts/rollouts.md`.

use std::sync::Arc;
use std::time::Duration;

use super::waiting::{Dependencies, moving_dependency};
use crate::cluster::command::Step;
use crate::cluster::deployment::{Cause, Deployment, Replacement, Replica, ReplicaState};
use crate::cluster::queries::holds::AutomaticChange;
use crate::cluster::rollout::{Rollout, RolloutStatus};
use crate::cluster::update::OpenStage;
use crate::id::ServiceName;
use crate::manifest::spec::{
    DeploymentSpec, FailureAction, Healthcheck, NetworkMode, RestartCondition, ServiceKind,
    ServiceSpec, UpdateConfig,
};
use crate::node::containers::readiness::probed_ports;
use crate::time::Timestamp;

/// Maximum duration of a rollout step, unless the service's health check needs longer.
const STEP_LIMIT: Duration = Duration::from_secs(60);

/// Minimum time for which a changed route is watched, so that nodes can probe its port twice.
const ROUTE_WATCH: Duration = Duration::from_secs(3);

/// A grown batch has at most one in this many replicas, which bounds the additional memory.
const GROWN_SHARE: usize = 4;

/// Docker's default interval and retry count for health checks.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
const RETRIES: u32 = 3;

/// Time after which a node that has not reported on the new image is assumed to run an older
/// version, which never does.
const REPLACEMENT_REPORT_TIMEOUT: Duration = Duration::from_secs(30);

/// The rules for replacing a service's replicas, during a rollout or outside of one.
#[derive(Clone)]
pub(super) struct Update<'a> {
    deployment: &'a Deployment,
    name: &'a ServiceName,
    rollout: Option<&'a Rollout>,
    spec: &'a ServiceSpec,
    /// True if the replicas have an anonymous volume, or may have one.
    has_unnamed_volume: bool,

    /// True while the rollout waits for that of another service.
    awaits_turn: bool,
    dependencies: Dependencies,
    /// True if an old replica may stop first: its replacement can start, or only `pre_start`
    /// waits for its volumes.
    may_vacate: bool,
    /// The snapshot or `pre_start` that keeps new containers from starting.
    before_start: Option<OpenStage>,
    /// The snapshot or hook that keeps the rollout from completing.
    open_stage: Option<OpenStage>,
    /// The time at which the first running replica of the new version will have been up for
    /// `monitor`, counted from the start of its container.
    proven_at: Option<Timestamp>,
    /// True if a replica of the new version has crashed, as in an earlier attempt.
    has_crashed: bool,
    now: Timestamp,
}

impl<'a> Update<'a> {
    pub(super) fn of(
        deployment: &'a Deployment,
        name: &'a ServiceName,
        spec: &'a ServiceSpec,
        now: Timestamp,
    ) -> Self {
        let record = deployment.update();
        let before_start = record.before_start(deployment, name);
        let declared = Dependencies::of(deployment, spec);
        let is_in_the_way = || {
            record.open_data_stage().is_none()
                && deployment.spec().stops_for_pre_start(spec)
                && moving_dependency(deployment, name).is_none()
                && deployment.running_steps().next().is_none()
        };

        let mut update = Self {
            deployment,
            name,
            rollout: deployment.rollouts.get(name),
            spec,
            has_unnamed_volume: spec.has_unnamed_volume(),
            awaits_turn: false,
            may_vacate: declared.are_met() && (before_start.is_none() || is_in_the_way()),
            dependencies: declared.after(before_start.as_ref(), record.passed_at),
            open_stage: record
                .open_data_stage()
                .or_else(|| record.before_end(deployment, name)),
            before_start,
            proven_at: None,
            has_crashed: false,
            now,
        };
        if let Some(rollout) = update.moving().filter(|_| update.is_rerouted()) {
            update.proven_at = Some(rollout.started_at + update.config().monitor.max(ROUTE_WATCH));
        } else if update.is_moving() {
            let new = deployment.replicas_of(name);
            let new = new.filter(|replica| replica.is_serving() && !update.replaces(replica));
            let first_start = new.map(|replica| replica.container_start()).min();
            update.proven_at = first_start.map(|at| at + update.config().monitor);
            update.has_crashed = update.is_unproven()
                && deployment
                    .replicas_of(name)
                    .any(|replica| !update.replaces(replica) && !replica.crashes.is_empty());
        }
        update
    }

    /// Accounts for volumes that the image declares, which the spec does not show.
    pub(super) fn with_data(mut self, keeps_data: bool) -> Self {
        self.has_unnamed_volume |= keeps_data && !self.spec.is_stateful();
        self
    }

    /// Sets whether another service goes first. Only replicas that do not serve are replaced then.
    pub(super) fn awaiting_turn(self, awaits_turn: bool) -> Self {
        Self {
            awaits_turn,
            ..self
        }
    }

    fn config(&self) -> &'a UpdateConfig {
        match self.rollout {
            Some(rollout) if rollout.is_rollback => &self.spec.rollback,
            _ => &self.spec.update,
        }
    }

    /// Returns true while a rollout is in progress.
    pub(super) fn is_moving(&self) -> bool {
        self.moving().is_some()
    }

    fn moving(&self) -> Option<&'a Rollout> {
        self.rollout.filter(|rollout| rollout.is_moving())
    }

    /// Returns true if the rollout brings a version that has not been healthy.
    fn is_unproven(&self) -> bool {
        self.moving().is_some_and(Rollout::is_update)
            && self.deployment.previous_version(self.name).is_some()
    }

    /// Returns true while the old replicas must stay, because a stage holds back their successors.
    pub(super) fn is_held(&self) -> bool {
        self.rollout.is_some() && self.before_start.is_some() && !self.may_vacate
    }

    /// Returns true if the rollout replaces no replica, and only watches a changed route or port.
    fn is_rerouted(&self) -> bool {
        !self.deployment.rerouted_ports(self.name).is_empty()
    }

    pub(super) fn stage_before_start(&self) -> Option<&OpenStage> {
        self.before_start.as_ref()
    }

    pub(super) fn stage_before_end(&self) -> Option<&OpenStage> {
        self.open_stage.as_ref()
    }

    pub(super) fn open_dependency(&self) -> Option<&ServiceName> {
        match &self.dependencies {
            Dependencies::Open(service) => service.as_ref(),
            Dependencies::Met { .. } | Dependencies::Failed(_) => None,
        }
    }

    /// Returns true if `replica` must be replaced.
    pub(super) fn replaces(&self, replica: &Replica) -> bool {
        replica.spec_hash != self.spec.spec_hash
            || replica.service != *self.name
            || self.rollout.is_some_and(|r| r.renews(replica))
    }

    /// Returns true if a replica's replacement could start now: its image is on the node, and its
    /// dependencies are met.
    pub(super) fn may_stop(&self, replica: &Replica) -> bool {
        let Some(rollout) = self.moving() else {
            return self.may_vacate;
        };
        let is_here = match self.replacement(replica) {
            // Nothing is lost by removing it, and its node fetches no image for it.
            _ if replica.has_completed() => true,
            Some(replacement) => replacement.is_here,
            None => self.now >= rollout.started_at + REPLACEMENT_REPORT_TIMEOUT,
        };
        is_here && self.may_vacate
    }

    /// Returns the node's report on the image of a replica's replacement.
    fn replacement<'r>(&self, replica: &'r Replica) -> Option<&'r Replacement> {
        let reported = replica.observed.replacement.as_ref();
        reported.filter(|it| it.spec_hash == self.spec.spec_hash)
    }

    /// Returns the pull failure that blocks a replica's replacement, once the step limit has
    /// passed.
    fn unreplaceable(&self, replica: &Replica) -> Option<Cause> {
        let rollout = self.moving()?;
        let failure = self.replacement(replica)?.failure.clone()?;
        let is_late = self.now >= rollout.started_at + step_limit(self.spec);
        is_late.then(|| Cause {
            message: format!("{} keeps running: {}", replica.id, failure.message),
            ..failure
        })
    }

    /// Returns true while the rollout is paused, so that stale replicas are left alone.
    pub(super) fn is_paused(&self) -> bool {
        let paused = |rollout: &&Rollout| rollout.status == RolloutStatus::Paused;
        self.rollout.filter(paused).is_some()
    }

    /// Returns the number of replicas to replace at a time. A configured zero means all.
    pub(super) fn parallelism(&self, wanted: usize) -> usize {
        let configured = match self.config().parallelism as usize {
            _ if self.spec.kind == ServiceKind::Job => wanted.max(1),
            0 => wanted.max(1),
            some => some,
        };

        // No substitute can start first, so another replica has to serve meanwhile.
        if self.keeps_containers() {
            configured.min(wanted.saturating_sub(1)).max(1)
        } else {
            configured
        }
    }

    fn keeps_containers(&self) -> bool {
        self.moving()
            .is_some_and(|rollout| rollout.keeps_containers)
    }

    /// Returns true if the new replica starts before the old one stops.
    pub(super) fn starts_first(&self) -> bool {
        let order = self.config().order;
        let reason = self.spec.stop_first_reason(order, self.has_unnamed_volume);
        reason.is_none() && !self.keeps_containers()
    }

    /// Returns true if a replica is stable, so that the next step can follow.
    pub(super) fn is_stable(&self, replica: &Replica) -> bool {
        match replica.state() {
            ReplicaState::Completed => replica.is_done(self.spec),
            ReplicaState::Running if !self.has_silent_ports(replica) => {
                self.stable_at(replica) <= self.now
            }
            _ => self.is_tolerated() && self.failure(replica).is_some(),
        }
    }

    /// Returns true if a replica does not listen on a port on which its predecessors did.
    fn has_silent_ports(&self, replica: &Replica) -> bool {
        self.moving().is_some_and(|rollout| {
            let silent = replica.observed.silent_ports();
            !silent.is_subset(&rollout.silent_ports) && !self.awaits_sidecars()
        })
    }

    /// Returns true while sidecars are in the network of an old replica. They may be what listens
    /// on its ports, and they follow only once it is gone.
    fn awaits_sidecars(&self) -> bool {
        let shared = NetworkMode::Service(self.name.clone());

        self.deployment
            .spec()
            .services
            .values()
            .any(|service| service.network_mode == shared)
            && self
                .deployment
                .replicas_of(self.name)
                .any(|replica| self.replaces(replica))
    }

    /// Returns the time from which a running replica may replace an old one.
    ///
    /// If the version is monitored as a whole, a replica that has passed a health check may do so
    /// at once, and any other as soon as the version has proven itself.
    pub(super) fn stable_at(&self, replica: &Replica) -> Timestamp {
        match self.proven_at {
            _ if !self.is_moving() => replica.seen_at,
            _ if self.monitors_each_replica() => replica.seen_at + self.config().monitor,
            Some(proven_at) if !self.is_checked() => replica.seen_at.max(proven_at),
            _ => replica.seen_at,
        }
    }

    fn is_checked(&self) -> bool {
        matches!(
            self.spec.container.healthcheck,
            Some(Healthcheck::Test { .. })
        )
    }

    /// Returns true if the next step may begin while earlier ones wait for `monitor` or drain.
    pub(super) fn overlaps_steps(&self) -> bool {
        self.is_unpaced() && !self.is_checked() && !self.monitors_each_replica()
    }

    fn is_unpaced(&self) -> bool {
        self.is_moving() && self.deployment.update().overlapping.contains(self.name)
    }

    /// Returns the number of replacements that may be under way at once, now that `stable` have
    /// succeeded. It is zero until the version has run for `monitor`, and after a crash.
    pub(super) fn grown_batch(&self, stable: usize, wanted: usize) -> usize {
        let is_proven = self.proven_at.is_some_and(|at| at <= self.now) && !self.has_crashed;

        if self.is_unpaced() && is_proven {
            (2 * stable).min(wanted.div_ceil(GROWN_SHARE))
        } else {
            0
        }
    }

    /// Returns true if a replica lacks only time to be stable: it listens, or it has started and
    /// has no port that could show more.
    pub(super) fn lacks_only_time(&self, replica: &Replica) -> bool {
        let is_watched = replica.state() == ReplicaState::Starting
            && replica.observed.started_at.is_some()
            && probed_ports(self.deployment.spec_of(replica), replica).is_empty();

        is_watched
            || replica.is_serving() && !self.has_silent_ports(replica)
            || self.is_stable(replica)
    }

    /// Returns true if every step waits for `monitor`, instead of the rollout as a whole: if a
    /// longer time is set, a new replica has crashed, old ones stop first, or a single step
    /// replaces them all.
    fn monitors_each_replica(&self) -> bool {
        let replicas = self.spec.replicas as usize;
        self.config().monitor > UpdateConfig::default().monitor
            || self.has_crashed
            || !self.starts_first()
            || replicas <= self.parallelism(replicas)
    }

    /// Returns the time before which the rollout cannot complete, so that a version that fails soon
    /// after its start is still rolled back.
    pub(super) fn proven_at(&self) -> Option<Timestamp> {
        self.proven_at
    }

    /// Returns true if it is this service's turn, and the delay between steps has elapsed.
    pub(super) fn may_step(&self, current: &[&Arc<Replica>]) -> bool {
        !self.awaits_turn && self.next_step(current).is_none_or(|at| at <= self.now)
    }

    /// Returns the time at which the delay after the last step ends.
    pub(super) fn next_step(&self, current: &[&Arc<Replica>]) -> Option<Timestamp> {
        let delay = self.config().delay;
        let rollout = self.moving().filter(|_| delay > Duration::ZERO)?;
        let new = current.iter().filter(|r| r.placed_at >= rollout.started_at);
        new.map(|replica| self.stable_at(replica) + delay).max()
    }

    fn is_tolerated(&self) -> bool {
        self.config().failure_action == FailureAction::Continue
    }

    /// Returns the deadline for a replica of this rollout to run and listen, or `None` while it
    /// waits for a volume or another service.
    pub(super) fn deadline(&self, replica: &Replica) -> Option<Timestamp> {
        let begun = match replica.state() {
            ReplicaState::Starting | ReplicaState::Running => replica.seen_at,
            _ if replica.observed.awaits_volume() => return None,
            _ => match self.dependencies {
                Dependencies::Met { since } => replica.placed_at.max(since),
                Dependencies::Open(_) | Dependencies::Failed(_) => return None,
            },
        };
        let started_at = self.moving().map_or(begun, |rollout| rollout.started_at);
        Some(begun.max(started_at) + step_limit(self.spec))
    }

    /// Returns the deadlines for nodes to report on the new image, and to have pulled it.
    pub(super) fn image_deadlines(&self) -> impl Iterator<Item = Timestamp> {
        let rollout = self.moving().into_iter();
        let limits = [REPLACEMENT_REPORT_TIMEOUT, step_limit(self.spec)];
        rollout.flat_map(move |rollout| limits.map(|limit| rollout.started_at + limit))
    }

    /// Returns the reason why a replica of this rollout has failed, if it has.
    fn failure(&self, replica: &Replica) -> Option<Cause> {
        let rollout = self.moving()?;

        // A retry takes over the replicas that the attempt before it has left.
        let is_taken_over = self.is_unproven() && replica.seen_at > rollout.started_at;
        if replica.placed_at < rollout.started_at && !is_taken_over {
            let is_watched = self.proven_at.is_some_and(|at| at <= self.now);
            let is_closed = is_watched && self.has_silent_ports(replica) && self.is_rerouted();
            return replica.observed.cause.clone().filter(|_| is_closed);
        }
        let late = match replica.state() {
            ReplicaState::Failed | ReplicaState::Degraded => false,
            ReplicaState::Completed if self.deployment.is_routed(self.name) => false,
            ReplicaState::Completed if self.must_keep_running(rollout) => {
                let message = format!(
                    "{} exited with code 0, but the previous version was running; write \
                     `restart: \"no\"` if it is meant to end",
                    replica.id
                );
                return Some(Cause::plain(message).blaming(&replica.service));
            }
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
            kind: None,
        });
        let words = if late { " did not start in time" } else { "" };
        cause.message = format!("{}{words}: {}", replica.id, cause.message);
        Some(cause.blaming(&replica.service))
    }

    /// Returns true for the update of a worker, as opposed to a service that does its work once.
    fn must_keep_running(&self, rollout: &Rollout) -> bool {
        rollout.was_running
            && rollout.is_update()
            && self.spec.kind == ServiceKind::Service
            && self.spec.restart.condition != RestartCondition::Never
    }

    /// Returns the reason why the rollout has failed: too many failed replicas, or a failed
    /// dependency.
    fn failure_cause(&self, current: &[&Arc<Replica>], stale: &[&Arc<Replica>]) -> Option<Cause> {
        let rollout = self.moving()?;
        let waits = |replica: &&&Arc<Replica>| replica.state() == ReplicaState::Pending;
        let is_open = !stale.is_empty() || current.iter().any(|replica| waits(&replica));
        if let (Dependencies::Failed(cause), true) = (&self.dependencies, is_open) {
            return Some(cause.clone());
        }
        if let Some(reason) = self.deployment.rejected_update(self.name) {
            return Some(Cause::plain(reason).blaming(self.name));
        }
        let mut failures: Vec<Cause> = current.iter().filter_map(|r| self.failure(r)).collect();
        let is_new = |replica: &&Arc<Replica>| replica.placed_at >= rollout.started_at;
        if !current.iter().any(is_new) {
            // No new replica exists yet, so count the old ones that are blocked by a failed pull.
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

    /// Returns the step that ends the rollout, if it has failed or completed. `is_done` means that
    /// every replica is current and stable, and none is leaving.
    pub(super) fn end(
        &self,
        deployment: &Deployment,
        current: &[&Arc<Replica>],
        stale: &[&Arc<Replica>],
        is_done: bool,
    ) -> Option<Step> {
        let rollout = self.moving()?;
        if let Some(OpenStage::Failed(reason)) = &self.open_stage {
            let mut hooks = deployment.update().hooks.iter();
            let cause = match hooks.find(|run| run.open_stage(deployment) == self.open_stage) {
                Some(run) => Cause::plain(reason).blaming(&run.service),
                None => Cause::plain(reason),
            };
            return self.fail(deployment, cause);
        }
        if let Some(cause) = self
            .failure_cause(current, stale)
            .filter(|_| !self.is_tolerated())
        {
            return self.fail(deployment, cause);
        }

        let status = if rollout.is_rollback {
            RolloutStatus::RolledBack
        } else {
            RolloutStatus::Completed
        };
        let is_proven = self.proven_at.is_none_or(|at| at <= self.now);
        self.set_status(deployment, status, None)
            .filter(|_| is_done && is_proven && self.open_stage.is_none())
    }

    /// Returns the step that rolls back or pauses the rollout, as `failure_action` asks.
    pub(super) fn fail(&self, deployment: &Deployment, mut cause: Cause) -> Option<Step> {
        let rollout = self.moving()?;
        let goes_back = self.config().failure_action == FailureAction::Rollback
            && !rollout.is_rollback
            && !rollout.restarts;

        if goes_back && deployment.hold_on(AutomaticChange::Rollback).is_some() {
            cause.message += "; `jaco rollout abort` returns to the release that was rolled back";
            return self.set_status(deployment, RolloutStatus::Paused, Some(cause));
        }
        if goes_back && let Some(healthy) = deployment.revisions.get(&rollout.from) {
            // A removed service comes back with its routes and ports, which a person must decide.
            let mut restored = DeploymentSpec::clone(&healthy.spec);
            if restored.keep_settings_of(deployment.spec()).is_ok()
                && let Some(closed) = deployment.spec().closed_since(&restored)
            {
                cause.message += &format!(
                    "; there is no rollback, because it would open {closed} again; `jaco \
                     rollout abort` accepts that"
                );
                return self.set_status(deployment, RolloutStatus::Paused, Some(cause));
            }
            return Some(Step::RollBack {
                deployment: deployment.name.clone(),
                service: self.name.clone(),
                started_at: rollout.started_at,
                cause,
            });
        }

        if deployment.partial_restore().is_some() {
            cause.message += "; the data is half restored";
        } else if goes_back {
            cause.message += "; no earlier revision was healthy, so there is no rollback";
        }
        self.set_status(deployment, RolloutStatus::Paused, Some(cause))
    }

    pub(super) fn set_status(
        &self,
        deployment: &Deployment,
        status: RolloutStatus,
        cause: Option<Cause>,
    ) -> Option<Step> {
        Some(Step::EndRollout {
            deployment: deployment.name.clone(),
            service: self.name.clone(),
            started_at: self.moving()?.started_at,
            status,
            cause,
        })
    }
}

/// Returns [`STEP_LIMIT`], or the health check's start period plus its retries if that is longer.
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
