//! DNS driver: publishes this node's zones when they change.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::discovery as dns;
use jaco_core::discovery::Zones;
use jaco_core::id::NodeName;
use jaco_core::ingress::previews::listens_on_gateways;
use jaco_core::node::health::intervals::RESYNC_INTERVAL;
use jaco_core::node::health::supervision::COMPUTE_DEADLINE;
use jaco_core::ports::DnsResponder;

use crate::config::Config;
use crate::signals::Signals;
use crate::supervisor::{LoopSpec, Reconciler};

pub(super) struct DnsLoop {
    pub(super) node: NodeName,
    pub(super) config: Arc<Config>,
    pub(super) dns: Arc<dyn DnsResponder>,
    pub(super) signals: Arc<Signals>,
    pub(super) published: Option<Arc<Zones>>,
}

#[async_trait]
impl Reconciler for DnsLoop {
    const SPEC: LoopSpec = LoopSpec {
        deadline: COMPUTE_DEADLINE,
        ..LoopSpec::new("dns", "dns")
    };
    type Error = Infallible;

    async fn prepare(&mut self) {
        for warning in &self.config.dns_upstreams.warnings {
            tracing::warn!(subsystem = "dns", "{warning}");
        }
    }

    async fn reconcile(&mut self, state: &Arc<ClusterState>) -> Result<Duration, Infallible> {
        let config = &self.config;
        let mut zones = dns::zones(state, &self.node).without(&config.isolation_deny);
        if listens_on_gateways(config.http, config.https) {
            zones = zones.with_preview_domains(state, &config.trusted_proxies);
        }

        let zones = Arc::new(zones);
        if self.published.as_ref() != Some(&zones) {
            self.dns.publish(Arc::clone(&zones));
            self.published = Some(zones);
        }
        self.signals.resolved_at.send_replace(state.index);

        for (address, reason) in self.dns.failed_listeners() {
            tracing::error!(subsystem = "dns", address, reason, "failed to listen");
        }
        Ok(RESYNC_INTERVAL)
    }
}
