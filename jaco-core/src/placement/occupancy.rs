//! The current load of every node, indexed for placing many replicas in one plan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use indexmap::IndexMap;
use sha2::{Digest, Sha256};

use super::sidecars;
use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState};
use crate::cluster::lineage::{LineageRecord, VacantIdentity};
use crate::cluster::node::Node;
use crate::cluster::queries::floating::homes_for_host_ports;
use crate::cluster::queries::succession::successor;
use crate::cluster::queries::{host_data, lost_volumes};
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::InstanceState;
use crate::cluster::volumes::VolumeLoss::MissingPerNode;
use crate::id::{NodeName, ServiceName};
use crate::manifest::managed_volumes;
use crate::manifest::spec::{Resources, ServiceSpec};
use crate::manifest::storage::overlaps;

/// The nodes that hold or will hold some data, each with the index of its last use there.
pub(super) type DataHolders = BTreeMap<NodeName, u64>;

/// The nodes in name order with their current load. Updated incrementally, both within a plan and
/// between plans.
#[derive(Clone, Debug)]
pub struct Occupancy {
    pub(super) nodes: Vec<Slot>,
    /// The position of each node in `nodes`. Used for lookups only, never iterated.
    index: Arc<IndexMap<NodeName, usize>>,
    /// The node positions, sorted by their position on the ring.
    pub(super) by_ring: Arc<[usize]>,
    /// The per-node replica counts of each service in the selected deployment.
    per_service: BTreeMap<ServiceName, Vec<u32>>,
    /// The holders of the selected deployment's volumes, including those that this plan has chosen.
    volumes: BTreeMap<String, DataHolders>,
    /// The same for its paths of the host and its external volumes.
    host_data: BTreeMap<String, DataHolders>,
    /// The identities of its former replicas.
    pub(super) vacant: Vec<VacantIdentity>,
    /// Its services whose host data is on a node that has left.
    homeless: BTreeSet<ServiceName>,
    /// The selected deployment's volumes whose data was lost with a removed node.
    lost: BTreeSet<String>,
    /// Its volumes with the nodes on which they are missing, or have data that must not be used.
    unusable: Vec<(String, NodeName)>,
    /// The node on which a service must run because its sidecar has data there.
    pub(super) with_sidecar: BTreeMap<ServiceName, usize>,
    /// The nodes on which a floating address can reach its ports with `mode: host`, best first.
    pub(super) entrances: Vec<usize>,
    /// The replicas of the selected deployment that this plan has placed.
    placed: Vec<(ServiceName, usize)>,
}

/// A node and its load.
#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) node: Arc<Node>,
    pub(super) reserved: Resources,
    /// The number of the selected deployment's replicas on the node.
    pub(super) deployment_count: u32,
    /// The number of those that are stopping or being replaced, by service.
    pub(super) leaving: BTreeMap<ServiceName, u32>,
    /// The node's position on the hash ring that breaks ties.
    pub(super) ring: u64,
}

impl Occupancy {
    /// Computes the load of every node from the state.
    pub fn of(state: &ClusterState) -> Self {
        let slot = |node: &Arc<Node>| Slot {
            node: Arc::clone(node),
            reserved: Resources::default(),
            deployment_count: 0,
            leaving: BTreeMap::new(),
            ring: ring_position(&[node.name.as_str()]),
        };
        let nodes: Vec<Slot> = state.nodes.values().map(slot).collect();
        let names = state.nodes.keys().cloned().enumerate();
        let index: IndexMap<_, _> = names.map(|(i, name)| (name, i)).collect();
        let mut by_ring: Vec<usize> = (0..nodes.len()).collect();
        by_ring.sort_by_key(|i| nodes[*i].ring);
        let mut occupancy = Self {
            nodes,
            index: Arc::new(index),
            by_ring: by_ring.into(),
            per_service: BTreeMap::new(),
            volumes: BTreeMap::new(),
            host_data: BTreeMap::new(),
            vacant: Vec::new(),
            homeless: BTreeSet::new(),
            lost: BTreeSet::new(),
            unusable: Vec::new(),
            with_sidecar: BTreeMap::new(),
            entrances: Vec::new(),
            placed: Vec::new(),
        };
        for replica in state.replicas_and_standbys() {
            occupancy.add(replica);
        }
        occupancy
    }

    /// Updates the reservations for a deployment that changed from `before` to `after`.
    pub(crate) fn update_deployment(
        &mut self,
        before: Option<&Deployment>,
        after: Option<&Deployment>,
    ) {
        for standby in before.into_iter().flat_map(Deployment::standbys) {
            self.subtract(standby);
        }
        for standby in after.into_iter().flat_map(Deployment::standbys) {
            self.add(standby);
        }

        let none = OrdMap::new();
        let replicas = |of: Option<&Deployment>| of.map_or(&none, |it| &it.replicas).clone();
        for item in replicas(before).diff(&replicas(after)) {
            match item {
                DiffItem::Add(_, new) => self.add(new),
                DiffItem::Remove(_, old) => self.subtract(old),
                DiffItem::Update { old, new } => {
                    self.subtract(old.1);
                    self.add(new.1);
                }
            }
        }
    }

