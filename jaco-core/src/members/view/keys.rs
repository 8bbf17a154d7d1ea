//! Views of key rotations, and of the secrets that a compromised node could read.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::ClusterState;
use crate::cluster::node::Node;
use crate::cluster::registry_logins::RegistryName;
use crate::id::{DeploymentName, Domain, NodeName, ReceiverName, ServiceName};
use crate::ingress::certs::import;
use crate::members::keys::{waits_for_ca, waits_for_state_key};

/// A key rotation in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rotation {
    /// The key being rotated.
    pub key: RotatedKey,
    /// The members that do not have the new key yet, or still have the old one.
    pub waits_for: Vec<NodeName>,
}

/// A cluster key that can be rotated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RotatedKey {
    Ca,
    StateKey,
}

/// The secrets that any member can read, and that leak if one is compromised.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExposedSecrets {
    /// Services whose environment is not empty.
    pub environments: Vec<(DeploymentName, ServiceName)>,
    /// Deployments with their own secrets, configs or files.
    pub contents: Vec<DeploymentName>,
    /// Registries whose passwords were exposed.
    #[serde(default)]
    pub registries: Vec<RegistryName>,
    /// Notification receivers whose addresses were exposed.
    #[serde(default)]
    pub receivers: Vec<ReceiverName>,
    /// Domains whose private keys were exposed. Their certificates are reissued.
    pub certificates: Vec<Domain>,
}

/// Everything that a compromised node could read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeExposure {
    #[serde(flatten)]
    pub secrets: ExposedSecrets,
    /// The cluster secrets and configs; see [`exposed_files`].
    #[serde(default)]
    pub cluster_files: Vec<String>,
    /// The names of imported certificates, whose keys JACO cannot replace.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub imported_certificates: Vec<Domain>,
}

impl NodeExposure {
    /// Collects everything that any member of this cluster can read.
    pub fn of(state: &ClusterState) -> Self {
        Self {
            secrets: exposed(state),
            cluster_files: exposed_files(state),
            imported_certificates: import::names(state).map(|(name, _)| name.clone()).collect(),
        }
    }
}

/// Returns the key rotations in progress.
pub fn rotations(state: &ClusterState) -> Vec<Rotation> {
    let Some(cluster) = &state.cluster else {
        return Vec::new();
    };
    let keys = &cluster.keys;
    let names = |nodes: Vec<&Node>| nodes.into_iter().map(|node| node.name.clone()).collect();
    let mut rotations = Vec::new();
    if keys.new_ca.is_some() || keys.former_cas.iter().any(|ca| ca.is_trusted) {
        rotations.push(Rotation {
            key: RotatedKey::Ca,
            waits_for: names(waits_for_ca(state)),
        });
    }
    let lags = |node: &&Node| {
        let held = node.report.as_ref().map(|report| &report.keys.state_keys);
        held.is_some_and(|held| *held != [keys.state_key.as_str()])
    };
    let nodes = state.nodes.values().map(|node| &**node);
    let waits_for: Vec<&Node> = match (&keys.next_state_key, &keys.new_state_key) {
        (Some(_), _) | (None, Some(_)) => waits_for_state_key(state),
        (None, None) if keys.state_key.is_empty() => return rotations,
        (None, None) => nodes.filter(lags).collect(),
    };
    if keys.new_state_key.is_some() || !waits_for.is_empty() {
        rotations.push(Rotation {
            key: RotatedKey::StateKey,
            waits_for: names(waits_for),
        });
    }
    rotations
}

/// Returns the secrets that any member can read.
pub fn exposed(state: &ClusterState) -> ExposedSecrets {
    let mut exposed = ExposedSecrets::default();
    for deployment in state.deployments.values() {
        let spec = deployment.spec();
        if !spec.contents.is_empty() {
            exposed.contents.push(deployment.name.clone());
        }
        for (name, service) in &spec.services {
            if !service.container.environment.is_empty() {
                let service = (deployment.name.clone(), name.clone());
                exposed.environments.push(service);
            }
        }
    }
    exposed.registries = state.registries.keys().cloned().collect();
    exposed.receivers = state.notifications.receivers.keys().cloned().collect();
    let served = state
        .certs
        .values()
        .filter(|certificate| certificate.served.is_some());
    exposed.certificates = served.map(|it| it.domain.clone()).collect();
    exposed
}

/// Returns the cluster's secrets and configs, such as `secret/api-key`. Every member can read them,
/// even if no deployment uses them.
pub fn exposed_files(state: &ClusterState) -> Vec<String> {
    state.own_blobs().map(|(name, _)| name).collect()
}
