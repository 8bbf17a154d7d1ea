//! Plans the steps that operators ask for: moves, promotions, restores and immediate backups.

use std::collections::{BTreeMap, BTreeSet};

use super::{Wanted, declared};
use crate::cluster::ClusterState;
use crate::cluster::node::{NodeCondition, NodeStatus};
use crate::cluster::queries::lost_volumes;
use crate::cluster::restore_options::RestoreOptions;
use crate::cluster::sync_pair::SyncPair;
use crate::cluster::volume_copies::{
    CopyStep, Transfer, TransferKind, TransferStage, VolumeSnapshot,
};
use crate::cluster::volumes::InstanceState;
use crate::error::{Error, ErrorCode};
use crate::id::NodeName;
use crate::manifest::spec::DeploymentSpec;
use crate::notice::Notice;
use crate::placement::volume_group::VolumeGroup;

pub(super) fn refused(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::ValidationFailed, message).with("field", "volume")
}

/// Returns the Docker name and the group of a volume.
///
/// # Errors
///
/// `deployment_not_found`, or `validation_failed` if the deployment has no such volume or it cannot
/// be copied.
pub fn find<'a>(
    state: &'a ClusterState,
    wanted: &Wanted,
) -> Result<(String, VolumeGroup<'a>), Error> {
    let deployment = state.deployment(&wanted.deployment)?;
    let (key, volume) = declared(deployment, wanted)?;

    let mut groups = VolumeGroup::all(deployment.spec()).into_iter();
    let group = groups.find(|group| group.volumes.contains_key(key.as_str()));
    let has_driver = || {
        refused(format!(
            "volume \"{key}\" cannot be copied: it has a driver or options, or its deployment has \
             too many volumes"
        ))
    };
    Ok((volume.engine_name, group.ok_or_else(has_driver)?))
}

/// Returns true if a node cannot take part in a transfer. Older members fail over only a node that
/// is unreachable.
pub(super) fn is_down(state: &ClusterState, node: &NodeName) -> bool {
    let member = state.nodes.get(node);
    member.is_none_or(|member| member.condition == NodeCondition::Unreachable)
        || state.is_lost(node)
}

/// Fails with the ways to recover if a volume of the group is missing on its node.
fn check_present(state: &ClusterState, group: &VolumeGroup<'_>) -> Result<(), Error> {
    let deployment = state.deployment(&group.spec.name)?;
    let mut lost = lost_volumes::all(state, deployment);

    match lost.find(|(volume, _)| group.names().any(|name| name == *volume)) {
        Some((volume, node)) => {
            let (problem, advice) = lost_volumes::describe(state, deployment, volume, node);
            Err(refused(format!("{problem}; {advice}")))
        }
        None => Ok(()),
    }
}

/// Returns `wanted` if it can take over the volumes. Otherwise chooses a node, preferably the one
/// that has most of the data already.
fn target(
    state: &ClusterState,
    group: &VolumeGroup<'_>,
    wanted: Option<&NodeName>,
) -> Result<NodeName, Error> {
    if let Some(name) = wanted {
        let unsuited = group.unsuited(state, state.node(name)?);
        return unsuited.map_or_else(|| Ok(name.clone()), |reason| Err(refused(reason)));
    }

    let standby = group
        .standby_copies(state)
        .and_then(|copies| Some(&copies.first()?.node));
    let load = |name: &NodeName| {
        state
            .replicas()
            .filter(|replica| replica.node == *name)
            .count()
    };
    let nodes = state.nodes.values();
    let suited = nodes.filter(|node| group.unsuited(state, node).is_none());

    // A host that has joined again may still have the volume, and would refuse to overwrite it.
    let had_volume = |name: &NodeName| {
        group.names().any(|volume| {
            state
                .loss(&group.spec.name, volume)
                .is_some_and(|(node, _)| node == name)
        })
    };
    let best = suited.min_by_key(|node| {
        (
            had_volume(&node.name),
            Some(&node.name) != standby,
            load(&node.name),
        )
    });

    best.map(|node| node.name.clone()).ok_or_else(|| {
        let reasons = state
            .nodes
            .values()
            .filter_map(|node| group.unsuited(state, node))
            .collect::<Vec<_>>()
            .join("; ");
        refused(format!("no node can take over the volume ({reasons})"))
    })
}

