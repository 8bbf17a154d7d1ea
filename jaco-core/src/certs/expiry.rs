//! Warnings about certificates that will expire because renewal is overdue.
//!
//! Invariant (`tests/certs/rules.rs`): a warning is raised only for an overdue renewal, and while
//! two thirds of the time between the renewal date and the expiry still remain.

use super::renewal::renew_at;
use crate::cluster::certs::Certificate;
use crate::cluster::state::ClusterState;
use crate::id::Domain;
use crate::time::Timestamp;

const DAY: u64 = 24 * 60 * 60;

/// A certificate that has expired or is about to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiring {
    /// The only domain that the certificate covers.
    pub domain: Domain,
    /// Days until expiry, rounded down.
    pub days: u64,
    /// A message for operators with the expiry time and the reason why renewal failed.
    pub reason: String,
}

/// Returns true if a route of the certificate's deployment uses TLS for its domain.
pub fn is_routed(state: &ClusterState, certificate: &Certificate) -> bool {
    let deployment = state.deployments.get(&certificate.deployment);
    deployment
        .filter(|deployment| !deployment.deleting)
        .is_some_and(|deployment| {
            let mut routes = deployment.spec().routes.iter();
            routes.any(|route| route.tls && route.domain == certificate.domain)
        })
}

/// Returns the certificates of routed domains that have expired or are overdue for renewal.
pub fn expiring(state: &ClusterState, now: Timestamp) -> Vec<Expiring> {
    let certificates = state.certs.values().filter(|it| is_routed(state, it));
    certificates.filter_map(|c| warning(c, now)).collect()
}

/// Returns the warning for a certificate whose renewal is overdue.
pub fn warning(certificate: &Certificate, now: Timestamp) -> Option<Expiring> {
    let newest = certificate.newest()?;
    let due = renew_at(newest, &certificate.renewal);
    let why = match &certificate.failure {
        Some(failure) => format!("{}: {}", failure.stage, failure.reason),
        None => format!("renewal has been overdue since {due}"),
    };
    let days = newest.not_after.since(now).as_secs() / DAY;
    let when = if newest.not_after <= now {
        "expired".to_owned()
    } else if overdue_at(certificate).is_some_and(|at| at <= now) {
        format!("expires in {days} days,")
    } else {
        return None;
    };
    Some(Expiring {
        domain: certificate.domain.clone(),
        days,
        reason: format!("{when} at {}; {why}", newest.not_after),
    })
}

/// Returns the time at which renewal counts as overdue: a third of the way from the renewal date to
/// the expiry. For a 90-day certificate, that is ten days after the renewal date.
pub(super) fn overdue_at(certificate: &Certificate) -> Option<Timestamp> {
    let served = certificate.served.as_ref()?;
    let due = renew_at(served, &certificate.renewal);
    Some(due + served.not_after.since(due) / 3)
}
