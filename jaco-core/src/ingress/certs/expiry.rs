//! Warnings about certificates that will expire because renewal is overdue, or because they are
//! imported.
//!
//! Invariant (`tests/certs/rules.rs`): an ACME certificate gets a warning only for an overdue
//! renewal, and while two thirds of the time between the renewal date and the expiry still remain.

use std::time::Duration;

use super::import;
use super::renewal::renew_at;
use crate::cluster::certs::{Certificate, Issued};
use crate::cluster::state::ClusterState;
use crate::id::Domain;
use crate::time::Timestamp;

const DAY: u64 = 24 * 60 * 60;
/// How long before its expiry an imported certificate gets a warning.
const IMPORT_NOTICE: Duration = Duration::from_secs(30 * DAY);

/// A certificate that has expired or is about to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiring {
    /// The domain of an ACME certificate, or a name of an imported one.
    pub domain: Domain,
    /// Days until expiry, rounded down.
    pub days: u64,
    /// A message for operators with the expiry time and the reason why renewal failed.
    pub reason: String,
}

/// Returns true if a route of the certificate's deployment has its domain and needs it.
pub fn is_routed(state: &ClusterState, certificate: &Certificate) -> bool {
    let deployment = state.deployments.get(&certificate.deployment);
    deployment
        .filter(|deployment| !deployment.deleting)
        .is_some_and(|deployment| {
            let mut routes = deployment.spec().routes.iter();
            routes.any(|route| route.needs_certificate() && route.domain == certificate.domain)
        })
}

/// Returns the certificates of routed domains that have expired or are overdue for renewal.
pub fn expiring(state: &ClusterState, now: Timestamp) -> Vec<Expiring> {
    let certificates = state.certs.values().filter(|it| is_routed(state, it));
    let ordered = certificates.filter(|it| import::covering(state, &it.domain).is_none());
    let imported = import::in_use(state);
    let imported = imported.filter_map(|(name, it)| import_warning(name, &it.issued, now));
    ordered
        .filter_map(|c| warning(c, now))
        .chain(imported)
        .collect()
}

/// Returns the warning for a certificate whose renewal is overdue.
pub fn warning(certificate: &Certificate, now: Timestamp) -> Option<Expiring> {
    let newest = certificate.newest()?;
    let due = renew_at(newest, &certificate.renewal);
    let why = match &certificate.failure {
        Some(failure) => format!("{}: {}", failure.stage, failure.reason),
        None => format!("renewal has been overdue since {due}"),
    };
    let is_overdue = overdue_at(certificate).is_some_and(|at| at <= now);
    (is_overdue || newest.not_after <= now)
        .then(|| describe(&certificate.domain, newest, &why, now))
}

/// Returns the warning for an imported certificate that is due for replacement.
pub(crate) fn import_warning(name: &Domain, issued: &Issued, now: Timestamp) -> Option<Expiring> {
    let why = "imported certificates are not renewed automatically";
    (replace_at(issued) <= now).then(|| describe(name, issued, why, now))
}

fn describe(domain: &Domain, issued: &Issued, why: &str, now: Timestamp) -> Expiring {
    let days = issued.not_after.since(now).as_secs() / DAY;
    let when = if issued.not_after <= now {
        "expired".to_owned()
    } else {
        format!("expires in {days} days,")
    };
    Expiring {
        domain: domain.clone(),
        days,
        reason: format!("{when} at {}; {why}", issued.not_after),
    }
}

/// Returns the time from which an imported certificate should be replaced. The notice is at most a
/// quarter of its lifetime, so that a tool that renews after two thirds causes no warning.
pub(super) fn replace_at(issued: &Issued) -> Timestamp {
    issued.not_after - IMPORT_NOTICE.min(issued.not_after.since(issued.not_before) / 4)
}

/// Returns the time at which renewal counts as overdue: a third of the way from the renewal date to
/// the expiry. For a 90-day certificate, that is ten days after the renewal date.
pub(super) fn overdue_at(certificate: &Certificate) -> Option<Timestamp> {
    let served = certificate.served.as_ref()?;
    let due = renew_at(served, &certificate.renewal);
    Some(due + served.not_after.since(due) / 3)
}
