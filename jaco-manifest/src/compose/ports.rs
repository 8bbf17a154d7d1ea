//! Decodes `ports`: short and long forms, ranges, TCP and UDP.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use indexmap::IndexMap;
use serde_json::{Value, json};

use crate::bounds::MAX_PORTS;
use crate::findings::Findings;
use crate::position::Positioned;
use crate::read::{Fields, Path, View, choice, port, string};
use crate::spec::{Protocol, PublishedPort};
use crate::values::error::ErrorCode;
use crate::yaml::YamlNode;

/// Returns the host ports that a service publishes. A bare container port publishes nothing.
///
/// `count` is the deployment's running total of ports. A range is counted before it is expanded.
/// `host_ports` gets those with `mode: host`. With `binds_loopback`, an entry without an address is
/// on loopback.
pub(super) fn ports(
    service: &str,
    view: View<'_>,
    binds_loopback: bool,
    count: &Cell<usize>,
    host_ports: &mut BTreeSet<(u16, Protocol)>,
) -> Option<Vec<Positioned<PublishedPort>>> {
    let mut ports: IndexMap<String, Vec<Positioned<PublishedPort>>> = IndexMap::new();
    let mut families = PortFamilies::default();
    view.each_item(|item| {
        let Some((mut entry, host)) = entry(item).and_then(|it| it.host.map(|host| (it, host)))
        else {
            return;
        };
        if binds_loopback && entry.address == HostAddress::Unset {
            entry.address = HostAddress::Loopback;
        }

        // The same port on an IPv4 and an IPv6 address is one published port.
        let identity = short_form(entry.host, entry.container, entry.protocol);
        families.add(&identity, &entry, item);
        match ports.get(&identity) {
            Some(known)
                if known.first().is_some_and(|it| it.value.is_local) && !entry.is_local() => {}
            Some(_) => return,
            None => count.set(count.get() + host.len()),
        }
        if count.get() > MAX_PORTS {
            let message = format!(
                "with {:?} the deployment publishes more than {MAX_PORTS} ports; use a smaller \
                 range, or network_mode: host",
                entry.text
            );
            return item.findings.stop(item.at(), item.path, message);
        }
        if entry.is_host_mode == Some(true) {
            host_ports.extend((host.first..=host.last).map(|port| (port, entry.protocol)));
        }
        ports.insert(identity, entry.publish(host, service, item));
    })?;

    families.check(view.findings);
    Some(ports.into_values().flatten().collect())
}

/// The IP versions for which the entries of a service publish each port.
#[derive(Default)]
struct PortFamilies {
    /// The entries on `0.0.0.0` or `[::]`, each with its port in short form as the name.
    single: Vec<Positioned<HostAddress>>,
    all: BTreeSet<(String, HostAddress)>,
}

impl PortFamilies {
    fn add(&mut self, identity: &str, entry: &PortEntry, view: View<'_>) {
        self.all.insert((identity.to_owned(), entry.address));

        if matches!(entry.address, HostAddress::AllIpv4 | HostAddress::AllIpv6) {
            self.single.push(Positioned {
                name: identity.to_owned(),
                path: view.path.to_string(),
                at: view.at(),
                value: entry.address,
            });
        }
    }

    /// Rejects a port for one IP version. A node would open it for both, and a firewall rule for
    /// one version does not cover the other.
    fn check(&self, findings: &Findings) {
        if findings.is_for_bundle.get() {
            return;
        }

        for entry in &self.single {
            let port = &entry.name;
            let has = |address| self.all.contains(&(port.clone(), address));
            if has(HostAddress::Unset) || has(HostAddress::AllIpv4) && has(HostAddress::AllIpv6) {
                continue;
            }

            let version = if entry.value == HostAddress::AllIpv4 {
                4
            } else {
                6
            };
            let message = format!(
                "this port is only for IPv{version}, but JACO would open it for IPv4 and IPv6; \
                 write \"{port}\" to accept both, or \"127.0.0.1:{port}\" for the loopback of each \
                 node"
            );
            findings.invalid(entry.at, &entry.path, message);
        }
    }
}

