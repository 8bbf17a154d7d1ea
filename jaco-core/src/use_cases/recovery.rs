//! The steps of `jaco backup restore-cluster` from a store, and of `jaco volume adopt`.
//!
//! A restore imports the saved state in one step, with all data marked as lost, and then begins to
//! restore the volumes. If it is interrupted, the same command continues with those still lost.

use std::collections::BTreeMap;

use crate::access::{Author, Caller, Role};
use crate::cluster::backup::catalog::{SavedState, restorable};
use crate::cluster::epoch::EpochRecord;
use crate::cluster::volume_copies::SnapshotStore;
use crate::cluster::{ClusterState, Command};
use crate::deployments::decide::sources::pause_all as pause_sources;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity, NodeName};
use crate::images::copies;
use crate::members::decide::detaching::{detach, make_drill};
use crate::members::decide::imports::require_unused;
use crate::notice::Notice;
use crate::ports::ControlPlane;
use crate::ports::control_plane::StateCalls;
use crate::time::Timestamp;
use crate::volumes::cluster_restore::{self, RestoreOrder};
use crate::volumes::view::recovery::{ClusterRestore, RestoredDeployment};
use crate::volumes::view::volume::VolumeRow;
use crate::volumes::{self, Wanted};

/// Returns true if a caller may read this node's copy of the data, although the cluster cannot
/// record that. Only the host's own socket may, since a token could have been revoked.
pub fn may_export_alone(caller: &Caller, failure: &Error) -> bool {
    failure.code == ErrorCode::QuorumLost && matches!(caller.author, Author::Local { .. })
}

/// Returns the command that makes the store read-only or writable, unless it is already.
pub fn limit_store(state: &ClusterState, is_read_only: bool) -> Option<Command> {
    (state.has_read_only_store() != is_read_only).then_some(Command::LimitStore { is_read_only })
}

/// Returns true if an earlier attempt has imported one of these states.
///
/// # Errors
///
/// `validation_failed` if the cluster is in use, or that attempt had other options.
pub fn is_imported(
    state: &ClusterState,
    all: &[SavedState],
    order: &RestoreOrder,
) -> Result<bool, Error> {
    let earlier = state.epoch.clone();
    let Some((epoch, _)) = earlier
        .restored_from
        .filter(|(epoch, _)| all.iter().any(|saved| saved.epoch == *epoch))
    else {
        return require_unused(state).map(|()| false);
    };

    let rules = [
        (
            epoch.starts_with(&order.epoch) && order.is_drill == state.is_drill(),
            "this cluster was restored with another --epoch or --drill; use a new cluster",
        ),
        (
            order.at == earlier.returned_to,
            "this cluster was restored with another --at; repeat that time, or take an earlier \
             backup with `jaco backup restore`",
        ),
        (
            earlier.has_dropped_tokens || order.keeps_tokens,
            "this cluster was restored with its tokens; repeat --keep-tokens, and revoke them with \
             `jaco token revoke`",
        ),
    ];
    Error::unless_all_hold("cluster", &rules).map(|()| true)
}

