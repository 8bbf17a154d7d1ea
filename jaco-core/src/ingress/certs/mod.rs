//! Plans the issuance and renewal of certificates. See `docs/concepts/certificates.md`.
//!
//! Pending orders, failures and retry times are all in the replicated state, so a new leader
//! continues where the previous one stopped.
//!
//! | modules | subject |
//! |---|---|
//! | `preflight` | the check that a domain points to the cluster |
//! | `check` | the check of an issued chain |
//! | `renewal`, `expiry` | when to renew, and when to warn |
//! | `retries` | brief failures |
//! | `staging` | outages of the staging CA |
//! | `dns` | DNS-01 challenges |
//! | `import` | certificates that an operator provides |
//! | `on_demand` | certificates for the hosts of a pattern |
//!
//! Invariants (`tests/certs/issuance_props.rs`): a domain moves from staging to production once;
//! back-off after a failure survives leader changes; each step is applied once.

pub mod check;
pub mod dns;
mod expiry;
pub mod import;
pub mod on_demand;
mod preflight;
pub(crate) mod refusal;
pub mod renewal;
pub mod retries;
mod staging;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::certs::{AccountKey, CertStep, Certificate, Environment, Issued, Order, Stage};
use crate::cluster::command::Command;
use crate::cluster::node::Node;
use crate::cluster::state::ClusterState;
use crate::id::{Domain, NodeName};
use crate::time::Timestamp;

use dns::ChallengeZone;
use on_demand::DemandRoutes;
use refusal::Refusal;

pub use check::{Leaf, check};
pub(crate) use expiry::import_warning;
pub use expiry::{Expiring, expiring, is_routed, warning};
pub(crate) use preflight::next_attempt_at;
pub use preflight::{
    PROBE_PATH, Probed, after_redirect, is_conclusive, is_redirect_to_https, no_dns_record,
    probe_answer, probe_token, prober, retry_after, verdict,
};
pub use renewal::{RenewalAdvice, renew_at, renewal};
pub use staging::StagingOutage;

/// The production directory of Let's Encrypt.
pub const PRODUCTION: &str = "https://acme-v02.api.letsencrypt.org/directory";
/// The staging directory of Let's Encrypt.
pub const STAGING: &str = "https://acme-staging-v02.api.letsencrypt.org/directory";
/// The path prefix from which a CA fetches challenge responses (RFC 8555, section 8.3).
pub const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";

/// Interval at which a pending order is polled.
pub const ORDER_RETRY_AFTER: Duration = Duration::from_secs(5);

/// Maximum number of domains processed concurrently.
const MAX_ORDERS: usize = 8;
/// Maximum time for a live node to start serving a challenge.
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// Maximum time for the CA to complete an order.
const ORDER_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// The ACME settings from the leader's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertSettings {
    /// If false, no ACME requests are made.
    pub enabled: bool,
    /// The directory that issues the certificates served to clients.
    pub production: String,
    /// The directory to try before production, if any.
    pub staging: Option<String>,
    /// The contact address for deployments that do not specify one.
    pub email: Option<String>,
}

impl CertSettings {
    /// Creates the settings from the daemon's configuration. An empty `ca` selects Let's Encrypt,
    /// the only CA with a staging directory.
    pub fn new(enabled: bool, ca: &str, email: &str, skip_staging: bool) -> Self {
        let production = if ca.is_empty() { PRODUCTION } else { ca };
        let staged = production == PRODUCTION && !skip_staging;
        Self {
            enabled,
            production: production.to_owned(),
            staging: staged.then(|| STAGING.to_owned()),
            email: Some(email.to_owned()).filter(|email| !email.is_empty()),
        }
    }
}

/// An action for the leader. `after` is the certificate's step count when the action was planned.
#[derive(Clone, Debug, PartialEq)]
pub enum CertAction {
    /// Register an account. Orders that need it wait until it exists.
    Register {
        domain: Domain,
        after: u64,
        environment: Environment,
        account: AccountKey,
    },
    /// Place an order. If `preflight` is set, first check that the domain resolves to this cluster.
    Order {
        domain: Domain,
        after: u64,
        environment: Environment,
        account: AccountKey,
        preflight: bool,
    },
    /// Notify the CA that the nodes serve the challenge, and fetch the certificate.
    Complete {
        domain: Domain,
        after: u64,
        order: Order,
    },
    /// Ask the CA when to renew.
    AskRenewal {
        domain: Domain,
        after: u64,
        issued: Arc<Issued>,
    },
    /// Commit a state change without contacting the CA.
    Commit(Command),
}

