//! Takes the deployments of a saved state into a cluster that has none.

use std::sync::Arc;

use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::state::ClusterState;
use crate::cluster::store_record::StoreRecord;
use crate::error::{Error, ErrorKind};
use crate::id::{ClusterId, Identity};

pub(crate) fn limit_store(state: &mut ClusterState, is_read_only: bool) -> Applied {
    state.store = StoreRecord {
        is_read_only,
        ..StoreRecord::default()
    };
    Ok(Outcome::Done)
}

/// Takes the deployments of a saved state. With the saved cluster's ID, this cluster also takes
/// over what that one has left in Docker.
pub(crate) fn import(
    state: &mut ClusterState,
    by: &Identity,
    saved: &ClusterState,
    id: Option<&ClusterId>,
) -> Applied {
    require_unused(state)?;

    record(
        state,
        by,
        EventType::RestoreCompleted,
        &[("former_nodes", &saved.member_names())],
    );
    merge(state, saved.clone());

    if let Some((cluster, id)) = state.cluster.as_mut().zip(id) {
        cluster.id = id.clone();
    }
    Ok(Outcome::Done)
}

/// Fails if a restore could replace anything that runs or holds data.
pub(crate) fn require_unused(state: &ClusterState) -> Result<(), Error> {
    let mut volumes = state.volumes.values().flatten();
    let has_data = volumes.any(|(_, volume)| volume.is_managed() && volume.home().is_some());
    if state.deployments.is_empty() && state.subnets.is_empty() && !has_data {
        return Ok(());
    }

    let message = "this cluster has deployments, networks or volumes; restore into a new one, or \
        bring one deployment back with `jaco backup restore`";
    Err(Error::invalid("cluster", message).of_kind(ErrorKind::InUse))
}

/// Copies all that does not depend on the members. The cluster keeps its keys and own tokens.
fn merge(state: &mut ClusterState, saved: ClusterState) {
    for (name, former) in &saved.nodes {
        if let Some(node) = state
            .nodes
            .get_mut(name)
            .filter(|node| node.labels.is_empty())
        {
            Arc::make_mut(node).labels.clone_from(&former.labels);
        }
    }
    for (hash, token) in saved.tokens {
        if state.active_token(&token.identity).is_none() {
            state.tokens.insert(hash, token);
        }
    }

    state.deployments = saved.deployments;
    state.subnets = saved.subnets;
    state.volumes = saved.volumes;
    state.volume_copies = saved.volume_copies;
    state.epoch = saved.epoch;
    state.store = saved.store;
    state.drill_began_at = saved.drill_began_at;
    state.keeps_usage |= saved.keeps_usage;
    state.exposure = saved.exposure;
    state.files.extend(saved.files);
    state.variables.extend(saved.variables);
    state.deleted.extend(saved.deleted);
    state.sources.extend(saved.sources);
    state.commits.extend(saved.commits);
    state.build_outputs.extend(saved.build_outputs);
    state.lineage.extend(saved.lineage);

    state.dns_zones.extend(saved.dns_zones);
    state.certs.extend(saved.certs);
    state.acme_accounts.extend(saved.acme_accounts);
    if state.imported_certs.is_empty() {
        state.imported_certs = saved.imported_certs;
    }

    // The settings of the new cluster are newer.
    let registries = std::mem::replace(&mut state.registries, saved.registries);
    state.registries.extend(registries);
    let receivers = std::mem::replace(
        &mut state.notifications.receivers,
        saved.notifications.receivers,
    );
    state.notifications.receivers.extend(receivers);

    state.ground = state.index;
}
