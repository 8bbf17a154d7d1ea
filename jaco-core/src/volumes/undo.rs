//! Chooses, restores and expires the snapshots that were taken before updates.

use super::backups;
use super::restores::RestoreOptions;
use super::snapshots::Retention;
use super::store::StoreSettings;
use super::transfers::{plan_restore, refused};
use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::cluster::update::DataStage;
use crate::cluster::update_action::RollbackRisks;
use crate::cluster::volume_copies::{CopyStep, Transfer, TransferStage, VolumeSnapshot};
use crate::error::{Error, ErrorCode};

/// Returns the data that `jaco rollback --data` restores: that of `wanted`, or else that from
/// before the latest apply with a snapshot.
///
/// # Errors
///
/// `no_previous_revision`, with the revisions to choose from.
pub(crate) fn target(deployment: &Deployment, wanted: Option<u64>) -> Result<DataStage, Error> {
    let name = &deployment.name;
    let is_chosen = |data: &DataStage| match wanted {
        Some(wanted) => data.base == wanted,
        None => deployment
            .revisions
            .get(&data.revision)
            .is_some_and(|revision| revision.is_update()),
    };
    let saved = Vec::from_iter(deployment.undo_points().map(|data| data.base.to_string()));
    let mut chosen = deployment.undo_points().filter(is_chosen);

    let message = match (chosen.next(), chosen.next()) {
        (Some(newest), Some(earlier))
            if wanted.is_none() && may_have_damaged(deployment, &earlier, &newest) =>
        {
            format!(
                "revision {} failed, and may have changed the data before the newest snapshot; \
                 pass `--to {}` for the data from before that failure, or `--to {}` for the \
                 newest; `jaco rollout status {name}` lists all",
                earlier.revision, earlier.base, newest.base
            )
        }
        (Some(newest), _) => return Ok(newest),
        (None, _) if saved.is_empty() => format!(
            "no update of {name} has saved its data, as `backup.on_update` does; `jaco volume \
             snapshots {name}` lists the other backups"
        ),
        (None, _) => format!(
            "pass --to with a revision whose data is saved: {}",
            saved.join(", ")
        ),
    };
    Err(Error::new(ErrorCode::NoPreviousRevision, message))
}

/// Returns true if the update after `earlier` failed, and its data was not restored before `later`.
fn may_have_damaged(deployment: &Deployment, earlier: &DataStage, later: &DataStage) -> bool {
    let between = deployment.revisions.range(earlier.revision..later.revision);

    between.fold(false, |is_damaged, (number, revision)| {
        let record = revision.update();
        let is_restore = record.data.as_ref().is_some_and(|data| data.is_restore);

        is_damaged && !is_restore || deployment.has_failed(*number) || !record.is_prepared()
    })
}

/// Returns the transfers that restore the data of a revision.
pub(crate) fn plan(
    state: &ClusterState,
    deployment: &Deployment,
    to: u64,
    risks: RollbackRisks,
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

    let options = RestoreOptions {
        skips_save: risks.skips_save,
        overwrites: risks.overwrites,
        source: None,
    };
    for transfer in &mut transfers {
        // In this stage, a snapshot is unpacked and verified before any container stops.
        transfer.stage = TransferStage::Loading;
        for volume in transfer.volumes.values_mut() {
            options.store(volume);
        }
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
    // Without the record, any snapshot may be needed to undo this update.
    if record.is_unreadable() {
        return Vec::new();
    }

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
