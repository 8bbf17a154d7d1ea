//! At which address other hosts reach this one (spec 11, "Which address").
//!
//! Chosen once, when the host becomes a member, from the kinds of its interfaces: bridges for
//! containers have addresses that look usable but cannot be reached from other hosts.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use super::mesh;
use crate::cluster::addresses::Pool;
use crate::cluster::mesh_pool::MeshPool;
use crate::error::{Error, ErrorCode};

/// One interface of a host with its addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    /// As `ip link` shows it.
    pub name: String,
    /// What it is.
    pub kind: InterfaceKind,
    /// Of both families.
    pub addresses: Vec<IpAddr>,
}

/// What an interface is, as far as other hosts are concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InterfaceKind {
    /// A network card or an equivalent: a bond, a VLAN, the end of a veth pair in a namespace.
    Nic,
    /// A WireGuard network that is not JACO's.
    WireGuard,
    /// A tunnel of a program; overlays such as tailscale have one.
    Tun,
    /// For containers and virtual machines of this host.
    Internal,
}

/// The former name of [`InterfaceKind`].
pub use InterfaceKind as Kind;

impl InterfaceKind {
    /// Reads the kernel's word for the kind of a link, which a physical card has not. A port of a
    /// bridge is the host's end of a container's link, or gave its addresses to the bridge.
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

/// Which addresses come first.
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

/// The one address that other hosts can dial.
///
/// # Errors
/// `config_invalid` with the candidates, when there is not exactly one in the first class that has
/// any, or when that class is the public one: such an address is taken only when it is named.
pub fn choose(interfaces: &[Interface], pool: Pool, mesh: MeshPool) -> Result<Ipv4Addr, Error> {
    choose_with(interfaces, pool, mesh, false)
}

/// The same for an operator who said whether a public address may be taken.
///
/// # Errors
/// As [`choose`].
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
        candidates.extend(
            own.filter_map(|address| Some((class(interface, address)?, address, &*interface.name))),
        );
    }
    candidates.sort();
    candidates.dedup_by_key(|(_, address, _)| *address);
    let Some(&(first, address, _)) = candidates.first() else {
        return Err(refused(&nothing_to_dial(interfaces), String::new()));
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

/// The addresses under which what leaves the host arrives elsewhere, containers' traffic among it.
pub fn outward(interfaces: &[Interface]) -> BTreeSet<IpAddr> {
    let outer = interfaces
        .iter()
        .filter(|it| it.kind != InterfaceKind::Internal && it.name != mesh::INTERFACE);
    let addresses = outer.flat_map(|interface| &interface.addresses).copied();
    addresses.filter(|address| !address.is_loopback()).collect()
}

/// Checks that a member still has the address at which the others reach it.
///
/// # Errors
/// `config_invalid` when it has not: the others would dial it in vain, whatever were chosen now.
pub fn check_kept(address: IpAddr, interfaces: &[Interface]) -> Result<(), Error> {
    if has(interfaces, address) {
        return Ok(());
    }
    let message = format!(
        "the other nodes know this one by {address}, which this host no longer has; restore the \
         address, or run `jaco node remove` and join again"
    );
    Err(Error::new(ErrorCode::ConfigInvalid, message).with("address", address))
}

/// Whether an interface of the host has an address.
pub fn has(interfaces: &[Interface], address: IpAddr) -> bool {
    let mut all = interfaces.iter().flat_map(|interface| &interface.addresses);
    all.any(|own| *own == address)
}

/// What an address is worth; `None` when no other host could dial it.
fn class(interface: &Interface, address: Ipv4Addr) -> Option<AddressRank> {
    if address.is_loopback() || address.is_link_local() || interface.name == mesh::INTERFACE {
        return None;
    }
    let [first, second, ..] = address.octets();
    // 100.64.0.0/10, which overlays take their addresses from.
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

fn nothing_to_dial(interfaces: &[Interface]) -> String {
    let nics = interfaces.iter().filter(|it| it.kind == InterfaceKind::Nic);
    let is_global = |address: &&IpAddr| match address {
        IpAddr::V6(address) => !address.is_loopback() && !address.is_unicast_link_local(),
        IpAddr::V4(_) => false,
    };
    let v6 = nics.flat_map(|nic| &nic.addresses).filter(is_global);
    let v6: Vec<String> = v6.map(ToString::to_string).collect();
    if v6.is_empty() {
        "this host has no address that other hosts could dial".to_owned()
    } else {
        format!(
            "this host has IPv6 addresses only ({}), and nodes reach each other over IPv4",
            v6.join(", ")
        )
    }
}

fn refused(problem: &str, candidates: String) -> Error {
    let message = format!("{problem}; name the one that others dial as `advertise_addr`");
    Error::new(ErrorCode::ConfigInvalid, message)
        .with("field", "advertise_addr")
        .with("candidates", candidates)
}
