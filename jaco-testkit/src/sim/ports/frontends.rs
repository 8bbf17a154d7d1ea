//! The ingress, DNS and firewall of a simulated host.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::traffic::Responses;
use jaco_core::discovery::Zones;
use jaco_core::id::ReplicaId;
use jaco_core::ingress::response_samples::ResponseSamples;
use jaco_core::ingress::{InFlight, RouteTable};
use jaco_core::network::firewall::Ruleset;
use jaco_core::node::health::usage::Counters;
use jaco_core::ports::{DnsResponder, Firewall, HostError, IngressProxy, SystemProbe};
use tokio::time::{Instant, sleep};

use super::access::HostAccess;
use crate::sim::checks::traffic;
use crate::sim::manifests::WEB_DOMAIN;

impl HostAccess {
    /// Sends requests through this daemon's ingress. Each is shorter than any grace period.
    pub(crate) async fn send_requests(self) {
        let dice = &self.cluster.dice;
        loop {
            self.delay(200..1_500).await;
            let served = &mut self.host.state.lock().served;
            served
                .requests
                .retain(|_, ends_at| *ends_at > Instant::now());

            let route = served
                .routes
                .as_ref()
                .and_then(|table| table.find(WEB_DOMAIN, "/"));
            if let Some(route) = route.filter(|route| !route.upstreams.is_empty()) {
                let replica = dice.pick(&route.upstreams).replica.clone();
                served
                    .requests
                    .entry(replica)
                    .or_insert(Instant::now() + dice.millis(10..1_200));
            }
        }
    }
}

#[async_trait]
impl IngressProxy for HostAccess {
    fn publish(&self, table: Arc<RouteTable>) {
        self.cluster.checks.require(traffic::check_routes(&table));
        self.host.state.lock().served.routes = Some(table);
    }

    fn in_flight(&self, replica: &ReplicaId) -> InFlight {
        let ends_at = self.host.state.lock().served.requests.get(replica).copied();
        InFlight {
            requests: usize::from(ends_at > Some(Instant::now())),
            connections: 0,
        }
    }

    fn failed_listeners(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    fn responses(&self) -> BTreeMap<String, Responses> {
        self.host.state.lock().served.responses.clone()
    }

    fn take_response_samples(&self) -> ResponseSamples {
        std::mem::take(&mut self.host.state.lock().served.samples)
    }

    async fn leave(&self, _: Duration) {
        self.delay(1..1_200).await;
    }
}

impl DnsResponder for HostAccess {
    fn publish(&self, zones: Arc<Zones>) {
        self.host.state.lock().served.zones = Some(zones);
    }

    fn failed_listeners(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    fn was_named(&self, _address: Ipv4Addr) -> bool {
        false
    }
}

#[async_trait]
impl Firewall for HostAccess {
    async fn replace(&self, ruleset: &Ruleset) -> Result<(), HostError> {
        // `nft` is a program, and is read from the disk.
        self.wait_for_disk().await;
        let slowness = self
            .host
            .faults
            .lock()
            .firewall_delay
            .take()
            .unwrap_or_default();
        sleep(self.cluster.dice.millis(10..150) + slowness).await;
        self.host.machine.network.replace(ruleset).await
    }

    async fn observe(&self) -> Result<Ruleset, HostError> {
        self.host.machine.network.observe().await
    }

    async fn changed(&self) {
        self.host.machine.network.changed().await;
    }
}

/// An idle host. Without counters, its daemon would not report the traffic of its ingress.
impl SystemProbe for HostAccess {
    fn counters(&self) -> Option<Counters> {
        Some(Counters {
            cpu_micros: 0,
            memory_bytes: 0,
        })
    }

    fn real_path(&self, path: &str) -> String {
        path.to_owned()
    }
}
