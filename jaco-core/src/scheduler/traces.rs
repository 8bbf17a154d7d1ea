//! The distributed traces that a plan continues.

use std::collections::BTreeMap;

use crate::cluster::command::Step;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, ServiceName};
use crate::time::Timestamp;
use crate::trace::TraceParent;

/// Returns the services that get new replicas because of a traced apply, each with that trace.
pub fn traced_services<'a>(
    state: &'a ClusterState,
    steps: &'a [Step],
    now: Timestamp,
) -> BTreeMap<(&'a DeploymentName, &'a ServiceName), &'a TraceParent> {
    let traced = steps.iter().filter_map(|step| {
        let Step::Place {
            deployment,
            service,
            revision,
            ..
        } = step
        else {
            return None;
        };
        let revision = state.deployments.get(deployment)?.revisions.get(revision)?;
        Some(((deployment, service), revision.recent_trace(now)?))
    });
    traced.collect()
}
