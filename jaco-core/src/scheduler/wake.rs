//! Computes when the planner must run again even if the state does not change.

use std::sync::Arc;

use super::rollout::Update;
use super::{barrier, canary, drain, one_off};
use crate::cluster::deployment::Deployment;
use crate::cluster::node::Node;
use crate::cluster::queries::restart;
use crate::time::Timestamp;

/// Returns the next time after `now` at which a restart, rollout step or drain is due.
pub(super) fn next<'a, D>(
    nodes: impl Iterator<Item = &'a Arc<Node>>,
    deployments: D,
    now: Timestamp,
) -> Option<Timestamp>
where
    D: Iterator<Item = &'a Arc<Deployment>>,
{
    let of_deployment = |deployment: &'a Arc<Deployment>| {
        let replicas = || deployment.replicas.values().map(AsRef::as_ref);
        let barriers = replicas().flat_map(|replica| barrier::deadlines(deployment, replica));
        let expiries = one_off::expiries(deployment);
        let steps = rollout_times(deployment, now);
        let restart = replicas()
            .filter_map(|replica| restart::due_at(replica, deployment.service_of(replica)?));
        barriers
            .chain(expiries)
            .chain(steps)
            .chain(restart)
            .collect::<Vec<_>>()
    };
    let drains = nodes.filter_map(|node| drain::drain_deadline(node));
    let times = deployments.flat_map(of_deployment).chain(drains);
    times.filter(|at| *at > now).min()
}

/// Returns the times at which replicas of in-progress rollouts become stable or time out.
fn rollout_times(deployment: &Deployment, now: Timestamp) -> Vec<Timestamp> {
    let mut times = Vec::new();
    let moving = deployment
        .rollouts
        .iter()
        .filter(|(_, rollout)| rollout.is_moving());
    for name in moving.map(|(name, _)| name) {
        let Some(spec) = deployment.spec().services.get(name) else {
            continue;
        };
        let update = Update::of(deployment, name, spec, now);
        let new = deployment.replicas_of(name);
        let new: Vec<_> = new.filter(|replica| !update.replaces(replica)).collect();
        // The image may declare volumes, which this function cannot know.
        for update in [update.clone().with_data(true), update.clone()] {
            times.extend(new.iter().map(|replica| update.stable_at(replica)));
            times.extend(update.next_step(&new));
        }
        times.extend(update.proven_at());
        times.extend(canary::promoted_at(deployment, name));
        times.extend(new.iter().filter_map(|replica| update.deadline(replica)));
        times.extend(update.image_deadlines());
    }
    times
}
