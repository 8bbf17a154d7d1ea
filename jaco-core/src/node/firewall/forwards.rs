//! The rules that send connections to a service's former addresses to a live replica.

use std::net::Ipv4Addr;

use serde_json::{Value, json};

use super::expression::{equal, interface, one_or_set, payload};
use super::ruleset::Ruleset;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::node::bridges;
use crate::node::forwarding::{AddressForward, forwards};

const CHAIN: &str = "prerouting";

impl Ruleset {
    /// Adds the [forwards](crate::node::forwarding) for the containers of a node.
    #[must_use]
    pub fn with_forwards(mut self, state: &ClusterState, node: &NodeName) -> Self {
        let bridges = bridges::interfaces(state);
        self.chain(CHAIN, "nat", "prerouting", -110);

        for forward in forwards(state, node) {
            if let Some(bridge) = bridges.get(&forward.scope) {
                self.add_forward(&forward, bridge);
            }
        }
        self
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

        let mut exempt = forward.exempt.clone();
        exempt.insert(target);
        let exempt: Vec<Ipv4Addr> = exempt.into_iter().collect();
        let others = equal("!=", &payload("ip", "saddr"), &one_or_set(&exempt));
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
