//! Recognizes a host's firewall that opens a published port in its input rules, but does not
//! forward its packets to the replicas.

use std::collections::BTreeSet;

/// The fate of the last minute's new flows to published ports.
#[derive(Clone, Debug, Default)]
pub struct PortPassage {
    /// The ports for which the input rules have accepted a flow.
    pub admitted: BTreeSet<u16>,
    /// The ports for which the forward rules have too.
    pub delivered: BTreeSet<u16>,
    /// The family, table and name of each forward chain whose policy is to drop.
    pub closed_chains: Vec<[String; 3]>,
}

impl PortPassage {
    /// Returns the problem and its remedy, if a port has lost all of its new flows.
    pub fn obstacle(&self) -> Option<String> {
        let port = self.admitted.difference(&self.delivered).next()?;

        // JACO has its own rule in the chain of iptables, so only an allow list drops flows there.
        let chain = self.closed_chains.iter().find(|[family, table, name]| {
            family == "inet" || (family == "ip" && (table != "filter" || name != "FORWARD"))
        })?;

        Some(format!(
            "the host's firewall drops connections to the published port {port}; add the rule \
             `ct status dnat accept` to its chain `{}`",
            chain.join(" ")
        ))
    }
}
