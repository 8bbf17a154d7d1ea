use std::sync::Arc;

use super::events::record;
use crate::v3::cluster::audit::EventType;
use crate::v3::cluster::command::{Applied, Outcome};
use crate::v3::cluster::epoch::OF_CLUSTER;
use crate::v3::cluster::state::ClusterState;
use crate::v3::cluster::store_record::{ImportedPart, StoreRecord, StoreStep};
use crate::v3::error::{Error, ErrorCode};
use crate::v3::hash::sha256_hex;
use crate::v3::id::Identity;

pub(super) fn step(state: &mut ClusterState, by: &Identity, step: StoreStep) -> Applied {
    state.enter_format_3();

    match step {
        StoreStep::SetReadOnly(is_read_only) => {
            state.store_record(
                OF_CLUSTER,
                &StoreRecord {
                    is_read_only,
                    ..StoreRecord::default()
                },
            );
        }
        StoreStep::AddPart(position, text) => {
            require_unused(state)?;
            if position == 0 {
                state.remove_records::<ImportedPart>();
            }
            // The leading character keeps the name from being that of a deployment.
            state.store_record(&format!("_{position:08}"), &ImportedPart(text));
        }
        StoreStep::Import(hash, id) => {
            require_unused(state)?;
            let saved = take_parts(state, &hash)?;
            record(
                state,
                by,
                EventType::RestoreCompleted,
                &[("former_nodes", &saved.member_names())],
            );
            merge(state, saved);

            if let Some((cluster, id)) = state.cluster.as_mut().zip(id) {
                cluster.id = id;
            }
        }
    }
    Ok(Outcome::Done)
}

pub(crate) fn require_unused(state: &ClusterState) -> Result<(), Error> {
    if state.deployments.is_empty() && state.subnets.is_empty() && state.volumes.is_empty() {
        return Ok(());
    }

    let message = "this cluster has deployments, networks or volumes; restore into a new one, or \
        bring one deployment back with `jaco backup restore`";
    Err(Error::invalid("cluster", message))
}

fn take_parts(state: &mut ClusterState, hash: &str) -> Result<ClusterState, Error> {
    let json: String = state
        .records::<ImportedPart>()
        .into_iter()
        .map(|(_, part)| part.0)
        .collect();
    state.remove_records::<ImportedPart>();

    if sha256_hex(json.as_bytes()) != hash {
        return Err(Error::invalid(
            "cluster",
            "another restore is in progress; run the command again",
        ));
    }
    serde_json::from_str(&json)
        .map_err(|_| Error::new(ErrorCode::BackupInvalid, "the saved state is malformed"))
}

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
    state.volume_copies = saved.volume_copies;
    state.files.extend(saved.files);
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
