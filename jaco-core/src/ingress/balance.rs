//! Load balancing and retry decisions for requests and connections. See `docs/concepts/ingress.md`.
//!
//! Invariants (`tests/node/ingress/ingress_props.rs`): no replica is tried twice; an ejected
//! replica is used only if no other is left; a request that may have been executed is retried only
//! if that is safe.

use std::time::Duration;

use super::Upstream;

/// Maximum number of retries after the first attempt.
pub const RETRIES: u8 = 2;
/// Time after a request's arrival beyond which no new attempt starts.
pub const RETRY_WINDOW: Duration = Duration::from_secs(10);
/// Time for which an upstream is avoided after a connection to it has failed.
pub const EJECTION_TIME: Duration = Duration::from_secs(2);

/// The current load of an upstream, as seen by this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UpstreamLoad {
    /// The number of requests or connections in progress.
    pub in_flight: u32,
    /// True if a connection to the upstream failed recently.
    pub ejected: bool,
}

/// Picks an upstream for a request: the less busy of two random ones, preferring a local one on a
/// tie. `tried` holds the indices to exclude.
pub fn power_of_two(
    upstreams: &[Upstream],
    tried: &[usize],
    random: u64,
    load: impl Fn(&Upstream) -> UpstreamLoad,
) -> Option<usize> {
    if tried.is_empty() && upstreams.len() > 1 {
        let (first, second) = two_distinct_indices(upstreams.len(), random);
        let (a, b) = (load(&upstreams[first]), load(&upstreams[second]));
        if !a.ejected && !b.ejected {
            let second_wins = rank(&upstreams[second], b) < rank(&upstreams[first], a);
            return Some(if second_wins { second } else { first });
        }
    }
    let left = untried(upstreams, tried);
    let healthy: Vec<usize> = left
        .iter()
        .copied()
        .filter(|&at| !load(&upstreams[at]).ejected)
        .collect();
    // If all are ejected, try one anyway. At worst the connection is refused, whereas not trying
    // would turn one lost connection into a two-second outage.
    let candidates = if healthy.is_empty() { left } else { healthy };
    match candidates.len() {
        0 => None,
        1 => Some(candidates[0]),
        count => {
            let (first, second) = two_distinct_indices(count, random);
            [candidates[first], candidates[second]]
                .into_iter()
                .min_by_key(|&at| rank(&upstreams[at], load(&upstreams[at])))
        }
    }
}

/// Picks the least busy upstream for a long-lived connection. Ejected upstreams come last, and a
/// local one wins a tie.
pub fn least_connections(
    upstreams: &[Upstream],
    tried: &[usize],
    load: impl Fn(&Upstream) -> UpstreamLoad,
) -> Option<usize> {
    untried(upstreams, tried).into_iter().min_by_key(|&at| {
        let load = load(&upstreams[at]);
        (load.ejected, rank(&upstreams[at], load))
    })
}

fn untried(upstreams: &[Upstream], tried: &[usize]) -> Vec<usize> {
    (0..upstreams.len())
        .filter(|at| !tried.contains(at))
        .collect()
}

/// Returns the sort key of an upstream. Lower is better.
fn rank(upstream: &Upstream, load: UpstreamLoad) -> (u32, bool) {
    (load.in_flight, !upstream.local)
}

/// Returns two distinct indices below `count`, which must be at least two.
fn two_distinct_indices(count: usize, random: u64) -> (usize, usize) {
    let count = count as u64;
    let first = (random & 0xffff_ffff) % count;
    let step = 1 + (random >> 32) % (count - 1);
    (first as usize, ((first + step) % count) as usize)
}

/// The circumstances of a failed attempt to forward a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AttemptFailure {
    /// The number of retries before this attempt.
    pub retries: u8,
    /// The time since the request arrived.
    pub elapsed: Duration,
    /// True if the request is safe to repeat (RFC 9110, section 9.2.2).
    pub idempotent: bool,
    /// True if part of the request may have reached the replica.
    pub sent: bool,
    /// True if the body can still be sent again.
    pub replayable: bool,
    /// True if the connection came from the pool, so the replica may simply have closed it.
    pub pooled: bool,
}

/// The response to a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryDecision {
    /// Retry the same replica on a new connection.
    SameReplica,
    /// Retry on a replica that has not been tried yet.
    OtherReplica,
    /// Return the error to the client.
    GiveUp,
}

/// Decides whether and where to retry after a failed attempt.
pub fn after(failure: &AttemptFailure) -> RetryDecision {
    let in_time = failure.retries < RETRIES && failure.elapsed < RETRY_WINDOW;
    let harmless = !failure.sent || failure.idempotent;
    if !(in_time && harmless && failure.replayable) {
        RetryDecision::GiveUp
    } else if failure.pooled {
        RetryDecision::SameReplica
    } else {
        RetryDecision::OtherReplica
    }
}

/// Returns true for the methods that RFC 9110 defines as idempotent.
pub fn is_idempotent(method: &str) -> bool {
    matches!(
        method,
        "GET" | "HEAD" | "OPTIONS" | "TRACE" | "PUT" | "DELETE"
    )
}

/// Returns true if a request may use a connection that has been idle for `idle`. `announced` is the
/// timeout from the replica's `Keep-Alive` header.
///
/// A request is lost if the replica closes the connection just then, and many close it after two
/// seconds without announcing that. So a request that cannot be repeated needs a recent one.
pub fn may_reuse(idle: Duration, announced: Option<Duration>, is_repeatable: bool) -> bool {
    const MARGIN: Duration = Duration::from_secs(1);

    match announced {
        Some(timeout) => idle < timeout.saturating_sub(MARGIN).max(timeout / 2),
        None => is_repeatable || idle < MARGIN,
    }
}

/// Returns true if a server may apply these credentials to all later requests on their connection,
/// which no other client may then use (RFC 4559, section 6).
pub fn authenticates_connection(credentials: &[u8]) -> bool {
    ["ntlm", "negotiate", "kerberos"].iter().any(|scheme| {
        credentials
            .get(..scheme.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(scheme.as_bytes()))
    })
}
