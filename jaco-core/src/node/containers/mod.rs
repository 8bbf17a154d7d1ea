//! Computes the containers that this node should run, and the actions to get there. See
//! `docs/concepts/containers.md`.
//!
//! These are the main modules:
//!
//! | modules | subject |
//! |---|---|
//! | `gates` | waiting for `depends_on` |
//! | `postgres` | the scripts that run in the image of PostgreSQL |
//! | `pulls` | image pulls |
//! | `readiness`, `early_check` | when a replica counts as running |
//! | `report` | the observations that the node reports |
//! | `workloads` | allowed host access, and default limits |
//! | `log_archive` | the logs that the node keeps |
//!
//! Invariants (`tests/node/containers/containers_props.rs`): a container with the desired hash and
//! generation is left alone, unless the network namespace that it shares was replaced; applying all
//! actions leaves no difference; each replica has at most one action.

pub mod alone;
pub mod bind_copies;
pub mod bind_seed;
pub mod container_user;
pub mod data;
pub mod early_check;
pub mod gates;
pub mod kept;
pub mod labels;
pub mod log_archive;
pub mod paused_checks;
pub mod postgres;
pub mod pulls;
pub mod readiness;
pub mod replacement;
pub mod report;
pub mod restarts;
pub mod run_timeouts;
pub mod stop_timing;
pub mod unnamed_volumes;
pub mod workloads;

use std::collections::BTreeMap;
use std::sync::Arc;

use labels::{
    BIND_LABEL, CLUSTER_LABEL, GENERATION_LABEL, REPLICA_INDEX_LABEL, REPLICA_LABEL, SERVICE_LABEL,
    SPEC_HASH_LABEL,
};
pub use labels::{DEPLOYMENT_LABEL, VOLUME_LABEL, VOLUMES_LABEL};
use workloads::Workloads;

use crate::cluster::addresses::{self, Scope};
use crate::cluster::deployment::{Deployment, Phase, Replica};
use crate::cluster::engine::{
    ContainerNetwork, ContainerRequest, ContainerStatus, Endpoint, ObservedContainer,
};
use crate::cluster::queries::stranded::without_stranded;
use crate::cluster::state::ClusterState;
use crate::cluster::sync_pair::SyncPair;
use crate::id::{ClusterId, DeploymentName, NetworkName, NodeName, ReplicaId, ServiceName};
use crate::manifest::labels::without_reserved;
use crate::manifest::spec::{MountSource, NetworkMode, ServiceSpec, VolumeSpec};
use crate::network::bridges;
use crate::time::Timestamp;
use crate::trace::TraceParent;

/// A replica assigned to this node, together with its deployment.
#[derive(Clone, Debug)]
pub struct DesiredReplica {
    pub replica: Arc<Replica>,
    pub deployment: Arc<Deployment>,
}

impl DesiredReplica {
    /// Returns the replica's service spec. `None` means that its revision is missing, which
    /// `decide` prevents.
    pub fn service(&self) -> Option<&ServiceSpec> {
        self.deployment.service_of(&self.replica)
    }

    /// Returns the pair whose standby this is, with its volume.
    pub fn as_standby(&self) -> Option<(&String, &SyncPair)> {
        let pair = self.deployment.pair_of(&self.replica);
        pair.filter(|(_, pair)| pair.has_replica(&self.replica.id))
    }

    /// Returns true while a standby may take over from this replica. A new container would not wait
    /// for that standby, and would show rows that it lacks.
    fn awaits_takeover(&self) -> bool {
        let pair = self.deployment.pair_of(&self.replica);
        pair.is_some_and(|(_, pair)| pair.is_synchronous() && !pair.has_replica(&self.replica.id))
    }

    /// Returns true for a standby whose volume is still mounted by a stopping container.
    fn awaits_predecessor(&self, observed: &[ObservedContainer]) -> bool {
        let id = self.replica.id.as_str();
        let stem = |id: &str| id.rsplit_once('-').map(|(stem, _)| stem.to_owned());

        self.replica.began_as_standby
            && observed
                .iter()
                .any(|container| stem(container.replica.as_str()) == stem(id))
    }

