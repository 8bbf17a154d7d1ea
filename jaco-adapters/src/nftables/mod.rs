//! Implements the `Firewall` port with the JSON interface of `nft`. See
//! `docs/concepts/networking.md`.
//!
//! Only our own tables are ever listed, because other tables may contain rules that `nft` cannot
//! print.

mod conntrack;
mod nft;
mod port_link;
mod port_passage;
mod port_rules;
mod port_table;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::cluster::addresses::Pool;
use jaco_core::ingress::port_forwards::PortForwards;
use jaco_core::ingress::port_passage::PortPassage;
use jaco_core::network::firewall::{Ruleset, TABLE};
use jaco_core::network::forwarding::{AddressForward, is_misdirected};
use jaco_core::ports::{Firewall, HostError};
use tokio::sync::{Mutex, Notify};
use tokio::task::AbortHandle;

use conntrack::FlowStage;
use port_table::PortTable;

/// JACO's nftables tables in this network namespace.
pub struct Nftables {
    changed: Arc<Notify>,
    ports_changed: Arc<Notify>,
    ports: AssertUnwindSafe<Mutex<PortTable>>,
    monitor: AbortHandle,
}

impl Nftables {
    /// Starts watching the table for changes. Must be called within a tokio runtime.
    pub fn start() -> Self {
        let changed = Arc::new(Notify::new());
        let ports_changed = Arc::new(Notify::new());
        let tables = [
            (TABLE, Arc::clone(&changed)),
            (port_rules::TABLE, Arc::clone(&ports_changed)),
        ];

        Self {
            changed,
            ports_changed,
            ports: AssertUnwindSafe::default(),
            monitor: tokio::spawn(nft::watch(tables)).abort_handle(),
        }
    }
}

impl Drop for Nftables {
    fn drop(&mut self) {
        self.monitor.abort();
    }
}

#[async_trait]
impl Firewall for Nftables {
    async fn replace(&self, ruleset: &Ruleset) -> Result<(), HostError> {
        let input = ruleset.replacement().to_string();
        nft::run(&["-j", "-f", "-"], input.as_bytes())
            .await
            .map(drop)
    }

    async fn observe(&self) -> Result<Ruleset, HostError> {
        let Some(listing) = nft::list(TABLE).await? else {
            return Ok(Ruleset::default());
        };
        let listing = serde_json::from_slice(&listing);
        let listing = listing.map_err(|error| HostError::Failed(format!("nft: {error}")))?;
        Ok(Ruleset::of_listing(&listing))
    }

    async fn changed(&self) {
        self.changed.notified().await;
    }

    async fn forget_misdirected_flows(
        &self,
        forwards: &[AddressForward],
        pool: Pool,
    ) -> Result<(), HostError> {
        let forwards = forwards.to_vec();

        conntrack::forget(move |flow| {
            matches!(flow.stage, FlowStage::Datagrams | FlowStage::Closed)
                && is_misdirected(
                    &forwards,
                    pool,
                    flow.client,
                    *flow.destination.ip(),
                    *flow.receiver.ip(),
                )
        })
        .await
    }

    async fn reset_connections(&self, receivers: &BTreeSet<Ipv4Addr>) -> Result<(), HostError> {
        conntrack::reset(receivers.clone()).await
    }

    async fn forward_ports(&self, forwards: Option<&PortForwards>) -> Result<(), HostError> {
        let mut table = self.ports.lock().await;

        match forwards {
            Some(forwards) => table.ensure(forwards).await,
            None => table.remove().await,
        }
    }

    async fn observe_port_passage(&self) -> Result<PortPassage, HostError> {
        self.ports.lock().await.observe_passage().await
    }

    async fn port_rules_changed(&self) {
        self.ports_changed.notified().await;
    }

    async fn connected_replicas(&self) -> Result<BTreeSet<Ipv4Addr>, HostError> {
        self.ports.lock().await.connected_replicas().await
    }
}
