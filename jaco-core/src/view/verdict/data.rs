//! Decides whether a deployment's data is protected as its files ask.

use super::model::{ConditionKind, DataProtection, DeploymentCondition, Severity};
use crate::cluster::deployment::Deployment;
use crate::cluster::incident_kind::IncidentKind;
use crate::cluster::lost_volumes;
use crate::cluster::state::ClusterState;
use crate::view::volume_copies::{self, CopyRow};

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
            services.find(|service| lost_volumes::is_mounted(spec, *service, volume))
        else {
            continue;
        };

        let (problem, advice) = lost_volumes::describe(state, deployment, volume, node);
        let topic = IncidentKind::VolumeLost.topic(&format!("{}/{volume}", deployment.name));
        conditions.push(DeploymentCondition {
            severity: Severity::Failure,
            service: Some(user.clone()),
            ..DeploymentCondition::of_problem(kind, topic, problem, advice)
        });
    }
    conditions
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
