//! The proxy that visitors reach (spec 08).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::cluster::traffic::Responses;
use crate::id::ReplicaId;
use crate::node::ingress::{InFlight, RouteTable};

/// Serves HTTP routes and published TCP and UDP ports from a table. Opens the listeners that the
/// table needs and closes all others.
#[async_trait]
pub trait IngressProxy: Send + Sync + 'static {
    /// Replaces the table. Requests and TCP connections in progress keep the one they started with.
    fn publish(&self, table: Arc<RouteTable>);

    /// The requests and connections in progress to a replica that left the table.
    fn in_flight(&self, _replica: &ReplicaId) -> InFlight {
        InFlight::default()
    }

    /// Listeners that could not be opened, with the reason, by address.
    fn failed_listeners(&self) -> Vec<(String, String)>;

    /// The responses of each route, by domain and path, since the start. Counts of a route that
    /// leaves the table and comes back may begin anew.
    fn responses(&self) -> BTreeMap<String, Responses>;

    /// Called before the daemon ends. Lets requests in progress finish, for at most `grace`, then
    /// accepts no more connections. If a service manager keeps the sockets, visitors wait in their
    /// queues for the next daemon.
    async fn leave(&self, grace: Duration);
}
