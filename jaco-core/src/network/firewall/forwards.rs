//! The rules that send connections to a service's former addresses to a live replica.

use std::net::Ipv4Addr;

use serde_json::{Value, json};

use super::POOL;
use super::expression::{equal, from, has_dnat, interface, one_or_set, payload, to};
use super::ruleset::Ruleset;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::network::bridges;
use crate::network::forwarding::{AddressForward, forwards};
use crate::network::mesh::INTERFACE;

const CHAIN: &str = "prerouting";
const MASQUERADE_COMMENT: &str = "former addresses";

impl Ruleset {
    /// Adds the [forwards](crate::network::forwarding) for the containers of a node.
    #[must_use]
    pub fn with_forwards(mut self, state: &ClusterState, node: &NodeName) -> Self {
        let bridges = bridges::interfaces(state);
        self.chain(CHAIN, "nat", "prerouting", -110);

        let forwards = forwards(state, node);
        for alike in forwards.chunk_by(|a, b| a.scope == b.scope && a.exempt == b.exempt) {
            let Some(bridge) = bridges.get(&alike[0].scope) else {
                continue;
            };

            self.add_exemption(alike, bridge);
            for forward in alike {
                self.add_forward(forward, bridge);
            }
        }
        self
    }

    /// Masquerades forwards for a host without `br_netfilter`, where replies within a bridge bypass
    /// nftables. They return through the gateway instead, which hides the client's address.
    #[must_use]
    pub fn with_masqueraded_forwards(mut self) -> Self {
        let matches = vec![
            from(POOL),
            to(POOL),
            has_dnat(),
            interface("oifname", "!=", INTERFACE),
        ];

        self.rule("postrouting", MASQUERADE_COMMENT, matches, "masquerade");
        self
    }

    /// Removes what [`Self::with_forwards`] and [`Self::with_masqueraded_forwards`] add.
    #[must_use]
    pub fn without_forwards(mut self) -> Self {
        self.chains.remove(CHAIN);
        self.rules.remove(CHAIN);

        if let Some(rules) = self.rules.get_mut("postrouting") {
            rules.retain(|rule| rule["comment"] != MASQUERADE_COMMENT);
        }
        self
    }

    /// Adds one rule for the exempt clients of several forwards, which keeps the table small.
    fn add_exemption(&mut self, forwards: &[AddressForward], bridge: &str) {
        let clients: Vec<Ipv4Addr> = forwards[0].exempt.iter().copied().collect();
        if clients.is_empty() {
            return;
        }

        let mut addresses: Vec<Ipv4Addr> = forwards.iter().map(|forward| forward.address).collect();
        addresses.sort_unstable();

        let matches = vec![
            interface("iifname", "==", bridge),
            equal("==", &payload("ip", "saddr"), &one_or_set(&clients)),
            equal("==", &payload("ip", "daddr"), &one_or_set(&addresses)),
        ];
        self.rule(
            CHAIN,
            &format!("peers of {}", addresses[0]),
            matches,
            "accept",
        );
    }

    fn add_forward(&mut self, forward: &AddressForward, bridge: &str) {
        let comment = format!("former address {}", forward.address);
        // Packets from the mesh were forwarded by their own node, or come from its ingress.
        let to_address = vec![
            interface("iifname", "==", bridge),
            equal("==", &payload("ip", "daddr"), &json!(forward.address)),
        ];

        let Some(target) = forward.target else {
            return self.rule(CHAIN, &comment, to_address, "drop");
        };

        let others = equal("!=", &payload("ip", "saddr"), &json!(target));
        let statements = [to_address.clone(), vec![others, dnat(target)]];
        self.statements(CHAIN, &comment, statements.concat());

        if let Some(fallback) = forward.fallback.filter(|_| forward.exempt.is_empty()) {
            let statements = [to_address, vec![dnat(fallback)]];
            self.statements(CHAIN, &comment, statements.concat());
        }
    }
}

fn dnat(target: Ipv4Addr) -> Value {
    json!({"dnat": {"family": "ip", "addr": target}})
}
