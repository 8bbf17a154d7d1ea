//! Records the access of operators to volumes, and their removal or replacement.

use super::instances::{Transition, change_history, replan, transition};
use super::{losses, migrations, volume_copies};
use crate::access::decide::events::record;
use crate::cluster::command::{Applied, Outcome};

use crate::cluster::queries::volume_users::volume_users;
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::{InstanceState, VolumeAccess, VolumeId};
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::{Identity, ReplicaId, is_dns_label};
use crate::manifest::bounds::MAX_FILLED_VOLUMES;

/// Records that an operator has filled a node's volume from an archive, or has removed it.
///
/// # Errors
///
/// `node_not_found`.
pub(crate) fn hold(state: &mut ClusterState, id: &VolumeId, is_held: bool) -> Applied {
    state.node(&id.node)?;
    let recorded = &id.recorded(state);
    let (deployment, volume) = (&recorded.deployment, &recorded.volume);

    // Such data is not the current one, so its removal does not accept a loss on another node.
    let is_bystander = state
        .instance(deployment, volume, &id.node)
        .is_some_and(|instance| {
            let loss = state.loss(deployment, volume);
            matches!(
                instance,
                InstanceState::SetAside | InstanceState::Moved | InstanceState::Standby
            ) || instance.is_held() && loss.is_some_and(|(node, _)| *node != id.node)
        });

    transition(
        state,
        id,
        if is_held {
            Transition::Accepted
        } else {
            Transition::Removed
        },
    );
    replan(state, deployment);
    if is_bystander && !is_held {
        return Ok(Outcome::Done);
    }

    losses::forget_lost(state, deployment, volume);
    let holders = Vec::from_iter(state.holders(deployment, volume).cloned());
    change_history(state, deployment, volume, |history| {
        history
            .marked_by
            .take_if(|node| *node == id.node || !holders.contains(node));
        history.files_of = None;
    });
    if is_held || holders.is_empty() {
        migrations::after_unknown_data(state, recorded);
    }
    volume_copies::after_replacement(state, recorded);
    Ok(Outcome::Done)
}

/// Grants a caller access to a volume. A volume that is in use can only be backed up.
///
/// # Errors
///
/// `node_not_found`, or `validation_failed` with the replicas that use the volume.
pub(crate) fn admit(
    state: &mut ClusterState,
    identity: &Identity,
    id: &VolumeId,
    access: VolumeAccess,
) -> Applied {
    state.node(&id.node)?;
    let users: Vec<&str> = volume_users(state, id)
        .into_iter()
        .map(ReplicaId::as_str)
        .collect();
    if access != VolumeAccess::Backup && !users.is_empty() {
        let is_run = |id: &&str| {
            let replica = state.replica(&ReplicaId::new(id));
            replica.is_ok_and(|replica| replica.service.is_one_off())
        };
        let first = if users.iter().all(is_run) {
            "apply its service without a schedule first"
        } else {
            "scale their services to 0 first"
        };
        let users = users.join(", ");
        let message = format!(
            "volume {} on {} is in use by {users}: {first}",
            id.volume, id.node
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message)
            .of_kind(ErrorKind::InUse)
            .with("used_by", users));
    }
    let pair = state.sync_pair(&(id.deployment.clone(), id.recorded(state).volume));
    let standby = pair.and_then(|pair| pair.replica.as_ref());
    if standby.is_some_and(|standby| standby.node == id.node) {
        let message = format!(
            "volume {} on {} belongs to a running standby; use the node of its primary",
            id.volume, id.node
        );
        return Err(Error::invalid("node", message).of_kind(ErrorKind::InUse));
    }
    if access != VolumeAccess::Remove
        && state
            .volume_copies
            .is_locked(&id.deployment, &id.recorded(state).volume)
    {
        let message = format!(
            "volume {} is being replaced by a copy; see `jaco volume status`",
            id.volume
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message)
            .of_kind(ErrorKind::TransferRunning)
            .with("field", "volume"));
    }
    if access == VolumeAccess::Restore {
        check_restore_target(state, id)?;
    }
    let payload: &[(&str, &dyn std::fmt::Display)] = &[
        ("deployment", &id.deployment),
        ("volume", &id.volume),
        ("node", &id.node),
    ];
    record(state, identity, access.event(), payload);
    Ok(Outcome::Done)
}

/// Checks the limits for restoring a volume whose deployment does not exist yet.
fn check_restore_target(state: &ClusterState, id: &VolumeId) -> Result<(), Error> {
    if state.deployments.contains_key(&id.deployment) {
        return Ok(());
    }
    let name = &id.deployment;
    let refuse = |field: &str, message: String| {
        Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
    };
    if !is_dns_label(name.as_str(), 40) {
        return refuse(
            "deployment",
            format!("{name:?} is not a valid deployment name"),
        );
    }
    let without = state.volumes.iter();
    let without = without.filter(|(name, _)| !state.deployments.contains_key(*name));
    if without.map(|(_, volumes)| volumes.len()).sum::<usize>() < MAX_FILLED_VOLUMES {
        return Ok(());
    }
    let message =
        format!("{MAX_FILLED_VOLUMES} volumes belong to no deployment; remove some first");
    refuse("volume", message)
}