fn entry(view: View<'_>) -> Option<PortEntry> {
    match view.node.as_mapping() {
        Some(_) => long(view),
        None => short(view),
    }
}

/// Returns a form-independent key for a port entry, to deduplicate entries when files are merged.
pub(crate) fn port_identity(node: &YamlNode) -> Option<String> {
    let entry = readable_entry(node)?;
    Some(short_form(entry.host, entry.container, entry.protocol))
}

/// Returns the host and container port if an entry publishes port 80 or 443.
pub(crate) fn web_port(node: &YamlNode) -> Option<(u16, u16)> {
    let entry = readable_entry(node)?;
    let host = entry.host?;
    let web = [80, 443].into_iter();
    let web = web.filter(|port| (host.first..=host.last).contains(port));
    let web = web.min()?;
    let container = entry.container.first.saturating_add(web - host.first);
    Some((web, container))
}

/// Returns the container port of an entry that publishes a single TCP port.
pub(crate) fn tcp_port(node: &YamlNode) -> Option<u16> {
    let entry = readable_entry(node)?;
    let Range { first, last } = entry.container;

    (entry.protocol == Protocol::Tcp && first == last).then_some(first)
}

/// Returns true if an entry publishes only on a loopback address.
pub(crate) fn is_loopback_port(node: &YamlNode) -> bool {
    readable_entry(node).is_some_and(|entry| entry.is_local())
}

/// Ports of the host, and their protocol.
pub type PortRange = (RangeInclusive<u16>, Protocol);

/// Returns the host ports of an entry, unless only the host itself can reach them.
pub(crate) fn public_range(node: &YamlNode) -> Option<PortRange> {
    let entry = readable_entry(node).filter(|entry| !entry.is_local())?;
    let host = entry.host?;

    Some((host.first..=host.last, entry.protocol))
}

/// Returns the host port if an entry publishes the TCP port `container` on all addresses.
pub(crate) fn public_port(node: &YamlNode, container: u16) -> Option<u16> {
    let findings = Findings::default();
    let entry = entry(View {
        node,
        path: &Path::Root,
        findings: &findings,
    })?;

    // An empty address comes from a variable, which may be set where the file runs.
    let has_empty_address = entry.text.starts_with(':')
        || (node.get("host_ip")).is_some_and(|address| address.as_text().is_none_or(str::is_empty));
    let is_public = !findings.has_violations() && !entry.is_local() && !has_empty_address;
    let Range { first, last } = entry.container;

    let host = entry
        .host
        .filter(|_| is_public && entry.protocol == Protocol::Tcp)?;
    (first..=last)
        .contains(&container)
        .then(|| host.first.saturating_add(container - first))
}

/// Returns an entry with `mode: host` in place of a plain one for mail or DNS. Such servers admit
/// clients by their address.
pub(crate) fn in_host_mode(node: &YamlNode) -> Option<Value> {
    const MAIL_AND_DNS: [u16; 9] = [25, 53, 110, 143, 465, 587, 853, 993, 995];

    let entry = readable_entry(node).filter(|entry| {
        !entry.is_local() && !entry.proxy_protocol && entry.is_host_mode.is_none()
    })?;
    let host = entry.host.filter(|host| host.len() == 1)?;

    // An address of the host may come from a variable, and must not be dropped.
    let has_address = entry.text.matches(':').count() > 1 || node.get("host_ip").is_some();
    (MAIL_AND_DNS.contains(&entry.container.first) && !has_address).then(|| {
        json!({
            "target": entry.container.first,
            "published": host.first,
            "protocol": entry.protocol.to_string(),
            "mode": "host",
        })
    })
}