fn transfer(group: &VolumeGroup<'_>, kind: TransferKind, to: NodeName) -> Transfer {
    Transfer {
        deployment: group.spec.name.clone(),
        kind,
        volumes: group.owned(),
        from: None,
        to,
        stage: TransferStage::Finishing,
        snapshots: BTreeMap::new(),
        replays: BTreeMap::new(),
        data_at: None,
        migrations: BTreeMap::new(),
        failure: None,
        deadline: None,
        options: RestoreOptions::default(),
        sources: BTreeMap::new(),
        origin: None,
    }
}

fn begin(transfer: Transfer) -> CopyStep {
    CopyStep::Begin {
        deployment: transfer.deployment.clone(),
        transfers: vec![transfer],
    }
}

/// Plans the move of a volume and its group to `wanted.node`, or to any suitable node.
///
/// # Errors
///
/// `validation_failed` with the obstacle, or the errors of [`find`].
pub fn plan_move(state: &ClusterState, wanted: &Wanted) -> Result<CopyStep, Error> {
    let (_, group) = find(state, wanted)?;
    check_present(state, &group)?;

    let from = group
        .holder(state)
        .ok_or_else(|| refused("no node has the volume yet"))?;
    if wanted.node.as_ref() == Some(from) {
        return Err(refused(format!("the volume is already on {from}")));
    }
    if state.is_lost(from) {
        return Err(refused(format!(
            "{from} is down; use `jaco volume promote` or `jaco backup restore`"
        )));
    }
    if let Some(reason) = group.immovable(state) {
        return Err(refused(reason));
    }
    if group.names().any(|name| {
        state.instance(&wanted.deployment, name, from) == Some(InstanceState::Unverified)
    }) {
        return Err(refused(format!(
            "{from} has not reported the volume since its upgrade; start its service, and \
             try again"
        )));
    }

    let standby = group
        .sync_pair(state)
        .and_then(|pair| Some(&pair.standby.as_ref()?.node));
    let is_running = group.users(state).iter().any(|user| user.is_serving());
    let to = match standby.filter(|node| wanted.node.as_ref().is_none_or(|wanted| wanted == *node))
    {
        Some(node) if is_running && state.node(node)?.status() == NodeStatus::Ready => node.clone(),
        Some(node) if wanted.node.is_some() => {
            return Err(refused(format!(
                "{node} has the standby, which takes over only from a running database, and on a \
                 node that is ready"
            )));
        }
        _ => target(state, &group, wanted.node.as_ref())?,
    };

    Ok(begin(Transfer {
        from: Some(from.clone()),
        stage: if standby.is_some() && is_running {
            TransferStage::Replicating
        } else {
            TransferStage::Sending
        },
        ..transfer(&group, TransferKind::Move, to)
    }))
}

