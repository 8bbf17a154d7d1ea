//! Plans restores from the store: chooses the snapshots, and names what a restore leaves out.

use std::collections::BTreeMap;

use super::snapshots::SnapshotChoice;
use super::store::SnapshotHistory;
use super::transfers::{is_down, plan_restore, promotion, refused, restored_with};
use super::wal_archive::shortfall;
use super::{OwnedVolume, Wanted};
use crate::cluster::ClusterState;
use crate::cluster::queries::lost_volumes::{self, display_key, is_missing};
use crate::cluster::queries::unprotected::DataPlace;
pub use crate::cluster::restore_options::RestoreOptions;
use crate::cluster::volume_copies::{Transfer, TransferStage, VolumeSnapshot};
use crate::cluster::way_back::RollbackTerms;
use crate::error::Error;
use crate::id::DeploymentName;
use crate::manifest::spec::{DeploymentSpec, VolumeSpec};
use crate::notice::Notice;
use crate::placement::volume_group::VolumeGroup;
use crate::shell::Suggestion;

/// An operator's request for a restore.
#[derive(Clone, Debug)]
pub struct RestoreRequest {
    /// The volume. An empty key stands for the deployment, with its files and all volumes.
    pub wanted: Wanted,
    pub choice: SnapshotChoice,
    pub terms: RollbackTerms,
    /// The deployment that gets the data, if it is another one.
    pub into: Option<DeploymentName>,
    /// If true, nothing is changed, and only the plan is returned.
    pub is_preview: bool,
    /// True if the volume's node no longer has it, which the state may not show yet.
    pub has_vanished: bool,
}

impl RestoreRequest {
    /// Creates a request with the default options.
    pub fn new(wanted: Wanted, choice: SnapshotChoice) -> Self {
        Self {
            wanted,
            choice,
            terms: RollbackTerms::default(),
            into: None,
            is_preview: false,
            has_vanished: false,
        }
    }
}

/// The snapshots that a restore uses.
#[derive(Clone, Debug, Default)]
pub struct ChosenSnapshots {
    /// The snapshots, by the Docker name of the volume that gets them.
    pub snapshots: BTreeMap<String, VolumeSnapshot>,
    sources: BTreeMap<String, String>,
    pub(super) notices: Vec<Notice>,
}

impl ChosenSnapshots {
    /// Takes the snapshots that an operator has restored, unless a backup has followed. The backups
    /// in between have the data that the operator rejected.
    pub(super) fn repeat_restores(
        &mut self,
        state: &ClusterState,
        name: &DeploymentName,
        history: &SnapshotHistory,
        applies: impl Fn(&str, &VolumeSnapshot) -> bool,
    ) {
        let restored = state
            .managed_volumes(name)
            .filter_map(|(name, volume)| Some((name.to_owned(), volume.history.restored.clone()?)));

        for (volume, (id, restored_at)) in restored {
            let mut stored = history.volumes.get(&volume).into_iter().flatten();
            let Some(snapshot) = stored.find(|snapshot| snapshot.id == id) else {
                continue;
            };
            let newest = self.snapshots.get(&volume);
            if newest.is_some_and(|backup| backup.at >= restored_at) || !applies(&volume, snapshot)
            {
                continue;
            }

            let skipped = self.snapshots.insert(volume, snapshot.clone());
            if let Some(backup) = skipped.filter(|backup| backup.at > snapshot.at) {
                self.notices.push(Notice::BackupSkipped {
                    at: backup.at,
                    id: backup.id.to_string(),
                    reason: "has data that a restore has replaced",
                });
            }
        }
    }

    /// Brings the snapshots forward with their write-ahead logs. Without a time, only a lost volume
    /// gets its log: the operator of another wants to undo the latest writes.
    pub(super) fn replay_wal(
        &mut self,
        history: &SnapshotHistory,
        choice: &SnapshotChoice,
        is_lost: impl Fn(&str) -> bool,
    ) {
        for (volume, snapshot) in &mut self.snapshots {
            if let Some(recovered) = history.recovered.get(volume)
                && (*choice != SnapshotChoice::Latest
                    || is_lost(volume) && recovered.id == snapshot.id)
            {
                snapshot.clone_from(recovered);
            }
        }
    }
}

/// The transfers of a restore, and what the operator should know about it.
#[derive(Clone, Debug)]
pub struct RestorePlan {
    pub transfers: Vec<Transfer>,
    pub notices: Vec<Notice>,
}