fn readable_entry(node: &YamlNode) -> Option<PortEntry> {
    entry(View {
        node,
        path: &Path::Root,
        findings: &Findings::default(),
    })
}

/// A `ports` entry, in either form.
struct PortEntry {
    /// The entry as written, or its equivalent short form.
    text: String,
    host: Option<Range>,
    container: Range,
    protocol: Protocol,
    proxy_protocol: bool,
    address: HostAddress,
    /// `None` if the entry has no `mode`.
    is_host_mode: Option<bool>,
}

/// The host address of a `ports` entry.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum HostAddress {
    #[default]
    Unset,
    Loopback,
    AllIpv4,
    AllIpv6,
}

/// An inclusive range of ports.
#[derive(Clone, Copy)]
struct Range {
    first: u16,
    last: u16,
}

impl Range {
    fn len(self) -> usize {
        usize::from(self.last - self.first) + 1
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.first == self.last {
            write!(f, "{}", self.first)
        } else {
            write!(f, "{}-{}", self.first, self.last)
        }
    }
}

impl PortEntry {
    fn is_local(&self) -> bool {
        self.address == HostAddress::Loopback
    }

    fn publish(
        &self,
        host: Range,
        service: &str,
        view: View<'_>,
    ) -> Vec<Positioned<PublishedPort>> {
        if host.len() != self.container.len() {
            let message = format!("port ranges of {:?} differ in length", self.text);
            return view.invalid(message).unwrap_or_default();
        }
        (host.first..=host.last)
            .zip(self.container.first..=self.container.last)
            .filter(|(host, _)| !self.is_reserved(*host, service, view))
            .map(|(host, container)| Positioned {
                name: host.to_string(),
                path: view.path.to_string(),
                at: view.at(),
                value: PublishedPort {
                    host,
                    container,
                    protocol: self.protocol,
                    proxy_protocol: self.proxy_protocol,
                    is_local: self.is_local(),
                },
            })
            .collect()
    }

    fn is_reserved(&self, host: u16, service: &str, view: View<'_>) -> bool {
        let owner = reserved_for(host);
        if let Some(owner) = owner {
            let message = format!(
                "service {service:?} publishes reserved host port {host} (entry {:?}); {owner}",
                self.text
            );
            let details = [("port", &*host.to_string()), ("service", service)];
            view.refuse::<()>(ErrorCode::ReservedPort, message, &details);
        }
        owner.is_some()
    }
}

/// Host ports that services cannot publish, each with the reason. Non-default ports of a cluster
/// are checked when the deployment is applied.
const RESERVED: [(u16, &str); 7] = [
    (80, "80 and 443 are used by JACO's HTTP/S ingress"),
    (443, "80 and 443 are used by JACO's HTTP/S ingress"),
    (22, "22 is used by the host's SSH server"),
    (253, "253 is used by the containers' DNS server"),
    (7000, "7000 and 7001 are used by JACO's daemons"),
    (7001, "7000 and 7001 are used by JACO's daemons"),
    (51820, "51820 is used by the mesh"),
];

/// Returns the reason why a host port is reserved, if it is.
pub(crate) fn reserved_for(port: u16) -> Option<&'static str> {
    let reserved = RESERVED.iter().find(|(reserved, _)| *reserved == port);
    reserved.map(|(_, owner)| *owner)
}

fn short(view: View<'_>) -> Option<PortEntry> {
    let text = string(view)?;
    let (numbers, protocol) = text.split_once('/').unwrap_or((&text, "tcp"));
    let protocol = self::protocol(protocol, view)?;
    let mut parts = numbers.rsplitn(3, ':');
    let container = parts.next().and_then(range);
    let host = parts
        .next()
        .filter(|host| !matches!(*host, "" | "0"))
        .map(range);
    let address = host_address(parts.next().unwrap_or_default(), view)?;
    match (host, container) {
        (Some(None), _) | (_, None) => view.invalid(format!(
            "port {text:?} is not [HOST:]CONTAINER[/PROTOCOL] with ports from 1 to 65535"
        )),
        (host, Some(container)) => Some(PortEntry {
            host: host.flatten(),
            container,
            protocol,
            proxy_protocol: false,
            address,
            is_host_mode: None,
            text,
        }),
    }
}