    /// Returns true for a hook that has had a container. It never gets a second one.
    fn has_used_its_attempt(&self) -> bool {
        self.replica.service.hook_kind().is_some() && self.replica.observed.container_id.is_some()
    }

    /// Returns the trace of the API call that caused this start, unless that call is too old to be
    /// the cause.
    pub fn trace(&self, now: Timestamp) -> Option<&TraceParent> {
        let revision = self.deployment.revisions.get(&self.replica.revision)?;
        revision.recent_trace(now)
    }
}

/// An action on one replica's container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContainerAction {
    /// Stop and remove a container that is unwanted, outdated or blocking its replica.
    Remove {
        replica: ReplicaId,
        container_id: String,
    },
    /// Create and start the replica's container.
    Start { replica: ReplicaId },
}

impl ContainerAction {
    /// Returns the replica that the action applies to.
    pub fn replica(&self) -> &ReplicaId {
        match self {
            ContainerAction::Remove { replica, .. } | ContainerAction::Start { replica } => replica,
        }
    }
}

/// Returns the replicas assigned to this node, including those that are draining or stopping.
pub fn desired(state: &ClusterState, node: &NodeName) -> BTreeMap<ReplicaId, DesiredReplica> {
    let mut desired = BTreeMap::new();
    for deployment in state.deployments.values() {
        let mut visible = None;
        let replicas = deployment.replicas_and_standbys();

        for replica in replicas.filter(|replica| replica.node == *node) {
            let visible = visible.get_or_insert_with(|| without_stranded(state, deployment, node));
            let entry = DesiredReplica {
                replica: Arc::clone(replica),
                deployment: Arc::clone(visible),
            };
            desired.insert(replica.id.clone(), entry);
        }
    }
    desired
}

/// Returns the actions to take now. Replicas that are waiting for a dependency have none.
pub fn diff(
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    observed: &[ObservedContainer],
) -> Vec<ContainerAction> {
    let mut actions = BTreeMap::new();
    let mut present = BTreeMap::new();
    for container in observed {
        let wanted = desired.get(&container.replica);
        let stays = |wanted: &&DesiredReplica| {
            is_wanted(wanted, container) && !lost_network_peer(wanted, container, observed)
        };
        if wanted.filter(stays).is_some() {
            present.insert(&container.replica, container);
        } else {
            let action = ContainerAction::Remove {
                replica: container.replica.clone(),
                container_id: container.id.clone(),
            };
            actions.insert(container.replica.clone(), action);
        }
    }
    for (id, wanted) in desired {
        let startable = wanted.replica.phase == Phase::Active
            && !wanted.replica.has_completed()
            && !wanted.replica.has_ended()
            && !wanted.has_used_its_attempt()
            && !wanted.awaits_predecessor(observed)
            && !present.contains_key(id)
            && !actions.contains_key(id)
            && gates::gates(&wanted.deployment, &wanted.replica)
                .iter()
                .all(|g| g.satisfied);
        if startable {
            actions.insert(
                id.clone(),
                ContainerAction::Start {
                    replica: id.clone(),
                },
            );
        }
    }
    actions.into_values().collect()
}

/// Returns the index to report in `Command::Swept`, once a returning node runs no stale containers.
/// Until it is reported, the node gets no new replicas.
pub fn cleanup_report_index(
    state: &ClusterState,
    node: &NodeName,
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    observed: &[ObservedContainer],
) -> Option<u64> {
    state.nodes.get(node)?.returned?;
    let wanted = |container: &ObservedContainer| {
        let wanted = desired.get(&container.replica);
        wanted.is_some_and(|wanted| {
            let awaits_restart = container.status == ContainerStatus::Exited
                && container.spec_hash == wanted.replica.spec_hash.as_str()
                && wanted.replica.phase == Phase::Active;
            awaits_restart || is_wanted(wanted, container)
        })
    };
    observed.iter().all(wanted).then_some(state.index)
}

