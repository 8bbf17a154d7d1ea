//! Announces a member's new address to its cluster.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::node_findings::NodeFinding;

use crate::address::Endpoints;
use crate::services::keys::KeyService;

const RETRY_AFTER: Duration = Duration::from_secs(2);

/// Returns once the cluster has these endpoints for this node.
pub(crate) async fn announce(keys: Arc<KeyService>, endpoints: Endpoints) {
    let mut is_certified = false;
    let mut logged = String::new();

    while let Err(error) = try_announce(&keys, &endpoints, &mut is_certified).await {
        let error = error.to_string();
        if error != logged {
            tracing::warn!(
                subsystem = "cluster",
                error,
                "failed to announce the new address"
            );
            logged = error;
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

async fn try_announce(
    keys: &KeyService,
    endpoints: &Endpoints,
    is_certified: &mut bool,
) -> anyhow::Result<()> {
    let member = &keys.member;
    let state = member.state();
    let Some((cluster, node)) = state.cluster.as_ref().zip(state.nodes.get(&member.name)) else {
        return Ok(());
    };

    let api = endpoints.api_address();
    let raft = endpoints.cluster_address();
    if node.api_address != api || node.cluster_address != raft {
        if !*is_certified {
            keys.renew(cluster, Some(&endpoints.advertise))?;
            *is_certified = true;
        }

        let command = Command::ReportOfNode(member.name.clone(), NodeFinding::Moved(api, raft));
        keys.log.write_unheard(&member.author(), command).await??;
        tracing::info!(
            subsystem = "cluster",
            address = endpoints.advertise,
            "changed address"
        );
    }

    Ok(keys.keep_address(endpoints.address)?)
}