impl CertAction {
    /// Returns the domain that the action applies to.
    pub fn domain(&self) -> Option<&Domain> {
        match self {
            Self::Register { domain, .. }
            | Self::Order { domain, .. }
            | Self::Complete { domain, .. }
            | Self::AskRenewal { domain, .. } => Some(domain),
            Self::Commit(_) => None,
        }
    }
}

/// Returns the actions to start now for a leader without DNS providers.
pub fn plan(
    state: &ClusterState,
    settings: &CertSettings,
    busy: &BTreeSet<Domain>,
    now: Timestamp,
) -> Vec<CertAction> {
    plan_with_zones(state, settings, &[], busy, now)
}

/// Returns the actions to start now. `busy` lists the domains with an action in progress.
pub fn plan_with_zones(
    state: &ClusterState,
    settings: &CertSettings,
    zones: &[ChallengeZone],
    busy: &BTreeSet<Domain>,
    now: Timestamp,
) -> Vec<CertAction> {
    if state.is_drill() {
        return Vec::new();
    }

    let mut room = MAX_ORDERS.saturating_sub(busy.len());
    let mut actions = Vec::new();
    let mut registering: BTreeSet<AccountKey> = busy
        .iter()
        .filter_map(|domain| state.certs.get(domain))
        .map(|certificate| account(state, settings, certificate).1)
        .collect();
    let demand = DemandRoutes::of(state);
    let mut records = records_in_use(state, &demand, busy);
    let idle = state.certs.values().filter(|c| !busy.contains(&c.domain));
    let due = idle.filter_map(|certificate| {
        let action = next(state, settings, zones, certificate, now);
        if demand.find(&certificate.domain).is_some() {
            Some((true, certificate, next_on_demand(certificate, action, now)?))
        } else {
            let action = action.filter(|it| is_expiry(it) || is_routed(state, certificate));
            Some((false, certificate, action?))
        }
    });
    let mut due: Vec<_> = due.collect();
    due.sort_by_key(|(is_on_demand, ..)| *is_on_demand);

    // The cluster's own domains go before those of its customers, and deployments take turns.
    let mut turns: BTreeMap<&str, usize> = BTreeMap::new();
    for certificate in busy.iter().filter_map(|domain| state.certs.get(domain)) {
        *turns.entry(certificate.deployment.as_str()).or_default() += 1;
    }
    let mut queue = Vec::new();
    for (is_on_demand, certificate, action) in due {
        let turn = turns.entry(certificate.deployment.as_str()).or_default();
        queue.push(((is_on_demand, *turn), action));
        *turn += 1;
    }
    queue.sort_by_key(|(position, _)| *position);

    for (_, action) in queue {
        let Some(action) = with_account(state, action, &mut registering) else {
            continue;
        };
        // A wildcard and its parent share a record, so they take turns.
        if let CertAction::Order { domain, .. } = &action
            && dns::zone_for(zones, domain).is_some()
            && !records.insert(dns::record_name(domain))
        {
            continue;
        }
        let commits = matches!(action, CertAction::Commit(_));
        if commits || room > 0 {
            room = room.saturating_sub(usize::from(!commits));
            actions.push(action);
        }
    }
    actions
}

/// Returns the next time after `now` at which the plan can change without a state change.
pub fn wake(state: &ClusterState, now: Timestamp) -> Option<Timestamp> {
    let imported = state.imported_certs.iter();
    let warnings = imported.map(|certificate| expiry::replace_at(&certificate.issued));
    let times = state.certs.values().flat_map(|certificate| {
        let order = certificate.order.as_ref();
        let served = certificate.served.as_ref();
        [
            next_attempt_at(state, certificate),
            order.map(|order| order.at + ACKNOWLEDGE_TIMEOUT),
            order.map(|order| order.at + ORDER_TIMEOUT),
            served.map(|served| renew_at(served, &certificate.renewal)),
            served.map(|served| served.not_after),
            expiry::overdue_at(certificate),
            certificate.renewal.ask_at,
        ]
    });
    times.flatten().chain(warnings).filter(|at| *at > now).min()
}

