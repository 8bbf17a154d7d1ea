//! Starts and ends rollouts. See `docs/concepts/rollouts.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::job_reruns;
use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::deployment::{Cause, Deployment, Observation, Phase, Replica, ReplicaState};
use crate::cluster::queries::succession::{successor, takes_path, takes_traffic};
use crate::cluster::rollout::{Rollout, RolloutStatus};
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, Identity, ServiceName};
use crate::manifest::spec::{DeploymentSpec, Placement, ServiceKind};
use crate::time::Timestamp;

/// Starts a rollout for each service whose replicas differ from the current revision, and drops
/// finished rollouts. Returns the in-progress rollouts that the new revision supersedes.
pub(crate) fn begin(deployment: &mut Deployment, now: Timestamp) -> Vec<(ServiceName, Rollout)> {
    let spec = Arc::clone(deployment.spec());
    let outdated = |name: &ServiceName| is_outdated(deployment, &spec, name);
    let services = spec.services.keys().filter(|name| outdated(name));
    let rollout = new(deployment.ran_whole.unwrap_or_default(), now);
    let rollout = |name| Rollout {
        silent_ports: silent_ports(deployment, name),
        was_running: was_running(deployment, name),
        ..rollout.clone()
    };
    let begun: Vec<_> = services.map(|name| (name.clone(), rollout(name))).collect();
    let superseded = abort(deployment);
    deployment.rollouts = superseded.iter().cloned().collect();
    deployment.rollouts.extend(begun);
    superseded
}

/// Returns true if a replica of the service runs, or did before an update that is still open.
fn was_running(deployment: &Deployment, name: &ServiceName) -> bool {
    let earlier = deployment.rollouts.get(name);

    earlier.is_some_and(|rollout| rollout.is_open() && rollout.was_running)
        || deployment
            .replicas_of(name)
            .any(|replica| replica.is_serving())
}

/// Creates the rollout of an update that replaces revision `from`.
pub(super) fn new(from: u64, now: Timestamp) -> Rollout {
    Rollout {
        from,
        status: RolloutStatus::InProgress,
        started_at: now,
        restarts: false,
        keeps_containers: false,
        is_rollback: false,
        silent_ports: BTreeSet::new(),
        was_running: false,
        cause: None,
    }
}

/// Resumes the restarts that a new revision has aborted without replacing their replicas. Otherwise
/// a scale of one service would cancel the restart of another.
pub(crate) fn resume_restarts(
    deployment: &mut Deployment,
    superseded: &mut Vec<(ServiceName, Rollout)>,
) {
    let resumed = superseded.extract_if(.., |(name, rollout)| {
        rollout.restarts
            && !rollout.is_rollback
            && deployment.spec().services.contains_key(name)
            && !deployment.is_rolling_out(name)
    });

    for (name, mut rollout) in resumed.collect::<Vec<_>>() {
        rollout.status = RolloutStatus::InProgress;
        // A failed `jaco restart` pauses, and must not undo the new revision.
        if rollout.from + 1 == deployment.current {
            rollout.from = deployment.current;
        }
        deployment.rollouts.insert(name, rollout);
    }
}

/// Resumes the updates that a scale or restart has aborted. A new rollout would not judge the
/// replicas that they have placed already.
pub(crate) fn resume_updates(
    deployment: &mut Deployment,
    superseded: &mut Vec<(ServiceName, Rollout)>,
) {
    let resumed = superseded.extract_if(.., |(name, rollout)| {
        rollout.is_update() && !deployment.is_stopped(name)
    });

    for (name, mut rollout) in resumed.collect::<Vec<_>>() {
        rollout.status = RolloutStatus::InProgress;
        deployment.rollouts.insert(name, rollout);
    }
}

/// Records the current revision as healthy if all its replicas run and no rollout is open.
pub(crate) fn record_healthy_revision(deployment: &mut Deployment) {
    if becomes_healthy(deployment, None) {
        deployment.ran_whole = Some(deployment.current);
    }
}

