//! An ingress that only records its route tables.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::traffic::Responses;
use jaco_core::id::ReplicaId;
use jaco_core::ingress::response_samples::ResponseSamples;
use jaco_core::ingress::{InFlight, RouteTable};
use jaco_core::manifest::spec::Protocol;
use jaco_core::ports::IngressProxy;
use parking_lot::Mutex;

/// The port on which the fake pretends to serve HTTP.
const HTTP: u16 = 80;

/// Records the published tables. Tests can mark ports as in use.
#[derive(Debug, Default)]
pub struct FakeIngress(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    tables: Vec<Arc<RouteTable>>,
    taken: BTreeSet<u16>,
}

impl FakeIngress {
    /// Marks a port as in use by another process.
    pub fn take(&self, port: u16) {
        self.0.lock().taken.insert(port);
    }

    /// Marks a port as free again.
    pub fn release(&self, port: u16) {
        self.0.lock().taken.remove(&port);
    }

    /// Returns all published tables, oldest first.
    pub fn tables(&self) -> Vec<Arc<RouteTable>> {
        self.0.lock().tables.clone()
    }

    /// Returns the current table.
    pub fn table(&self) -> Option<Arc<RouteTable>> {
        self.0.lock().tables.last().cloned()
    }

    /// Returns the open TCP ports, including the HTTP port.
    pub fn listening(&self) -> BTreeSet<u16> {
        let state = self.0.lock();
        state.wanted().difference(&state.taken).copied().collect()
    }
}

impl State {
    fn wanted(&self) -> BTreeSet<u16> {
        let Some(table) = self.tables.last() else {
            return BTreeSet::new();
        };
        let tcp = table.ports.keys().filter(|key| key.1 == Protocol::Tcp);
        let http = table.needs_http().then_some(HTTP);
        tcp.map(|key| key.0).chain(http).collect()
    }
}

#[async_trait]
impl IngressProxy for FakeIngress {
    fn publish(&self, table: Arc<RouteTable>) {
        self.0.lock().tables.push(table);
    }

    fn in_flight(&self, _: &ReplicaId) -> InFlight {
        InFlight::default()
    }

    fn failed_listeners(&self) -> Vec<(String, String)> {
        let state = self.0.lock();
        let failed = state
            .wanted()
            .intersection(&state.taken)
            .copied()
            .collect::<Vec<_>>();
        let failure = |port| (format!("0.0.0.0:{port}"), "address in use".to_owned());
        failed.into_iter().map(failure).collect()
    }

    fn responses(&self) -> BTreeMap<String, Responses> {
        BTreeMap::new()
    }

    async fn leave(&self, _: Duration) {
        self.0.lock().tables.clear();
    }

    fn take_response_samples(&self) -> ResponseSamples {
        ResponseSamples::default()
    }
}
