//! Invariants of every state: capacity, hosts, ports and jobs. Independent of the planner.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::deployment::{Deployment, Phase, Replica, Revision};
use jaco_core::id::{DeploymentName, NodeName, ReplicaId, ServiceName, SpecHash};
use jaco_core::manifest::spec::{Condition, Placement, ServiceKind, ServiceSpec};

use super::engine::Engine;
use super::node::SimNode;
use super::rule::{Broken, hold};

type ServiceKey = (DeploymentName, ServiceName);

/// The history of jobs and of the containers that depend on them.
#[derive(Debug, Default)]
pub(super) struct Jobs {
    /// Every job spec that has ever completed.
    done: BTreeSet<(ServiceKey, SpecHash)>,
    /// The replicas that completed the current spec of each job.
    by: BTreeMap<ServiceKey, (SpecHash, BTreeSet<ReplicaId>)>,
    /// The number of containers checked on each node.
    looked_at: BTreeMap<NodeName, u64>,
}

/// Checks the invariants that need only one state.
pub(super) fn check(state: &ClusterState) -> Result<(), Broken> {
    let mut reserved: BTreeMap<&NodeName, u64> = BTreeMap::new();
    for replica in state.replicas().filter(|replica| !replica.is_stopped()) {
        *reserved.entry(&replica.node).or_default() += replica.reserved.cpu_millis;
    }
    for (name, millis) in reserved {
        let engine = state.nodes.get(name).and_then(|node| node.engine());
        let capacity = engine.map_or(u64::MAX, |engine| engine.capacity.cpu_millis);
        hold!(
            millis <= capacity,
            "{millis} of {capacity} reserved on {name}"
        );
    }
    let mut ports = BTreeMap::new();
    for deployment in state.deployments.values() {
        let services = deployment.spec().services.values();
        for port in services.flat_map(|service| &service.ports) {
            let other = ports.insert(port.host, &deployment.name);
            hold!(
                other.is_none(),
                "{} has port {} too",
                deployment.name,
                port.host
            );
        }
        check_one_per_node(deployment)?;
    }
    Ok(())
}

/// Checks that pinned and global services have at most one replica per node.
fn check_one_per_node(deployment: &Deployment) -> Result<(), Broken> {
    let mut seats = BTreeSet::new();
    let active = deployment.replicas.values();
    for replica in active.filter(|replica| replica.phase == Phase::Active) {
        let Some(service) = deployment.service_of(replica) else {
            return Err(format!("{} belongs to no revision", replica.id));
        };
        let single = match &service.placement {
            Placement::Hosts(hosts) => {
                let listed = hosts.contains(&replica.node);
                hold!(
                    listed,
                    "{} is on {}, not its host",
                    replica.id,
                    replica.node
                );
                true
            }
            Placement::Global => true,
            _ => false,
        };
        let is_first = seats.insert((&replica.service, &replica.node));
        hold!(
            is_first || !single,
            "{} is the second replica on {}",
            replica.id,
            replica.node
        );
        let job = service.kind == ServiceKind::Job;
        let (tries, most) = (replica.restarts.total, service.restart.max_attempts);
        hold!(
            !job || tries <= most,
            "{} was retried {tries} times",
            replica.id
        );
    }
    Ok(())
}

impl Jobs {
    /// Records the completed jobs.
    pub(super) fn note(&mut self, state: &ClusterState) {
        for replica in state.replicas().filter(|replica| replica.has_completed()) {
            let key = (replica.deployment.clone(), replica.service.clone());
            self.done.insert((key, replica.spec_hash.clone()));
        }
    }

    /// Checks that no completed job runs again. Must be called with each state in order.
    pub(super) fn check(&mut self, state: &ClusterState) -> Result<(), Broken> {
        for deployment in state.deployments.values() {
            for (service, spec) in &deployment.spec().services {
                if spec.kind != ServiceKind::Job {
                    continue;
                }
                let key = (deployment.name.clone(), service.clone());
                let entry = self.by.entry(key);
                let (hash, by) = entry.or_insert_with(|| (spec.spec_hash.clone(), BTreeSet::new()));
                if *hash != spec.spec_hash || deployment.deleting {
                    (*hash, *by) = (spec.spec_hash.clone(), BTreeSet::new());
                }
                if deployment.deleting {
                    // A new deployment with this name runs its jobs again.
                    continue;
                }
                // Replicas of an earlier revision with the same spec can still be present.
                let done = deployment
                    .replicas_of(service)
                    .filter(|r| r.has_completed() && r.phase == Phase::Active);
                let done = done.filter(|replica| replica.spec_hash == *hash);
                by.extend(done.map(|replica| replica.id.clone()));
                let most = spec.replicas as usize;
                hold!(
                    by.len() <= most,
                    "{service} is done by {by:?}, not by {most}"
                );
            }
        }
        Ok(())
    }

    /// Checks that containers start only after the jobs that they depend on.
    pub(super) fn check_order(&mut self, nodes: &[SimNode]) -> Result<(), Broken> {
        for node in nodes.iter().filter(|node| node.up) {
            let made = node.engine.made();
            let before = self.looked_at.insert(node.name.clone(), made).unwrap_or(0);
            for number in before..made {
                let container = node.engine.containers.get(&Engine::id(number + 1));
                let replica = container.and_then(|it| {
                    // Ignore containers of a deployment that has since been deleted.
                    let replica = node.state.replica(&it.replica).ok()?;
                    Some(replica).filter(|replica| replica.spec_hash.as_str() == it.spec_hash)
                });
                if let Some(replica) = replica {
                    self.check_awaited(&node.state, replica)?;
                }
            }
        }
        Ok(())
    }

    fn check_awaited(&self, state: &ClusterState, replica: &Arc<Replica>) -> Result<(), Broken> {
        let deployment = &state.deployments[&replica.deployment];
        let Some(service) = deployment.service_of(replica) else {
            return Ok(());
        };
        for (name, on) in &service.depends_on {
            let key = (replica.deployment.clone(), name.clone());
            // The dependency can have been met under any revision since this replica's spec
            // appeared, because a new revision can arrive while the container starts.
            let other = |revision: &&Arc<Revision>| {
                let same = revision.spec.services.get(&replica.service);
                same.is_none_or(|same| same.spec_hash != replica.spec_hash)
            };
            let revisions = deployment.revisions.values().skip_while(other);
            let specs = revisions.map(|it| &it.spec).chain([deployment.spec()]);
            let mut kinds = specs.filter_map(|spec| spec.services.get(name));
            let is_done = |awaited: &ServiceSpec| {
                let kind = (key.clone(), awaited.spec_hash.clone());
                self.done.contains(&kind)
            };
            hold!(
                on.condition != Condition::ServiceCompletedSuccessfully || kinds.any(is_done),
                "{} runs before {name} is done",
                replica.id
            );
        }
        Ok(())
    }
}
