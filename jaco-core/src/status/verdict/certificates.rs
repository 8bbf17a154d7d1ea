//! Finds the routes that answer 503, because they have TLS and no certificate yet.

use std::collections::BTreeSet;

use super::model::{ConditionKind, DeploymentCondition};
use crate::cluster::certs::{CertFailure, Stage};
use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::id::Domain;
use crate::ingress::certs::import;
use crate::shell::Suggestion;

/// Number of failed preflights that make an outage. A new DNS record often misses the first ones,
/// and these take 15 s.
const PREFLIGHT_ATTEMPTS: u32 = 3;

pub(super) fn conditions(
    state: &ClusterState,
    deployment: &Deployment,
) -> Vec<DeploymentCondition> {
    let routes = deployment.spec().routes.iter();
    let domains: BTreeSet<&Domain> = routes
        .filter(|route| route.needs_certificate() && !deployment.is_stopped(&route.service))
        .map(|route| &route.domain)
        .collect();

    domains
        .into_iter()
        .filter_map(|domain| condition(state, domain))
        .collect()
}

fn condition(state: &ClusterState, domain: &Domain) -> Option<DeploymentCondition> {
    let certificate = state.certs.get(domain)?;
    if certificate.newest().is_some() || import::covering(state, domain).is_some() {
        return None;
    }

    let Some(failure) = certificate
        .failure
        .as_ref()
        .filter(|failure| is_lasting(failure))
    else {
        return Some(DeploymentCondition::new(
            ConditionKind::AwaitsCertificate,
            domain.as_str(),
            "waiting for its certificate; see `jaco cert list`",
        ));
    };

    let message = format!(
        "it has no certificate, so it answers 503: {}",
        failure.reason
    );
    let mut condition =
        DeploymentCondition::new(ConditionKind::CertificateMissing, domain.as_str(), message);
    condition.advice = Some(format!(
        "fix the cause and run {}, or set `tls: off` for plain HTTP",
        Suggestion::new("jaco cert renew").arg(domain)
    ));
    Some(condition)
}

fn is_lasting(failure: &CertFailure) -> bool {
    failure.stage != Stage::Preflight || failure.attempts >= PREFLIGHT_ATTEMPTS
}
