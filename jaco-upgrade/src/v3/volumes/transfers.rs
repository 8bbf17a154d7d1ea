use std::collections::BTreeMap;

use super::group::VolumeGroup;
use crate::v3::cluster::ClusterState;
use crate::v3::cluster::node::NodeCondition;
use crate::v3::cluster::volume_copies::{
    CopyRecord, CopyStep, Transfer, TransferKind, TransferStage, VolumeSnapshot,
};
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::NodeName;
use crate::v3::manifest::spec::DeploymentSpec;

pub(super) fn refused(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::ValidationFailed, message).with("field", "volume")
}

pub(super) fn is_down(state: &ClusterState, node: &NodeName) -> bool {
    let member = state.nodes.get(node);
    member.is_none_or(|member| member.condition == NodeCondition::Unreachable)
        || state.is_lost(node) && state.supports_format_2()
}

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
        group
            .records(state)
            .flatten()
            .any(|record| record.lost_with.as_ref() == Some(name))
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
        data_at: None,
        failure: None,
    }
}

pub(crate) fn promotion(state: &ClusterState, group: &VolumeGroup<'_>) -> Result<Transfer, Error> {
    let none = || refused("the volume has no standby copy; restore a backup instead");
    let copies = group.standby_copies(state).ok_or_else(none)?;
    let first = *copies.first().ok_or_else(none)?;

    let holder = group.holder(state);
    let was_removed = |record: Option<&CopyRecord>| {
        record.is_some_and(|record| record.lost_with.as_ref() == Some(&first.from))
    };
    let is_source = match holder {
        Some(holder) => *holder == first.from,
        None => state.has_format_2() && group.records(state).all(was_removed),
    };
    if !is_source {
        return Err(none());
    }
    if let Some(reason) = group.immovable(state) {
        return Err(refused(reason));
    }

    let ids = copies.iter().map(|copy| copy.snapshot.id.clone());
    Ok(Transfer {
        from: holder.cloned(),
        snapshots: group.names().map(str::to_owned).zip(ids).collect(),
        data_at: Some(first.snapshot.at),
        ..transfer(group, TransferKind::Promotion, first.node.clone())
    })
}

pub fn plan_restore(
    state: &ClusterState,
    spec: &DeploymentSpec,
    snapshots: &BTreeMap<String, VolumeSnapshot>,
    node: Option<&NodeName>,
) -> Result<CopyStep, Error> {
    let mut transfers = Vec::new();
    for group in VolumeGroup::all(spec) {
        let own = || {
            group
                .names()
                .filter_map(|name| snapshots.get_key_value(name))
        };
        let Some(data_at) = own().map(|(_, snapshot)| snapshot.at).min() else {
            continue;
        };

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
                // Older members would keep the services waiting for what is left behind.
                let obstacle = if state.supports_format_2() {
                    group.spread(state)
                } else {
                    group.immovable(state)
                };
                if let Some(reason) = obstacle {
                    return Err(refused(reason));
                }
                transfer(&group, TransferKind::Restore, target(state, &group, node)?)
            }
        };

        restore.from = from.cloned();
        restore.data_at = Some(data_at);
        restore.snapshots = own()
            .map(|(name, snapshot)| (name.clone(), snapshot.id.clone()))
            .collect();
        transfers.push(restore);
    }

    Ok(CopyStep::Begin {
        deployment: spec.name.clone(),
        transfers,
    })
}
