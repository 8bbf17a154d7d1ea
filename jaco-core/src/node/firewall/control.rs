//! Protects the control plane in the packet filter: containers cannot reach it, and from outside
//! only known addresses can (spec 07, Isolation; spec 11, Which address).

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use serde_json::{Value, json};

use super::expression::{equal, interface, one_or_set, payload, prefix};
use super::ruleset::Ruleset;
use crate::cluster::state::ClusterState;
use crate::node::blocks::{self, Block};
use crate::node::mesh::resolved;

/// Who finds the API and raft open, by family: the set, its type, and the header of its addresses.
const WELCOME: [(&str, &str, &str); 2] = [
    ("jaco_welcome", "ipv4_addr", "ip"),
    ("jaco_welcome6", "ipv6_addr", "ip6"),
];

/// What only this node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalFirewallInputs {
    /// Networks that no container reaches.
    pub deny: Vec<Block>,
    /// The ports of its API and its raft, which strangers find closed. Without any, the control
    /// plane is open.
    pub control_ports: Vec<u16>,
    /// Who finds them open besides members and private networks.
    pub allow: Vec<Block>,
}

/// The former name of [`LocalFirewallInputs`].
pub use LocalFirewallInputs as Local;

impl LocalFirewallInputs {
    /// Reads the values of `isolation.deny`: networks without bits behind their prefix, or
    /// addresses.
    ///
    /// # Errors
    /// What is wrong with the first that is neither.
    pub fn read_deny(list: &[String]) -> Result<Vec<Block>, String> {
        let network = |text: &String| {
            let written = text.split('/').next().unwrap_or(text).parse::<Ipv4Addr>();
            let block = Block::read(text).filter(|block| {
                block.length() > 0 && written.is_ok_and(|base| block.base() == base)
            });
            block.ok_or_else(|| format!("\"{text}\" is not a network like 169.254.169.254/32"))
        };
        list.iter().map(network).collect()
    }

    /// The rules while this node does not know who leads. They leave the control plane open: the
    /// leader may be a member that this node has not heard of yet.
    pub fn without_known_leader(self) -> Self {
        Self {
            control_ports: Vec::new(),
            ..self
        }
    }
}

/// API, raft, metrics and mesh of every node, at each address of its host that is one of IPv4.
pub(super) fn daemons(
    state: &ClusterState,
    resolve: &impl Fn(&str) -> Option<IpAddr>,
) -> Vec<Value> {
    let mut daemons = BTreeSet::new();
    for node in state.nodes.values() {
        let named = [&node.api_address, &node.cluster_address];
        let named = named.into_iter().filter_map(|it| resolved(it, resolve));
        let report = node.report.as_ref();
        let mesh = report.and_then(|report| report.mesh.as_ref());
        for host in named.chain(node.addresses()).filter(IpAddr::is_ipv4) {
            daemons.extend(node.ports().into_iter().map(|port| (host, "tcp", port)));
            daemons.extend(mesh.map(|end| (host, "udp", end.port)));
        }
    }
    let elements = daemons.into_iter().map(|(host, protocol, port)| {
        let host = host.to_string();
        json!({"concat": [host, protocol, port]})
    });
    elements.collect()
}

/// The ports of one protocol among the daemons: on this host they are the same as elsewhere, on
/// whichever of its addresses they are dialled.
pub(super) fn ports(daemons: &[Value], protocol: &str) -> Vec<u64> {
    let of = |daemon: &Value| {
        let parts = daemon["concat"].as_array()?;
        (parts.get(1)? == protocol)
            .then(|| parts.get(2)?.as_u64())
            .flatten()
    };
    let ports: BTreeSet<u64> = daemons.iter().filter_map(of).collect();
    ports.into_iter().collect()
}

/// Who finds the API and raft open: members, private networks, whom the configuration allows, and
/// hosts that a join token names for as long as it can be used.
pub(super) fn welcome(
    state: &ClusterState,
    local: &LocalFirewallInputs,
    resolve: &impl Fn(&str) -> Option<IpAddr>,
) -> Vec<Block> {
    let nodes = state.nodes.values();
    let members = nodes.flat_map(|node| {
        let named = [&node.api_address, &node.cluster_address];
        let named = named.into_iter().filter_map(|it| resolved(it, resolve));
        named.chain(node.addresses())
    });
    let tokens = state.join_tokens.values();
    let tokens = tokens.filter(|it| it.used.is_none() && it.expires_at > state.clock);
    let invited = tokens.flat_map(|token| token.sans.iter().filter_map(|san| san.parse().ok()));
    let single = members.chain(invited).map(Block::from);
    let private = blocks::private();
    blocks::apart(private.chain(single).chain(local.allow.iter().copied()))
}

impl Ruleset {
    /// Whoever else comes from outside finds the ports of the control plane closed.
    pub(super) fn keep_strangers_out(&mut self, welcome: &[Block], local: &LocalFirewallInputs) {
        let ports: BTreeSet<u64> = local.control_ports.iter().map(|it| (*it).into()).collect();
        let ports: Vec<u64> = ports.into_iter().collect();
        for (set, kind, header) in WELCOME {
            let ours = welcome
                .iter()
                .filter(|it| it.base().is_ipv4() == (header == "ip"));
            let ours = ours.map(|it| prefix(it.base(), it.length()));
            let flags = Some(json!(["interval"]));
            self.set(set, json!(kind), flags, &ours.collect::<Vec<_>>());
            if !ports.is_empty() {
                let strangers = vec![
                    interface("iifname", "!=", "lo"),
                    equal("==", &payload("tcp", "dport"), &one_or_set(&ports)),
                    equal("!=", &payload(header, "saddr"), &json!(format!("@{set}"))),
                ];
                self.rule("input", "strangers", strangers, "drop");
            }
        }
    }
}