/// Returns true if the current revision is healthy, and not yet recorded as such.
///
/// If `at` is set, the replicas must have run for `monitor` by then, because a replica in a crash
/// loop also runs at times.
pub(crate) fn becomes_healthy(deployment: &Deployment, at: Option<Timestamp>) -> bool {
    // A deletion has aborted the rollouts, so a single canary would pass for a complete update.
    !deployment.deleting
        && deployment.ran_whole != Some(deployment.current)
        && is_fully_running(deployment, at)
}

fn is_fully_running(deployment: &Deployment, at: Option<Timestamp>) -> bool {
    if deployment.rollouts.values().any(Rollout::is_open) || !deployment.update().has_passed() {
        return false;
    }
    let services = &deployment.spec().services;
    // This runs for every entry, so return early once too many replicas are down.
    let counted = services
        .values()
        .filter(|it| it.placement != Placement::Global);
    let needed: usize = counted.map(|service| service.replicas as usize).sum();
    let mut possible = deployment.replicas.len();
    // Total and healthy replica counts per service.
    let mut counts: BTreeMap<&ServiceName, (usize, usize)> = BTreeMap::new();
    for replica in deployment.replicas.values() {
        let service = services.get(&replica.service);
        let current = service.filter(|service| {
            replica.phase == Phase::Active && replica.spec_hash == service.spec_hash
        });
        if let Some(service) = current {
            let (all, up) = counts.entry(&replica.service).or_default();
            *all += 1;
            let runs = replica.is_serving()
                && at.is_none_or(|at| replica.seen_at + service.update.monitor <= at);
            let is_up = runs || replica.is_done(service);
            *up += usize::from(is_up);
            possible -= usize::from(!is_up);
        }
        if possible < needed {
            return false;
        }
    }
    services.iter().all(|(name, service)| {
        let (all, up) = counts.get(name).copied().unwrap_or_default();
        match service.placement {
            Placement::Global => all > 0 && up == all,
            _ => up >= service.replicas as usize,
        }
    })
}

/// Aborts the rollouts in progress and returns them.
pub(crate) fn abort(deployment: &mut Deployment) -> Vec<(ServiceName, Rollout)> {
    let moving = deployment
        .rollouts
        .iter_mut()
        .filter(|(_, r)| r.is_moving());
    let end = |(name, rollout): (&ServiceName, &mut Rollout)| {
        rollout.status = RolloutStatus::Aborted;
        (name.clone(), rollout.clone())
    };
    moving.map(end).collect()
}

/// Starts rollouts that replace the replicas of `services` even though they are unchanged. The
/// current revision must be a fresh copy of the previous one.
pub(crate) fn restart(deployment: &mut Deployment, services: &[ServiceName], now: Timestamp) {
    for service in services {
        let rollout = Rollout {
            restarts: true,
            silent_ports: silent_ports(deployment, service),
            ..new(deployment.current, now)
        };
        deployment.rollouts.insert(service.clone(), rollout);
    }
}

/// Restarts the services that set `depends_on.restart` for a service that is being replaced, or for
/// the job `rerun`, and in turn those that depend on them. The scheduler keeps the order.
pub(crate) fn restart_dependents(
    state: &mut ClusterState,
    name: &DeploymentName,
    rerun: Option<&ServiceName>,
) {
    let now = state.clock;
    let Some(deployment) = state.deployments.get_mut(name).map(Arc::make_mut) else {
        return;
    };

    loop {
        let is_replaced = |service: &ServiceName| {
            let wanted = deployment.spec().services.get(service);
            let is_stale = |replica: &Arc<Replica>| {
                replica.phase == Phase::Active
                    && wanted.is_some_and(|wanted| wanted.spec_hash != replica.spec_hash)
            };
            rerun == Some(service)
                || deployment.is_rolling_out(service)
                || deployment.replicas_of(service).any(is_stale)
        };

        let services = deployment.spec().services.iter();
        let dependents = services.filter(|(name, service)| {
            service.kind == ServiceKind::Service
                && service.restarts_with.iter().any(is_replaced)
                && !deployment.is_rolling_out(name)
                && deployment.replicas_of(name).next().is_some()
        });
        let dependents: Vec<ServiceName> = dependents.map(|(name, _)| name.clone()).collect();

        if dependents.is_empty() {
            return;
        }
        restart(deployment, &dependents, now);
    }
}

