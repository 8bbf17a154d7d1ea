//! Isolation: the one nftables table of this node, as data (spec 07, Isolation).
//!
//! A ruleset has the form that `nft -j list` prints, so that the loaded one can be compared with
//! what the kernel reports.
//!
//! Invariants (`tests/firewall_props.rs`): rendering a state twice gives one ruleset; a ruleset
//! survives the way through a listing; no scope's rule accepts an address of another scope.

mod control;
mod expression;
mod ruleset;

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::{Value, json};

pub use control::{Local, LocalFirewallInputs};
use expression::{answers, equal, from, interface, ipv6, one_or_set, payload, prefix, to};
pub use ruleset::{Ruleset, TABLE};

use super::blocks;
use super::bridges;
use super::mesh::INTERFACE;
use crate::cluster::addresses::Scope;
use crate::cluster::node::Isolation;
use crate::cluster::state::ClusterState;
use crate::error::ErrorCode;
use crate::hash::sha256_hex;
use crate::ports::HostError;

/// Longer set names are replaced by a hash: the kernel's tools limit their length.
const LONGEST_NAME: usize = 63;
/// Every /24 in use.
const POOL: &str = "jaco_pool";
/// Where nodes have their mesh addresses.
const MESH: &str = "jaco_mesh";
/// Address, protocol and port of every daemon.
const NODES: &str = "jaco_nodes";
/// The bridges of the networks in use.
const KNOWN: &str = "jaco_bridges";
/// What no container reaches.
const DENY: &str = "jaco_deny";
/// Every interface of JACO's: the bridges, and the mesh.
const BRIDGES: &str = "jaco-*";
/// Bytes of a rule's comment.
const LONGEST_COMMENT: usize = 120;

/// The set of each scope.
type SetNames<'a> = BTreeMap<&'a Scope, String>;

/// What this node's table should be. `None` before the cluster exists.
pub fn desired(
    state: &ClusterState,
    local: &LocalFirewallInputs,
    resolve: impl Fn(&str) -> Option<IpAddr>,
) -> Option<Ruleset> {
    let cluster = state.cluster.as_ref()?;
    let mut ruleset = Ruleset::default();
    let names = set_names(state.subnets.keys());
    let networks = state.subnets.values().map(|subnet| prefix(subnet.base, 24));
    ruleset.interval_set(POOL, &networks.collect::<Vec<_>>());
    ruleset.interval_set(
        MESH,
        &[prefix(cluster.mesh_pool.base(), cluster.mesh_pool.prefix())],
    );
    for (scope, subnet) in &state.subnets {
        ruleset.interval_set(&names[scope], &[prefix(subnet.base, 24)]);
    }
    let daemons = control::daemons(state, &resolve);
    ruleset.set(
        NODES,
        json!(["ipv4_addr", "inet_proto", "inet_service"]),
        None,
        &daemons,
    );
    let denied = blocks::apart(local.deny.iter().copied());
    let denied = denied.iter().map(|it| prefix(it.base(), it.length()));
    ruleset.interval_set(DENY, &denied.collect::<Vec<_>>());
    let bridges = bridges::interfaces(state);
    let known = bridges.values().map(|name| json!(name));
    ruleset.set(KNOWN, json!("ifname"), None, &known.collect::<Vec<_>>());
    ruleset.forward(&names, &bridges);
    ruleset.input(&names, &bridges, &daemons);
    ruleset.keep_strangers_out(&control::welcome(state, local, &resolve), local);
    ruleset.chain("output", "filter", "output", -10);
    ruleset.postrouting();
    Some(ruleset)
}

impl Ruleset {
    /// Between containers, before the engine's rules: before it can make a container's packet
    /// look like the node's own.
    fn forward(&mut self, names: &SetNames<'_>, bridges: &BTreeMap<Scope, String>) {
        self.chain("forward", "filter", "forward", -10);
        self.true_sources("forward", names, bridges);
        let v6 = vec![ipv6(), interface("oifname", "==", BRIDGES)];
        self.rule("forward", "IPv6 to containers", v6, "drop");
        self.rule("forward", "denied", vec![from(POOL), to(DENY)], "drop");
        self.rule("forward", "replies", vec![answers()], "accept");
        // Whatever is no reply: a reset that is forged begins no connection either.
        let strangers = vec![to(POOL), interface("iifname", "!=", BRIDGES)];
        self.rule("forward", "into containers", strangers, "drop");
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

    /// From containers to this host. Whatever else the host serves is not ours to close.
    fn input(
        &mut self,
        names: &SetNames<'_>,
        bridges: &BTreeMap<Scope, String>,
        daemons: &[Value],
    ) {
        self.chain("input", "filter", "input", -10);
        self.true_sources("input", names, bridges);
        let strangers = vec![
            to(POOL),
            interface("iifname", "!=", BRIDGES),
            interface("iifname", "!=", "lo"),
        ];
        self.rule("input", "to gateways", strangers, "drop");
        // Each node has the gateways of its own: nothing has to ask for them over the mesh.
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
        self.each_scope("input", names);
        self.rule(
            "input",
            "other gateways",
            vec![from(POOL), to(POOL)],
            "drop",
        );
    }

    /// Drops packets with forged sources: those from a bridge must have an address of its network,
    /// and those with an address of a network or of the mesh must come from there.
    fn true_sources(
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
        // A bridge that has outlived its network has no true sources.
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

    /// To the outside world in the node's name, between containers in one's own.
    fn postrouting(&mut self) {
        self.chain("postrouting", "nat", "postrouting", 90);
        let outside = |set: &str| equal("!=", &payload("ip", "daddr"), &json!(format!("@{set}")));
        let matches = vec![from(POOL), outside(POOL), outside(MESH)];
        self.rule("postrouting", "outside world", matches, "masquerade");
    }
}

/// What to do about a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FirewallStep {
    /// It is as wanted.
    Nothing,
    /// Load it: the state asks for another one, or this daemon has just started.
    Load,
    /// It was as wanted and somebody changed it: load it, and tell the differences.
    Repair(Vec<String>),
}

/// The former name of [`FirewallStep`].
pub use FirewallStep as Step;

/// What to do, from what is wanted, what was last verified and what is there.
pub fn step(wanted: &Ruleset, verified: Option<&Ruleset>, found: &Ruleset) -> FirewallStep {
    if wanted == found {
        FirewallStep::Nothing
    } else if verified == Some(wanted) {
        FirewallStep::Repair(wanted.differences(found))
    } else {
        FirewallStep::Load
    }
}

/// What a node reports, from the differences that were left after a load.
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

/// The comment of a scope's rule. The kernel refuses a table with one of more than 127 bytes, and
/// so no name may make it longer.
fn comment(what: &str, scope: &Scope) -> String {
    let text = format!("{what} {scope}").trim_start().to_owned();
    if text.len() <= LONGEST_COMMENT {
        return text;
    }
    let hash = sha256_hex(scope.to_string().as_bytes());
    format!("{what} {}", &hash[..32]).trim_start().to_owned()
}

/// The set of each scope. Names that two scopes share after cleaning, or that are too long, are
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