/// Returns the names of the TXT records that running actions and pending orders may use.
fn records_in_use(
    state: &ClusterState,
    demand: &DemandRoutes<'_>,
    busy: &BTreeSet<Domain>,
) -> BTreeSet<String> {
    let pending = (state.certs.values()).filter(|it| dns::pending_order(it).is_some());
    let pending = pending.filter(|it| is_routed(state, it) || demand.find(&it.domain).is_some());
    let domains = pending.map(|it| &it.domain).chain(busy);
    domains.map(dns::record_name).collect()
}

fn next(
    state: &ClusterState,
    settings: &CertSettings,
    zones: &[ChallengeZone],
    certificate: &Certificate,
    now: Timestamp,
) -> Option<CertAction> {
    if import::covering(state, &certificate.domain).is_some() {
        return None;
    }
    let served = certificate.served.as_ref();
    if served.is_some_and(|served| served.not_after <= now) {
        return Some(commit(certificate, CertStep::Expired));
    }
    match &certificate.order {
        _ if !settings.enabled => None,
        Some(_) if dns::propagated_at(zones, certificate).is_some_and(|at| at > now) => None,
        Some(order) => advance_order(state, certificate, order, now),
        None if is_new(certificate)
            && dns::awaits_addresses(state, zones, &certificate.domain, now) =>
        {
            None
        }
        None if is_due(state, settings, certificate, now) => {
            Some(order(state, settings, zones, certificate))
        }
        None => renewal_info_action(certificate, now),
    }
}

fn is_expiry(action: &CertAction) -> bool {
    matches!(
        action,
        CertAction::Commit(Command::Certificate {
            step: CertStep::Expired,
            ..
        })
    )
}

/// Adapts the next action to a certificate on demand.
fn next_on_demand(
    certificate: &Certificate,
    mut action: Option<CertAction>,
    now: Timestamp,
) -> Option<CertAction> {
    if on_demand::is_abandoned(certificate, now) {
        return Some(commit(certificate, CertStep::Abandoned));
    }
    if let Some(CertAction::Order { preflight, .. }) = &mut action {
        // A customer can leave or move the domain at any time, so renewals are checked too.
        *preflight = true;
        return action.filter(|_| !on_demand::is_resting(certificate, now));
    }
    action
}

/// Returns true if a new certificate should be ordered.
fn is_due(
    state: &ClusterState,
    settings: &CertSettings,
    certificate: &Certificate,
    now: Timestamp,
) -> bool {
    // The back-off of the staging CA does not delay an order that skips staging.
    let failure = certificate.failure.as_ref();
    let is_lifted = settings.staging.is_none()
        && failure.is_some_and(|failure| failure.environment == Environment::Staging);

    let held = !is_lifted && next_attempt_at(state, certificate).is_some_and(|at| at > now);
    let renewal = &certificate.renewal;
    let served = certificate.served.as_ref();
    let wanted = served.is_none_or(|served| renew_at(served, renewal) <= now);
    certificate.wanted_now || wanted && !held
}

fn renewal_info_action(certificate: &Certificate, now: Timestamp) -> Option<CertAction> {
    let asked = certificate.renewal.ask_at.is_some_and(|at| at > now);
    let served = certificate.served.as_ref().filter(|_| !asked)?;
    Some(CertAction::AskRenewal {
        domain: certificate.domain.clone(),
        after: certificate.steps,
        issued: Arc::clone(served),
    })
}

/// Returns the next action for a pending order.
fn advance_order(
    state: &ClusterState,
    certificate: &Certificate,
    order: &Order,
    now: Timestamp,
) -> Option<CertAction> {
    if now >= order.at + ORDER_TIMEOUT {
        let reason = format!(
            "the CA did not complete the order within {} min",
            minutes(ORDER_TIMEOUT)
        );
        return Some(commit(
            certificate,
            failed(Stage::Issue, order.environment, reason),
        ));
    }
    let missing = order.http_challenge().map(|_| unacknowledged(state, order));
    let missing = missing.unwrap_or_default();
    if missing.is_empty() {
        return Some(CertAction::Complete {
            domain: certificate.domain.clone(),
            after: certificate.steps,
            order: order.clone(),
        });
    }
    (now >= order.at + ACKNOWLEDGE_TIMEOUT).then(|| {
        let missing: Vec<&str> = missing.into_iter().map(NodeName::as_str).collect();
        let reason = format!("the challenge did not reach {}", missing.join(", "));
        commit(
            certificate,
            failed(Stage::Challenge, order.environment, reason),
        )
    })
}