/// Returns the running container whose network a running sidecar should share.
///
/// Start times do not show that it does: a sidecar that starts while two versions of its peer run
/// joins the old one. Only a new container can join another network.
pub fn running_network_peer<'a>(
    wanted: &DesiredReplica,
    container: &ObservedContainer,
    all: &'a [ObservedContainer],
) -> Option<&'a ObservedContainer> {
    let NetworkMode::Service(with) = &wanted.service()?.network_mode else {
        return None;
    };
    let replica = network_peer(&wanted.deployment, &wanted.replica, with)?;
    let peer = all.iter().find(|other| other.replica == replica.id)?;

    // Only running containers matter: the scheduler restarts exited ones, and a job may be
    // finished.
    (container.status == ContainerStatus::Running && peer.status == ContainerStatus::Running)
        .then_some(peer)
}

/// Returns true if the container whose network namespace this one shares has started after it.
fn lost_network_peer(
    wanted: &DesiredReplica,
    container: &ObservedContainer,
    all: &[ObservedContainer],
) -> bool {
    running_network_peer(wanted, container, all)
        .is_some_and(|peer| peer.started_at > container.started_at)
}

/// Returns true if this is the container the replica should have, whatever its state. A container
/// that was created but never started is recreated.
fn is_wanted(wanted: &DesiredReplica, container: &ObservedContainer) -> bool {
    let replica = &wanted.replica;
    replica.phase != Phase::Stopping
        && container.spec_hash == replica.spec_hash.as_str()
        && container.generation == replica.generation
        && !matches!(
            container.status,
            ContainerStatus::Created | ContainerStatus::Removing
        )
}

/// Builds the request to create a replica's container. Returns `None` while the replica whose
/// network it shares is missing.
pub fn request(
    cluster: &ClusterId,
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    id: &ReplicaId,
    workloads: &Workloads,
) -> Option<ContainerRequest> {
    let wanted = desired.get(id)?;
    let service = wanted.service()?;
    let revision = wanted.deployment.revisions.get(&wanted.replica.revision)?;
    let mut volumes = BTreeMap::new();
    let mut contents = BTreeMap::new();
    for mount in &service.container.mounts {
        if let Some(key) = service.volume_of(mount) {
            let volume = revision.spec.volumes.get(key)?;
            volumes.insert(
                key.to_owned(),
                owned(cluster, &wanted.deployment.name, key, volume),
            );
        }
        if let MountSource::Files(tree) = &mount.source
            && tree.packed().is_none()
        {
            for file in &tree.files {
                let content = revision.spec.contents.get(&file.content)?;
                contents.insert(file.content.clone(), content.clone());
            }
        }
    }
    let mut spec = service.container.clone();
    spec.image = spec.reference();
    spec.labels = without_reserved(&spec.labels);
    let interfaces = service
        .container
        .tuning
        .interface_names
        .iter()
        .map(|(network, name)| {
            let scope = Scope::new(&wanted.deployment.name, &NetworkName::new(network));
            (bridges::engine_name(&scope), name.clone())
        });
    spec.tuning.interface_names = interfaces.collect();
    // The resolver forwards to the service's own `dns` servers.
    if let Some(resolver) = resolver(wanted) {
        spec.dns = vec![resolver];
    }
    let one_off = wanted.deployment.one_offs.get(&wanted.replica.service);
    Some(ContainerRequest {
        name: id.clone(),
        labels: labels(cluster, wanted, service),
        spec: workloads.complete(spec),
        granted: revision.granted,
        network: network(wanted, service)?,
        is_attached: one_off.is_some_and(|it| it.attendant.is_some()),
        terminal: one_off.and_then(|it| it.terminal),
        volumes,
        contents,
    })
}