/// Chooses the snapshots for a request. A backup that failed its test needs its ID.
///
/// # Errors
///
/// `validation_failed` if the store has none that fits, or the errors of [`restored_with`].
pub fn choose(
    state: &ClusterState,
    history: &SnapshotHistory,
    request: &RestoreRequest,
) -> Result<ChosenSnapshots, Error> {
    let wanted = &request.wanted;
    let choice = &request.choice;
    let mut chosen = ChosenSnapshots::default();
    let mut usable = history.without_failed();
    let foreign_notices = prefer_own(state, &mut usable, choice);

    let volumes: Vec<String> = if wanted.key.is_empty() {
        for (volume, all) in &usable.volumes {
            let snapshot = choice.select(all).cloned();
            chosen
                .snapshots
                .extend(snapshot.map(|snapshot| (volume.clone(), snapshot)));
        }
        history.volumes.keys().cloned().collect()
    } else {
        let volumes = restored_with(state, wanted)?;
        if let Some((source, snapshot)) = named_snapshot(history, choice) {
            usable
                .volumes
                .insert(volumes[0].clone(), vec![snapshot.clone()]);
            if *source != volumes[0] {
                chosen.sources.insert(volumes[0].clone(), source.clone());
            }
        }
        chosen.snapshots = choice
            .select_together(&usable.volumes, &volumes)
            .unwrap_or_default();
        volumes
    };

    let name = &wanted.deployment;
    let is_lost = |volume: &str| {
        request.has_vanished
            || is_missing(state, name, volume)
            || state.holders(name, volume).all(|node| is_down(state, node))
    };

    // With its data at hand, an operator may be going back and forth between backups.
    if *choice == SnapshotChoice::Latest {
        chosen.repeat_restores(state, name, history, |volume, snapshot| {
            // Only a backup includes the files of its deployment.
            let lacks_files = snapshot.is_replaced && wanted.key.is_empty();

            is_lost(volume)
                && !lacks_files
                && !history.has_failed(snapshot)
                && volumes.iter().any(|other| other == volume)
        });
    }
    chosen.replay_wal(history, choice, is_lost);

    for volume in &volumes {
        let newest = history
            .volumes
            .get(volume)
            .and_then(|all| choice.select(all));
        let Some(failed) = newest.filter(|snapshot| history.has_failed(snapshot)) else {
            continue;
        };

        let id = &failed.id;
        let at = failed.at;
        chosen.notices.push(match choice {
            SnapshotChoice::Id(_) => Notice::UntestedSnapshot { id: id.to_string() },
            _ => Notice::BackupSkipped {
                at,
                id: id.to_string(),
                reason: "failed its test",
            },
        });
    }

    match chosen.notices.first() {
        _ if !chosen.snapshots.is_empty() => {
            let relevant = volumes
                .iter()
                .filter_map(|volume| foreign_notices.get(volume));
            chosen.notices.extend(relevant.cloned());
            chosen
                .notices
                .extend(shortfall::notices(state, name, &chosen.snapshots, choice));
            if *choice == SnapshotChoice::Latest {
                chosen.notices.extend(volumes.iter().filter_map(|volume| {
                    let record = state.volume_copies.record(&wanted.deployment, volume)?;
                    unlisted_notice(record.backup.as_ref()?, history.volumes.get(volume)?)
                }));
            }
            Ok(chosen)
        }
        Some(skipped) => Err(refused(format!("there is no good backup: {skipped}"))),
        None => Err(choice.not_found(&wanted.deployment)),
    }
}

/// Returns the good snapshots that belong to one choice, by volume. An ID stands for its snapshot,
/// and for the backups of the other volumes up to that time.
pub(crate) fn of_one_time(
    state: &ClusterState,
    history: &SnapshotHistory,
    choice: &SnapshotChoice,
) -> BTreeMap<String, VolumeSnapshot> {
    let has_time = matches!(choice, SnapshotChoice::At(_));
    let named = named_snapshot(history, choice);
    let choice = named.map_or(choice.clone(), |(_, snapshot)| {
        SnapshotChoice::At(snapshot.at)
    });

    let mut usable = history.without_failed();
    prefer_own(state, &mut usable, &choice);

    let volumes = usable.volumes.iter();
    volumes
        .filter_map(|(volume, all)| {
            let recovered = history.recovered.get(volume).filter(|_| has_time);
            Some((volume, recovered.or_else(|| choice.select(all))?))
        })
        .chain(named)
        .map(|(volume, snapshot)| (volume.clone(), snapshot.clone()))
        .collect()
}

