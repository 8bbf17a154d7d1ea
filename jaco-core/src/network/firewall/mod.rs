//! Network isolation: this node's nftables table as data. See `docs/concepts/networking.md`.
//!
//! A ruleset has the form that `nft -j list` prints, so the desired one can be compared with what
//! the kernel reports.
//!
//! Invariants (`tests/node/network/firewall_props.rs`): rendering is deterministic; a ruleset
//! round-trips through a listing; no scope's rule accepts an address of another scope.

mod control;
pub mod dns;
mod expression;
mod forwards;
mod previews;
mod ruleset;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use serde_json::{Value, json};

use super::error::HostError;
use super::mesh::INTERFACE;
use super::{bridges, stand_ins};
use crate::cidr;
use crate::cluster::addresses::Scope;
use crate::cluster::mesh_pool::MeshPool;
use crate::cluster::node::Isolation;
use crate::cluster::state::ClusterState;
use crate::error::ErrorCode;
use crate::hash::sha256_hex;
use expression::{
    answers, equal, from, has_dnat, interface, ipv6, one_or_set, payload, prefix, to,
};
use previews::PreviewNetworks;

pub use control::LocalFirewallInputs;
pub use ruleset::{Ruleset, TABLE};

/// Maximum length of a set name that the kernel's tools accept. Longer names are hashed.
const LONGEST_NAME: usize = 63;
/// The set of all container subnets in use.
const POOL: &str = "jaco_pool";
/// The set of the nodes' mesh and stand-in addresses.
const MESH: &str = "jaco_mesh";
/// The set of the address, protocol and port of every daemon.
const NODES: &str = "jaco_nodes";
/// The set of the bridges of all networks in use, and the interface of published ports.
const KNOWN: &str = "jaco_bridges";
/// The set of addresses that containers must not reach.
const DENY: &str = "jaco_deny";
/// A pattern that matches all of JACO's interfaces: the bridges and the mesh.
const BRIDGES: &str = "jaco-*";
/// Maximum length of a rule's comment, in bytes.
const LONGEST_COMMENT: usize = 120;

/// The name of each scope's address set.
type SetNames<'a> = BTreeMap<&'a Scope, String>;

/// Returns the desired table for this node, or `None` before the cluster is initialized.
pub fn desired(
    state: &ClusterState,
    local: &LocalFirewallInputs,
    resolve: impl Fn(&str) -> Option<IpAddr>,
) -> Option<Ruleset> {
    Some(FirewallBasis::of(state, local, resolve)?.table())
}

/// All that [`desired`] depends on. It rarely changes, and is much cheaper to compute than a table.
#[derive(PartialEq, Eq)]
pub struct FirewallBasis {
    mesh_pool: MeshPool,
    subnets: BTreeMap<Scope, Ipv4Addr>,
    bridges: BTreeMap<Scope, String>,
    daemons: Vec<Value>,
    allowed: Vec<cidr::Block>,
    local: LocalFirewallInputs,
    previews: PreviewNetworks,
}

impl FirewallBasis {
    /// Returns the basis, or `None` before the cluster is initialized.
    pub fn of(
        state: &ClusterState,
        local: &LocalFirewallInputs,
        resolve: impl Fn(&str) -> Option<IpAddr>,
    ) -> Option<Self> {
        Some(Self {
            mesh_pool: state.cluster.as_ref()?.mesh_pool,
            subnets: state
                .subnets
                .iter()
                .map(|(scope, subnet)| (scope.clone(), subnet.base))
                .collect(),
            bridges: bridges::interfaces(state),
            daemons: control::daemons(state, &resolve),
            allowed: control::control_plane_allow_list(state, local, &resolve),
            local: local.clone(),
            previews: PreviewNetworks::of(state, &resolve),
        })
    }

    /// Admits each preview to those of `entrances` that are on its own gateways.
    #[must_use]
    pub fn with_preview_entrances(
        mut self,
        state: &ClusterState,
        entrances: &[SocketAddrV4],
    ) -> Self {
        self.previews.admit(state, entrances);
        self
    }

