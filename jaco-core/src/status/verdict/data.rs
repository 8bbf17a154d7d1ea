//! Decides whether a deployment's data is protected as its files ask.

use std::collections::BTreeMap;

use super::model::{ConditionKind, DataProtection, DeploymentCondition, Severity};
use crate::cluster;
use crate::cluster::deployment::Deployment;
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::queries::lost_volumes;
use crate::cluster::state::ClusterState;
use crate::cluster::written_binds::{self, WrittenBind};
use crate::id::ServiceName;
use crate::manifest::spec::{ServiceKind, ServiceSpec};
use crate::placement::bind_home;
use crate::shell::Suggestion;
use crate::volumes::view::volume_copies::{self, CopyRow};

pub(super) fn conditions(
    state: &ClusterState,
    deployment: &Deployment,
) -> Vec<DeploymentCondition> {
    let mut conditions = Vec::new();
    let kind = ConditionKind::DataAtRisk;

    for (topic, problem, advice) in volume_copies::problems(state, deployment) {
        conditions.push(DeploymentCondition::of_problem(
            kind, topic, problem, advice,
        ));
    }

    let spec = deployment.spec();
    for (volume, node) in lost_volumes::all(state, deployment) {
        let mut services = spec.services.iter();
        let Some((user, _)) =
            services.find(|service| lost_volumes::is_mounted(deployment, *service, volume))
        else {
            continue;
        };

        let (problem, advice) = lost_volumes::describe(state, deployment, volume, node);
        let topic = Topic::of(
            ProblemKind::VolumeLost,
            &format!("{}/{volume}", deployment.name),
        );
        conditions.push(DeploymentCondition {
            severity: Severity::Failure,
            service: Some(user.clone()),
            ..DeploymentCondition::of_problem(kind, topic, problem, advice)
        });
    }

    conditions.extend(missing_on_nodes(state, deployment));
    conditions.extend(failing_transfers(state, deployment));
    conditions.extend(split_binds(state, deployment));
    conditions
}

/// Returns a condition for each node whose replica waits for its own volume.
fn missing_on_nodes(state: &ClusterState, deployment: &Deployment) -> Vec<DeploymentCondition> {
    let mut conditions = BTreeMap::new();

    for (name, service) in &deployment.spec().services {
        for (volume, node) in
            cluster::queries::per_node_losses::awaited(state, deployment, (name, service))
        {
            let (problem, advice) =
                cluster::queries::per_node_losses::describe(state, deployment, &volume, &node);
            let subject = format!("{}/{volume}@{node}", deployment.name);
            let topic = Topic::of(ProblemKind::VolumeLost, &subject);

            let condition = DeploymentCondition {
                severity: Severity::Failure,
                service: Some(name.clone()),
                ..DeploymentCondition::of_problem(ConditionKind::DataAtRisk, topic, problem, advice)
            };
            conditions.insert(subject, condition);
        }
    }
    conditions.into_values().collect()
}

/// Returns a condition for each volume whose transfer is being retried. Its services cannot start.
fn failing_transfers(state: &ClusterState, deployment: &Deployment) -> Vec<DeploymentCondition> {
    let failing = state
        .volume_copies
        .transfers
        .values()
        .filter(|transfer| transfer.deployment == deployment.name)
        .filter_map(|transfer| Some((transfer, &transfer.failure.as_ref()?.reason)));
    let mut conditions = Vec::new();

    for (transfer, reason) in failing {
        for key in transfer.volumes.keys() {
            let name = format!("{}/{key}", deployment.name);
            let kind = transfer.kind.as_str();
            let problem = format!("the {kind} of volume {name} is failing: {reason}");
            let alternative = if transfer.is_in_place() {
                "restore another snapshot".to_owned()
            } else {
                format!(
                    "run {cancel} to choose other data",
                    cancel = Suggestion::new("jaco volume cancel").arg(&name)
                )
            };
            let advice = format!("fix the cause and wait for the next attempt, or {alternative}");

            let topic = Topic::of(ProblemKind::TransferFailing, &name);
            let user = deployment
                .spec()
                .mounting(key)
                .min_by_key(|(_, service)| service.kind != ServiceKind::Service);
            conditions.push(DeploymentCondition {
                severity: Severity::Failure,
                service: user.map(|(service, _)| service.clone()),
                ..DeploymentCondition::of_problem(ConditionKind::DataAtRisk, topic, problem, advice)
            });
        }
    }
    conditions
}

/// Returns a condition for each bind that should be one folder, and differs between two nodes.
fn split_binds(state: &ClusterState, deployment: &Deployment) -> Vec<DeploymentCondition> {
    let volumes = state.volumes.get(&deployment.name);
    let mut conditions = BTreeMap::new();

    for (name, service) in &deployment.spec().services {
        for bind in written_binds::of_service(volumes, deployment, (name, service)) {
            let target = format!("{}/{}", deployment.name, bind.path);
            let Some((problem, advice)) = split(state, deployment, (name, service), &bind, &target)
            else {
                continue;
            };

            let topic = Topic::of(ProblemKind::VolumeLost, &target);
            conditions.insert(
                target,
                DeploymentCondition::of_problem(ConditionKind::DataAtRisk, topic, problem, advice),
            );
        }
    }
    conditions.into_values().collect()
}

/// Returns the problem and the advice if a service misses some writes to the copy of a bind.
fn split(
    state: &ClusterState,
    deployment: &Deployment,
    (name, service): (&ServiceName, &ServiceSpec),
    bind: &WrittenBind<'_>,
    target: &str,
) -> Option<(String, String)> {
    let home = bind.home(service).filter(|_| bind.is_copy)?;

    let is_stuck = bind_home::destination(state, deployment, (name, service)) != Some(home)
        && deployment
            .replicas_of(name)
            .any(|replica| replica.is_serving() && replica.node != *home);
    if is_stuck {
        return Some((
            format!("{name} does not see the writes to {target}, which are on {home}"),
            format!("let it run on {home}, and move its volumes there"),
        ));
    }

    let others = bind.holders.keys().filter(|node| *node != home);
    let others: Vec<&str> = others.map(|node| node.as_str()).collect();
    let first = others.first()?;
    Some((
        format!(
            "{target} is in use on {home}, and has other writes on {}",
            others.join(" and ")
        ),
        format!(
            "after `jaco backup export`, run {remove}",
            remove = Suggestion::new("jaco volume remove")
                .arg(target)
                .option("--node", first)
        ),
    ))
}

pub(super) fn summarize(
    state: &ClusterState,
    deployment: &Deployment,
    conditions: &[DeploymentCondition],
) -> DataProtection {
    let mut policies = deployment.spec().policies.values();
    let lacks_copy = |row: &CopyRow| {
        row.next_backup_at.is_some() && row.backup.is_none()
            || row.standby_seconds.is_some() && row.standby_at.is_none()
    };

    if conditions
        .iter()
        .any(|condition| condition.kind == ConditionKind::DataAtRisk)
    {
        DataProtection::AtRisk
    } else if policies.all(|policy| policy.backup.is_none() && policy.standby.is_none()) {
        DataProtection::NotConfigured
    } else if volume_copies::rows(state, deployment)
        .iter()
        .any(lacks_copy)
    {
        DataProtection::AwaitsFirstCopy
    } else {
        DataProtection::Protected
    }
}
