//! The proxy that external clients connect to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::cluster::traffic::Responses;
use crate::id::{Domain, ReplicaId};
use crate::ingress::port_forwards::PortForwards;
use crate::ingress::previews::PreviewClients;
use crate::ingress::rate_limit::RateUsage;
use crate::ingress::response_samples::ResponseSamples;
use crate::ingress::slow_requests::SlowRequest;
use crate::ingress::{InFlight, RouteTable};
use crate::manifest::spec::Protocol;

/// Serves HTTP routes and published TCP and UDP ports from a table. Opens the listeners that the
/// table needs and closes all others.
#[async_trait]
pub trait IngressProxy: Send + Sync + 'static {
    /// Replaces the table. Requests and TCP connections in progress keep the one they started with.
    fn publish(&self, table: Arc<RouteTable>);

    /// Limits the containers of each preview to its own routes, in this table and all later ones.
    fn confine_previews(&self, _clients: &PreviewClients) {}

    /// Returns the ports that are open on all addresses, and obey [`Self::confine_previews`].
    fn ports_for_previews(&self) -> BTreeSet<u16> {
        BTreeSet::new()
    }

    /// Connects to the replicas of published ports from [`PortForwards::source_for`], beginning
    /// with the next table.
    fn set_port_sources(&self, _forwards: Option<&PortForwards>) {}

    /// Returns the published ports that are open on all addresses, which the kernel may then
    /// forward. With `None`, as during a shutdown, its forwards stay as they are.
    fn open_ports(&self) -> Option<BTreeSet<(u16, Protocol)>> {
        None
    }

    /// Returns the requests and connections in progress to a replica that has left the table.
    fn in_flight(&self, replica: &ReplicaId) -> InFlight;

    /// Returns the address and error of each listener that failed to open.
    fn failed_listeners(&self) -> Vec<(String, String)>;

    /// Returns the responses of each route since startup, by domain and path. A route's counters
    /// may reset if it leaves the table and returns.
    fn responses(&self) -> BTreeMap<String, Responses>;

    /// Returns the latest slow requests, oldest first.
    fn slow_requests(&self) -> Vec<SlowRequest> {
        Vec::new()
    }

    /// Returns the responses of deployments that are being updated, since the last call.
    fn take_response_samples(&self) -> ResponseSamples;

    /// Returns what clients have used of their rate limits here since the last call.
    fn take_rate_usage(&self) -> Vec<RateUsage> {
        Vec::new()
    }

    /// Charges clients for what they have used on another node.
    fn add_rate_usage(&self, _usage: &[RateUsage]) {}

    /// Waits until a TLS handshake needs a certificate on demand, and returns its host. The same
    /// host is not returned again before [`Self::resume_handshakes`]. Cancel-safe.
    async fn demanded_host(&self) -> Domain {
        std::future::pending().await
    }

    /// Continues the handshakes that wait for `host`, with the current table.
    fn resume_handshakes(&self, _host: &Domain) {}

    /// Begins [`Self::leave`]: waits up to `grace` for requests in progress, but still accepts
    /// connections afterwards.
    async fn finish_requests(&self, _grace: Duration) {}

    /// Shuts down gracefully: waits up to `grace` for requests in progress, then stops accepting
    /// connections. If a service manager holds the sockets, clients queue there for the next
    /// daemon.
    async fn leave(&self, grace: Duration);
}
