//! The conditions that must hold before a replica's container is created: `depends_on`, evaluated
//! across the cluster.

use std::sync::Arc;

use serde::Serialize;

use crate::cluster::ClusterState;
use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState};
use crate::cluster::queries::stranded::without_stranded;
use crate::cluster::update::OpenStage;
use crate::id::{HookKind, ServiceName};
use crate::manifest::spec::{Condition, Healthcheck, NetworkMode, Placement, ServiceSpec};

/// A dependency that a replica waits for, and its current status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DependencyGate {
    pub service: ServiceName,
    pub condition: Condition,
    /// The states of the dependency's replicas, such as `running, pending`, or `none`.
    pub state: String,
    pub satisfied: bool,
}

/// Returns the gates of a replica, sorted by service.
pub fn gates(deployment: &Deployment, replica: &Replica) -> Vec<DependencyGate> {
    let Some(service) = deployment.service_of(replica) else {
        return Vec::new();
    };

    // As in Docker, `depends_on` orders only the first start.
    let mut gates = match replica.restarts.total {
        0 => declared(deployment, service),
        _ => Vec::new(),
    };

    // A rollback marks the old job as completed, which must not release the rejected version.
    let is_later_release = replica.revision != deployment.current
        && deployment.release_of(replica.revision).release > deployment.release().release;
    if is_later_release || deployment.has_failed(replica.revision) {
        let own = deployment.spec_of(replica);
        for gate in &mut gates {
            gate.satisfied &= gate.condition != Condition::ServiceCompletedSuccessfully
                || !deployment.spec().changes_service(own, &gate.service);
        }
    }

    // A database that is about to stop would leave the migration half done.
    if deployment
        .spec_of(replica)
        .is_migration_job(&replica.service)
    {
        for gate in &mut gates {
            gate.satisfied &= !is_stopping(deployment, &gate.service);
        }
        gates.extend(database_gate(deployment, &replica.service));
    }

    if let NetworkMode::Service(with) = &service.network_mode {
        let here = |peer: &&Arc<Replica>| peer.node == replica.node;
        let peers = deployment.replicas_of(with).filter(here);
        let up = peers
            .into_iter()
            .any(|peer| matches!(peer.state(), ReplicaState::Running | ReplicaState::Degraded));
        gates.push(DependencyGate {
            service: with.clone(),
            condition: Condition::ServiceStarted,
            state: states(deployment, with),
            satisfied: up,
        });
    }

    gates.extend(update_gate(deployment, replica));
    gates
}

fn is_stopping(deployment: &Deployment, name: &ServiceName) -> bool {
    deployment.is_stopped(name)
        && deployment
            .replicas_of(name)
            .any(|replica| !replica.is_stopped())
}

/// Returns a closed gate for a job that was placed before the update of its database.
fn database_gate(deployment: &Deployment, job: &ServiceName) -> Option<DependencyGate> {
    Some(DependencyGate {
        service: deployment.unready_for_migration(job)?.clone(),
        condition: Condition::ServiceStarted,
        state: "being replaced".to_owned(),
        satisfied: false,
    })
}

/// Returns true if a start that began for `placed` may continue. A rollback changes the version of
/// a job that still waits, and a database may begin to stop while its migration's image is pulled.
pub fn is_still_wanted(state: &ClusterState, placed: &Replica) -> bool {
    let Some(current) = state
        .replicas_and_standbys()
        .find(|known| known.id == placed.id)
    else {
        return false;
    };

    let deployment = &state.deployments[&current.deployment];
    let has_closed_gate = || {
        let visible = without_stranded(state, deployment, &current.node);
        gates(&visible, current).iter().any(|gate| !gate.satisfied)
    };

    current.phase == Phase::Active
        && current.spec_hash == placed.spec_hash
        && !(is_migration(deployment, current) && has_closed_gate())
}

fn is_migration(deployment: &Deployment, replica: &Replica) -> bool {
    replica.service.hook_kind() == Some(HookKind::PreStart)
        || deployment
            .spec_of(replica)
            .is_migration_job(&replica.service)
}

/// Returns true for a migration that the state does not list as started. Until it does, the leader
/// may stop it or its database, so its container must wait for that report.
pub fn is_unannounced_migration(deployment: &Deployment, replica: &Replica) -> bool {
    is_migration(deployment, replica)
        && matches!(
            replica.observed.state,
            ReplicaState::Pending | ReplicaState::Pulling
        )
}

/// Returns the stage of an update that a replica waits for. That is a stage of its own revision: a
/// rollback must not release the replicas of a version whose migration has failed.
fn update_gate(deployment: &Deployment, replica: &Replica) -> Option<DependencyGate> {
    let record = &deployment.revisions.get(&replica.revision)?.update;

    let (OpenStage::Awaited(state) | OpenStage::Failed(state)) = record
        .before_start(deployment, &replica.service)
        .or_else(|| lacking_step(deployment, replica))?;

    Some(DependencyGate {
        service: replica.service.clone(),
        condition: Condition::ServiceCompletedSuccessfully,
        state,
        satisfied: false,
    })
}

