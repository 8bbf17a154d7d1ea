//! The in-progress plan for one deployment: its inputs and the steps so far.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::cluster::command::Step;
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::state::ClusterState;
use crate::id::{NetworkName, NodeName, ServiceName};
use crate::manifest::managed_volumes;
use crate::manifest::spec::ServiceSpec;
use crate::placement::{Occupancy, PlacementRequest};
use crate::time::Timestamp;

pub(super) struct DeploymentPlan<'a, 'p> {
    pub(super) state: &'a ClusterState,
    pub(super) deployment: &'a Deployment,
    pub(super) now: Timestamp,
    pub(super) occupancy: &'p mut Occupancy,
    /// The running migration that uses each service.
    pub(super) migrations: BTreeMap<&'a ServiceName, &'a Arc<Replica>>,
    /// The remaining free addresses of each network, computed on first use.
    addresses: BTreeMap<&'a NetworkName, usize>,
    pub(super) steps: &'p mut Vec<Step>,
}

impl<'a, 'p> DeploymentPlan<'a, 'p> {
    pub(super) fn new(
        state: &'a ClusterState,
        deployment: &'a Deployment,
        now: Timestamp,
        occupancy: &'p mut Occupancy,
        steps: &'p mut Vec<Step>,
    ) -> Self {
        Self {
            state,
            deployment,
            now,
            occupancy,
            migrations: deployment.held_by_migrations(state),
            addresses: BTreeMap::new(),
            steps,
        }
    }

    /// Returns true while a volume is being moved or restored, which would interrupt a migration.
    pub(super) fn has_transfer(&self) -> bool {
        let mut transfers = self.state.volume_copies.transfers.values();

        transfers.any(|transfer| transfer.deployment == self.deployment.name)
    }

    /// Returns the request to place `count` replicas of a service.
    pub(super) fn demand(
        &self,
        name: &'a ServiceName,
        service: &'a ServiceSpec,
        count: usize,
    ) -> PlacementRequest<'a> {
        PlacementRequest {
            deployment: self.deployment,
            name,
            service,
            count,
            avoid: None,
        }
    }

    /// Removes a replica. A serving one is drained first. One on a lost node cannot be stopped, so
    /// only its record is dropped.
    pub(super) fn retire(&mut self, replica: &Replica) {
        if self.state.is_lost(&replica.node) {
            self.forget(replica);
            return;
        }
        if !replica.is_serving() {
            self.stop(replica);
            return;
        }
        let (deployment, replica) = (self.deployment.name.clone(), replica.id.clone());
        self.steps.push(Step::Drain {
            deployment,
            replica,
        });
    }

    pub(super) fn stop(&mut self, replica: &Replica) {
        let (deployment, replica) = (self.deployment.name.clone(), replica.id.clone());
        self.steps.push(Step::Stop {
            deployment,
            replica,
        });
    }

    pub(super) fn forget(&mut self, replica: &Replica) {
        let (deployment, replica) = (self.deployment.name.clone(), replica.id.clone());
        self.steps.push(Step::Forget {
            deployment,
            replica,
        });
    }

    pub(super) fn restart(&mut self, replica: &Replica, generation: u64) {
        let (deployment, replica) = (self.deployment.name.clone(), replica.id.clone());
        self.steps.push(Step::Restart {
            deployment,
            replica,
            generation,
        });
    }

    /// Moves a replica to a node that was reserved for it.
    pub(super) fn relocate(&mut self, replica: &Replica, service: &'a ServiceSpec, to: NodeName) {
        self.take_addresses(service);
        let (deployment, replica) = (self.deployment.name.clone(), replica.id.clone());
        self.steps.push(Step::Relocate {
            deployment,
            replica,
            to,
        });
    }

    /// Places a replica on a node that was reserved for it.
    pub(super) fn place(&mut self, name: &ServiceName, service: &'a ServiceSpec, node: NodeName) {
        let next = self.deployment.next(name).map(|(_, revision)| revision);

        self.place_version(name, service, next.unwrap_or(self.deployment.current), node);
    }

    /// Does the same for the spec that a service has in `revision`.
    pub(super) fn place_version(
        &mut self,
        name: &ServiceName,
        service: &'a ServiceSpec,
        revision: u64,
        node: NodeName,
    ) {
        self.take_addresses(service);
        let volumes = managed_volumes::of_service(self.deployment.spec(), service);
        self.steps.push(Step::Place {
            deployment: self.deployment.name.clone(),
            service: name.clone(),
            revision,
            node,
            volumes: volumes.map(str::to_owned).collect(),
        });
    }

    fn take_addresses(&mut self, service: &'a ServiceSpec) {
        for network in service.networks.keys() {
            if let Some(free) = self.addresses.get_mut(network) {
                *free = free.saturating_sub(1);
            }
        }
    }

    /// Returns the number of replicas that the service's networks still have addresses for. A step
    /// without an address would do nothing and be planned again indefinitely.
    pub(super) fn addressable(&mut self, service: &'a ServiceSpec) -> usize {
        let (state, deployment, now) = (self.state, self.deployment, self.now);
        let free = |network: &NetworkName| state.free_addresses(&deployment.name, network, now);
        let networks = service.networks.keys();
        networks
            .map(|network| {
                let left = self.addresses.entry(network);
                *left.or_insert_with(|| free(network))
            })
            .min()
            .unwrap_or(usize::MAX)
    }
}

/// Number of steps after which a plan stops placing replicas, which bounds the size of a log entry.
/// The rest is placed by the next plan.
pub(super) const MAX_STEPS: usize = 1_000;

/// Returns true if the replica has stopped or its node is lost.
pub(super) fn is_gone(state: &ClusterState, replica: &Replica) -> bool {
    replica.is_stopped() || state.is_lost(&replica.node)
}
