//! Writes the table of published ports in the language of `nft`.
//!
//! NAT happens before the host's firewall sees a packet, so a port that Docker publishes bypasses
//! ufw. Here, the first packet of a flow arrives unchanged, and passes every filter of the input
//! hook. The last one makes it arrive again on the same interface, and only that second arrival is
//! translated. From there on, the flow passes the same rules as one to a port of Docker.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::Ipv4Addr;

use jaco_core::ingress::port_forwards::PortForwards;
use jaco_core::manifest::spec::Protocol;
use jaco_core::network::{mesh, stand_ins};

use super::nft::TableName;
use super::port_link::ENTRANCE;

/// The family `inet` has no statement `dup`.
pub(super) const TABLE: TableName = ("ip", "jaco_ports");

/// The ports for which the input rules have recently accepted a flow.
pub(super) const ADMITTED: &str = "admitted";
/// The ports for which the forward rules have too.
pub(super) const DELIVERED: &str = "delivered";

/// The packet priority that identifies a second arrival. Unlike a packet mark, it selects no route.
const SECOND_ARRIVAL: &str = "6a61:636f";

/// Returns the commands that remove the table, also if it does not exist.
pub(super) fn removal() -> String {
    let (family, name) = TABLE;

    format!("add table {family} {name}\ndelete table {family} {name}\n")
}

/// Returns the commands that replace the table in one transaction. A table that no other program
/// has changed only gets new rules, so that its sets keep their elements.
pub(super) fn replacement(forwards: &PortForwards, uplinks: &[u32], is_intact: bool) -> String {
    let (family, name) = TABLE;
    let reset = if is_intact {
        format!("add table {family} {name}\nflush table {family} {name}\n")
    } else {
        removal()
    };
    let PortForwards { stand_in, pool, .. } = forwards;
    let uplinks: Vec<String> = uplinks
        .iter()
        .map(|index| format!("iif {index} goto admit"))
        .collect();

    format!(
        r#"{reset}
table {family} {name} {{
    set {ADMITTED} {{ type inet_service; flags dynamic, timeout; timeout 60s; }}
    set {DELIVERED} {{ type inet_service; flags dynamic, timeout; timeout 61s; }}
    chain input {{
        type filter hook input priority 1000000
        ct state != new accept
{uplinks}
    }}
    chain admit {{
        meta priority {SECOND_ARRIVAL} accept
        # A second translation would undo a redirect of the host, so the listener takes that flow.
        ct status dnat accept
        fib daddr type != local accept
        tcp flags & (syn | ack) != syn accept
{admissions}
    }}
    chain translate {{
        type nat hook prerouting priority -110
        meta priority != {SECOND_ARRIVAL} accept
{translations}
    }}
    chain stand_in {{
        type nat hook postrouting priority 80
        ct status dnat ip daddr {pool} iif != 0 iifname != "jaco-*" goto deliver
    }}
    chain deliver {{
        meta l4proto {{ tcp, udp }} update @{DELIVERED} {{ ct original proto-dst }}
        oifname "{mesh}" snat to {stand_in}
    }}
    chain confine {{
        type filter hook forward priority -20
        # While the mesh is down, these packets would follow the default route.
        ip daddr {pool} oifname != "jaco-*" ct status dnat drop
    }}
}}
"#,
        mesh = mesh::INTERFACE,
        uplinks = uplinks.join("\n"),
        admissions = admissions(forwards),
        translations = translations(forwards),
    )
}

fn admissions(forwards: &PortForwards) -> String {
    let mut ports: BTreeMap<Protocol, Vec<String>> = BTreeMap::new();
    for (port, protocol) in forwards.targets.keys() {
        ports.entry(*protocol).or_default().push(port.to_string());
    }

    // Any next hop will do that is not an address of this host.
    let action = format!(
        "update @{ADMITTED} {{ th dport }} meta priority set {SECOND_ARRIVAL} \
         dup to {} device \"{ENTRANCE}\" drop",
        stand_ins::NETWORK
    );
    let mut rules = String::new();
    for (protocol, ports) in ports {
        let _ = writeln!(
            rules,
            "{protocol} dport {{ {} }} {action}",
            ports.join(", ")
        );
    }
    rules
}

/// The condition and the target that several ports can have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Translation {
    /// The rule takes one of this many flows.
    share: usize,
    protocol: Protocol,
    replica: Ipv4Addr,
}

/// Returns one rule for each replica. Of three, the first takes a third of the flows, the second
/// half of the rest, and the third all that remain.
fn translations(forwards: &PortForwards) -> String {
    let mut mappings: BTreeMap<Translation, Vec<String>> = BTreeMap::new();
    for (&(port, protocol), targets) in &forwards.targets {
        for (target, share) in targets.iter().zip(1..) {
            let translation = Translation {
                share,
                protocol,
                replica: *target.ip(),
            };
            mappings
                .entry(translation)
                .or_default()
                .push(format!("{port} : {}", target.port()));
        }
    }

    let mut rules = String::new();
    for (
        Translation {
            share,
            protocol,
            replica,
        },
        ports,
    ) in mappings.iter().rev()
    {
        let map = format!("{protocol} dport map {{ {} }}", ports.join(", "));
        let _ = writeln!(
            rules,
            "meta l4proto {protocol} numgen random mod {share} 0 dnat to {replica} : {map}"
        );
    }
    rules
}
