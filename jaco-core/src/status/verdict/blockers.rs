//! Puts the planner's blockers into words.

use std::collections::BTreeMap;

use super::model::{ConditionKind, DeploymentCondition};
use crate::cluster;
use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState};
use crate::cluster::node::NodeStatus;
use crate::cluster::queries::stranded::runs_behind_slow_engine;
use crate::cluster::state::ClusterState;
use crate::cluster::update::OpenStage;
use crate::id::{NodeName, ReplicaId, ServiceName};
use crate::scheduler::blocker::Blocker;
use crate::scheduler::{canary, explain};
use crate::status::replica;

/// The kind and the message of a condition.
type Description = (ConditionKind, String);

pub(super) fn conditions(
    state: &ClusterState,
    deployment: &Deployment,
    blockers: &BTreeMap<&ServiceName, Blocker<'_>>,
) -> Vec<DeploymentCondition> {
    let mut conditions = Vec::from_iter(of_all_services(state, deployment));
    let is_held = !conditions.is_empty();

    for (name, blocker) in blockers {
        let (kind, message) = match blocker {
            Blocker::Stage(_) | Blocker::Canary(_) if is_held => continue,
            Blocker::Stage(open) => stage(state, deployment, open),
            Blocker::Canary(share) => canary(deployment, name, *share),
            Blocker::Migration(id) => (ConditionKind::AwaitsStage, awaits_migration(id)),
            Blocker::NoNode
                if state
                    .nodes
                    .values()
                    .all(|node| node.status() == NodeStatus::Joining) =>
            {
                (
                    ConditionKind::AwaitsReplicas,
                    "waiting for a node that is still joining".to_owned(),
                )
            }
            Blocker::NoNode => no_node(state, deployment, name),
            Blocker::LostNode => lost_node(state, deployment, name),
            Blocker::Turn(other) => turn(deployment, other),
            Blocker::Dependency(other) => (
                ConditionKind::AwaitsDependency,
                format!("waiting for {other}"),
            ),
            Blocker::NoAddress => (
                ConditionKind::AwaitsReplicas,
                "waiting for a free address".to_owned(),
            ),
        };
        conditions.push(DeploymentCondition::of_service(kind, name, message));
    }

    for (name, one_off) in &deployment.one_offs {
        if !one_off.is_placed
            && let Some(cause) = explain::pending(state, deployment, name, &one_off.spec)
        {
            let id = one_off.replica.as_str();
            conditions.push(DeploymentCondition::new(
                ConditionKind::Unplaced,
                id,
                cause.message,
            ));
        }
    }
    conditions
}

/// Returns the snapshot or restore that holds the entire revision.
fn of_all_services(state: &ClusterState, deployment: &Deployment) -> Option<DeploymentCondition> {
    let (kind, mut message) = stage(state, deployment, &deployment.update().open_data_stage()?);
    if let Some(migration) = deployment.running_migrations(state).first() {
        message += &format!(", which is {}", awaits_migration(&migration.id));
    }
    if kind == ConditionKind::AwaitsStage
        && let Some(error) = super::copies::update_error(state, deployment)
    {
        message += &format!("; {error}");
    }
    Some(DeploymentCondition::new(kind, "volumes", message))
}

/// Returns the condition of a running step that no service waits for, as after a rollback. It is
/// still changing the data.
pub(super) fn abandoned_step(
    state: &ClusterState,
    deployment: &Deployment,
) -> Option<DeploymentCondition> {
    let step = deployment
        .running_steps()
        .find(|step| !state.is_lost(&step.node))?;

    Some(DeploymentCondition::new(
        ConditionKind::AwaitsStage,
        "update",
        awaits_migration(&step.id),
    ))
}

fn awaits_migration(id: &ReplicaId) -> String {
    format!("waiting for the migration {id}; `jaco rollout abort` gives that up")
}

fn stage(state: &ClusterState, deployment: &Deployment, stage: &OpenStage) -> Description {
    let lost_step = deployment
        .running_steps()
        .find(|step| state.is_lost(&step.node) && !runs_behind_slow_engine(state, step));

    match (stage, lost_step) {
        // The outcome of that rollout is more useful, and follows with the next plan.
        (OpenStage::Failed(reason), _) if is_about_to_fail_a_rollout(deployment) => {
            (ConditionKind::AwaitsStage, reason.clone())
        }
        (OpenStage::Failed(reason), _) => (ConditionKind::StageFailed, reason.clone()),
        (OpenStage::Awaited(name), None) => {
            (ConditionKind::AwaitsStage, format!("waiting for {name}"))
        }
        (OpenStage::Awaited(_), Some(step)) => {
            let message = format!(
                "the outcome of {} is unknown while {} is down; the update continues when it \
                 returns, unless you run `jaco rollout abort`",
                step.id, step.node
            );
            (ConditionKind::NodeLost, message)
        }
    }
}

