//! Chooses, restores and expires the snapshots that were taken before updates.

use super::backups;
use super::snapshots::Retention;
use super::store::StoreSettings;
use super::transfers::{plan_restore, refused};
use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::cluster::update::{DataStage, HookKind, UpdateRecord};
use crate::cluster::volume_copies::{CopyStep, Transfer, TransferStage, VolumeSnapshot};
use crate::error::{Error, ErrorCode};

/// Returns the revision that `jaco rollback --data` restores: `wanted`, or else the newest that has
/// a snapshot and was not left halfway through its `pre_start`.
///
/// # Errors
///
/// `no_previous_revision`, with the revisions that have a snapshot.
pub(crate) fn target(deployment: &Deployment, wanted: Option<u64>) -> Result<DataStage, Error> {
    let is_chosen = |data: &DataStage| match wanted {
        Some(wanted) => data.base == wanted,
        None => UpdateRecord::of(&deployment.revisions[&data.base].bundle)
            .hooks
            .iter()
            .all(|run| run.kind != HookKind::PreStart || run.has_passed()),
    };

    deployment.undo_points().find(is_chosen).ok_or_else(|| {
        let name = &deployment.name;
        let saved = Vec::from_iter(deployment.undo_points().map(|data| data.base.to_string()));
        let message = if saved.is_empty() {
            format!(
                "no update of {name} has saved its data, as `backup.on_update` does; `jaco volume \
                 snapshots {name}` lists the other backups"
            )
        } else {
            format!(
                "pass --to with a revision whose data is saved: {}",
                saved.join(", ")
            )
        };

        Error::new(ErrorCode::NoPreviousRevision, message)
    })
}

/// Returns the transfers that restore the data of a revision.
pub(crate) fn plan(
    state: &ClusterState,
    deployment: &Deployment,
    to: u64,
) -> Result<Vec<Transfer>, Error> {
    let name = &deployment.name;
    let saved = target(deployment, Some(to))?;
    if let Some(step) = deployment.running_steps().next() {
        return Err(refused(format!(
            "{} is still running; wait, or stop it with `jaco rollout abort {name}`",
            step.id
        )));
    }

    let spec = &deployment.revisions[&to].spec;
    let mut transfers = match plan_restore(state, spec, &saved.snapshots, None)? {
        CopyStep::Begin { transfers, .. } if !transfers.is_empty() => transfers,
        _ => {
            return Err(refused(format!(
                "revision {to} has none of the saved volumes"
            )));
        }
    };
    if !transfers.iter().all(Transfer::is_in_place) {
        return Err(refused(format!(
            "a node with a volume of {name} is down; recover that first: see `jaco doctor`"
        )));
    }

    // In this stage, a snapshot is unpacked and verified before any container stops.
    for transfer in &mut transfers {
        transfer.stage = TransferStage::Loading;
    }
    Ok(transfers)
}

/// Extends [`backups::expired`] to the snapshots of updates. Those expire with their revisions, and
/// do not count toward `keep`: a day of deploys must not displace the nightly backups.
pub fn expired(
    deployment: Option<&Deployment>,
    retention: &Retention,
    settings: &StoreSettings,
    all: &[VolumeSnapshot],
    new: &VolumeSnapshot,
) -> Vec<String> {
    let (Some(deployment), Retention::Backups { tested, .. }) = (deployment, retention) else {
        return backups::expired(retention, settings, all, new);
    };

    let record = deployment.update();
    let is_of_update = |snapshot: &VolumeSnapshot| {
        record
            .snapshot_ids
            .iter()
            .any(|id| snapshot.id.starts_with(id))
    };
    let (of_updates, scheduled): (Vec<_>, Vec<_>) = all.iter().cloned().partition(is_of_update);

    let none = Retention::Backups {
        keep: 0,
        tested: tested.clone(),
    };
    let mut expired = backups::expired(&none, settings, &of_updates, new);
    if !is_of_update(new) {
        expired.extend(backups::expired(retention, settings, &scheduled, new));
    }

    for data in deployment.undo_points().chain(record.data) {
        expired.retain(|id| data.snapshots.values().all(|snapshot| snapshot.id != *id));
    }
    expired
}
