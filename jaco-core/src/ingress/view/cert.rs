//! Views of certificates, for `jaco status` and `jaco cert list`.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::certs::{CertFailure, CertState, Certificate, Environment, Issued};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Domain};
use crate::ingress::certs::on_demand::DemandRoutes;
use crate::ingress::certs::{import, import_warning, is_routed, warning};
use crate::time::Timestamp;

/// The key in [`CertRow::details`] of the imported name that covers the domain.
const IMPORTED_AS: &str = "imported_as";

/// The key in [`CertRow::details`] of the domain pattern of a certificate on demand.
const ON_DEMAND: &str = "on_demand";

/// The key in [`CertRow::details`] of the number of consecutive failures.
const ATTEMPT: &str = "attempt";

/// The status of one domain's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertRow {
    pub domain: Domain,
    /// Empty for an imported name that is not the domain of a route.
    pub deployment: DeploymentName,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<Environment>,
    pub state: CertState,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_after: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_renewal_at: Option<Timestamp>,
    /// An expiry warning, if renewal or replacement is overdue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// The last error as a message. `details` has its individual fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_attempt_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<ErrorCode>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
}

impl CertRow {
    /// Returns the name of the imported certificate that covers the domain, if there is one.
    pub fn imported_as(&self) -> Option<&str> {
        self.details.get(IMPORTED_AS).map(String::as_str)
    }

    /// Returns the outcome of the attempts since `before` was read.
    pub fn renewal_since(&self, before: &Self) -> RenewalOutcome {
        let attempt = |row: &Self| (row.details.get(ATTEMPT).cloned(), row.last_error.clone());

        match &self.last_error {
            _ if self.serial.is_some() && self.serial != before.serial => RenewalOutcome::Issued,
            Some(reason) if attempt(self) != attempt(before) => {
                RenewalOutcome::Failed(reason.clone())
            }
            _ => RenewalOutcome::Pending,
        }
    }
}

/// The state of an order that a client waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RenewalOutcome {
    Pending,
    Issued,
    /// An attempt has failed for this reason. JACO retries it.
    Failed(String),
}

/// The output of `jaco cert list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertList {
    pub certs: Vec<CertRow>,
}

/// Returns all certificates, sorted by domain.
pub fn list(state: &ClusterState) -> CertList {
    let demand = DemandRoutes::of(state);
    let on_demand = (state.certs.values()).filter_map(|it| on_demand_row(state, &demand, it));
    let mut certs = declared(state);
    certs.extend(on_demand.filter(|row| row.imported_as() != Some(row.domain.as_str())));
    certs.sort_by(|a, b| a.domain.cmp(&b.domain));
    CertList { certs }
}

/// Returns the certificates of routed domains and imported names. Those on demand are left out:
/// there can be thousands, and they fail whenever a customer moves a domain.
pub(crate) fn declared(state: &ClusterState) -> Vec<CertRow> {
    let deployments = state.deployments.values().filter(|d| !d.deleting);
    let routes = deployments.flat_map(|d| d.spec().routes.iter().map(|r| (&d.name, r)));
    let routed: BTreeSet<_> = routes
        .filter(|(_, route)| route.needs_certificate())
        .map(|(deployment, route)| (deployment, &route.domain))
        .collect();
    let wanted = state
        .certs
        .values()
        .filter(|c| routed.contains(&(&c.deployment, &c.domain)));
    let mut rows: BTreeMap<&Domain, CertRow> = wanted.map(|c| (&c.domain, row(state, c))).collect();
    let in_use: BTreeSet<&Domain> = import::in_use(state).map(|(name, _)| name).collect();
    for (name, imported) in import::names(state) {
        rows.entry(name).or_insert_with(|| {
            let mut row = imported_row(name, &imported.issued, state.clock);
            row.warning = row.warning.filter(|_| in_use.contains(name));
            row
        });
    }
    rows.into_values().collect()
}

