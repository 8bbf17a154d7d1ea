//! Creates and removes Docker networks with fixed subnets.

use std::collections::HashMap;

use bollard::models::{Ipam, IpamConfig, Network, NetworkCreateRequest};
use bollard::query_parameters::ListNetworksOptionsBuilder;
use jaco_core::id::ClusterId;
use jaco_core::network::bridges::{Bridge, ObservedBridge};
use jaco_core::network::mesh;
use jaco_core::node::containers::labels::CLUSTER_LABEL;
use jaco_core::ports::RuntimeError;

use super::convert::map;
use super::engine::{ApiVersion, DockerEngine, SHORT_TIMEOUT};
use super::error::{DockerFailure, ignore_not_found};

/// Bridge driver option that sets the name of the Linux bridge.
const INTERFACE: &str = "com.docker.network.bridge.name";
/// Bridge driver option that is turned off, because masquerading would hide the source of traffic
/// to other nodes. JACO's firewall masquerades outbound traffic instead.
const MASQUERADE: &str = "com.docker.network.bridge.enable_ip_masquerade";
const MTU: &str = "com.docker.network.driver.mtu";
/// Bridge driver option that lets packets from other hosts reach containers. With the iptables
/// backend, rules inserted before the engine's own do that instead.
const GATEWAY_MODE: &str = "com.docker.network.bridge.gateway_mode_ipv4";
/// The API version of Engine 29, the first with an nftables backend.
const NFTABLES_SINCE: ApiVersion = ApiVersion(1, 52);

/// Lists all networks with the cluster's label.
pub(super) async fn observe(
    engine: &DockerEngine,
    cluster: &ClusterId,
) -> Result<Vec<ObservedBridge>, DockerFailure> {
    let label = format!("{CLUSTER_LABEL}={cluster}");
    let mut seen: Vec<_> = list(engine, "label", label)
        .await?
        .into_iter()
        .map(observed)
        .collect();
    seen.sort_by(|a, b| a.engine_name.cmp(&b.engine_name));
    Ok(seen)
}

/// Creates a network if it is missing. Fails if it exists with different settings.
pub(super) async fn ensure(engine: &DockerEngine, bridge: &Bridge) -> Result<(), RuntimeError> {
    if let Some(network) = find(engine, &bridge.engine_name).await? {
        return check(bridge, network);
    }
    let docker = engine.client().await?.docker;
    let mut wanted = request(bridge);
    if !bridge.internal && is_on_nftables(engine).await? {
        let options = wanted.options.get_or_insert_default();
        options.insert(GATEWAY_MODE.to_owned(), "nat-unprotected".to_owned());
    }
    let created = docker.create_network(wanted);
    let Err(refusal) = engine.within(SHORT_TIMEOUT, created).await else {
        return Ok(());
    };
    // A concurrent call may have created it first.
    match find(engine, &bridge.engine_name).await? {
        Some(network) => check(bridge, network),
        None => Err(refusal.into()),
    }
}

/// Removes a network. Succeeds if it does not exist, and fails if containers are attached.
pub(super) async fn remove(engine: &DockerEngine, engine_name: &str) -> Result<(), RuntimeError> {
    let Some(network) = find(engine, engine_name).await? else {
        return Ok(());
    };
    if !is_ours(&network) {
        let reason = format!("network {engine_name} does not belong to this cluster");
        return Err(RuntimeError::Refused(reason));
    }
    let docker = engine.client().await?.docker;
    let id = network.id.unwrap_or_default();
    let removal = engine
        .within(SHORT_TIMEOUT, docker.remove_network(&id))
        .await;
    Ok(ignore_not_found(removal)?)
}

/// Returns true if the engine uses its nftables firewall backend instead of iptables.
pub(super) async fn is_on_nftables(engine: &DockerEngine) -> Result<bool, DockerFailure> {
    let client = engine.client().await?;
    if client.version < NFTABLES_SINCE {
        return Ok(false);
    }
    let info = engine.within(SHORT_TIMEOUT, client.docker.info()).await?;
    let driver = info.firewall_backend.and_then(|it| it.driver);
    Ok(driver.is_some_and(|driver| driver.starts_with("nftables")))
}

async fn find(engine: &DockerEngine, engine_name: &str) -> Result<Option<Network>, DockerFailure> {
    let found = list(engine, "name", engine_name.to_owned()).await?;
    // The engine's filter also matches substrings.
    Ok(found
        .into_iter()
        .find(|network| network.name.as_deref() == Some(engine_name)))
}

async fn list(
    engine: &DockerEngine,
    key: &str,
    value: String,
) -> Result<Vec<Network>, DockerFailure> {
    let docker = engine.client().await?.docker;
    let options = ListNetworksOptionsBuilder::new()
        .filters(&HashMap::from([(key, vec![value])]))
        .build();
    engine
        .within(SHORT_TIMEOUT, docker.list_networks(Some(options)))
        .await
}

fn request(bridge: &Bridge) -> NetworkCreateRequest {
    let subnet = IpamConfig {
        subnet: Some(bridge.subnet.clone()),
        gateway: Some(bridge.gateway.to_string()),
        ..Default::default()
    };
    let options = HashMap::from([
        (INTERFACE.to_owned(), bridge.interface.clone()),
        (MASQUERADE.to_owned(), "false".to_owned()),
        (MTU.to_owned(), mesh::MTU.to_string()),
    ]);
    NetworkCreateRequest {
        name: bridge.engine_name.clone(),
        driver: Some("bridge".to_owned()),
        internal: Some(bridge.internal),
        ipam: Some(Ipam {
            config: Some(vec![subnet]),
            ..Default::default()
        }),
        options: Some(options),
        labels: Some(map(&bridge.labels)),
        ..Default::default()
    }
}

fn observed(network: Network) -> ObservedBridge {
    let option = |key: &str| network.options.as_ref()?.get(key).cloned();
    ObservedBridge {
        interface: option(INTERFACE).unwrap_or_default(),
        subnet: subnet(&network).unwrap_or_default(),
        engine_name: network.name.unwrap_or_default(),
    }
}

fn subnet(network: &Network) -> Option<String> {
    let config = network.ipam.as_ref()?.config.as_ref()?.first()?;
    config.subnet.clone()
}

/// Rejects an existing network whose settings differ, since replicas on it would be unreachable.
fn check(bridge: &Bridge, network: Network) -> Result<(), RuntimeError> {
    let ours = label(&network, CLUSTER_LABEL) == bridge.labels.get(CLUSTER_LABEL);
    let internal = network.internal.unwrap_or_default() == bridge.internal;
    let seen = observed(network);
    if ours && internal && seen.subnet == bridge.subnet && seen.interface == bridge.interface {
        return Ok(());
    }
    Err(RuntimeError::Refused(format!(
        "network {} already exists with different settings (subnet {:?}, bridge {:?})",
        bridge.engine_name, seen.subnet, seen.interface
    )))
}

fn is_ours(network: &Network) -> bool {
    label(network, CLUSTER_LABEL).is_some()
}

fn label<'a>(network: &'a Network, key: &str) -> Option<&'a String> {
    network.labels.as_ref()?.get(key)
}