/// Decodes a protocol, ignoring case as Docker does.
fn protocol(text: &str, view: View<'_>) -> Option<Protocol> {
    match &*text.to_ascii_lowercase() {
        "tcp" => Some(Protocol::Tcp),
        "udp" => Some(Protocol::Udp),
        _ => view.invalid(format!("protocol {text:?} must be tcp or udp")),
    }
}

/// Decodes a host address. That of one host is rejected, because a port is published on every node.
fn host_address(text: &str, view: View<'_>) -> Option<HostAddress> {
    let bare = text.trim_start_matches('[').trim_end_matches(']');
    match bare.parse::<IpAddr>() {
        Ok(address) if address.is_loopback() => Some(HostAddress::Loopback),
        Ok(IpAddr::V4(address)) if address.is_unspecified() => Some(HostAddress::AllIpv4),
        Ok(IpAddr::V6(address)) if address.is_unspecified() => Some(HostAddress::AllIpv6),
        Err(_) if text.is_empty() => Some(HostAddress::Unset),
        _ => view.invalid(format!(
            "{text:?} is an address of one host, but JACO publishes a port on every node; omit \
             it, or use 127.0.0.1 for the loopback of each node"
        )),
    }
}

fn range(text: &str) -> Option<Range> {
    let number = |text: &str| {
        if text.bytes().all(|byte| byte.is_ascii_digit()) {
            text.parse::<u16>().ok().filter(|port| *port > 0)
        } else {
            None
        }
    };
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (number(first)?, number(last)?);
    (first <= last).then_some(Range { first, last })
}

fn long(view: View<'_>) -> Option<PortEntry> {
    let mut fields = view.fields()?;
    let target = fields.require("target", port);
    let published = fields.take("published", |view| {
        let text = string(view).filter(|text| text != "0")?;
        range(&text).or_else(|| view.expected("a port, or a range of ports"))
    });
    let protocol = fields.take("protocol", |view| protocol(&string(view)?, view));
    let proxy_protocol = proxy_protocol(&mut fields, protocol);
    let address = fields.take_or_default("host_ip", |view| host_address(&string(view)?, view));
    let is_host_mode = fields.take("mode", choice(&[("ingress", false), ("host", true)]));
    fields.take("name", string);
    fields.take("app_protocol", string);
    fields.close();
    let (protocol, target) = (protocol.unwrap_or(Protocol::Tcp), target?);
    let container = Range {
        first: target,
        last: target,
    };
    Some(PortEntry {
        text: short_form(published, container, protocol),
        host: published,
        container,
        protocol,
        proxy_protocol,
        address,
        is_host_mode,
    })
}

/// Decodes `x-jaco-proxy-protocol`. The header starts a connection, so it requires TCP.
fn proxy_protocol(fields: &mut Fields<'_>, protocol: Option<Protocol>) -> bool {
    let enabled = fields.take("x-jaco-proxy-protocol", |view| {
        choice(&[("v2", ())])(view)?;
        match protocol {
            Some(Protocol::Udp) => {
                view.invalid("the PROXY protocol is supported only for TCP ports".to_owned())
            }
            _ => Some(()),
        }
    });
    enabled.is_some()
}

/// Formats an entry in the short form.
fn short_form(host: Option<Range>, container: Range, protocol: Protocol) -> String {
    let host = host.map(|host| format!("{host}:")).unwrap_or_default();
    match protocol {
        Protocol::Tcp => format!("{host}{container}"),
        Protocol::Udp => format!("{host}{container}/udp"),
    }
}
