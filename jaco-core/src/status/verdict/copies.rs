//! Explains why a service is stopped or paused for a copy of its data, or an update waits for one.

use super::model::{ConditionKind, DeploymentCondition};
use crate::cluster::copy_delays::CopyPurpose;
use crate::cluster::deployment::Deployment;
use crate::cluster::queries::volume_users::mounts_volume;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::TransferStage;
use crate::id::ServiceName;
use crate::shell::Suggestion;

/// Returns the condition of a service that a transfer has stopped.
pub(super) fn stop(
    state: &ClusterState,
    deployment: &Deployment,
    service: &ServiceName,
) -> Option<DeploymentCondition> {
    let copies = &state.volume_copies;
    let (key, transfer) = copies
        .transfers
        .values()
        .filter(|transfer| transfer.deployment == deployment.name)
        .filter(|transfer| transfer.stage >= TransferStage::Stopping)
        .flat_map(|transfer| transfer.volumes.keys().map(move |key| (key, transfer)))
        .find(|(key, transfer)| {
            let volume = &transfer.volumes[*key].engine_name;
            let mut replicas = deployment.replicas_of(service);
            replicas.any(|replica| mounts_volume(deployment, replica, volume))
        })?;

    let name = format!("{}/{key}", deployment.name);
    let mut message = format!(
        "stopped for the {} of volume {name}",
        transfer.kind.as_str()
    );
    if let Some(deadline) = transfer.deadline {
        message += &format!("; without progress, it resumes on its unchanged data at {deadline}");
    }
    if let Some(error) = copies.last_error(transfer) {
        message += &format!("; last error: {error}");
    }

    let mut condition =
        DeploymentCondition::of_service(ConditionKind::AwaitsReplicas, service, message);
    condition.advice = Some(if transfer.deadline.is_some() {
        let cancel = Suggestion::new("jaco volume cancel").arg(&name);
        format!("wait, or resume it now with {cancel}")
    } else {
        format!(
            "wait; `jaco volume status {}` shows the progress",
            deployment.name
        )
    });
    Some(condition)
}

/// Returns a condition for each volume whose containers have been paused for seconds.
pub(super) fn pauses(state: &ClusterState, deployment: &Deployment) -> Vec<DeploymentCondition> {
    let records = state.volume_copies.records.get(&deployment.name);
    let mut conditions = Vec::new();

    for (volume, record) in records.into_iter().flatten() {
        for (purpose, delay) in &record.delays {
            // A daemon that has crashed does not withdraw its record.
            let Some(until) = delay.paused_until.filter(|until| *until > state.clock) else {
                continue;
            };

            let mut message = format!(
                "the containers on volume {volume} are paused for its {}, until {until} at most",
                purpose.as_str()
            );
            if let Some(error) = &delay.error {
                message += &format!("; last error: {error}");
            }
            conditions.push(DeploymentCondition::new(
                ConditionKind::PausedForCopy,
                "",
                message,
            ));
        }
    }
    conditions
}

/// Returns the error that holds up the snapshot before an update, or the restore that undoes one.
pub(super) fn update_error(state: &ClusterState, deployment: &Deployment) -> Option<String> {
    let data = deployment.update().data.as_ref()?;
    let purpose = if data.is_restore {
        CopyPurpose::Transfer
    } else {
        CopyPurpose::Backup
    };

    let copies = &state.volume_copies;
    let mut pending = data.pending.iter();
    let error = pending.find_map(|name| copies.retried_error(&deployment.name, name, purpose))?;

    let mut pending = data.pending.iter();
    let way_out = match pending.find_map(|name| copies.transfer(&deployment.name, name)?.1.deadline)
    {
        Some(deadline) => {
            format!("; without progress, it resumes on its unchanged data at {deadline}")
        }
        None if data.is_restore => String::new(),
        None => "; `jaco deploy --no-save` skips the snapshot".to_owned(),
    };
    Some(format!("the store is failing: {error}{way_out}"))
}
