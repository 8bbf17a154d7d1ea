//! Checks that a domain resolves to this cluster before an order is placed.

use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use http::Uri;

use super::expiry::is_routed;
use crate::backoff::Backoff;
use crate::cluster::certs::{Certificate, Stage};
use crate::cluster::node::Node;
use crate::cluster::state::{Cluster, ClusterState};
use crate::hash::sha256_hex;
use crate::id::{Domain, NodeName};
use crate::time::Timestamp;

/// The delay after failed preflights. They cost the CA nothing, and a new DNS record often appears
/// within seconds.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(60 * 60));

/// The number of failures after which a validation is tried only once a day. Let's Encrypt pauses
/// a name after 1,152 in a row.
const HOURLY_VALIDATIONS: u32 = 48;
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

const REDIRECTS: [u16; 5] = [301, 302, 303, 307, 308];

/// The challenge path at which a node identifies its cluster.
pub const PROBE_PATH: &str = "/.well-known/acme-challenge/jaco-probe";

/// The result of fetching the probe from one address of the domain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Probed {
    /// A server responded with this status and body.
    Answered { status: u16, body: String },
    /// No server responded. Contains the error message.
    Silent(String),
}

/// Returns the last segment of [`PROBE_PATH`].
pub fn probe_token() -> &'static str {
    PROBE_PATH.rsplit('/').next().unwrap_or_default()
}

/// Returns the probe response, which is the same on all nodes and unique to the cluster.
pub fn probe_answer(cluster: &Cluster) -> String {
    sha256_hex(format!("jaco-probe {} {}", cluster.id, cluster.ca_cert).as_bytes())
}

/// Returns a live node other than the leader to fetch the probe, if there is one.
pub fn prober<'a>(state: &'a ClusterState, leader: &NodeName) -> Option<&'a Node> {
    let nodes = state.nodes.values().map(AsRef::as_ref);
    nodes
        .into_iter()
        .find(|node| node.is_live() && node.name != *leader)
}

/// Returns the delay before probing an address again, or `None` once `tried` reaches the timeout.
///
/// A few retries are needed because the nodes learn about a new domain at different times.
pub fn retry_after(tried: Duration) -> Option<Duration> {
    const CHALLENGE_TIMEOUT: Duration = Duration::from_secs(10);
    const CHALLENGE_RETRY_AFTER: Duration = Duration::from_millis(500);
    (tried < CHALLENGE_TIMEOUT).then_some(CHALLENGE_RETRY_AFTER)
}

/// Returns the time of the next attempt, or `None` if the last one did not fail.
///
/// The stored time is that of a failed order, because all versions must derive the same state from
/// the log. A certificate on demand keeps it: any client can ask for a host that never resolves.
pub(crate) fn next_attempt_at(
    state: &ClusterState,
    certificate: &Certificate,
) -> Option<Timestamp> {
    let failure = certificate.failure.as_ref()?;

    if failure.stage == Stage::Preflight && is_routed(state, certificate) {
        Some(failure.at + BACKOFF.delay(failure.attempts))
    } else if failure.stage == Stage::Validation && failure.attempts >= HOURLY_VALIDATIONS {
        Some(failure.next_attempt_at.max(failure.at + DAY))
    } else {
        Some(failure.next_attempt_at)
    }
}

/// Returns the failure reason for a domain without an address.
pub fn no_dns_record(domain: &Domain) -> String {
    format!("{domain} has no DNS record")
}

/// Returns true if another server responded, in which case the CA's validation would fail too.
///
/// A missing response proves nothing. The CA may reach an address that no node can, such as an IPv6
/// address when the hosts lack IPv6, or the public address of a router without hairpin NAT.
pub fn is_conclusive(probed: &Probed) -> bool {
    matches!(probed, Probed::Answered { .. })
}

/// Returns true if a response sends the request for `path` on `host` to the same URL with HTTPS.
/// A CA follows such a redirect, and accepts any certificate there.
pub fn is_redirect_to_https(status: u16, location: &str, host: &str, path: &str) -> bool {
    REDIRECTS.contains(&status)
        && location.parse().is_ok_and(|url: Uri| {
            let authority = url.authority().map_or("", |authority| authority.as_str());
            let target = authority.strip_suffix(":443").unwrap_or(authority);

            url.scheme_str() == Some("https")
                && target.eq_ignore_ascii_case(host)
                && url.path_and_query().is_some_and(|own| own == path)
        })
}

/// Interprets the response over HTTPS that such a redirect has led to.
///
/// The ingress accepts TLS for a new domain only once it has an order. Until then, a proxy that
/// uses TLS towards the nodes returns an error of its own, which proves nothing.
pub fn after_redirect(probed: Probed) -> Probed {
    let reason = match probed {
        Probed::Answered {
            status: status @ 502..,
            ..
        } => format!("HTTP {status}"),
        Probed::Silent(reason) => reason,
        Probed::Answered { .. } => return probed,
    };
    Probed::Silent(format!("after a redirect to HTTPS: {reason}"))
}

/// Checks the probe response from one address of a domain.
///
/// # Errors
///
/// Returns the reason why an order would fail, as a message for the operator.
pub fn verdict(
    state: &ClusterState,
    domain: &Domain,
    address: IpAddr,
    probed: &Probed,
) -> Result<(), String> {
    let ours = |node: &&Node| node.host().parse() == Ok(address);
    let node = state.nodes.values().map(AsRef::as_ref).find(ours);
    let target = match node {
        Some(node) => format!("{address} ({})", node.name),
        None => format!("{address} (not a node of this cluster)"),
    };
    let expected = state.cluster.as_ref().map(probe_answer);
    match probed {
        Probed::Answered { status: 200, body } if Some(body) == expected.as_ref() => Ok(()),
        Probed::Answered { status, .. } if REDIRECTS.contains(status) => Err(format!(
            "{domain} resolves to {target}, but a server there redirects to another URL (HTTP \
             {status}); let it forward /.well-known/acme-challenge/, or use DNS-01 with \
             `all_domains` in acme_dns"
        )),
        Probed::Answered { status, .. } => Err(format!(
            "{domain} resolves to {target}, but another server responds there (HTTP {status})"
        )),
        Probed::Silent(why) => Err(format!(
            "{domain} resolves to {target}, but nothing responds there: {why}"
        )),
    }
}
