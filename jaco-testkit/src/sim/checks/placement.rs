//! Checks every state for capacity, hosts, ports and addresses.

use std::collections::{BTreeMap, BTreeSet};

use jaco_core::cluster::ClusterState;
use jaco_core::cluster::deployment::{Deployment, Phase};
use jaco_core::id::NodeName;
use jaco_core::manifest::spec::{Placement, ServiceKind};

use super::rule::{Broken, hold};

/// Checks the invariants that need only one state.
pub(crate) fn check(state: &ClusterState) -> Result<(), Broken> {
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

    let mut addresses = BTreeSet::new();
    for address in state
        .replicas()
        .flat_map(|replica| replica.addresses.values())
    {
        hold!(
            addresses.insert(address),
            "{address} belongs to two replicas"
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
        // All jobs have `restart: "no"`.
        let tries = replica.restarts.total;
        hold!(
            !job || tries == 0,
            "{} was retried {tries} times",
            replica.id
        );
    }
    Ok(())
}