    /// Builds the table, without the forwards of former addresses.
    pub fn table(&self) -> Ruleset {
        let Self {
            mesh_pool,
            subnets,
            bridges,
            daemons,
            allowed,
            local,
            previews,
        } = self;
        let mut ruleset = Ruleset::default();
        let names = set_names(subnets.keys());
        let networks = subnets.values().map(|subnet| prefix(*subnet, 24));
        ruleset.interval_set(POOL, &networks.collect::<Vec<_>>());
        ruleset.interval_set(
            MESH,
            &[
                prefix(mesh_pool.base(), mesh_pool.prefix()),
                prefix(stand_ins::NETWORK, 24),
            ],
        );
        for (scope, subnet) in subnets {
            ruleset.interval_set(&names[scope], &[prefix(*subnet, 24)]);
        }
        ruleset.set(
            NODES,
            json!(["ipv4_addr", "inet_proto", "inet_service"]),
            None,
            daemons,
        );
        let denied = cidr::without_covered(local.deny.iter().copied());
        let denied = denied.iter().map(|it| prefix(it.base(), it.length()));
        ruleset.interval_set(DENY, &denied.collect::<Vec<_>>());
        let known = bridges.values().map(|name| json!(name));
        ruleset.set(KNOWN, json!("ifname"), None, &known.collect::<Vec<_>>());
        ruleset.forward(&names, bridges);
        previews.forward(&mut ruleset, &names);
        ruleset.input(&names, bridges, daemons, previews);
        ruleset.drop_other_control_plane_traffic(allowed, local);
        ruleset.chain("output", "filter", "output", -10);
        ruleset.postrouting();
        ruleset
    }
}

impl Ruleset {
    /// Adds the chain for forwarded traffic. It runs before Docker's rules, which could masquerade
    /// a container's packet as the node's own.
    fn forward(&mut self, names: &SetNames<'_>, bridges: &BTreeMap<Scope, String>) {
        self.chain("forward", "filter", "forward", -10);
        self.drop_spoofed_sources("forward", names, bridges);
        let v6 = vec![ipv6(), interface("oifname", "==", BRIDGES)];
        self.rule("forward", "IPv6 to containers", v6, "drop");
        self.accept_published_ports();
        self.rule("forward", "denied", vec![from(POOL), to(DENY)], "drop");
        self.rule("forward", "replies", vec![answers()], "accept");
        // Drop everything except replies, not only new connections: a forged reset is not one.
        let from_outside = vec![to(POOL), interface("iifname", "!=", BRIDGES)];
        self.rule("forward", "into containers", from_outside, "drop");
        self.each_scope("forward", names);
        self.rule(
            "forward",
            "other networks",
            vec![from(POOL), to(POOL)],
            "drop",
        );
        self.rule(
            "forward",
            "nodes on the mesh",
            vec![from(POOL), to(MESH)],
            "drop",
        );
        let daemon = json!({"concat": [
            payload("ip", "daddr"), {"meta": {"key": "l4proto"}}, payload("th", "dport"),
        ]});
        let daemon = equal("==", &daemon, &json!(format!("@{NODES}")));
        self.rule("forward", "control plane", vec![from(POOL), daemon], "drop");
    }

    /// Accepts the flows that the host has translated to a container. Their clients may be in
    /// `isolation.deny`, and may send several datagrams before the first reply.
    fn accept_published_ports(&mut self) {
        let inbound = vec![has_dnat(), to(POOL), interface("iifname", "!=", BRIDGES)];
        self.rule("forward", "to published ports", inbound, "accept");

        let is_reply = equal("==", &json!({"ct": {"key": "direction"}}), &json!("reply"));
        self.rule(
            "forward",
            "from published ports",
            vec![has_dnat(), is_reply],
            "accept",
        );
    }

    /// Adds the chain for traffic from containers to this host. Other host services are left open.
    fn input(
        &mut self,
        names: &SetNames<'_>,
        bridges: &BTreeMap<Scope, String>,
        daemons: &[Value],
        previews: &PreviewNetworks,
    ) {
        self.chain("input", "filter", "input", -10);
        self.drop_spoofed_sources("input", names, bridges);
        let from_outside = vec![
            to(POOL),
            interface("iifname", "!=", BRIDGES),
            interface("iifname", "!=", "lo"),
        ];
        self.rule("input", "to gateways", from_outside, "drop");
        // Every node has its own gateways, so they are never needed over the mesh.
        let meshed = vec![to(POOL), interface("iifname", "==", INTERFACE)];
        self.rule("input", "to gateways by the mesh", meshed, "drop");
        self.rule("input", "denied", vec![from(POOL), to(DENY)], "drop");
        self.rule("input", "replies", vec![from(POOL), answers()], "accept");
        for protocol in ["tcp", "udp"] {
            let ports = control::ports(daemons, protocol);
            if !ports.is_empty() {
                let dport = equal("==", &payload(protocol, "dport"), &one_or_set(&ports));
                self.rule("input", "control plane", vec![from(POOL), dport], "drop");
            }
        }
        previews.input(self, names);
        self.each_scope("input", names);
        self.rule(
            "input",
            "other gateways",
            vec![from(POOL), to(POOL)],
            "drop",
        );
    }