/// Returns the command that imports a saved state, and its notices. Its secrets must already be
/// encrypted with this cluster's key.
///
/// # Errors
///
/// `internal` if the state is inconsistent.
pub fn import_command(
    saved: &SavedState,
    mut state: ClusterState,
    store: SnapshotStore,
    order: &RestoreOrder,
    now: Timestamp,
) -> Result<(Command, Vec<Notice>), Error> {
    let mut notices = Vec::new();
    for (image, reason) in &saved.missing_images {
        notices.push(Notice::ImageNotStored {
            image: image.to_string(),
            reason: reason.to_string(),
        });
    }

    let mut epoch = EpochRecord::after(&state, saved.epoch.clone(), now);
    epoch.restored_from = Some((saved.epoch.clone(), saved.meta.taken_at));
    epoch.returned_to = order.at;
    // A token may have been revoked since the state was saved, or may be during a drill.
    epoch.has_dropped_tokens = !order.keeps_tokens || order.is_drill || order.at.is_some();
    state.epoch = epoch;

    if order.is_drill {
        for name in make_drill(&mut state)? {
            notices.push(Notice::OmittedFromDrill {
                name: name.to_string(),
            });
        }
    } else if order.at.is_some() {
        pause_sources(&mut state);
        notices.push(Notice::SourcesPaused);
    }

    if state.epoch.has_dropped_tokens {
        let of_sources = Vec::from_iter(restorable(&state).map(Identity::of_source));
        let tokens = std::mem::take(&mut state.tokens).into_iter();
        state.tokens = tokens
            .filter(|(_, token)| of_sources.contains(&token.identity))
            .collect();
    }

    detach(&mut state)?;
    state.volume_copies.store = Some(store);
    let id = (!order.is_drill).then(|| saved.meta.cluster_id.clone());
    let saved = Box::new(state);
    Ok((Command::Import { saved, id }, notices))
}

/// Begins to restore the lost volumes of all deployments. One that fails does not hold up others.
///
/// # Errors
///
/// `no_leader`, `quorum_lost`.
pub async fn restore_data(
    plane: &dyn ControlPlane,
    caller: &Caller,
    order: &RestoreOrder,
) -> Result<ClusterRestore, Error> {
    let state = plane.state(true).await?;
    let (epoch, saved_at) = state.epoch.clone().restored_from.unwrap_or_default();
    let mut restore = ClusterRestore {
        epoch,
        saved_at,
        is_drill: state.is_drill(),
        ..ClusterRestore::default()
    };

    for name in Vec::from_iter(restorable(&state).cloned()) {
        let mut outcome = RestoredDeployment::default();
        match restore_volumes(plane, caller, &name, order).await {
            Ok(notices) => restore.notices.extend(notices),
            Err(error) => outcome.failure = Some(error.message),
        }
        restore.deployments.insert(name, outcome);
    }
    Ok(restore)
}

async fn restore_volumes(
    plane: &dyn ControlPlane,
    caller: &Caller,
    name: &DeploymentName,
    order: &RestoreOrder,
) -> Result<Vec<Notice>, Error> {
    let history = plane.restorable_history(name, &order.choice()).await?;
    let existing = plane.volumes().await?;
    let state = plane.state(true).await?;
    cluster_restore::require_no_survivor(&state, state.deployment(name)?, &existing.volumes)?;

    let (commands, notices) = cluster_restore::plan(
        &state,
        state.deployment(name)?,
        &history,
        order,
        &plane.node(),
    )?;
    for command in commands {
        plane.write(caller, command).await?;
    }
    Ok(notices)
}

/// Continues a lost or outdated volume with the data that a node has.
///
/// # Errors
///
/// `validation_failed` if it is not lost, or if no single node has it.
pub async fn adopt_volume(
    plane: &dyn ControlPlane,
    caller: &Caller,
    wanted: &Wanted,
) -> Result<VolumeRow, Error> {
    let state = plane.state(true).await?;
    caller.require(&state, Role::Deploy, Some(&wanted.deployment))?;

    let row = volumes::find(&state, &plane.volumes().await?, wanted)?.clone();
    plane.write(caller, Command::AdoptVolume(row.id())).await?;
    Ok(row)
}

/// Asks the nodes for their images, and returns a notice for each that only `lost` has.
pub(super) async fn image_notices(
    plane: &(impl StateCalls + ?Sized),
    state: &ClusterState,
    lost: &NodeName,
) -> Vec<Notice> {
    let mut images = BTreeMap::new();

    for name in state.nodes.keys() {
        if state.nodes.len() > 1
            && !state.is_lost(name)
            && let Ok(node) = plane.node_api(name)
            && let Ok(rows) = node.images(false).await
        {
            images.insert(
                name.clone(),
                rows.into_iter().map(|row| row.image).collect(),
            );
        }
    }
    copies::loss_notices(state, lost, &images)
}