/// Returns the transfer that would promote a group's standby copy.
pub(crate) fn promotion(state: &ClusterState, group: &VolumeGroup<'_>) -> Result<Transfer, Error> {
    if let Some(node) = group.sync_pair(state).and_then(SyncPair::usable_standby) {
        return Ok(Transfer {
            from: group.holder(state).cloned(),
            stage: TransferStage::Replicating,
            data_at: group
                .names()
                .find_map(|name| state.standby_data_at(&group.spec.name, name)),
            ..transfer(group, TransferKind::Promotion, node.clone())
        });
    }

    let none = || refused("the volume has no standby copy; restore a backup instead");
    let copies = group.standby_copies(state).ok_or_else(none)?;
    let first = *copies.first().ok_or_else(none)?;

    let holder = group.holder(state);
    let was_removed = |volume: &str| {
        state
            .loss(&group.spec.name, volume)
            .is_some_and(|(node, _)| *node == first.from)
    };
    let is_source = match holder {
        Some(holder) => *holder == first.from,
        None => group.names().all(was_removed),
    };
    if !is_source {
        return Err(none());
    }
    if let Some(reason) = group.immovable(state) {
        return Err(refused(reason));
    }

    let promotion = Transfer {
        from: holder.cloned(),
        ..transfer(group, TransferKind::Promotion, first.node.clone())
    };
    let snapshots = copies.iter().map(|copy| &copy.snapshot);
    Ok(promotion.loading(group.names().zip(snapshots)))
}

/// Returns the transfer with which the node of a group's standby copy takes over by itself. It
/// loads the last backup instead of that copy if the backup is newer.
pub(crate) fn takeover(state: &ClusterState, group: &VolumeGroup<'_>) -> Result<Transfer, Error> {
    let promotion = promotion(state, group)?;
    let newer_backup = |volume| {
        let record = state.volume_copies.record(&group.spec.name, volume)?;
        let backup = record.backup.as_ref()?;

        (Some(backup.at) > promotion.data_at).then_some((volume, backup))
    };

    let Some(backups) = group.names().map(newer_backup).collect::<Option<Vec<_>>>() else {
        return Ok(promotion);
    };
    let restore = Transfer {
        from: promotion.from,
        ..transfer(group, TransferKind::Restore, promotion.to)
    };
    Ok(restore.loading(backups))
}

/// Plans the promotion of a volume's standby copy.
///
/// # Errors
///
/// `validation_failed` if there is no copy or the volume's node is up, or the errors of [`find`].
pub fn plan_promotion(state: &ClusterState, wanted: &Wanted) -> Result<CopyStep, Error> {
    let (_, group) = find(state, wanted)?;
    if let Some(holder) = group.holder(state)
        && !is_down(state, holder)
        && !group.has_missing_volume(state)
    {
        return Err(refused(format!(
            "{holder} is up and has newer data; use `jaco volume move`"
        )));
    }

    let transfer = promotion(state, &group)?;
    if state.is_lost(&transfer.to) {
        let to = &transfer.to;
        return Err(refused(format!("{to}, which has the copy, is down too")));
    }
    Ok(begin(transfer))
}

/// Plans the restore of snapshots, given by volume, into the volumes of `spec`.
///
/// Volumes are replaced where they are. If their node is down, their whole group starts on `node`,
/// or on any suitable node.
///
/// # Errors
///
/// `validation_failed` with the obstacle.
pub fn plan_restore(
    state: &ClusterState,
    spec: &DeploymentSpec,
    snapshots: &BTreeMap<String, VolumeSnapshot>,
    node: Option<&NodeName>,
) -> Result<Vec<Transfer>, Error> {
    let mut transfers = Vec::new();
    for group in VolumeGroup::all(spec) {
        let own = Vec::from_iter(
            group
                .names()
                .filter_map(|name| Some((name, snapshots.get(name)?))),
        );
        if own.is_empty() {
            continue;
        }

        let mut from = group.holder(state);
        let mut restore = match from.filter(|holder| !is_down(state, holder)) {
            Some(holder) if node.is_some_and(|node| node != holder) => {
                return Err(refused(format!(
                    "the volume is on {holder}; restore it there, then use `jaco volume move`"
                )));
            }
            Some(holder) => {
                let mut restore = transfer(&group, TransferKind::Restore, holder.clone());
                restore
                    .volumes
                    .retain(|_, volume| snapshots.contains_key(&volume.engine_name));

                // The node may have only the rest of the group, as after an adoption.
                let is_held = |name: &str| state.holders(&spec.name, name).next().is_some();
                if restore.names().any(is_held) {
                    restore.stage = TransferStage::Stopping;
                } else {
                    from = None;
                }
                restore
            }
            None => {
                let obstacle = group.spread(state);
                if let Some(reason) = obstacle {
                    return Err(refused(reason));
                }
                transfer(&group, TransferKind::Restore, target(state, &group, node)?)
            }
        };

        restore.from = from.cloned();
        transfers.push(restore.loading(own));
    }

    Ok(transfers)
}

