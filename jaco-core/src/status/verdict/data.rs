//! Decides whether a deployment's data is protected as its files ask.

use std::collections::BTreeMap;

use super::model::{ConditionKind, DataProtection, DeploymentCondition, Severity};
use crate::placement::volume_group::VolumeGroup;

use crate::cluster::deployment::Deployment;
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::queries::lost_volumes;
use crate::cluster::state::ClusterState;

use crate::manifest::spec::ServiceKind;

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
            services.find(|(_, service)| lost_volumes::is_mounted(deployment, service, volume))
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

    conditions
}

/// Returns a condition for each node whose replica waits for its own volume.
fn missing_on_nodes(state: &ClusterState, deployment: &Deployment) -> Vec<DeploymentCondition> {
    let mut conditions = BTreeMap::new();

    for (name, service) in &deployment.spec().services {
        for (volume, node) in lost_volumes::awaited_per_node(state, deployment, (name, service)) {
            let (problem, advice) = lost_volumes::describe(state, deployment, volume, node);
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

pub(super) fn summarize(
    state: &ClusterState,
    deployment: &Deployment,
    conditions: &[DeploymentCondition],
) -> DataProtection {
    let lacks_copy = |row: &CopyRow| {
        row.next_backup_at.is_some() && row.backup.is_none()
            || row.standby_seconds.is_some() && row.standby_at.is_none()
    };

    if conditions
        .iter()
        .any(|condition| condition.kind == ConditionKind::DataAtRisk)
    {
        DataProtection::AtRisk
    } else if VolumeGroup::protected(state, deployment).is_empty() {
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
