//! Loads the table of published ports, and moves the flows that it no longer covers.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use jaco_core::manifest::spec::Protocol;
use jaco_core::node::ingress::port_forwards::PortForwards;
use jaco_core::ports::HostError;
use nix::ifaddrs::getifaddrs;

use super::conntrack::{self, FlowStage};
use super::port_rules::{self, TABLE};
use super::{nft, port_link};

#[derive(Default)]
pub(super) struct PortTable {
    /// The forwards that were loaded last. They outlast the table, as their connections do.
    loaded: Option<PortForwards>,
    /// The table as the kernel has listed it after that load.
    listing: Option<Vec<u8>>,
}

impl PortTable {
    pub(super) async fn ensure(&mut self, forwards: &PortForwards) -> Result<(), HostError> {
        port_link::ensure(forwards.stand_in).await?;
        if self.loaded.as_ref() == Some(forwards)
            && self.listing.is_some()
            && nft::list(TABLE).await? == self.listing
        {
            return Ok(());
        }

        self.listing = None;
        if let Err(error) = load(&port_rules::replacement(forwards)).await {
            // Old rules may lead to the wrong replicas, while the listener knows the right ones.
            load(&port_rules::removal()).await?;
            return Err(error);
        }
        let listing = nft::list(TABLE).await?;
        self.loaded = Some(forwards.clone());

        forget_misdirected(forwards.clone()).await?;
        self.listing = listing;
        Ok(())
    }

    pub(super) async fn remove(&mut self) -> Result<(), HostError> {
        // The interfaces come first and go last, so a host that publishes nothing runs no program.
        if self.listing.is_none() && !port_link::exists().await? {
            return Ok(());
        }

        load(&port_rules::removal()).await?;
        self.listing = None;
        if let Some(loaded) = self.loaded.clone() {
            forget_misdirected(loaded.without_ports()).await?;
        }
        port_link::remove().await
    }

    pub(super) async fn connected_replicas(&self) -> Result<BTreeSet<Ipv4Addr>, HostError> {
        let Some(forwards) = self.loaded.clone() else {
            return Ok(BTreeSet::new());
        };

        conntrack::receivers(move |flow| {
            flow.stage == FlowStage::Open && forwards.is_forwarded(flow.destination, flow.receiver)
        })
        .await
    }
}

async fn load(commands: &str) -> Result<(), HostError> {
    nft::run(&["-f", "-"], commands.as_bytes()).await.map(drop)
}

/// Forgets the flows whose next packet can choose another replica without harm.
async fn forget_misdirected(forwards: PortForwards) -> Result<(), HostError> {
    let own: BTreeSet<Ipv4Addr> = getifaddrs()
        .map_err(|error| HostError::Failed(format!("list the addresses: {error}")))?
        .filter_map(|interface| Some(interface.address?.as_sockaddr_in()?.ip()))
        .collect();

    conntrack::forget(move |flow| {
        let protocol = match flow.stage {
            FlowStage::Open => return false,
            FlowStage::Datagrams => Protocol::Udp,
            FlowStage::Unanswered | FlowStage::Closed => Protocol::Tcp,
        };
        let is_inbound = own.contains(flow.destination.ip())
            && !own.contains(&flow.client)
            && !forwards.pool.contains(flow.client);

        is_inbound && forwards.is_misdirected(protocol, flow.destination, flow.receiver)
    })
    .await
}
