//! Loads the table of published ports, and moves the flows that it no longer covers.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use jaco_core::ingress::port_forwards::PortForwards;
use jaco_core::ingress::port_passage::PortPassage;
use jaco_core::manifest::spec::Protocol;
use jaco_core::ports::HostError;
use nix::ifaddrs::getifaddrs;

use super::conntrack::{self, FlowStage};
use super::port_link::{self, PortLinks};
use super::port_rules::{self, TABLE};
use super::{nft, port_passage};

#[derive(Default)]
pub(super) struct PortTable {
    /// The forwards that were loaded last. They outlast the table, as their connections do.
    loaded: Option<PortForwards>,
    /// The table as the kernel has listed it after that load.
    listing: Option<Vec<u8>>,
    links: PortLinks,
}

impl PortTable {
    pub(super) async fn ensure(&mut self, forwards: &PortForwards) -> Result<(), HostError> {
        let links = port_link::ensure(forwards.stand_in).await?;
        let is_intact = self.listing.is_some()
            && nft::list_rules(TABLE)
                .await
                .is_ok_and(|found| found == self.listing);
        if is_intact && self.loaded.as_ref() == Some(forwards) && self.links == links {
            return Ok(());
        }

        self.listing = None;
        if let Err(error) = self.replace(forwards, links, is_intact).await {
            // Old rules may lead to the wrong replicas, while the listener knows the right ones.
            load(&port_rules::removal()).await?;
            return Err(error);
        }
        let listing = nft::list_rules(TABLE).await?;
        self.loaded = Some(forwards.clone());

        forget_misdirected(forwards.clone()).await?;
        self.listing = listing;
        Ok(())
    }

    async fn replace(
        &mut self,
        forwards: &PortForwards,
        links: PortLinks,
        is_intact: bool,
    ) -> Result<(), HostError> {
        if self.links != links {
            self.links = PortLinks::default();
            port_link::ensure_returns(&links).await?;
            self.links = links;
        }

        let uplinks: Vec<u32> = self.links.uplinks.keys().copied().collect();
        load(&port_rules::replacement(forwards, &uplinks, is_intact)).await
    }

    pub(super) async fn observe_passage(&self) -> Result<PortPassage, HostError> {
        if self.listing.is_none() {
            return Ok(PortPassage::default());
        }
        port_passage::observe().await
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

        forwards.is_inbound(&own, flow.client, *flow.destination.ip())
            && forwards.is_misdirected(protocol, flow.destination, flow.receiver)
    })
    .await
}
