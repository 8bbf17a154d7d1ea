//! Forwarding of DNS queries for external names: upstream selection, failover and caching.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use resolv_conf::{Config, ParseError, ScopedIp};

use crate::cluster::addresses::Pool;
use crate::error::{Error, ErrorCode};
use crate::network::firewall::dns::DNS_PORT;

/// Time for which an upstream is tried last after it fails.
pub const FAILED_UPSTREAM_PENALTY: Duration = Duration::from_secs(5);
/// Maximum time for which an answer is cached, in seconds.
pub const MAX_CACHE_TTL_SECONDS: u32 = 300;
/// Maximum number of cached answers.
pub const MAX_CACHED_ANSWERS: usize = 10_000;
/// The explanation for rejecting an upstream that forwards back to this resolver.
const FORWARDING_LOOP: &str = "configuring it as an upstream would create a forwarding loop";
/// Docker's embedded resolver, which forwards queries to this one.
const DOCKER_RESOLVER: [u8; 4] = [127, 0, 0, 11];

/// The upstream DNS servers of a node, in order of preference.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Upstreams {
    /// The servers to query.
    pub servers: Vec<SocketAddr>,
    /// The IP addresses of `servers`.
    pub addresses: Vec<IpAddr>,
    /// One-line warnings for the operator.
    pub warnings: Vec<String>,
}

impl Upstreams {
    fn add(&mut self, server: SocketAddr) {
        self.servers.push(server);
        self.addresses.push(server.ip());
    }
}

/// The outcome of querying one upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForwardOutcome {
    /// The query timed out, the connection failed, or the response was not DNS.
    Failed,
    /// The answer did not fit in a datagram.
    Truncated,
    /// The upstream answered with this response code.
    Answered(u16),
}

/// The next step after querying an upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Return this answer to the client.
    Final,
    /// Retry the same upstream over TCP.
    OverTcp,
    /// Try the next upstream.
    NextUpstream,
}

/// Returns a node's upstreams: the configured ones, or else the usable ones in `/etc/resolv.conf`.
///
/// # Errors
///
/// `config_invalid` if a configured upstream is not an address or would create a loop.
pub fn upstreams(forwarders: &[String], resolv_conf: &str, pool: Pool) -> Result<Upstreams, Error> {
    let mut upstreams = if forwarders.is_empty() {
        from_resolv_conf(resolv_conf, pool)
    } else {
        configured(forwarders, pool)?
    };
    if upstreams.addresses.is_empty() {
        let warning = "dns: no upstream resolvers configured";
        upstreams.warnings.push(warning.to_owned());
    }
    Ok(upstreams)
}

fn configured(forwarders: &[String], pool: Pool) -> Result<Upstreams, Error> {
    let mut upstreams = Upstreams::default();
    for (index, text) in forwarders.iter().enumerate() {
        let key = format!("dns.forwarders[{index}]");
        let refused = |message: String| {
            Error::new(ErrorCode::ConfigInvalid, format!("{key}: {message}")).with("field", &key)
        };
        let address = text
            .parse()
            .map(|address: IpAddr| (address, DNS_PORT).into());
        let server: SocketAddr = address
            .or_else(|_| text.parse())
            .map_err(|_| refused(format!("\"{text}\" is not an IP address")))?;
        if let Some(what) = loops(server.ip(), pool) {
            return Err(refused(format!("{text} is {what}; {FORWARDING_LOOP}")));
        }
        upstreams.add(server);
    }
    Ok(upstreams)
}

fn from_resolv_conf(text: &str, pool: Pool) -> Upstreams {
    let (config, errors) = Config::parse_with_errors(text.as_bytes());
    let mut upstreams = Upstreams::default();
    let mut skipped = Vec::from_iter(errors.iter().filter_map(|error| match error {
        ParseError::InvalidIp(index, _) => Some(format!("line {} has no IP address", index + 1)),
        _ => None,
    }));

    for server in &config.nameservers {
        let address = IpAddr::from(server);
        if let ScopedIp::V6(_, Some(scope)) = server {
            skipped.push(format!("{address}%{scope} is bound to an interface"));
        } else if let Some(what) = loops(address, pool) {
            skipped.push(format!("{address} is {what}; {FORWARDING_LOOP}"));
        } else if !upstreams.addresses.contains(&address) {
            upstreams.add((address, DNS_PORT).into());
        }
    }

    upstreams.warnings = skipped
        .iter()
        .map(|reason| format!("dns: skipped a nameserver in /etc/resolv.conf: {reason}"))
        .collect();
    upstreams
}

/// Returns a description of `address` if forwarding to it would create a loop.
fn loops(address: IpAddr, pool: Pool) -> Option<&'static str> {
    let IpAddr::V4(address) = address.to_canonical() else {
        return None;
    };
    match address.octets() {
        DOCKER_RESOLVER => Some("docker's embedded resolver"),
        [.., 1] if pool.contains(address) => Some("a gateway of the pool"),
        _ => None,
    }
}

/// Returns the order in which to query the upstreams, as indices. Recently failed ones come last.
///
/// `failed` holds the time since each upstream's last failure, or `None` if it has answered since.
pub fn order(failed: &[Option<Duration>]) -> Vec<usize> {
    let held_back = |&at: &usize| failed[at].is_some_and(|ago| ago < FAILED_UPSTREAM_PENALTY);
    let mut order: Vec<usize> = (0..failed.len()).collect();
    // The sort is stable, so each group keeps the configured order.
    order.sort_by_key(held_back);
    order
}

/// Decides the next step for an outcome. NOERROR and NXDOMAIN are final, and any other response
/// code, such as REFUSED or SERVFAIL, moves on to the next upstream.
pub fn after(outcome: ForwardOutcome) -> Next {
    const NO_ERROR: u16 = 0;
    const NX_DOMAIN: u16 = 3;
    match outcome {
        ForwardOutcome::Truncated => Next::OverTcp,
        ForwardOutcome::Answered(NO_ERROR | NX_DOMAIN) => Next::Final,
        ForwardOutcome::Answered(_) | ForwardOutcome::Failed => Next::NextUpstream,
    }
}

/// Returns true if this outcome should move the upstream to the end of the order.
///
/// An upstream that responds, even with an error, keeps its position: it causes no delay, and may
/// be listed first because only it resolves certain names.
pub fn should_deprioritise(outcome: ForwardOutcome) -> bool {
    outcome == ForwardOutcome::Failed
}

/// Returns the time to cache a final answer, in seconds. Zero means that it must not be cached.
///
/// `answers` are the TTLs of its records. For a negative answer, `denial` is the lesser of the SOA
/// record's TTL and minimum.
pub fn kept_for(answers: impl Iterator<Item = u32>, denial: Option<u32>) -> u32 {
    let shortest = answers.chain(denial).min();
    shortest.unwrap_or_default().min(MAX_CACHE_TTL_SECONDS)
}
