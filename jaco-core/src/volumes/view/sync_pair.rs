//! The view of a PostgreSQL's synchronous standby.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::cluster::sync_pair::SyncPhase;
use crate::id::NodeName;
use crate::time::Timestamp;
use crate::volumes::sync_pair::standby_node;

/// The synchronous standby of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SyncRow {
    /// The node that runs the standby, or has its data.
    pub node: Option<NodeName>,
    /// True if the standby has every acknowledged commit, and would take over.
    pub is_synchronous: bool,
    /// The write-ahead log that it lacks, or `None` until it streams.
    pub lag_bytes: Option<u64>,
    /// The last time at which a standby that is not synchronous had every commit.
    pub complete_at: Option<Timestamp>,
    /// True while the standby takes over.
    pub is_taking_over: bool,
    /// The reason why a database that should run has no synchronous standby.
    pub obstacle: Option<String>,
}

impl SyncRow {
    /// Returns the row of a volume, if `jaco.yaml` asks for such a standby.
    pub(super) fn of(state: &ClusterState, deployment: &Deployment, volume: &str) -> Option<Self> {
        let (key, _) = deployment
            .synchronous_volumes()
            .find(|(_, name)| *name == volume)?;
        let pair = deployment.sync_pairs.get(volume)?;
        let mut services = deployment.spec().mounting(key);
        let is_due = services.any(|(_, service)| service.replicas > 0) && !pair.is_synchronous();

        let obstacle =
            is_due.then(
                || match (standby_node(state, deployment, volume), &pair.failure) {
                    (Err(reason), _) => reason,
                    (Ok(node), _) if state.is_lost(node) => format!("{node} is down"),
                    (Ok(node), None) if pair.phase > SyncPhase::Resting => {
                        format!("its standby on {node} is being built")
                    }
                    (Ok(node), Some(failure)) if pair.phase > SyncPhase::Preparing => {
                        format!(
                            "its standby on {node} is being built again, after: {}",
                            failure.reason
                        )
                    }
                    (Ok(_), Some(failure)) => failure.reason.clone(),
                    (Ok(_), None) => "its standby is built once the database runs".to_owned(),
                },
            );

        Some(Self {
            node: pair.standby.as_ref().map(|standby| standby.node.clone()),
            is_synchronous: pair.is_synchronous(),
            lag_bytes: pair.is_synchronous().then_some(0).or(pair.lag_bytes),
            complete_at: state
                .standby_data_at(&deployment.name, volume)
                .filter(|_| !pair.is_synchronous()),
            is_taking_over: pair.phase >= SyncPhase::SwitchingOver,
            obstacle,
        })
    }
}