    /// Replaces the stored record of a node.
    pub(crate) fn renew(&mut self, node: &Arc<Node>) {
        if let Some(i) = self.position(&node.name) {
            self.nodes[i].node = Arc::clone(node);
        }
    }

    /// Adds a replica's reservations. Stopped replicas reserve nothing, so the plan can reuse their
    /// capacity.
    fn add(&mut self, replica: &Replica) {
        if let Some(i) = self
            .position(&replica.node)
            .filter(|_| !replica.is_stopped())
        {
            add(&mut self.nodes[i].reserved, replica.reserved);
        }
    }

    fn subtract(&mut self, replica: &Replica) {
        if let Some(i) = self
            .position(&replica.node)
            .filter(|_| !replica.is_stopped())
        {
            let reserved = &mut self.nodes[i].reserved;
            reserved.cpu_millis -= replica.reserved.cpu_millis;
            reserved.memory_bytes -= replica.reserved.memory_bytes;
        }
    }

    /// Selects the deployment to place, and counts its replicas per node and service.
    pub fn select_deployment(&mut self, state: &ClusterState, deployment: &Deployment) {
        self.select_volumes(state, deployment);
        self.select_host_data(state, deployment);
        self.vacant = LineageRecord::of(state, &deployment.name).vacant;

        let required = sidecars::required_nodes(state, deployment).into_iter();
        let required = required.filter_map(|(service, node)| Some((service, self.position(node)?)));
        self.with_sidecar = required.collect();

        self.entrances.clear();
        if deployment
            .spec()
            .services
            .values()
            .any(ServiceSpec::has_host_ports)
        {
            let homes = homes_for_host_ports(state);
            self.entrances = homes
                .iter()
                .filter_map(|node| self.position(node))
                .collect();
        }

        self.per_service.clear();
        self.placed.clear();
        for slot in &mut self.nodes {
            slot.deployment_count = 0;
            slot.leaving.clear();
        }
        for replica in deployment.replicas.values().filter(|r| !r.is_stopped()) {
            if let Some(i) = self.index.get(&replica.node).copied() {
                // Count replicas of a renamed service toward its successor.
                let service = successor(deployment, replica).unwrap_or(&replica.service);
                self.count(service, i);

                let is_replaced = deployment.rollouts.get(service).is_some_and(|rollout| {
                    rollout.is_moving()
                        && (rollout.renews(replica) || !deployment.is_up_to_date(replica))
                });
                if is_replaced || replica.phase != Phase::Active {
                    *self.nodes[i].leaving.entry(service.clone()).or_default() += 1;
                }
            }
        }
    }

    fn select_volumes(&mut self, state: &ClusterState, deployment: &Deployment) {
        let lost = lost_volumes::all(state, deployment);
        self.lost = lost.map(|(volume, _)| volume.to_owned()).collect();
        self.volumes.clear();
        self.unusable.clear();

        for (name, volume) in state.managed_volumes(&deployment.name) {
            let holders = volume.holders().map(|(node, index)| (node.clone(), index));
            self.volumes.insert(name.to_owned(), holders.collect());

            for unusable in [
                InstanceState::Lost(MissingPerNode),
                InstanceState::Moved,
                InstanceState::SetAside,
                InstanceState::Standby,
            ] {
                let nodes = volume.nodes_in(unusable);
                self.unusable
                    .extend(nodes.map(|node| (name.to_owned(), node.clone())));
            }
        }
    }

    fn select_host_data(&mut self, state: &ClusterState, deployment: &Deployment) {
        let spec = deployment.spec();

        for volume in spec.volumes.values().filter(|volume| volume.external) {
            let name = &volume.engine_name;
            let foreign = host_data::without_owners_data(state, &deployment.name, name);
            self.unusable
                .extend(foreign.map(|node| (name.clone(), node.clone())));
        }

        self.homeless = spec
            .services
            .iter()
            .filter(|(_, service)| host_data::obstacle(state, spec, service).is_some())
            .map(|(name, _)| name.clone())
            .collect();

        let volumes = state.volumes.get(&deployment.name).into_iter().flatten();
        self.host_data = volumes
            .filter(|(_, volume)| !volume.is_managed())
            .map(|(path, volume)| {
                let instances = volume.instances.iter();
                let holders = instances.map(|(node, instance)| (node.clone(), instance.last_used));
                (path.clone(), holders.collect())
            })
            .collect();

        // A replica that has yet to start claims new data for its node.
        for replica in deployment.replicas.values() {
            if matches!(
                replica.state(),
                ReplicaState::Pending | ReplicaState::Pulling
            ) {
                for path in host_data::of_replica(deployment, replica) {
                    if self.holders_of_path(&path).is_empty() {
                        self.host_data
                            .insert(path, [(replica.node.clone(), 0)].into());
                    }
                }
            }
        }
    }

