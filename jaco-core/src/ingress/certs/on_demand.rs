//! Certificates for the hosts of a domain pattern, ordered when a client first asks for one. See
//! `docs/concepts/certificates.md`.
//!
//! Invariants (`tests/certs/on_demand.rs`): only a host that an `on_demand` route serves gets a
//! certificate; a route never exceeds its limit; a host without a valid certificate is ordered
//! again only for another client.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::certs::Certificate;
use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::id::{ANY_DOMAIN, Domain, find_by_host, is_domain};
use crate::manifest::route_rules::OnDemand;
use crate::time::Timestamp;

/// The number of failed renewals after which the next ones are attempted only daily. The customer
/// has probably left by then.
const PROMPT_ATTEMPTS: u32 = 3;
const DAY: Duration = Duration::from_secs(86_400);

/// The domain pattern through which a host gets its certificate.
#[derive(Clone, Copy, Debug)]
pub struct DemandRoute<'a> {
    pub deployment: &'a Deployment,
    pub pattern: &'a Domain,
    pub rule: &'a OnDemand,
}

/// All routed domains of a cluster, indexed to find the one that serves a host.
#[derive(Debug, Default)]
pub struct DemandRoutes<'a>(BTreeMap<&'a str, Option<DemandRoute<'a>>>);

/// The reason why a host cannot have a certificate on demand.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DemandError {
    #[error("no route with on_demand serves this host")]
    NotRouted,
    #[error("the route \"{pattern}\" has its limit of {limit} certificates; raise on_demand.limit")]
    LimitReached { pattern: Domain, limit: u32 },
}

impl<'a> DemandRoutes<'a> {
    /// Indexes the routes. The index stays empty in a cluster without `on_demand`.
    pub fn of(state: &'a ClusterState) -> Self {
        let deployments = || state.deployments.values().filter(|it| !it.deleting);
        let mut all = deployments().flat_map(|it| &it.spec().routes);
        if !all.any(|route| route.rules.on_demand.is_some()) {
            return Self::default();
        }
        let routes = deployments().flat_map(|deployment| {
            deployment.spec().routes.iter().map(move |route| {
                let demand = route.rules.on_demand.as_ref().map(|rule| DemandRoute {
                    deployment,
                    pattern: &route.domain,
                    rule,
                });
                (route.domain.as_str(), demand)
            })
        });
        Self(routes.collect())
    }

    /// Returns the most specific route for `host`, if that has `on_demand`.
    pub fn find(&self, host: &Domain) -> Option<DemandRoute<'a>> {
        if self.0.is_empty() || !is_domain(host.as_str()) {
            return None;
        }
        let named = find_by_host(host.as_str(), |name| self.0.get(name));
        *named.or_else(|| self.0.get(ANY_DOMAIN))?
    }
}

/// Returns the route through which `host` can get its first certificate.
///
/// # Errors
///
/// [`DemandError`].
pub fn admit<'a>(state: &'a ClusterState, host: &Domain) -> Result<DemandRoute<'a>, DemandError> {
    let routes = DemandRoutes::of(state);
    let route = routes.find(host).ok_or(DemandError::NotRouted)?;
    let served = state.certs.keys().filter_map(|host| routes.find(host));
    let limit = route.rule.limit;
    if served.filter(|it| it.pattern == route.pattern).count() >= limit as usize {
        let pattern = route.pattern.clone();
        return Err(DemandError::LimitReached { pattern, limit });
    }
    Ok(route)
}

/// Returns true if a record should be removed: it has no valid certificate, and its order failed
/// long enough ago that another client may cause the next one.
pub(super) fn is_abandoned(certificate: &Certificate, now: Timestamp) -> bool {
    let failure = certificate.failure.as_ref();
    let has_failed = failure.is_some_and(|failure| failure.next_attempt_at <= now);
    has_failed
        && certificate.served.is_none()
        && !certificate.wanted_now
        && certificate.order.is_none()
}

/// Returns true if a renewal has failed so often that it waits for the next day.
pub(super) fn is_resting(certificate: &Certificate, now: Timestamp) -> bool {
    let failure = certificate.failure.as_ref();
    let rests = failure.is_some_and(|it| it.attempts >= PROMPT_ATTEMPTS && now < it.at + DAY);
    rests && !certificate.wanted_now
}