/// Returns `volume` with the labels that mark it as owned by the deployment.
pub fn owned(
    cluster: &ClusterId,
    deployment: &DeploymentName,
    key: &str,
    volume: &VolumeSpec,
) -> VolumeSpec {
    let mut volume = volume.clone();
    volume.labels = without_reserved(&volume.labels);

    let ours = [
        (CLUSTER_LABEL, cluster.to_string()),
        (DEPLOYMENT_LABEL, deployment.to_string()),
        (VOLUME_LABEL, key.to_owned()),
    ];
    let ours = ours.map(|(key, value)| (key.to_owned(), value));
    volume.labels.extend(ours);

    // No container may mount such a volume as a folder, and put a link in the place of its file.
    if volume.is_file {
        volume.labels.insert(BIND_LABEL.to_owned(), key.to_owned());
    }
    volume
}

fn labels(
    cluster: &ClusterId,
    wanted: &DesiredReplica,
    service: &ServiceSpec,
) -> BTreeMap<String, String> {
    let replica = &wanted.replica;
    let mut labels = without_reserved(&service.container.labels);
    let ours = [
        (CLUSTER_LABEL, cluster.to_string()),
        (DEPLOYMENT_LABEL, replica.deployment.to_string()),
        (SERVICE_LABEL, replica.service.to_string()),
        (REPLICA_LABEL, replica.id.to_string()),
        (REPLICA_INDEX_LABEL, replica.number.to_string()),
        (SPEC_HASH_LABEL, replica.spec_hash.to_string()),
        (GENERATION_LABEL, replica.generation.to_string()),
    ];
    labels.extend(ours.map(|(key, value)| (key.to_owned(), value)));
    labels
}

/// Returns the container's DNS server: the resolver on its first network, which identifies it by
/// address and answers for all of its networks. Returns `None` if it has no address of its own.
fn resolver(wanted: &DesiredReplica) -> Option<String> {
    let address = wanted.replica.address()?;
    Some(addresses::gateway(address).to_string())
}

/// Returns the local replica of `with` whose network `replica` shares through `network_mode:
/// service:`.
pub(crate) fn network_peer<'a>(
    deployment: &'a Deployment,
    replica: &Replica,
    with: &'a ServiceName,
) -> Option<&'a Arc<Replica>> {
    let here = |other: &&Arc<Replica>| other.node == replica.node && other.phase == Phase::Active;
    deployment.replicas_of(with).find(here)
}

/// Returns true if a replica of the deployment on the same node uses the host network.
fn has_local_host_network_replica(deployment: &Deployment, replica: &Replica) -> bool {
    deployment.replicas.values().any(|other| {
        let service = deployment.service_of(other);
        let is_on_host = service.is_some_and(|it| it.network_mode == NetworkMode::Host);
        other.node == replica.node && is_on_host
    })
}

fn network(wanted: &DesiredReplica, service: &ServiceSpec) -> Option<ContainerNetwork> {
    let replica = &wanted.replica;
    match &service.network_mode {
        NetworkMode::None => Some(ContainerNetwork::None),
        NetworkMode::Host => Some(ContainerNetwork::Host),
        NetworkMode::Service(with) => {
            // A replica of an older revision may still be on the host network, which this revision
            // was not granted.
            let granted = wanted.deployment.revisions.get(&replica.revision)?.granted;
            if !granted.host && has_local_host_network_replica(&wanted.deployment, replica) {
                return None;
            }
            let network_peer = network_peer(&wanted.deployment, replica, with)?;
            Some(ContainerNetwork::SharedWith(network_peer.id.to_string()))
        }
        NetworkMode::Networks => {
            let endpoints = replica.addresses.iter().map(|(network, address)| {
                let scope = Scope::new(&replica.deployment, network);
                Endpoint {
                    network: bridges::engine_name(&scope),
                    address: *address,
                }
            });
            Some(ContainerNetwork::Endpoints(endpoints.collect()))
        }
    }
}
