//! The images and containers that the `ContainerRuntime` suites use.

use std::collections::BTreeMap;

use jaco_core::id::{ClusterId, ReplicaId};
use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::labels::CLUSTER_LABEL;
use jaco_core::manifest::spec::ContainerSpec;
use jaco_core::node::containers::VOLUMES_LABEL;
use jaco_core::ports::container_runtime::{ContainerNetwork, ContainerRequest};

/// The fixtures that the suites need. Unless noted, the engine already has the images.
#[derive(Clone, Debug)]
pub struct World {
    /// A cluster ID that no container has as its label yet.
    pub cluster: ClusterId,
    /// A container that runs until it is stopped.
    pub running: ContainerSpec,
    /// A container that exits immediately with status 3.
    pub ending: ContainerSpec,
    /// A container that the engine creates but fails to start.
    pub unstartable: ContainerSpec,
    /// An image that is in a registry but not in the engine.
    pub pullable: String,
    /// An image that does not exist anywhere.
    pub missing: String,
}

/// Builds a request for a container without a network, with the labels that the core sets.
pub fn request(world: &World, name: &str, spec: &ContainerSpec) -> ContainerRequest {
    let labels = [
        (CLUSTER_LABEL, world.cluster.as_str()),
        ("jaco.deployment", "contract"),
        ("jaco.service", "web"),
        ("jaco.replica_id", name),
        ("jaco.replica_index", "1"),
        ("jaco.spec_hash", "c0ffee"),
        ("jaco.generation", "1"),
        (VOLUMES_LABEL, "managed"),
    ];
    ContainerRequest {
        granted: Granted::default(),
        name: ReplicaId::from(name),
        labels: labels
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        spec: spec.clone(),
        network: ContainerNetwork::None,
        is_attached: false,
        terminal: None,
        volumes: BTreeMap::new(),
        contents: BTreeMap::new(),
    }
}
