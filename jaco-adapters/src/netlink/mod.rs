//! Implements the `HostNetwork` port with kernel routes and sysctls, and lists interfaces. See
//! `docs/concepts/networking.md`.

mod engine_rules;
mod interfaces;

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

use async_trait::async_trait;
use futures::TryStreamExt;
pub use interfaces::interfaces;
use jaco_core::cluster::addresses::gateway;
use jaco_core::network::bridges::EngineChain;
use jaco_core::network::mesh::{EngineRule, INTERFACE};
use jaco_core::network::stand_ins;
use jaco_core::ports::{HostError, HostNetwork};
use nix::ifaddrs::getifaddrs;
use nix::net::if_::if_nametoindex;
use rtnetlink::RouteMessageBuilder;
use rtnetlink::packet_route::route::{RouteAddress, RouteAttribute, RouteMessage, RouteScope};

use crate::system::neighbours;
use crate::transport::links::{Links, code, failed, io_failed, mtu};

/// Directory of the kernel's IPv4 sysctls.
const SETTINGS: &str = "/proc/sys/net/ipv4";

/// The sysctl that passes bridged IPv4 packets through netfilter.
const BRIDGE_NETFILTER: &str = "/proc/sys/net/bridge/bridge-nf-call-iptables";

/// The network configuration of this host's kernel.
#[derive(Clone, Copy, Debug, Default)]
pub struct LinuxNetwork;

#[async_trait]
impl HostNetwork for LinuxNetwork {
    async fn routes(&self) -> Result<BTreeSet<Ipv4Addr>, HostError> {
        let links = Links::open()?;
        let Some(index) = links.index(INTERFACE).await? else {
            return Ok(BTreeSet::new());
        };
        let any = RouteMessageBuilder::<Ipv4Addr>::new().build();
        let routes = links.handle.route().get(any).execute();
        let routes: Vec<_> = routes.try_collect().await.map_err(|error| failed(&error))?;
        Ok(routes
            .iter()
            .filter_map(|route| host_route(route, index))
            .collect())
    }

    async fn add_route(&self, to: Ipv4Addr, source: Ipv4Addr) -> Result<(), HostError> {
        let links = Links::open()?;
        let index = links.existing(INTERFACE).await?;
        let route = route(to, index).pref_source(source).build();
        let added = links.handle.route().add(route).replace().execute().await;
        added.map_err(|error| failed(&error))?;

        // Without this, the containers that knew the address only need some seconds longer.
        if let Err(error) = announce_on_bridge(to) {
            tracing::debug!(subsystem = "mesh", %to, %error, "failed to announce address");
        }
        Ok(())
    }

    async fn remove_route(&self, to: Ipv4Addr) -> Result<(), HostError> {
        let links = Links::open()?;
        let Some(index) = links.index(INTERFACE).await? else {
            return Ok(());
        };
        match links
            .handle
            .route()
            .del(route(to, index).build())
            .execute()
            .await
        {
            Err(error) if code(&error) == Some(nix::libc::ESRCH) => Ok(()),
            done => done.map_err(|error| failed(&error)),
        }
    }

    async fn prepare_bridge(&self, interface: &str) -> Result<(), HostError> {
        // With the default proxy delay, the first packet would wait up to 0.8 s for an ARP reply.
        set(&format!("conf/{interface}/proxy_arp"), "1")?;
        set(&format!("neigh/{interface}/proxy_delay"), "0")?;
        // Container networks are IPv4 only, and disabling IPv6 prevents spoofing over it. A host
        // without IPv6 does not have this setting.
        let path = format!("/proc/sys/net/ipv6/conf/{interface}/disable_ipv6");
        if Path::new(&path).exists() {
            set_at(Path::new(&path), "1")
        } else {
            Ok(())
        }
    }

    async fn remove_bridge(&self, interface: &str) -> Result<(), HostError> {
        Links::open()?.delete(interface).await
    }

    async fn ensure_engine_chain(&self, chain: &EngineChain) -> Result<bool, HostError> {
        engine_rules::ensure_chain(&chain.table, &chain.name).await
    }

    async fn ensure_engine_rules(&self, engine_rules: &[EngineRule]) -> Result<(), HostError> {
        set("ip_forward", "1")?;
        // A former address of a service can be forwarded only if nftables sees bridged packets.
        if has_bridge_netfilter() {
            set_at(Path::new(BRIDGE_NETFILTER), "1")?;
        }
        // Use loose mode, because packets from a remote replica may arrive before its route exists.
        set(&format!("conf/{INTERFACE}/rp_filter"), "2")?;
        engine_rules::ensure(engine_rules).await
    }
}

/// Points the ARP caches of this host's containers to their bridge. They may still have the MAC
/// address of a local container that had `address` before.
fn announce_on_bridge(address: Ipv4Addr) -> io::Result<()> {
    let bridge = getifaddrs()?.find(|interface| {
        let own = interface
            .address
            .and_then(|own| Some(own.as_sockaddr_in()?.ip()));
        own == Some(gateway(address))
            && interface.interface_name.starts_with("jaco-")
            && interface.interface_name != stand_ins::INTERFACE
    });

    bridge.map_or(Ok(()), |bridge| {
        neighbours::announce(if_nametoindex(&*bridge.interface_name)?, address.into())
    })
}

/// Returns true if the kernel module `br_netfilter` is loaded or built in.
pub fn has_bridge_netfilter() -> bool {
    Path::new(BRIDGE_NETFILTER).exists()
}

/// Returns true if this user cannot open the lock file that iptables-legacy needs for every call.
pub fn is_iptables_locked() -> bool {
    let opened = std::fs::File::open("/run/xtables.lock");
    opened.is_err_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied)
}

/// Returns the current MTU of the mesh interface, or `None` if it does not exist.
pub async fn mesh_mtu() -> Option<u16> {
    let link = Links::open().ok()?.link(INTERFACE).await.ok()?;
    u16::try_from(mtu(&link)?).ok()
}

fn route(to: Ipv4Addr, index: u32) -> RouteMessageBuilder<Ipv4Addr> {
    RouteMessageBuilder::<Ipv4Addr>::new()
        .destination_prefix(to, 32)
        .output_interface(index)
        .scope(RouteScope::Link)
}

/// Returns the destination if `route` is a /32 route through the interface `index` in the main
/// table.
fn host_route(route: &RouteMessage, index: u32) -> Option<Ipv4Addr> {
    let out = route.attributes.contains(&RouteAttribute::Oif(index));
    let main = route.header.table == rtnetlink::packet_route::route::RouteHeader::RT_TABLE_MAIN;
    if !out || !main || route.header.destination_prefix_length != 32 {
        return None;
    }
    route
        .attributes
        .iter()
        .find_map(|attribute| match attribute {
            RouteAttribute::Destination(RouteAddress::Inet(address)) => Some(*address),
            _ => None,
        })
}

/// Writes a sysctl, unless it already has the value.
fn set(name: &str, value: &str) -> Result<(), HostError> {
    set_at(&Path::new(SETTINGS).join(name), value)
}

fn set_at(path: &Path, value: &str) -> Result<(), HostError> {
    let with_path = |error: io::Error| match io_failed(&error) {
        HostError::Unavailable(reason) => {
            HostError::Unavailable(format!("{}: {reason}", path.display()))
        }
        HostError::Failed(reason) => HostError::Failed(format!("{}: {reason}", path.display())),
    };
    if std::fs::read_to_string(path).map_err(with_path)?.trim() == value {
        return Ok(());
    }
    std::fs::write(path, value).map_err(with_path)
}