/// Returns the Docker name and the snapshot of a volume, also of a deployment that is gone.
///
/// # Errors
///
/// `validation_failed` if the store has no such backup of that volume.
pub fn of_volume(
    state: &ClusterState,
    history: &SnapshotHistory,
    wanted: &Wanted,
    choice: &SnapshotChoice,
) -> Result<(String, VolumeSnapshot), Error> {
    // An ID also finds the backup of a volume that has been renamed since.
    if let Some((volume, snapshot)) = named_snapshot(history, choice) {
        return Ok((volume.clone(), snapshot.clone()));
    }

    let deployment = state.deployments.get(&wanted.deployment);
    let declared = deployment.and_then(|deployment| super::declared(deployment, wanted).ok());
    let volume = declared.map_or_else(|| super::undeclared(state, wanted), |(_, volume)| volume);

    of_one_time(state, history, choice)
        .remove_entry(&volume.engine_name)
        .ok_or_else(|| choice.not_found(&wanted.deployment))
}

/// Returns a notice if the store lists only backups from before the last recorded one.
fn unlisted_notice(last: &VolumeSnapshot, listed: &[VolumeSnapshot]) -> Option<Notice> {
    let newest = SnapshotChoice::Latest.select(listed)?;
    let at = last.at;

    (newest.id != last.id && newest.at < at).then_some(Notice::BackupUnreadable { at })
}

/// Drops the snapshots of other clusters where one of its own fits, and always those of restored
/// copies of this cluster. Returns a notice for each volume for which that changes the choice.
pub(super) fn prefer_own(
    state: &ClusterState,
    list: &mut SnapshotHistory,
    choice: &SnapshotChoice,
) -> BTreeMap<String, Notice> {
    let is_own = state.own_history();
    let of_copy = format!("{}-", state.epoch());
    let mut notices = BTreeMap::new();

    for (volume, snapshots) in &mut list.volumes {
        let newest = choice.select(snapshots).cloned();
        let own: Vec<VolumeSnapshot> = snapshots
            .iter()
            .filter(|snapshot| is_own(snapshot))
            .cloned()
            .collect();
        if choice.select(&own).is_some() {
            *snapshots = own;
        } else if !matches!(choice, SnapshotChoice::Id(_)) {
            snapshots.retain(|snapshot| !snapshot.origin.starts_with(&of_copy));
        }

        if let Some(VolumeSnapshot { id, at, .. }) =
            newest.filter(|newest| !snapshots.contains(newest))
        {
            let notice = Notice::BackupSkipped {
                at,
                id: id.to_string(),
                reason: "is from another cluster",
            };
            notices.insert(volume.clone(), notice);
        }
    }
    notices
}

/// Returns the snapshot that an ID names, with its volume. The volume may have been renamed.
fn named_snapshot<'a>(
    history: &'a SnapshotHistory,
    choice: &SnapshotChoice,
) -> Option<(&'a String, &'a VolumeSnapshot)> {
    if !matches!(choice, SnapshotChoice::Id(_)) {
        return None;
    }

    let volumes = history.volumes.iter();
    let mut found = volumes.filter_map(|(volume, all)| Some((volume, choice.select(all)?)));
    found.next().filter(|_| found.next().is_none())
}

/// Plans the restore of the chosen snapshots into the volumes of `spec`.
///
/// # Errors
///
/// `validation_failed` with the obstacle.
pub fn plan(
    state: &ClusterState,
    spec: &DeploymentSpec,
    chosen: ChosenSnapshots,
    request: &RestoreRequest,
) -> Result<RestorePlan, Error> {
    for data in &chosen.snapshots {
        shortfall::check(state, &spec.name, data, &request.choice)?;
    }

    let mut transfers = plan_restore(state, spec, &chosen.snapshots, request.wanted.node.as_ref())?;
    let mut notices = chosen.notices;

    for transfer in &mut transfers {
        if !request.terms.options.skips_save
            && cannot_save(state, spec, transfer)
            && let Some(problem) = newer_standby(state, spec, transfer)
        {
            return Err(refused(format!("{problem}, or pass --no-save")));
        }
        notices.extend(omissions(spec, transfer, request));

        if transfer.is_in_place() {
            transfer.stage = TransferStage::Loading;
        }
        transfer.options = request.terms.options;
        transfer.sources = transfer
            .names()
            .filter_map(|name| Some((name.to_owned(), chosen.sources.get(name)?.clone())))
            .collect();
    }

    for (volume, source) in &chosen.sources {
        let key = display_key(spec, volume);
        notices.push(Notice::SnapshotOfOtherVolume {
            key: key.to_string(),
            source: source.to_string(),
        });
    }
    Ok(RestorePlan { transfers, notices })
}