/// Returns a notice for each volume of a restored deployment that gets no data.
pub fn without_snapshot(
    spec: &DeploymentSpec,
    snapshots: &BTreeMap<String, VolumeSnapshot>,
) -> Vec<Notice> {
    spec.volumes
        .iter()
        .filter(|(_, volume)| !snapshots.contains_key(&volume.engine_name))
        .map(|(key, _)| Notice::VolumeNotRestored {
            key: key.to_string(),
        })
        .collect()
}

/// Returns the volumes that a restore of `wanted` needs snapshots of, starting with `wanted`.
///
/// # Errors
///
/// The errors of [`find`].
pub fn restored_with(state: &ClusterState, wanted: &Wanted) -> Result<Vec<String>, Error> {
    let (name, group) = find(state, wanted)?;
    let stays = group
        .holder(state)
        .is_some_and(|holder| !is_down(state, holder));

    let others: Vec<String> = group
        .names()
        .filter(|other| !stays && *other != name)
        .map(str::to_owned)
        .collect();
    Ok([vec![name], others].concat())
}

/// Plans the end of the transfer that includes a volume.
///
/// # Errors
///
/// `validation_failed` if there is none, or the errors of [`find`].
pub fn plan_cancel(state: &ClusterState, wanted: &Wanted) -> Result<CopyStep, Error> {
    let (name, _) = find(state, wanted)?;
    let transfer = state.volume_copies.transfer(&wanted.deployment, &name);
    let none = || refused("no move, promotion or restore of the volume is in progress");

    Ok(CopyStep::Cancel {
        deployment: wanted.deployment.clone(),
        transfer: transfer.ok_or_else(none)?.0,
    })
}

/// Plans an immediate backup of one volume or, if the key is empty, of all that get backups.
///
/// # Errors
///
/// `validation_failed` if there is no store or no such setting, or the errors of [`find`].
pub fn plan_backup(state: &ClusterState, wanted: &Wanted) -> Result<CopyStep, Error> {
    let deployment = &wanted.deployment;
    let spec = state.deployment(deployment)?.spec();
    let only = (!wanted.key.is_empty())
        .then(|| find(state, wanted))
        .transpose()?;

    let mut volumes = BTreeSet::new();
    for group in VolumeGroup::all(spec) {
        for (key, volume) in &group.volumes {
            let has_backup = spec
                .policy(key)
                .is_some_and(|policy| policy.backup.is_some());
            if !has_backup
                || only
                    .as_ref()
                    .is_some_and(|(name, _)| *name != volume.engine_name)
            {
                continue;
            }

            check_present(state, &group)?;
            if group
                .holder(state)
                .is_none_or(|holder| state.is_lost(holder))
            {
                return Err(refused(format!("no node that is up has volume \"{key}\"")));
            }
            volumes.insert(volume.engine_name.clone());
        }
    }

    if volumes.is_empty() {
        let message = "nothing to back up: there is no volume that JACO can copy, or jaco.yaml has \
                       `backup: off`";
        return Err(refused(message));
    }
    state.volume_copies.require_store()?;
    if state.is_drill() {
        return Err(refused("a drill takes no backups"));
    }
    if state.has_read_only_store() {
        return Err(refused(
            "the store is read-only; set a writable one with `jaco backup store`",
        ));
    }

    Ok(CopyStep::Request {
        deployment: deployment.clone(),
        volumes,
    })
}
