//! Answers DNS queries from the zones.

use std::borrow::Cow;
use std::net::Ipv4Addr;
use std::slice;

use super::zone::{Zone, Zones};
use crate::cluster::queries::service_names::{DOMAIN, below_domain};

/// The TTL of answers in seconds. It is short so that clients soon stop using removed replicas.
pub const TTL: u32 = 5;

/// A DNS question. The name has no trailing dot and can be in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Question<'a> {
    pub name: &'a str,
    pub kind: QueryKind,
}

/// The record types that the resolver distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryKind {
    /// A query for IPv4 addresses.
    A,
    /// A reverse lookup of an address.
    Ptr,
    /// Any type that cluster names never have, such as AAAA, MX or TXT.
    Other,
}

/// The response to a DNS question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DnsAnswer<'a> {
    /// Return these addresses, in this order.
    Addresses(Vec<Ipv4Addr>),
    /// Return this name as a PTR record.
    Pointer(&'a str),
    /// The name exists but has no records of this type (NOERROR without records).
    Empty,
    /// The name does not exist.
    NxDomain,
    /// The name is not a cluster name, so the query goes to an upstream.
    Forward,
}

impl Zones {
    /// Answers a question that `client` sent to a bridge's gateway.
    ///
    /// A replica sees the names of all its networks, and any other client sees those of the bridge.
    /// `random` seeds the order of the addresses.
    pub fn answer(
        &self,
        gateway: Ipv4Addr,
        client: Ipv4Addr,
        question: &Question<'_>,
        random: u64,
    ) -> DnsAnswer<'_> {
        match self.look_up(gateway, client, question, random) {
            DnsAnswer::Forward if !self.may_forward(client) => DnsAnswer::NxDomain,
            answer => answer,
        }
    }

    fn look_up(
        &self,
        gateway: Ipv4Addr,
        client: Ipv4Addr,
        question: &Question<'_>,
        random: u64,
    ) -> DnsAnswer<'_> {
        let zones = self.visible(gateway, client);
        let name = lower(question.name);
        if question.kind == QueryKind::Ptr
            && let Some(address) = reversed(&name)
        {
            return self.pointer(&zones, address);
        }
        let below = below_domain(&name);
        let short = below.unwrap_or(&name);
        let linked = || find(&zones, self.own.get(&client)?.links.get(short)?);
        let Some(addresses) = find(&zones, short).or_else(linked) else {
            return unknown(&zones, &name, below);
        };

        let mut addresses = shuffled(addresses, random);
        self.put_client_first(client, short, &mut addresses);
        if question.kind != QueryKind::A || addresses.is_empty() {
            return DnsAnswer::Empty;
        }
        DnsAnswer::Addresses(addresses)
    }

    /// Returns true for a name such as `hostname: example.com`. Only its addresses belong to the
    /// cluster: as in Docker, records such as TXT and SOA come from an upstream.
    pub fn is_public_name(&self, gateway: Ipv4Addr, client: Ipv4Addr, name: &str) -> bool {
        let name = lower(name);
        let zones = self.visible(gateway, client);
        let is_qualified = zones.iter().any(|zone| name.ends_with(&zone.suffix));
        let is_internal = name == DOMAIN || below_domain(&name).is_some() || is_qualified;

        name.contains('.') && !is_internal && self.may_forward(client)
    }

    /// Leads with the client's address if `name` is its own, so that it can listen on that name.
    fn put_client_first(&self, client: Ipv4Addr, name: &str, addresses: &mut Vec<Ipv4Addr>) {
        let Some(own) = self.own.get(&client) else {
            return;
        };
        let short = name.strip_suffix(own.suffix.as_str()).unwrap_or(name);
        if !own.names.contains(name) && !own.names.contains(short) {
            return;
        }

        addresses.retain(|address| *address != client && !own.hidden.contains(address));
        addresses.insert(0, client);
    }

    fn visible(&self, gateway: Ipv4Addr, client: Ipv4Addr) -> Vec<&Zone> {
        let numbers = match self.clients.get(&client) {
            Some(numbers) => numbers.as_slice(),
            None => self.bridges.get(&gateway).map_or(&[][..], slice::from_ref),
        };
        numbers.iter().map(|&number| &self.zones[number]).collect()
    }

    fn pointer<'a>(&self, zones: &[&'a Zone], address: Ipv4Addr) -> DnsAnswer<'a> {
        let mut names = zones
            .iter()
            .filter_map(|zone| zone.ptr_records.get(&address));
        match names.next() {
            Some(name) => DnsAnswer::Pointer(name),
            // Do not reveal whether another network uses the address.
            None if self.is_ours(address) => DnsAnswer::NxDomain,
            None => DnsAnswer::Forward,
        }
    }
}

/// Returns the addresses of a name across `zones`. Returns `None` if no zone has it, or if several
/// deployments do, since a client could then send its credentials to the wrong one.
fn find(zones: &[&Zone], name: &str) -> Option<Vec<Ipv4Addr>> {
    let mut found: Option<Vec<Ipv4Addr>> = None;
    let mut first_owner = None;
    for zone in zones {
        let short = name.strip_suffix(zone.suffix.as_str());
        for name in [Some(name), short].into_iter().flatten() {
            if let Some(addresses) = zone.names.get(name) {
                let mut owners = zone.owners.get(name).into_iter().flatten();
                if owners.any(|owner| *first_owner.get_or_insert(owner) != owner) {
                    return None;
                }
                found.get_or_insert_default().extend(addresses);
            }
        }
    }
    found
}

/// Returns the answer for a name that is in no visible zone.
fn unknown<'a>(zones: &[&Zone], name: &str, below: Option<&str>) -> DnsAnswer<'a> {
    let is_deployment = |name: &str| zones.iter().any(|zone| zone.suffix[1..] == *name);
    match below {
        // These two are empty non-terminals: other names exist below them.
        _ if name == DOMAIN => DnsAnswer::Empty,
        Some(below) if is_deployment(below) => DnsAnswer::Empty,
        Some(_) => DnsAnswer::NxDomain,
        None if !name.is_empty() && !name.contains('.') => DnsAnswer::NxDomain,
        None => DnsAnswer::Forward,
    }
}

fn lower(name: &str) -> Cow<'_, str> {
    let name = name.strip_suffix('.').unwrap_or(name);
    if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Cow::Owned(name.to_ascii_lowercase())
    } else {
        Cow::Borrowed(name)
    }
}

/// Parses the address in `d.c.b.a.in-addr.arpa`.
fn reversed(name: &str) -> Option<Ipv4Addr> {
    let address: Ipv4Addr = name.strip_suffix(".in-addr.arpa")?.parse().ok()?;
    let [a, b, c, d] = address.octets();
    Some(Ipv4Addr::new(d, c, b, a))
}

/// Shuffles the addresses uniformly, provided that `random` is uniform.
fn shuffled(mut addresses: Vec<Ipv4Addr>, random: u64) -> Vec<Ipv4Addr> {
    let mut state = random;
    for last in (1..addresses.len()).rev() {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let range = last as u128 + 1;
        let chosen = (u128::from(mixed(state)) * range) >> 64;
        addresses.swap(last, chosen as usize);
    }
    addresses
}

/// Scrambles a counter with the SplitMix64 finalizer.
fn mixed(state: u64) -> u64 {
    let state = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let state = (state ^ (state >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    state ^ (state >> 31)
}
