//! Counts the replicas of each service, compared with its desired state.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::replica;
use crate::cluster::deployment::{Deployment, Phase, ReplicaState};
use crate::cluster::queries::stranded::is_stranded;
use crate::cluster::state::ClusterState;
use crate::id::ServiceName;
use crate::manifest::spec::Placement;
use crate::placement::Rejection;
use crate::scheduler::explain;

/// The progress of one service toward its desired state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceProgress {
    pub service: ServiceName,
    pub wanted: usize,
    /// Replicas with the current spec that are running or, for a job, completed.
    pub ready: usize,
    /// Replicas with the current spec, in any state.
    pub current: usize,
    /// Old or surplus replicas that still exist.
    pub leaving: usize,
    /// Replicas with the current spec that have failed.
    pub failed: usize,
    /// True if each additional replica starts with its own empty volumes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub data_per_replica: bool,
}

impl ServiceProgress {
    /// Returns true if the service is in its desired state.
    pub fn is_converged(&self) -> bool {
        self.ready == self.wanted && self.leaving == 0 && self.current == self.wanted
    }
}

/// Returns the progress of each service, sorted by name.
pub fn progress(state: &ClusterState, deployment: &Deployment) -> Vec<ServiceProgress> {
    let spec = deployment.spec();
    let count = |name: &ServiceName| {
        let service = &spec.services[name];
        let mut progress = ServiceProgress {
            service: name.clone(),
            wanted: match service.placement {
                Placement::Global => explain::placement(state, deployment, name, service)
                    .iter()
                    .filter(|(_, why)| matches!(why, None | Some(Rejection::HostTaken)))
                    .count(),
                _ => service.replicas as usize,
            },
            ready: 0,
            current: 0,
            leaving: 0,
            failed: 0,
            // The unnamed volumes of other services are usually caches.
            data_per_replica: spec.has_data_per_replica(service)
                || service.container.is_database() && !spec.shares_volumes(service),
        };
        for replica in deployment.replicas_of(name) {
            if is_stranded(state, deployment, replica) {
                // A global service wants no replica on a lost node, but is down without any.
                if service.placement == Placement::Global {
                    progress.wanted = progress.wanted.max(1);
                }
                continue;
            }

            // One that is still active there stays for its data, or as the last one.
            if service.placement == Placement::Global
                && replica.phase == Phase::Active
                && state.is_draining(&replica.node)
            {
                progress.wanted += 1;
            }

            if replica.phase != Phase::Active || replica.spec_hash != service.spec_hash {
                progress.leaving += 1;
                continue;
            }
            progress.current += 1;
            match replica::visible_state(state, replica) {
                ReplicaState::Running => progress.ready += 1,
                ReplicaState::Failed => progress.failed += 1,
                _ => progress.ready += usize::from(replica.is_done(service)),
            }
        }
        progress
    };
    spec.services.keys().map(count).collect()
}
