//! Keeps previews away from the nodes, which serve production's ports and routes, and from the
//! outside world unless `previews.egress` is set. In a drill, every network is confined.
//!
//! On its own gateways, a preview reaches DNS, and the ingress once that refuses it other routes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddrV4};

use serde_json::json;

use super::expression::{equal, from, payload, prefix, to};
use super::ruleset::Ruleset;
use crate::cluster::addresses::Scope;
use crate::cluster::queries::floating::floating_addresses;
use crate::cluster::{self, ClusterState};

/// The set of the nodes' addresses.
const HOSTS: &str = "jaco_hosts";
const DNS_PORT: u16 = 53;
/// The comment that identifies the rules for the ingress in a listing of the table.
const ENTRANCE_TAG: &str = "preview_entrance";

/// The input of the rules. It is empty in a cluster without previews.
#[derive(PartialEq, Eq)]
pub(super) struct PreviewNetworks {
    /// True for each network that may reach the outside world.
    egress: BTreeMap<Scope, bool>,
    hosts: BTreeSet<IpAddr>,
    /// The ports of the ingress that each network may reach.
    entrances: Vec<(Scope, u16)>,
}

impl PreviewNetworks {
    pub(super) fn of(state: &ClusterState, resolve: impl Fn(&str) -> Option<IpAddr>) -> Self {
        let is_drill = state.is_drill();
        let has_egress = |scope: &Scope| {
            !is_drill
                && cluster::queries::previews::policy(state, &scope.deployment)
                    .is_some_and(|policy| policy.egress)
        };
        let egress: BTreeMap<Scope, bool> = state
            .subnets
            .keys()
            .filter(|scope| is_drill || scope.deployment.is_preview())
            .map(|scope| (scope.clone(), has_egress(scope)))
            .collect();

        let mut hosts = BTreeSet::new();
        if egress.values().any(|is_allowed| *is_allowed) {
            for node in state.nodes.values() {
                hosts.extend(node.addresses());
                hosts.extend(resolve(node.host()));
            }
            hosts.extend(floating_addresses(state));
            hosts.retain(IpAddr::is_ipv4);
        }
        Self {
            egress,
            hosts,
            entrances: Vec::new(),
        }
    }

    pub(super) fn admit(&mut self, state: &ClusterState, entrances: &[SocketAddrV4]) {
        for scope in self.egress.keys() {
            let gateway = state.subnets[scope].gateway();
            let own = entrances
                .iter()
                .filter(|entrance| *entrance.ip() == gateway);
            self.entrances
                .extend(own.map(|entrance| (scope.clone(), entrance.port())));
        }
    }

    /// Adds the rules for forwarded packets. They must follow those that accept a network's own.
    pub(super) fn forward(&self, ruleset: &mut Ruleset, sets: &BTreeMap<&Scope, String>) {
        if self.egress.is_empty() {
            return;
        }

        let hosts = Vec::from_iter(self.hosts.iter().map(|host| prefix(*host, 32)));
        ruleset.interval_set(HOSTS, &hosts);
        for (scope, has_egress) in &self.egress {
            let mut matches = vec![from(&sets[scope])];
            matches.extend(has_egress.then(|| to(HOSTS)));
            ruleset.rule("forward", "out of a preview", matches, "drop");
        }
    }

    /// Adds the rules for packets to this host. They must precede those that accept a network's
    /// own, since every service of the host also listens on its gateway.
    pub(super) fn input(&self, ruleset: &mut Ruleset, sets: &BTreeMap<&Scope, String>) {
        for (scope, port) in &self.entrances {
            let port = equal("==", &payload("tcp", "dport"), &json!(port));
            let matches = vec![from(&sets[scope]), to(&sets[scope]), port];
            ruleset.rule("input", ENTRANCE_TAG, matches, "accept");
        }

        for set in self.egress.keys().map(|scope| &sets[scope]) {
            for protocol in ["tcp", "udp"] {
                let dns = equal("==", &payload(protocol, "dport"), &json!(DNS_PORT));
                ruleset.rule(
                    "input",
                    "DNS of a preview",
                    vec![from(set), to(set), dns],
                    "accept",
                );
            }
            ruleset.rule("input", "out of a preview", vec![from(set)], "drop");
        }
    }
}

impl Ruleset {
    /// Removes the rules that depend on the listeners of the ingress, and not only on the state.
    pub(crate) fn without_preview_entrances(mut self) -> Self {
        if let Some(rules) = self.rules.get_mut("input") {
            rules.retain(|rule| rule["comment"] != ENTRANCE_TAG);
        }
        self
    }
}
