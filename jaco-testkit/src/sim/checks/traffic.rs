//! Checks where packets would go, from the tables that the daemons have loaded.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use jaco_core::cluster::addresses::gateway;
use jaco_core::discovery::{DnsAnswer, QueryKind, Question};
use jaco_core::id::ReplicaId;
use jaco_core::ingress::RouteTable;
use jaco_core::network::bridges::Bridge;
use jaco_core::ports::container_runtime::{ContainerRequest, ContainerStatus};
use jaco_core::ports::{Firewall, HostNetwork, Mesh};
use serde_json::Value;
use tokio::time::Instant;

use super::rule::{Broken, hold};
use crate::sim::manifests::{SERVER_SERVICE, SimContainer, WEB_DOMAIN};
use crate::sim::world::host::SimHost;

/// Checks that no healthy ingress still uses a replica that is being stopped.
pub(crate) fn check_stop(hosts: &[Arc<SimHost>], replica: &ReplicaId) -> Result<(), Broken> {
    for host in hosts.iter().filter(|host| host.is_quiet()) {
        let is_routed = upstreams(host).contains(replica);
        let is_busy = host.state.lock().served.requests.get(replica) > Some(&Instant::now());
        hold!(
            !is_routed && !is_busy,
            "failed request: {replica} stops while {} uses it",
            host.name
        );
    }
    Ok(())
}

/// Returns the replicas to which a host sends the requests of the web deployment.
pub(crate) fn upstreams(host: &SimHost) -> BTreeSet<ReplicaId> {
    let table = host.state.lock().served.routes.clone();
    let routes = table.iter().filter_map(|table| table.find(WEB_DOMAIN, "/"));
    routes
        .flat_map(|route| route.upstreams.iter())
        .map(|upstream| upstream.replica.clone())
        .collect()
}

/// Checks that each domain belongs to one deployment.
pub(crate) fn check_routes(table: &RouteTable) -> Result<(), Broken> {
    for (domain, routes) in &table.domains {
        hold!(
            routes
                .iter()
                .all(|route| route.deployment == routes[0].deployment),
            "exceeded rights: two deployments serve {domain}"
        );
    }
    Ok(())
}

/// Checks that the firewall has rules for the bridge of a container that is starting.
pub(crate) async fn check_isolation(host: &SimHost, bridge: &Bridge) -> Result<(), Broken> {
    let table = firewall_table(host).await.to_string();
    hold!(
        table.contains(&bridge.interface),
        "no isolation: {} has no rules for {}",
        host.name,
        bridge.engine_name
    );
    Ok(())
}

/// Every address that a client has resolved for its server, by the ID of its container.
#[derive(Clone, Default)]
pub(crate) struct ResolvedAddresses(BTreeMap<String, ResolvingClient>);

#[derive(Clone)]
struct ResolvingClient {
    host: Arc<SimHost>,
    address: Ipv4Addr,
    resolved: BTreeSet<Ipv4Addr>,
}

impl ResolvedAddresses {
    pub(crate) fn resolve(&mut self, host: &Arc<SimHost>, id: &str, container: &ContainerRequest) {
        let address = container.endpoint().address;
        let Some(zones) = host.state.lock().served.zones.clone() else {
            return;
        };

        let question = Question {
            name: SERVER_SERVICE,
            kind: QueryKind::A,
        };
        if let DnsAnswer::Addresses(found) = zones.answer(gateway(address), address, &question, 0) {
            let client = self
                .0
                .entry(id.to_owned())
                .or_insert_with(|| ResolvingClient {
                    host: Arc::clone(host),
                    address,
                    resolved: BTreeSet::new(),
                });
            client.resolved.extend(found);
        }
    }

    /// Checks that no other service gets an address of the server.
    pub(crate) fn check_start(&self, container: &ContainerRequest) -> Result<(), Broken> {
        let address = container.endpoint().address;
        let is_known = self
            .running()
            .any(|client| client.resolved.contains(&address));
        hold!(
            !is_known || container.service() == SERVER_SERVICE,
            "wrong address: {} gets {address}",
            container.name
        );
        Ok(())
    }

    /// Checks that each address leads to a running server.
    pub(crate) async fn check_reachable(&self, hosts: &[Arc<SimHost>]) -> Result<(), Broken> {
        for client in self.running() {
            let table = firewall_table(&client.host).await;
            for &address in &client.resolved {
                let target = translate(&table, client.address, address);
                let server = hosts.iter().find(|host| {
                    host.machine.runtime.processes().values().any(|container| {
                        container.endpoint().address == target
                            && container.service() == SERVER_SERVICE
                    })
                });
                let server = server.ok_or_else(|| format!("{address} leads to no server"))?;
                hold!(
                    has_path(&client.host, target, server).await,
                    "{} has no route to {target}",
                    client.host.name
                );
            }
        }
        Ok(())
    }

    fn running(&self) -> impl Iterator<Item = &ResolvingClient> {
        self.0
            .iter()
            .filter(|(id, client)| {
                client.host.machine.runtime.status(id) == Some(ContainerStatus::Running)
            })
            .map(|(_, client)| client)
    }
}

async fn firewall_table(host: &SimHost) -> Value {
    Firewall::observe(&*host.machine.network)
        .await
        .unwrap_or_default()
        .replacement()
}

/// Returns the destination of a packet after the table's address translation.
fn translate(table: &Value, source: Ipv4Addr, destination: Ipv4Addr) -> Ipv4Addr {
    let matches = |statement: &Value| {
        let test = &statement["match"];
        let address = match test["left"]["payload"]["field"].as_str() {
            Some("saddr") => source,
            Some("daddr") => destination,
            _ => return true,
        };
        test["right"]
            .to_string()
            .contains(&format!("\"{address}\""))
            == (test["op"] == "==")
    };

    let rules = table["nftables"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|command| &command["add"]["rule"]);
    rules
        .filter(|rule| rule["chain"] == "prerouting")
        .filter_map(|rule| rule["expr"].as_array())
        .find(|statements| statements.iter().all(matches))
        .map_or(destination, |statements| match statements.last() {
            Some(verdict) if verdict.get("accept").is_some() => destination,
            verdict => verdict
                .and_then(|verdict| verdict["dnat"]["addr"].as_str()?.parse().ok())
                .unwrap_or(Ipv4Addr::UNSPECIFIED),
        })
}

/// Returns true if packets from `from` to an address arrive on the host `to`.
async fn has_path(from: &SimHost, address: Ipv4Addr, to: &SimHost) -> bool {
    let network = &*from.machine.network;
    if !network
        .routes()
        .await
        .unwrap_or_default()
        .contains(&address)
    {
        return from.name == to.name;
    }

    let peers = Mesh::observe(network).await.unwrap_or_default();
    peers
        .iter()
        .any(|peer| peer.allowed.contains(&address) && peer.endpoint.ip() == to.address)
}