/// Returns the ports on which none of the service's serving replicas listens.
pub(super) fn silent_ports(deployment: &Deployment, service: &ServiceName) -> BTreeSet<u16> {
    let replicas = deployment.replicas_of(service);
    let serving = replicas.filter(|replica| replica.is_serving());
    let silent = serving.map(|replica| replica.observed.silent_ports());
    silent.reduce(|all, one| &all & &one).unwrap_or_default()
}

/// Returns true if the service has replicas to replace, including those of a predecessor, or takes
/// over traffic from a service that remains.
fn is_outdated(deployment: &Deployment, spec: &DeploymentSpec, name: &ServiceName) -> bool {
    let wanted = &spec.services[name];
    let is_stale = |replica: &Arc<Replica>| {
        replica.phase == Phase::Active
            && (replica.spec_hash != wanted.spec_hash || replica.service != *name)
            && successor(deployment, replica) == Some(name)
    };
    let before = deployment.ran_whole;
    let before = before.and_then(|number| deployment.revisions.get(&number));
    wanted.kind == ServiceKind::Service
        && (deployment.replicas.values().any(is_stale)
            || before.is_some_and(|before| {
                takes_traffic(&before.spec, spec, name) || takes_path(&before.spec, spec, name)
            }))
}

/// Marks finished jobs as completed for the current revision, so that a rollback does not rerun
/// them. A job that is still running is handled when it ends.
pub(crate) fn settle_jobs(deployment: &mut Deployment) {
    let (spec, current) = (Arc::clone(deployment.spec()), deployment.current);
    let jobs = spec.services.iter();
    for (name, job) in jobs.filter(|(_, service)| service.kind == ServiceKind::Job) {
        if !deployment.skips_job(name) {
            continue;
        }

        let active = deployment.replicas_of(name);
        let active = active.filter(|replica| replica.phase == Phase::Active);
        let (settled, other): (Vec<_>, Vec<_>) = active
            .cloned()
            .partition(|replica| replica.spec_hash == job.spec_hash);
        let ended = other.into_iter().filter(|replica| {
            use ReplicaState::{Running, Starting};
            !matches!(replica.state(), Starting | Running)
        });
        let missing = match job.placement {
            Placement::Global => usize::MAX,
            _ => (job.replicas as usize).saturating_sub(settled.len()),
        };
        for mut replica in ended.take(missing) {
            let settled = Arc::make_mut(&mut replica);
            settled.revision = current;
            settled.spec_hash = job.spec_hash.clone();
            // Bump the generation so that in-flight reports about the old container are ignored.
            settled.generation += 1;
            settled.observed = Observation {
                generation: settled.generation,
                state: ReplicaState::Completed,
                ..Observation::default()
            };
            deployment.replicas.insert(replica.id.clone(), replica);
        }
    }
}

/// Returns true if a rollout is paused, in which case reapplying the same files retries it.
pub(crate) fn wants_retry(deployment: &Deployment) -> bool {
    let paused = |rollout: &Rollout| rollout.status == RolloutStatus::Paused;
    deployment.rollouts.values().any(paused)
}

/// Returns the rollout that started at `started_at`, if it is still in progress.
pub(crate) fn moving<'a>(
    state: &'a mut ClusterState,
    name: &DeploymentName,
    service: &ServiceName,
    started_at: Timestamp,
) -> Option<&'a mut Rollout> {
    let deployment = Arc::make_mut(state.deployments.get_mut(name)?);
    let rollout = deployment.rollouts.get_mut(service)?;
    (rollout.is_moving() && rollout.started_at == started_at).then_some(rollout)
}