fn is_about_to_fail_a_rollout(deployment: &Deployment) -> bool {
    let record = deployment.update();

    deployment.rollouts.keys().any(|name| {
        let stage = record
            .open_data_stage()
            .or_else(|| record.before_end(deployment, name));
        deployment.is_rolling_out(name) && stage.is_some_and(|stage| stage.has_failed())
    })
}

fn canary(deployment: &Deployment, name: &ServiceName, share: u8) -> Description {
    let (new, old): (Vec<&Replica>, Vec<&Replica>) = deployment
        .replicas_of(name)
        .map(AsRef::as_ref)
        .filter(|replica| replica.phase == Phase::Active)
        .partition(|replica| deployment.is_up_to_date(replica));

    // An old replica that crashes does not count, since the canary may be its fix.
    let is_starting = |replica: &Replica| {
        use ReplicaState::{Pending, Pulling, Starting};
        matches!(replica.state(), Pending | Pulling | Starting) && replica.restarts.total == 0
    };
    let serves = format!("its canary gets {share} % of the clients");

    if new.is_empty() || !new.into_iter().all(Replica::is_healthy) {
        (
            ConditionKind::AwaitsReplicas,
            "its canary is starting".to_owned(),
        )
    } else if deployment.update().doubted.contains(name) {
        let message = format!("{serves}, and fails more requests than the old version");
        (ConditionKind::CanaryInDoubt, message)
    } else if old.iter().any(|replica| deployment.has_old_secret(replica)) {
        let message = format!("{serves}, and old replicas still have an outdated secret");
        (ConditionKind::AwaitsReplicas, message)
    } else if old.into_iter().any(is_starting) {
        (
            ConditionKind::AwaitsReplicas,
            format!("{serves}, and old replicas are starting"),
        )
    } else if let Some(at) = canary::promoted_at(deployment, name) {
        (ConditionKind::CanaryOnTrial, format!("{serves} until {at}"))
    } else if deployment.update().untried.contains(name) {
        let message = format!("{serves}, and has had no request yet");
        (ConditionKind::CanaryOnTrial, message)
    } else {
        (
            ConditionKind::AwaitsPromotion,
            format!("{serves} until `jaco rollout promote` or `jaco rollout abort`"),
        )
    }
}

fn no_node(state: &ClusterState, deployment: &Deployment, name: &ServiceName) -> Description {
    let service = &deployment.spec().services[name];

    match cluster::queries::lost_volumes::obstacle(state, deployment, (name, service)) {
        Some(message) => (ConditionKind::VolumeLost, message),
        None if let Some(node) = node_without_docker(state, deployment, name) => {
            let reason = explain::no_node(state, deployment, name, service);
            (
                ConditionKind::NodeLost,
                format!("Docker is down on {node}; {reason}"),
            )
        }
        None => (
            ConditionKind::NoNode,
            explain::no_node(state, deployment, name, service),
        ),
    }
}

/// Returns a node whose engine is down, and where a container of the service may still serve.
pub(super) fn node_without_docker<'a>(
    state: &'a ClusterState,
    deployment: &Deployment,
    name: &ServiceName,
) -> Option<&'a NodeName> {
    deployment
        .replicas_of(name)
        .filter(|replica| replica.is_serving())
        .filter_map(|replica| state.nodes.get(&replica.node))
        .find(|node| node.status() == NodeStatus::DockerUnreachable)
        .map(|node| &node.name)
}

fn lost_node(state: &ClusterState, deployment: &Deployment, name: &ServiceName) -> Description {
    let message = deployment
        .replicas_of(name)
        .filter(|replica| state.is_lost(&replica.node))
        .map(|replica| replica::row(state, deployment, replica))
        .find_map(|row| Some(format!("{}: {}", row.id, row.message?)));

    (
        ConditionKind::NodeLost,
        message.unwrap_or_else(|| "its node is down".to_owned()),
    )
}

fn turn(deployment: &Deployment, other: &ServiceName) -> Description {
    let mut message = format!("its rollout waits for {other}");
    if deployment.is_stopped(other) {
        message += &format!(
            ", which is stopped: run `jaco start {}/{other}`",
            deployment.name
        );
    }

    (ConditionKind::AwaitsTurn, message)
}