fn restored_group<'a>(spec: &'a DeploymentSpec, restore: &Transfer) -> Option<VolumeGroup<'a>> {
    VolumeGroup::all(spec).into_iter().find(|group| {
        group
            .names()
            .any(|name| restore.snapshots.contains_key(name))
    })
}

/// Returns true if a new restore has no current data to save first.
fn cannot_save(state: &ClusterState, spec: &DeploymentSpec, restore: &Transfer) -> bool {
    restored_group(spec, restore).is_some_and(|group| {
        !group.is_in_transfer(state) && (!restore.is_in_place() || group.has_missing_volume(state))
    })
}

/// Returns a message if a restore would overwrite a standby copy that is newer than its snapshots.
pub fn newer_standby(
    state: &ClusterState,
    spec: &DeploymentSpec,
    restore: &Transfer,
) -> Option<String> {
    let copied_at = promotion(state, &restored_group(spec, restore)?)
        .ok()?
        .data_at?;
    let target = format!("{}/{}", spec.name, restore.volumes.keys().next()?);

    (copied_at > restore.data_at?).then(|| {
        format!(
            "the standby copy of {copied_at} is newer than this backup, and would be lost; run \
             {promote} first",
            promote = Suggestion::new("jaco volume promote").arg(&target)
        )
    })
}

/// Checks that an archive may fill a volume.
///
/// # Errors
///
/// `validation_failed` if the volume is lost, and the archive would displace its standby copy.
pub fn check_import(state: &ClusterState, (name, volume): &OwnedVolume) -> Result<(), Error> {
    if let Some(copied_at) = state.standby_data_at(name, volume)
        && let Some(deployment) = state.deployments.get(name)
        && lost_volumes::all(state, deployment).any(|(lost, _)| lost == volume)
    {
        let target = format!("{name}/{}", display_key(deployment.spec(), volume));
        return Err(refused(format!(
            "the standby copy of {copied_at} would be lost; continue from it with {promote}, or \
             delete it with {remove}",
            promote = Suggestion::new("jaco volume promote").arg(&target),
            remove = Suggestion::new("jaco volume remove").arg(&target)
        )));
    }
    Ok(())
}

/// Returns a notice for everything that the restored services use, and that is not restored.
fn omissions(spec: &DeploymentSpec, transfer: &Transfer, request: &RestoreRequest) -> Vec<Notice> {
    let is_restored = |volume: &VolumeSpec| transfer.snapshots.contains_key(&volume.engine_name);
    let Some(group) = restored_group(spec, transfer) else {
        return Vec::new();
    };

    let others = group
        .volumes
        .iter()
        .filter(|(_, volume)| !is_restored(volume));
    let deployment = &spec.name;
    if transfer.is_in_place() {
        // A restore of the deployment has named the volumes without a backup already.
        let others = others.filter(|_| !request.wanted.key.is_empty());
        let notices = others.map(|(key, _)| Notice::OtherVolumeKept {
            key: key.to_string(),
            deployment: deployment.clone(),
        });
        return notices.collect();
    }

    let to = &transfer.to;
    let empty = others
        .filter(|(key, _)| transfer.volumes.contains_key(**key))
        .map(|(key, _)| Notice::VolumeStartsEmpty {
            key: key.to_string(),
        });
    let local = group.left_behind().into_iter().map(|data| {
        let service = data.service;
        let path = data.path;
        match data.place {
            DataPlace::OwnVolume => Notice::UnnamedVolumeStartsEmpty {
                service: service.to_string(),
                path: path.to_string(),
            },

            DataPlace::HostPath => Notice::HostPathDiffers {
                service: service.to_string(),
                path: path.to_string(),
                to: to.clone(),
            },
        }
    });
    empty.chain(local).collect()
}