pub(crate) fn end(
    state: &mut ClusterState,
    name: &DeploymentName,
    service: &ServiceName,
    started_at: Timestamp,
    status: RolloutStatus,
    cause: Option<&Cause>,
) {
    let Some(rollout) = moving(state, name, service, started_at) else {
        return;
    };
    if status == RolloutStatus::InProgress {
        return promote(state, &Identity::system(), name, service);
    }

    rollout.status = status;
    if cause.is_some() {
        rollout.cause = cause.cloned();
    }
    if matches!(status, RolloutStatus::Completed | RolloutStatus::RolledBack) {
        job_reruns::after_rollout(state, name, service);
    }

    if let Some(deployment) = state.deployments.get_mut(name) {
        record_healthy_revision(Arc::make_mut(deployment));
    }
    let event = match status {
        RolloutStatus::Completed | RolloutStatus::RolledBack => EventType::RolloutCompleted,
        _ => EventType::RolloutAborted,
    };
    audit(state, event, name, service, cause);
}

/// Continues a rollout beyond its canary.
pub(super) fn promote(
    state: &mut ClusterState,
    by: &Identity,
    name: &DeploymentName,
    service: &ServiceName,
) {
    let Some(deployment) = state.deployments.get_mut(name).map(Arc::make_mut) else {
        return;
    };
    deployment.ground = state.index;
    deployment.change_update(deployment.current, |record| {
        record.canaries.remove(service);
    });

    let revision = deployment.current;
    record(
        state,
        by,
        EventType::RolloutPromoted,
        &[
            ("deployment", name),
            ("revision", &revision),
            ("cause", &format!("promote {service}")),
        ],
    );
}

/// Records audit events for rollouts aborted by a new revision or a deletion, with the cause of the
/// failure if there was one.
pub(crate) fn superseded(
    state: &mut ClusterState,
    name: &DeploymentName,
    ended: &[(ServiceName, Rollout)],
) {
    for (service, rollout) in ended {
        // A rollback's cause belongs to the rollout that it reverts.
        let own = rollout.cause.clone().filter(|_| !rollout.is_rollback);
        let cause = own.unwrap_or_else(|| Cause {
            code: None,
            message: "superseded".to_owned(),
            details: BTreeMap::new(),
            kind: None,
        });
        audit(
            state,
            EventType::RolloutAborted,
            name,
            service,
            Some(&cause),
        );
    }
}

/// Holds a service that would drop below its minimum, and pauses its rollout until the next apply.
pub(crate) fn hold(
    state: &mut ClusterState,
    name: &DeploymentName,
    service: &ServiceName,
    running: usize,
    floor: usize,
) {
    let now = state.clock;
    let Some(deployment) = state.deployments.get_mut(name) else {
        return;
    };
    let deployment = Arc::make_mut(deployment);
    deployment.held.insert(service.clone(), now);
    let cause = Cause {
        code: None,
        message: format!("would leave {running} running; the minimum is {floor}"),
        details: BTreeMap::new(),
        kind: None,
    };
    let rollout = deployment.rollouts.get_mut(service);
    if let Some(rollout) = rollout.filter(|rollout| rollout.is_moving()) {
        rollout.status = RolloutStatus::Paused;
        rollout.cause = Some(cause.clone());
    }
    let event = EventType::RolloutInvariantHold;
    audit(state, event, name, service, Some(&cause));
}

fn audit(
    state: &mut ClusterState,
    event: EventType,
    name: &DeploymentName,
    service: &ServiceName,
    cause: Option<&Cause>,
) {
    let reason = cause.map_or("", |cause| &cause.message);
    let payload: &[(&str, &dyn std::fmt::Display)] = &[
        ("deployment", name),
        ("service", service),
        ("reason", &reason),
    ];
    let used = if reason.is_empty() {
        &payload[..2]
    } else {
        payload
    };
    record(state, &Identity::new("system"), event, used);
}