fn order(
    state: &ClusterState,
    settings: &CertSettings,
    zones: &[ChallengeZone],
    certificate: &Certificate,
) -> CertAction {
    let (environment, account) = account(state, settings, certificate);
    if let Some(reason) = dns::obstacle(zones, &certificate.domain) {
        return commit(certificate, failed(Stage::Preflight, environment, reason));
    }
    CertAction::Order {
        domain: certificate.domain.clone(),
        after: certificate.steps,
        environment,
        account,
        preflight: is_new(certificate) && dns::zone_for(zones, &certificate.domain).is_none(),
    }
}

/// Returns true if no certificate has been issued yet, not even by staging.
fn is_new(certificate: &Certificate) -> bool {
    certificate.served.is_none() && !certificate.staged
}

/// Returns the environment and account for the next order.
fn account(
    state: &ClusterState,
    settings: &CertSettings,
    certificate: &Certificate,
) -> (Environment, AccountKey) {
    // A certificate on demand skips staging, because a client is waiting for it.
    let is_staged = |_: &&String| is_new(certificate) && is_routed(state, certificate);
    let staging = settings.staging.as_ref().filter(is_staged);
    let environment = staging.map_or(Environment::Prod, |_| Environment::Staging);
    let deployment = state.deployments.get(&certificate.deployment);
    let contact = deployment.and_then(|deployment| deployment.spec().acme_email.clone());
    let account = AccountKey {
        directory: staging.unwrap_or(&settings.production).clone(),
        contact: contact.or_else(|| settings.email.clone()),
    };
    (environment, account)
}

/// Replaces the first order that lacks an account with a registration, and defers the others.
fn with_account(
    state: &ClusterState,
    action: CertAction,
    registering: &mut BTreeSet<AccountKey>,
) -> Option<CertAction> {
    match action {
        CertAction::Order {
            domain,
            after,
            environment,
            account,
            ..
        } if !state.acme_accounts.contains_key(&account.to_string()) => registering
            .insert(account.clone())
            .then_some(CertAction::Register {
                domain,
                after,
                environment,
                account,
            }),
        action => Some(action),
    }
}

/// Returns the account to use after a CA with external account binding has refused to register
/// `wanted`: one of another contact at that CA. Google's key registers only one account.
pub fn substitute_account(
    state: &ClusterState,
    wanted: &AccountKey,
    refusal: &Refusal,
) -> Option<AccountKey> {
    if refusal.retry_at.is_some() || refusal.rate_limited {
        return None;
    }

    state
        .acme_accounts
        .iter()
        .filter_map(|(key, known)| Some((AccountKey::from_stored(key)?, known.created_at)))
        .filter(|(account, _)| account.directory == wanted.directory)
        .max_by_key(|(_, created_at)| *created_at)
        .map(|(account, _)| account)
}

/// Returns the live nodes that have not yet confirmed that they serve the order's challenge.
fn unacknowledged<'a>(state: &'a ClusterState, order: &Order) -> Vec<&'a NodeName> {
    let lacks = |node: &&Node| node.is_live() && node.published < order.index;
    let nodes = state.nodes.values().map(AsRef::as_ref);
    nodes.filter(lacks).map(|node| &node.name).collect()
}

/// Returns the log index that `node` must report as published before the CA is asked to validate
/// the pending challenges.
pub fn awaited_index(state: &ClusterState, node: &NodeName) -> Option<u64> {
    let published = state.nodes.get(node)?.published;
    let orders = state.certs.values().filter_map(|c| c.order.as_ref());
    let waiting =
        orders.filter(|order| order.http_challenge().is_some() && order.index > published);
    waiting.map(|order| order.index).max()
}

fn failed(stage: Stage, environment: Environment, reason: String) -> CertStep {
    CertStep::Failed {
        stage,
        environment,
        reason,
        rate_limited: false,
        retry_at: None,
    }
}

fn commit(certificate: &Certificate, step: CertStep) -> CertAction {
    CertAction::Commit(Command::Certificate {
        domain: certificate.domain.clone(),
        after: certificate.steps,
        step,
    })
}

fn minutes(time: Duration) -> u64 {
    time.as_secs() / 60
}
