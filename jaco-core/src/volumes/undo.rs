//! Chooses, restores and expires the snapshots that were taken before updates.

use super::backups;
use super::restores::RestoreOptions;
use super::snapshots::Retention;
use super::store::StoreSettings;
use super::transfers::{plan_restore, refused};
use crate::cluster::deployment::Deployment;
use crate::cluster::queries::retention::UndoPoint;
use crate::cluster::state::ClusterState;
use crate::cluster::update::DataStage;
use crate::cluster::volume_copies::{Transfer, TransferStage, VolumeSnapshot};
use crate::error::{Error, ErrorCode};

/// Returns the data that `jaco rollback --data` restores: that of `wanted`, or else that from
/// before the latest apply with a snapshot.
///
/// # Errors
///
/// `no_previous_revision`, with the revisions to choose from.
pub(crate) fn target(deployment: &Deployment, wanted: Option<u64>) -> Result<DataStage, Error> {
    let name = &deployment.name;
    let saved = Vec::from_iter(
        deployment
            .undo_points()
            .map(|point| point.data.base.to_string()),
    );
    let choices = match wanted {
        Some(wanted) => Vec::from_iter(
            deployment
                .undo_points()
                .find(|point| point.data.base == wanted),
        ),
        None => latest_attempts(deployment),
    };

    let message = match &choices[..] {
        [only] => return Ok(only.data.clone()),
        [newest, between @ .., first] => {
            let others = between
                .iter()
                .rev()
                .map(|point| {
                    let DataStage { base, revision, .. } = point.data;
                    format!("`--to {base}` for that from before revision {revision}, ")
                })
                .collect::<Vec<_>>()
                .concat();
            format!(
                "revision {} failed or was rolled back, and may have changed the data before the \
                 newest snapshot; pass `--to {}` for the data from before that revision, \
                 {others}or `--to {}` for the newest; `jaco rollout status {name}` lists all",
                first.data.revision, first.data.base, newest.data.base
            )
        }
        [] if saved.is_empty() => format!(
            "no update of {name} has saved its data, as `backup.on_update` does; \
             `jaco backup list {name}` lists the other backups"
        ),
        [] => format!(
            "pass --to with a revision whose data is saved: {}",
            saved.join(", ")
        ),
    };
    Err(Error::new(ErrorCode::NoPreviousRevision, message))
}

/// Returns true if the update after a snapshot has never served, or one of its hooks has failed.
pub(crate) fn precedes_failure(deployment: &Deployment, point: &UndoPoint) -> bool {
    let release = deployment.release_of(point.stored_in).release;
    let hooks = &deployment.revisions[&point.stored_in].update.hooks;

    !deployment.served_releases().contains_key(&release)
        || hooks.iter().any(|run| matches!(run.outcome, Some(Err(_))))
}

fn precedes_migration(deployment: &Deployment, point: &UndoPoint) -> bool {
    let spec = &deployment.revisions[&point.stored_in].spec;

    spec.services
        .iter()
        .any(|(name, service)| spec.is_migration_job(name) || !service.pre_start.is_empty())
}

/// Returns the snapshots from before the latest update and before the attempts that led up to it,
/// newest first. An attempt has failed, or was rolled back after its migration.
///
/// Each snapshot belongs to a release that has served, and that no rollback has left.
pub(crate) fn latest_attempts(deployment: &Deployment) -> Vec<UndoPoint> {
    let records = deployment.releases();
    let served = deployment.served_releases();
    let restores = deployment.restores();
    let has_served = |number: u64| served.contains_key(&records[&number].release);

    let mut attempts: Vec<UndoPoint> = Vec::new();
    for point in deployment.undo_points() {
        // A repeated command must not remove the writes since its first run.
        if restores.range(point.stored_in..).next().is_some() {
            break;
        }

        let has_failed = precedes_failure(deployment, &point);

        // The step for a new secret or variable changes no schema, unless it fails.
        let update = &records[&point.stored_in];
        if (update.release == records[&point.data.base].release || update.has_same_code())
            && !has_failed
        {
            continue;
        }

        let was_rolled_back = attempts.first().is_some_and(|newest| {
            records
                .range(point.stored_in..newest.stored_in)
                .any(|(_, later)| later.release < update.release)
        });
        let has_left_schema = was_rolled_back && precedes_migration(deployment, &point);
        if !(attempts.is_empty() || has_failed || has_left_schema) {
            break;
        }
        attempts.push(point);
    }

    let current = records[&deployment.current].release;
    attempts.retain(|point| {
        has_served(point.data.base) && records[&point.data.base].release <= current
    });
    attempts
}

/// Returns the transfers that restore the data of a revision.
pub(crate) fn plan(
    state: &ClusterState,
    deployment: &Deployment,
    to: u64,
    risks: RestoreOptions,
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
    let mut transfers = plan_restore(state, spec, &saved.snapshots, None)?;
    if transfers.is_empty() {
        return Err(refused(format!(
            "revision {to} has none of the saved volumes"
        )));
    }

    if !transfers.iter().all(Transfer::is_in_place) {
        return Err(refused(format!(
            "a node with a volume of {name} is down; recover that first: see `jaco doctor`"
        )));
    }

    for transfer in &mut transfers {
        // In this stage, a snapshot is unpacked and verified before any container stops.
        transfer.stage = TransferStage::Loading;
        transfer.options = risks;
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

    for data in deployment
        .undo_points()
        .map(|point| point.data)
        .chain(record.data.clone())
    {
        expired.retain(|id| data.snapshots.values().all(|snapshot| snapshot.id != *id));
    }
    expired
}
