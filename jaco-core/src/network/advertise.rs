//! Chooses the address that this host advertises to other nodes.
//!
//! The choice is made once, when the host becomes a member. It considers the interface kind,
//! because container bridges have addresses that look usable but are unreachable from other hosts.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use super::{mesh, stand_ins};
use crate::cluster::addresses::Pool;
use crate::cluster::mesh_pool::MeshPool;
use crate::error::{Error, ErrorCode};

/// A network interface and its addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    /// The name as shown by `ip link`.
    pub name: String,
    pub kind: InterfaceKind,
    /// The IPv4 and IPv6 addresses.
    pub addresses: Vec<IpAddr>,
}

/// The kind of an interface, which determines whether other hosts can reach it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InterfaceKind {
    /// A network card or equivalent: a bond, a VLAN, or one end of a veth pair in a namespace.
    Nic,
    /// A WireGuard interface other than JACO's.
    WireGuard,
    /// A TUN device, as used by overlay networks such as Tailscale.
    Tun,
    /// An interface for this host's containers or virtual machines.
    Internal,
}

impl InterfaceKind {
    /// Classifies an interface by its kernel link kind, which is `None` for a physical card.
    ///
    /// A bridge port counts as internal: it is either the host's end of a container link, or its
    /// addresses have moved to the bridge.
    pub fn of(word: Option<&str>, is_port: bool) -> Self {
        match word {
            _ if is_port => Self::Internal,
            None | Some("bond" | "ipoib" | "ipvlan" | "macvlan" | "team" | "veth" | "vlan") => {
                Self::Nic
            }
            Some("wireguard") => Self::WireGuard,
            Some("tun") => Self::Tun,
            Some(_) => Self::Internal,
        }
    }
}

/// The class of an address, in order of preference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum AddressRank {
    Private,
    Overlay,
    Public,
}

impl fmt::Display for AddressRank {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Private => "private",
            Self::Overlay => "overlay",
            Self::Public => "public",
        })
    }
}

/// Chooses the address at which other hosts can reach this one.
///
/// # Errors
///
/// `config_invalid` with the candidates, if the best available class has more than one address or
/// is public. A public address is used only if it is configured explicitly.
pub fn choose(interfaces: &[Interface], pool: Pool, mesh: MeshPool) -> Result<Ipv4Addr, Error> {
    choose_with(interfaces, pool, mesh, false)
}

/// Chooses like [`choose`], but accepts a single public address if `takes_public` is true.
///
/// # Errors
///
/// The same errors as [`choose`].
pub fn choose_with(
    interfaces: &[Interface],
    pool: Pool,
    mesh: MeshPool,
    takes_public: bool,
) -> Result<Ipv4Addr, Error> {
    let mut candidates: Vec<(AddressRank, Ipv4Addr, &str)> = Vec::new();
    for interface in interfaces {
        let addresses = interface
            .addresses
            .iter()
            .filter_map(|address| match address {
                IpAddr::V4(address) => Some(*address),
                IpAddr::V6(_) => None,
            });
        let own = addresses.filter(|address| !pool.contains(*address) && !mesh.contains(*address));
        candidates.extend(own.filter_map(|address| {
            Some((
                address_class(interface, address)?,
                address,
                &*interface.name,
            ))
        }));
    }
    candidates.sort();
    candidates.dedup_by_key(|(_, address, _)| *address);
    let Some(&(first, address, _)) = candidates.first() else {
        return Err(refused(&no_dialable_address(interfaces), String::new()));
    };
    candidates.retain(|(class, ..)| *class == first);
    if candidates.len() == 1 && (first != AddressRank::Public || takes_public) {
        return Ok(address);
    }
    let listed = candidates.iter();
    let listed: Vec<String> = listed
        .map(|(_, ip, name)| format!("{ip} ({name})"))
        .collect();
    let listed = listed.join(", ");
    let problem = match first {
        AddressRank::Public => format!("this host has public addresses only: {listed}"),
        _ => format!("this host has several {first} addresses: {listed}"),
    };
    Err(refused(&problem, listed))
}

/// Returns the source addresses of traffic that leaves this host, including that of containers.
pub fn egress_addresses(interfaces: &[Interface]) -> BTreeSet<IpAddr> {
    let outer = interfaces
        .iter()
        .filter(|interface| interface.kind != InterfaceKind::Internal && !is_of_cluster(interface));
    let addresses = outer.flat_map(|interface| &interface.addresses).copied();
    addresses.filter(|address| !address.is_loopback()).collect()
}

/// Checks that a member still has its advertised address.
///
/// # Errors
///
/// `config_invalid` if it does not. The peers might not reach another of its addresses.
pub fn check_kept(address: IpAddr, interfaces: &[Interface]) -> Result<(), Error> {
    if has(interfaces, address) {
        return Ok(());
    }
    let message = format!(
        "other nodes reach this one at {address}, which this host no longer has; restore the \
         address, or set `advertise_addr` in jacod.yaml to the new one"
    );
    Err(Error::new(ErrorCode::ConfigInvalid, message).with("address", address))
}

/// Returns true if any interface has `address`.
pub fn has(interfaces: &[Interface], address: IpAddr) -> bool {
    let mut all = interfaces.iter().flat_map(|interface| &interface.addresses);
    all.any(|own| *own == address)
}

fn is_of_cluster(interface: &Interface) -> bool {
    [mesh::INTERFACE, stand_ins::INTERFACE].contains(&interface.name.as_str())
}

/// Classifies an address. Returns `None` if no other host could reach it.
fn address_class(interface: &Interface, address: Ipv4Addr) -> Option<AddressRank> {
    if address.is_loopback() || address.is_link_local() || is_of_cluster(interface) {
        return None;
    }
    let [first, second, ..] = address.octets();
    // Overlay networks use the shared address space 100.64.0.0/10.
    let is_shared = first == 100 && (64..128).contains(&second);
    match interface.kind {
        InterfaceKind::Internal => None,
        InterfaceKind::WireGuard => Some(AddressRank::Overlay),
        InterfaceKind::Tun | InterfaceKind::Nic if is_shared => Some(AddressRank::Overlay),
        InterfaceKind::Tun => None,
        InterfaceKind::Nic if address.is_private() => Some(AddressRank::Private),
        InterfaceKind::Nic => Some(AddressRank::Public),
    }
}

fn no_dialable_address(interfaces: &[Interface]) -> String {
    let nics = interfaces.iter().filter(|it| it.kind == InterfaceKind::Nic);
    let is_global = |address: &&IpAddr| match address {
        IpAddr::V6(address) => !address.is_loopback() && !address.is_unicast_link_local(),
        IpAddr::V4(_) => false,
    };
    let v6 = nics.flat_map(|nic| &nic.addresses).filter(is_global);
    let v6: Vec<String> = v6.map(ToString::to_string).collect();
    if v6.is_empty() {
        "this host has no address that other hosts can reach".to_owned()
    } else {
        format!(
            "this host has IPv6 addresses only ({}), and nodes reach each other over IPv4",
            v6.join(", ")
        )
    }
}

fn refused(problem: &str, candidates: String) -> Error {
    let message =
        format!("{problem}; set `advertise_addr` to the address that other nodes should use");
    Error::new(ErrorCode::ConfigInvalid, message)
        .with("field", "advertise_addr")
        .with("reason", problem)
        .with("candidates", candidates)
}