    fn holders_of_path(&self, path: &str) -> DataHolders {
        let parts = self
            .host_data
            .iter()
            .filter(|(other, _)| overlaps(path, other));
        let mut holders = DataHolders::new();

        for (node, index) in parts.flat_map(|(_, nodes)| nodes) {
            let last = holders.entry(node.clone()).or_default();
            *last = u64::max(*last, *index);
        }
        holders
    }

    /// Returns the nodes of each volume and each piece of host data, with their last use.
    pub(super) fn holders(&self, volumes: &[&str], paths: &BTreeSet<String>) -> Vec<DataHolders> {
        let of_volumes = volumes
            .iter()
            .filter_map(|volume| self.volumes.get(*volume).cloned());

        of_volumes
            .chain(paths.iter().map(|path| self.holders_of_path(path)))
            .collect()
    }

    /// Returns the nodes on which a service has an active replica, including those placed by this
    /// plan.
    pub(super) fn hosts_of(
        &self,
        deployment: &Deployment,
        service: &ServiceName,
    ) -> BTreeSet<usize> {
        let active = deployment
            .replicas_of(service)
            .filter(|replica| replica.phase == Phase::Active)
            .filter_map(|replica| self.position(&replica.node));
        let placed = self.placed.iter().filter(|(name, _)| name == service);
        active.chain(placed.map(|(_, i)| *i)).collect()
    }

    /// Returns true if a new replica would mount a volume whose data was lost.
    pub(super) fn has_lost_volume(&self, demand: &PlacementRequest<'_>) -> bool {
        let mut lost = self.lost.iter();
        self.homeless.contains(&demand.name.base())
            || lost
                .any(|volume| lost_volumes::is_mounted(demand.deployment, demand.service, volume))
    }

    /// Returns true if a new replica on a node would mount a volume that it cannot use there.
    pub(super) fn lacks_volume(&self, demand: &PlacementRequest<'_>, i: usize) -> bool {
        self.unusable.iter().any(|(volume, node)| {
            let spec = demand.deployment.spec();
            *node == self.nodes[i].node.name
                && (lost_volumes::is_mounted(demand.deployment, demand.service, volume)
                    || spec
                        .host_mounts(demand.service)
                        .any(|(name, _)| name == *volume))
        })
    }

    /// Returns the number of a service's replicas on each node.
    pub(super) fn counts(&mut self, service: &ServiceName) -> &[u32] {
        let nodes = self.nodes.len();
        self.per_service
            .entry(service.clone())
            .or_insert_with(|| vec![0; nodes])
    }

    /// Reserves capacity for one more replica on a node.
    pub(super) fn reserve(&mut self, demand: &PlacementRequest<'_>, i: usize) {
        add(&mut self.nodes[i].reserved, demand.service.reservations);
        self.count(demand.name, i);
        self.placed.push((demand.name.clone(), i));

        let node = &self.nodes[i].node.name;
        for name in managed_volumes::of_service(demand.deployment.spec(), demand.service) {
            let nodes = self.volumes.entry(name.to_owned()).or_default();
            nodes.insert(node.clone(), u64::MAX);
        }
        if !demand.service.spans_nodes() {
            for path in demand.deployment.spec().host_data(demand.service) {
                self.host_data
                    .entry(path)
                    .or_default()
                    .insert(node.clone(), u64::MAX);
            }
        }
    }

    fn count(&mut self, service: &ServiceName, i: usize) {
        self.nodes[i].deployment_count += 1;
        let nodes = self.nodes.len();
        match self.per_service.get_mut(service) {
            Some(counts) => counts[i] += 1,
            None => {
                let mut counts = vec![0; nodes];
                counts[i] = 1;
                self.per_service.insert(service.clone(), counts);
            }
        }
    }

    pub(super) fn position(&self, node: &NodeName) -> Option<usize> {
        self.index.get(node).copied()
    }
}

fn add(to: &mut Resources, more: Resources) {
    to.cpu_millis += more.cpu_millis;
    to.memory_bytes += more.memory_bytes;
}

/// A request to place replicas of a service.
#[derive(Clone, Copy)]
pub struct PlacementRequest<'a> {
    pub deployment: &'a Deployment,
    pub name: &'a ServiceName,
    pub service: &'a ServiceSpec,
    pub count: usize,
    /// A node that [`super::place()`] must not choose.
    pub avoid: Option<&'a NodeName>,
}

/// Returns a stable position on a ring of size 2^64.
///
/// Among equally good nodes, the one that follows the replica's position wins. This is as stable as
/// hashing (deployment, service, index, node), but takes logarithmic time.
pub(super) fn ring_position(parts: &[&str]) -> u64 {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update(part.as_bytes());
        hash.update([0]);
    }
    let digest = hash.finalize();
    let mut first = [0; 8];
    first.copy_from_slice(&digest[..8]);
    u64::from_be_bytes(first)
}
