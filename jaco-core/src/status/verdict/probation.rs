//! Decides for how long running replicas must be watched before a command may succeed.
//!
//! A rollout watches the replicas that it starts. A first deploy and a deploy to a stopped service
//! have none, and a replica in a crash loop also runs at times.

use std::time::Duration;

use crate::cluster::crash::crash_loop;
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::rollout::RolloutStatus;
use crate::cluster::state::ClusterState;
use crate::ingress::view::failing_routes;
use crate::manifest::spec::{ServiceKind, UpdateConfig};
use crate::scheduler::barrier;

/// The longest run that is required of a replica in a crash loop.
const MAX_PROBATION: Duration = Duration::from_secs(60);

/// The time in which the nodes report whether a route that has failed still does.
const ROUTE_PROBATION: Duration = Duration::from_secs(8);

/// Returns the time until all replicas have run for long enough.
pub(super) fn remaining(state: &ClusterState, deployment: &Deployment) -> Duration {
    deployment
        .replicas
        .values()
        .filter(|replica| replica.is_serving())
        .filter_map(|replica| {
            let age = state.clock.since(replica.container_start());
            required_run(state, deployment, replica)?.checked_sub(age)
        })
        .chain(failing_routes::has_failed_last(state, deployment).then_some(ROUTE_PROBATION))
        .chain(until_published(state, deployment))
        .max()
        .unwrap_or_default()
}

/// Returns the time to wait for nodes that have yet to open or close a route or port.
fn until_published(state: &ClusterState, deployment: &Deployment) -> Option<Duration> {
    let (index, remaining) = barrier::new_openings(state, deployment)?;
    let mut nodes = state.nodes.values();

    nodes
        .any(|node| node.is_live() && node.published < index)
        .then_some(remaining)
}

fn required_run(
    state: &ClusterState,
    deployment: &Deployment,
    replica: &Replica,
) -> Option<Duration> {
    let service = deployment.spec().services.get(&replica.service)?;
    if service.kind != ServiceKind::Service || !deployment.is_up_to_date(replica) {
        return None;
    }

    let monitor = service.update.monitor.min(UpdateConfig::default().monitor);
    if let Some([.., last]) = crash_loop(&replica.crashes, state.clock) {
        let longer = Duration::from_secs(last.ran_seconds.saturating_mul(2));
        return Some(longer.clamp(monitor, MAX_PROBATION));
    }

    let has_served = deployment
        .ran_whole
        .and_then(|number| {
            deployment
                .revisions
                .get(&number)?
                .spec
                .services
                .get(&replica.service)
        })
        .is_some_and(|healthy| healthy.replicas > 0 && healthy.spec_hash == replica.spec_hash);
    let rollout = deployment.rollouts.get(&replica.service);
    let is_proven =
        has_served || rollout.is_some_and(|rollout| rollout.status != RolloutStatus::Aborted);
    (!is_proven || !replica.crashes.is_empty()).then_some(monitor)
}
