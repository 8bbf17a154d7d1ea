//! Firewall rules that protect the control plane. Containers cannot reach it, and external hosts
//! can only from known addresses.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use serde_json::{Value, json};

use super::expression::{equal, interface, one_or_set, payload, prefix};
use super::ruleset::Ruleset;
use crate::cidr::{self, Block};
use crate::cluster::state::ClusterState;
use crate::network::mesh::resolved;

/// The sets of addresses allowed to reach the API and raft, per IP family: set name, type and
/// header.
const ALLOW_SETS: [(&str, &str, &str); 2] = [
    ("jaco_welcome", "ipv4_addr", "ip"),
    ("jaco_welcome6", "ipv6_addr", "ip6"),
];

/// The firewall inputs that come from this node's configuration rather than the state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalFirewallInputs {
    /// Networks that containers must not reach.
    pub deny: Vec<Block>,
    /// The API and raft ports to close to untrusted clients. If empty, the control plane is open.
    pub control_ports: Vec<u16>,
    /// Addresses allowed to reach those ports, in addition to members and private networks.
    pub allow: Vec<Block>,
}

impl LocalFirewallInputs {
    /// Parses the values of `isolation.deny`: IPv4 addresses, or networks without host bits.
    ///
    /// # Errors
    ///
    /// Returns a message for the first invalid value.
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

    /// Returns the inputs to use while the leader is unknown. They leave the control plane open,
    /// since the leader may be a member that this node has not seen yet.
    pub fn without_known_leader(self) -> Self {
        Self {
            control_ports: Vec::new(),
            ..self
        }
    }
}

/// Returns the API, raft, metrics and mesh endpoints of every node, at each of its IPv4 addresses.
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

/// Returns the daemons' ports for one protocol. They are blocked on all addresses of this host.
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

/// Returns the addresses allowed to reach the API and raft: members, private networks, the
/// configured allow list, the members before a recovery, and hosts named by a usable join token.
pub(super) fn control_plane_allow_list(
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
    let former = state.epoch.admitted_hosts(state.clock);
    let single = members.chain(invited).chain(former).map(Block::from);
    let private = cidr::private();
    cidr::without_covered(private.chain(single).chain(local.allow.iter().copied()))
}

impl Ruleset {
    /// Adds rules that close the control plane ports to all other external addresses.
    pub(super) fn drop_other_control_plane_traffic(
        &mut self,
        allowed: &[Block],
        local: &LocalFirewallInputs,
    ) {
        let ports: BTreeSet<u64> = local.control_ports.iter().map(|it| (*it).into()).collect();
        let ports: Vec<u64> = ports.into_iter().collect();
        for (set, kind, header) in ALLOW_SETS {
            let ours = allowed
                .iter()
                .filter(|it| it.base().is_ipv4() == (header == "ip"));
            let ours = ours.map(|it| prefix(it.base(), it.length()));
            let flags = Some(json!(["interval"]));
            self.set(set, json!(kind), flags, &ours.collect::<Vec<_>>());
            if !ports.is_empty() {
                let untrusted = vec![
                    interface("iifname", "!=", "lo"),
                    equal("==", &payload("tcp", "dport"), &one_or_set(&ports)),
                    equal("!=", &payload(header, "saddr"), &json!(format!("@{set}"))),
                ];
                self.rule("input", "strangers", untrusted, "drop");
            }
        }
    }
}