    /// Drops packets with spoofed sources. Packets from a bridge must have an address in its
    /// subnet, and container or mesh addresses must arrive on the matching interface.
    fn drop_spoofed_sources(
        &mut self,
        chain: &str,
        names: &SetNames<'_>,
        bridges: &BTreeMap<Scope, String>,
    ) {
        let v6 = vec![ipv6(), interface("iifname", "==", BRIDGES)];
        self.rule(chain, "IPv6 of containers", v6, "drop");
        for (scope, name) in names {
            let Some(bridge) = bridges.get(*scope) else {
                continue;
            };
            let foreign = equal("!=", &payload("ip", "saddr"), &json!(format!("@{name}")));
            let forged = vec![interface("iifname", "==", bridge), foreign];
            self.rule(chain, &comment("forged by", scope), forged, "drop");
        }
        // A bridge whose network was removed has no valid source addresses.
        let unknown = vec![
            interface("iifname", "==", BRIDGES),
            interface("iifname", "!=", INTERFACE),
            interface("iifname", "!=", &format!("@{KNOWN}")),
        ];
        self.rule(chain, "from a bridge without a network", unknown, "drop");
        for (what, set, home) in [
            ("forged container", POOL, BRIDGES),
            ("forged node", MESH, INTERFACE),
        ] {
            let forged = vec![
                from(set),
                interface("iifname", "!=", home),
                interface("iifname", "!=", "lo"),
            ];
            self.rule(chain, what, forged, "drop");
        }
    }

    fn each_scope(&mut self, chain: &str, names: &SetNames<'_>) {
        for (scope, name) in names {
            self.rule(
                chain,
                &comment("", scope),
                vec![from(name), to(name)],
                "accept",
            );
        }
    }

    /// Adds the NAT chain. Outbound traffic is masqueraded, while traffic between containers keeps
    /// its source address.
    fn postrouting(&mut self) {
        self.chain("postrouting", "nat", "postrouting", 90);
        let outside = |set: &str| equal("!=", &payload("ip", "daddr"), &json!(format!("@{set}")));
        let matches = vec![from(POOL), outside(POOL), outside(MESH)];
        self.rule("postrouting", "outside world", matches, "masquerade");
    }
}

/// The action to take on the node's table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FirewallStep {
    /// The table is up to date.
    Nothing,
    /// Load the table, because the desired one changed or the daemon has just started.
    Load,
    /// The table was modified externally. Reload it and report these differences.
    Repair(Vec<String>),
}

/// Decides on an action by comparing the desired, last verified and actual tables.
pub fn step(wanted: &Ruleset, verified: Option<&Ruleset>, found: &Ruleset) -> FirewallStep {
    if wanted == found {
        FirewallStep::Nothing
    } else if let Some(verified) = verified.filter(|verified| *verified != found) {
        // The desired table may have changed at the same time, which must not hide the repair.
        FirewallStep::Repair(verified.differences(found))
    } else {
        FirewallStep::Load
    }
}

/// Converts the differences that remain after a load into the isolation state to report.
pub fn isolation(outcome: &Result<Vec<String>, HostError>) -> Isolation {
    match outcome {
        Ok(left) if left.is_empty() => Isolation::Verified,
        Ok(left) => Isolation::Unavailable {
            code: ErrorCode::IsolationSelfTestFailed,
            reason: format!("the table that was read back differs: {}", left.join("; ")),
        },
        Err(error) => Isolation::Unavailable {
            code: ErrorCode::IsolationUnavailable,
            reason: error.to_string(),
        },
    }
}

/// Returns the comment for a scope's rule. Long names are hashed, because the kernel rejects a
/// table with a comment of more than 127 bytes.
fn comment(what: &str, scope: &Scope) -> String {
    let text = format!("{what} {scope}").trim_start().to_owned();
    if text.len() <= LONGEST_COMMENT {
        return text;
    }
    let hash = sha256_hex(scope.to_string().as_bytes());
    format!("{what} {}", &hash[..32]).trim_start().to_owned()
}

/// Returns the set name of each scope. Names that are too long, or collide after sanitizing, are
/// hashed.
fn set_names<'a>(scopes: impl Iterator<Item = &'a Scope>) -> BTreeMap<&'a Scope, String> {
    let scopes: Vec<&Scope> = scopes.collect();
    let mut uses: BTreeMap<String, usize> = BTreeMap::new();
    for scope in &scopes {
        *uses.entry(cleaned(scope)).or_default() += 1;
    }
    let name = |scope: &Scope| {
        let name = cleaned(scope);
        if name.len() > LONGEST_NAME || uses.get(&name).is_some_and(|count| *count > 1) {
            let hash = sha256_hex(scope.to_string().as_bytes());
            return format!("dep_net_{}", &hash[..32]);
        }
        name
    };
    scopes.iter().map(|scope| (*scope, name(scope))).collect()
}

fn cleaned(scope: &Scope) -> String {
    let clean = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
    format!("dep_net_{}_{}", scope.deployment, scope.network)
        .chars()
        .map(clean)
        .collect()
}
