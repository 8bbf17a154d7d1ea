//! Views of networks: their subnets, allocated addresses and nodes.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::addresses::Scope;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, NetworkName, NodeName, ReplicaId, ServiceName};
use crate::network::decide::networks::users as network_users;

/// The output of `jaco get network <deployment>/<network>`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkDetail {
    pub deployment: DeploymentName,
    pub network: NetworkName,
    /// The subnet as `a.b.c.0/24`, which is the same on every node.
    pub subnet: String,
    pub gateway: Ipv4Addr,
    /// True if containers have no outbound access through the host.
    pub internal: bool,
    /// The nodes that have the network's bridge, sorted by name.
    pub nodes: Vec<NodeName>,
    /// The allocated addresses, in ascending order.
    pub addresses: Vec<AddressRow>,
}

/// An allocated address and the replica that holds it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AddressRow {
    pub address: Ipv4Addr,
    pub service: ServiceName,
    pub replica: ReplicaId,
    pub host: NodeName,
}

/// Returns the details of a network.
///
/// # Errors
///
/// `deployment_not_found`, or `validation_failed` if the deployment has no such network.
pub fn detail(state: &ClusterState, scope: &Scope) -> Result<NetworkDetail, Error> {
    let deployment = if scope.network.is_shared() {
        None
    } else {
        Some(state.deployment(&scope.deployment)?)
    };
    let subnet = state
        .subnets
        .get(scope)
        .ok_or_else(|| unknown(state, scope))?;
    let declared = deployment.and_then(|it| it.spec().networks.get(&scope.network));
    let replicas = state.replicas().filter_map(|replica| {
        if deployment.is_some_and(|it| it.name != replica.deployment) {
            return None;
        }
        let address = *replica.addresses.get(&scope.network)?;
        Some(AddressRow {
            address,
            service: replica.service.clone(),
            replica: replica.id.clone(),
            host: replica.node.clone(),
        })
    });
    let mut addresses: Vec<AddressRow> = replicas.collect();
    addresses.sort_by_key(|row| row.address);
    let nodes: BTreeSet<NodeName> = addresses.iter().map(|row| row.host.clone()).collect();
    Ok(NetworkDetail {
        deployment: scope.deployment.clone(),
        network: scope.network.clone(),
        subnet: subnet.to_string(),
        gateway: subnet.gateway(),
        internal: declared.is_some_and(|network| network.internal),
        nodes: nodes.into_iter().collect(),
        addresses,
    })
}

/// The output of `jaco network list`: the shared networks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SharedNetworks {
    pub networks: Vec<SharedNetwork>,
}

/// A network that deployments can join as `external`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SharedNetwork {
    pub name: String,
    /// The subnet as `a.b.c.0/24`, which is the same on every node.
    pub subnet: String,
    pub deployments: Vec<String>,
}

/// Returns all shared networks, sorted by name.
pub fn shared(state: &ClusterState) -> SharedNetworks {
    let subnets = state.subnets.iter();
    let shared = subnets.filter(|(scope, _)| scope.network.is_shared());
    let networks = shared.map(|(scope, subnet)| SharedNetwork {
        name: scope.network.as_str().trim_start_matches('@').to_owned(),
        subnet: subnet.to_string(),
        deployments: network_users(state, &scope.network)
            .into_iter()
            .map(str::to_owned)
            .collect(),
    });
    SharedNetworks {
        networks: networks.collect(),
    }
}

fn unknown(state: &ClusterState, scope: &Scope) -> Error {
    let of_it = state.subnets.keys();
    let known: Vec<&str> = of_it
        .filter(|other| other.deployment == scope.deployment)
        .map(|other| other.network.as_str())
        .collect();
    let message = format!(
        "network \"{scope}\" does not exist; known: {}",
        known.join(", ")
    );
    Error::new(ErrorCode::ValidationFailed, message).with("field", "name")
}
