//! Leads queries for port 53 of a gateway to the responder's own port, which leaves port 53 of the
//! host to other servers.
//!
//! The port changes after the last filter on the way in, and back before connection tracking on
//! the way out. Every firewall therefore sees only port 53.

use serde_json::{Value, json};

use super::POOL;
use super::expression::{equal, from, payload, to};
use super::ruleset::Ruleset;

const QUERIES: &str = "dns_queries";
const ANSWERS: &str = "dns_answers";
/// The chains that keep queries from a container that Docker has published on port 53, with their
/// hooks. Only the first translation of a flow counts, and these change nothing.
const EXEMPTIONS: [(&str, &str); 2] = [
    ("dns_of_containers", "prerouting"),
    ("dns_of_host", "output"),
];

impl Ruleset {
    /// Adds the rules for a responder that listens on [`RESPONDER_PORT`].
    #[must_use]
    pub fn with_dns_redirect(mut self) -> Self {
        self.chain(QUERIES, "filter", "input", 1_000_000);
        self.chain(ANSWERS, "filter", "output", -350);

        for protocol in ["tcp", "udp"] {
            let destination = payload(protocol, "dport");
            let source = payload(protocol, "sport");
            self.statements(
                QUERIES,
                protocol,
                replace(to(POOL), &destination, DNS_PORT, RESPONDER_PORT),
            );
            self.statements(
                ANSWERS,
                protocol,
                replace(from(POOL), &source, RESPONDER_PORT, DNS_PORT),
            );

            for (chain, hook) in EXEMPTIONS {
                // Former addresses and published ports are translated at -110, and Docker at -100.
                self.chain(chain, "nat", hook, -105);
                let statements = vec![
                    to(POOL),
                    equal("==", &destination, &json!(DNS_PORT)),
                    json!({"dnat": {"family": "ip", "addr": payload("ip", "daddr")}}),
                ];
                self.statements(chain, protocol, statements);
            }
        }
        self
    }

    /// Removes what [`Self::with_dns_redirect`] adds.
    pub(crate) fn without_dns_redirect(mut self) -> Self {
        for chain in [QUERIES, ANSWERS]
            .into_iter()
            .chain(EXEMPTIONS.map(|(chain, _)| chain))
        {
            self.chains.remove(chain);
            self.rules.remove(chain);
        }
        self
    }
}

fn replace(address: Value, field: &Value, old: u16, new: u16) -> Vec<Value> {
    vec![
        address,
        equal("==", field, &json!(old)),
        json!({"mangle": {"key": field, "value": new}}),
    ]
}

/// The default port of DNS servers.
pub const DNS_PORT: u16 = 53;
/// The port to which the firewall leads the queries of containers. IANA assigns it to no service.
pub const RESPONDER_PORT: u16 = 253;