/// Returns a step that older or new data lacks. An earlier revision still lists it as passed.
fn lacking_step(deployment: &Deployment, replica: &Replica) -> Option<OpenStage> {
    let own = deployment.revisions.get(&replica.revision)?;
    if own.number == deployment.current {
        return None;
    }

    let lacks = |owner: &ServiceName| {
        // The replica connects to the current database, which may be on other volumes.
        let current = Vec::from_iter(deployment.spec().migrated_volumes(owner));
        let is_kept = own
            .spec
            .migrated_volumes(owner)
            .all(|old| current.contains(&old));
        let spec = if is_kept {
            &own.spec
        } else {
            deployment.spec()
        };

        !deployment.has_version(spec, owner, own.release.migrations[owner])
    };
    let is_awaited = |owner: &ServiceName| {
        *owner == replica.service
            || own
                .spec
                .followers(&[owner.clone()].into())
                .contains(&replica.service)
    };

    let mut steps = own
        .update
        .hooks
        .iter()
        .filter(|run| run.kind == HookKind::PreStart);
    let step = steps.find(|run| lacks(&run.service) && is_awaited(&run.service))?;
    Some(OpenStage::Awaited(format!(
        "the migration of {}",
        step.service
    )))
}

/// Returns the gates from a service's `depends_on`, which are the same on every node.
pub fn declared(deployment: &Deployment, service: &ServiceSpec) -> Vec<DependencyGate> {
    let declared = service.depends_on.iter().filter(|(name, dependency)| {
        dependency.required || deployment.spec().services.contains_key(*name)
    });
    declared
        .map(|(name, on)| gate(deployment, name, on.condition))
        .collect()
}

fn gate(deployment: &Deployment, name: &ServiceName, condition: Condition) -> DependencyGate {
    use ReplicaState::{Completed, Degraded, Running};
    let is_active = |replica: &&Arc<Replica>| {
        replica.phase == Phase::Active && !has_undone_volume(deployment, replica)
    };
    let active = || deployment.replicas_of(name).filter(is_active);
    let any = |wanted: &[ReplicaState]| active().any(|r| wanted.contains(&r.state()));
    let satisfied = match condition {
        // Otherwise a stopped cache would keep its site from recovering from the loss of a host.
        Condition::ServiceStarted | Condition::ServiceHealthy if deployment.is_stopped(name) => {
            true
        }
        Condition::ServiceStarted => {
            any(&[Running, Degraded, Completed])
                || active().any(|replica| awaits_health_check(deployment, replica))
        }
        Condition::ServiceHealthy => any(&[Running]),
        Condition::ServiceCompletedSuccessfully => is_complete(deployment, name, active()),
    };
    DependencyGate {
        service: name.clone(),
        condition,
        state: states(deployment, name),
        satisfied,
    }
}

/// Returns true for a replica that a rollback is taking back to another volume. Its dependents
/// would start on the wrong data.
fn has_undone_volume(deployment: &Deployment, replica: &Replica) -> bool {
    deployment.is_rolling_out(&replica.service)
        && deployment.is_rolled_back()
        && deployment.lacks_volume(replica)
}

/// Returns true for a started container whose health check may need the services that depend on it.
///
/// In a rollout these are running already, and their replacements are safer if they wait.
fn awaits_health_check(deployment: &Deployment, replica: &Replica) -> bool {
    let service = deployment.service_of(replica);
    let check = service.and_then(|service| service.container.healthcheck.as_ref());

    matches!(check, Some(Healthcheck::Test { .. }))
        && replica.state() == ReplicaState::Starting
        && replica.observed.container_id.is_some()
        && !deployment.is_rolling_out(&replica.service)
}

/// Returns true if all replicas of a job have completed. Replicas with a different spec hash do not
/// count.
fn is_complete<'a>(
    deployment: &Deployment,
    name: &ServiceName,
    active: impl Iterator<Item = &'a Arc<Replica>>,
) -> bool {
    let present = deployment.spec().services.get(name);
    let least = match present.map(|job| (&job.placement, job.replicas)) {
        Some((Placement::Global, _)) | None => 1,
        Some((_, replicas)) => replicas.max(1) as usize,
    };
    let of_kind = |r: &&Arc<Replica>| present.is_none_or(|job| job.spec_hash == r.spec_hash);
    let states: Vec<_> = active.filter(of_kind).map(|r| r.state()).collect();
    states.len() >= least && states.iter().all(|state| *state == ReplicaState::Completed)
}

fn states(deployment: &Deployment, name: &ServiceName) -> String {
    let states: Vec<&str> = deployment
        .replicas_of(name)
        .map(|replica| replica.state().as_str())
        .collect();
    if states.is_empty() {
        "none".to_owned()
    } else {
        states.join(", ")
    }
}