/// Returns the certificates of one deployment.
pub(crate) fn rows(state: &ClusterState, deployment: &DeploymentName) -> Vec<CertRow> {
    let mut rows = declared(state);
    rows.retain(|row| row.deployment == *deployment);
    rows
}

/// Returns the certificate of one domain.
///
/// # Errors
///
/// `route_not_found`.
pub fn one(state: &ClusterState, domain: &Domain) -> Result<CertRow, Error> {
    let certificate = state.certs.get(domain);
    let routed = certificate.filter(|c| is_routed(state, c));
    routed
        .map(|certificate| row(state, certificate))
        .or_else(|| on_demand_row(state, &DemandRoutes::of(state), certificate?))
        .ok_or_else(|| {
            let message = format!("no deployment routes the domain \"{domain}\" over TLS");
            Error::new(ErrorCode::RouteNotFound, message)
        })
}

/// Builds the row for a routed domain at the time of the last state change, which lags by up to
/// half a minute in a live cluster.
fn row(state: &ClusterState, certificate: &Certificate) -> CertRow {
    let now = state.clock;
    if let Some((name, imported)) = import::covering(state, &certificate.domain) {
        return CertRow {
            domain: certificate.domain.clone(),
            deployment: certificate.deployment.clone(),
            ..imported_row(name, &imported.issued, now)
        };
    }
    let failure = certificate.failure.as_ref();
    let next_attempt_at = crate::ingress::certs::next_attempt_at(state, certificate);
    let served = certificate.newest();

    CertRow {
        domain: certificate.domain.clone(),
        deployment: certificate.deployment.clone(),
        environment: certificate.environment(),
        state: certificate.state(),
        serial: served.map(|served| served.serial.clone()),
        not_after: served.map(|served| served.not_after),
        last_renewal_at: certificate.renewed_at,
        warning: warning(certificate, now).map(|expiring| expiring.reason),
        last_error: failure.map(error_message),
        next_attempt_at,
        code: failure.map(|_| ErrorCode::CertFailed),
        details: failure
            .zip(next_attempt_at)
            .map(|(failure, at)| details(failure, at))
            .unwrap_or_default(),
    }
}

fn on_demand_row(
    state: &ClusterState,
    demand: &DemandRoutes<'_>,
    certificate: &Certificate,
) -> Option<CertRow> {
    let pattern = demand.find(&certificate.domain)?.pattern.to_string();
    let mut row = row(state, certificate);
    row.details.insert(ON_DEMAND.to_owned(), pattern);
    Some(row)
}

fn imported_row(name: &Domain, issued: &Issued, now: Timestamp) -> CertRow {
    CertRow {
        domain: name.clone(),
        deployment: DeploymentName::new(""),
        environment: None,
        state: if issued.not_after > now {
            CertState::Issued
        } else {
            CertState::Failed
        },
        serial: Some(issued.serial.clone()),
        not_after: Some(issued.not_after),
        last_renewal_at: None,
        warning: import_warning(name, issued, now).map(|expiring| expiring.reason),
        last_error: None,
        next_attempt_at: None,
        code: None,
        details: [(IMPORTED_AS.to_owned(), name.to_string())].into(),
    }
}

fn error_message(failure: &CertFailure) -> String {
    let limit = if failure.rate_limited {
        "rate limited by the CA: "
    } else {
        ""
    };
    format!("{}: {limit}{}", failure.stage, failure.reason)
}

/// Returns the details documented for the error `cert_failed`.
fn details(failure: &CertFailure, next_attempt_at: Timestamp) -> BTreeMap<String, String> {
    let details = [
        ("stage", failure.stage.to_string()),
        ("environment", failure.environment.to_string()),
        (ATTEMPT, failure.attempts.to_string()),
        ("next_retry_at", next_attempt_at.to_string()),
        ("rate_limited", failure.rate_limited.to_string()),
        ("reason", failure.reason.clone()),
    ];
    details.map(|(key, value)| (key.to_owned(), value)).into()
}
