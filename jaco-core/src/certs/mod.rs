//! Decides the next steps for certificates (spec 08, Certificates).
//!
//! Everything relevant is in the state: which order is in progress, what failed and when the next
//! attempt may start. So a new leader continues where the last one stopped.
//!
//! Invariants (`tests/certs/course.rs`): a domain moves from staging to production once; after
//! failures nothing is tried before its time, whoever leads; each change happens once.

mod check;
mod expiry;
mod preflight;
mod renewal;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::certs::{AccountKey, CertStep, Certificate, Environment, Issued, Order, Stage};
use crate::cluster::command::Command;
use crate::cluster::node::Node;
use crate::cluster::state::ClusterState;
use crate::id::{Domain, NodeName};
use crate::time::Timestamp;

pub use check::{Leaf, check};
pub use expiry::{Expiring, expiring, is_routed, warning};
pub use preflight::{
    PROBE_PATH, Probed, is_conclusive, nowhere, probe_answer, probe_token, prober, retry_after,
    verdict,
};
pub use renewal::{RenewalAdvice, renew_at, renewal};

/// Let's Encrypt, for visitors.
pub const PRODUCTION: &str = "https://acme-v02.api.letsencrypt.org/directory";
/// Let's Encrypt, for trying.
pub const STAGING: &str = "https://acme-staging-v02.api.letsencrypt.org/directory";
/// Below this path a CA asks for the answer to a challenge (RFC 8555, 8.3).
pub const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";

/// A CA that has not decided on an order is asked again after this.
pub const ORDER_RETRY_AFTER: Duration = Duration::from_secs(5);

/// Domains that are worked on at once.
const MAX_ORDERS: usize = 8;
/// How long a live node may take to serve a challenge.
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// How long a CA may take over one order.
const ORDER_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// What the leader's configuration says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertSettings {
    /// False: no ACME traffic at all.
    pub enabled: bool,
    /// Directory whose certificates visitors get.
    pub production: String,
    /// Directory that is tried first; absent when none is.
    pub staging: Option<String>,
    /// Contact of deployments that name none.
    pub email: Option<String>,
}

/// The former name of [`CertSettings`].
pub use CertSettings as Settings;

impl CertSettings {
    /// From the configuration (spec 11): an empty `ca` is Let's Encrypt, and only that has a
    /// staging directory.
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

/// What the leader does next. Each names the steps it was decided on.
#[derive(Clone, Debug, PartialEq)]
pub enum CertAction {
    /// Have an account made; orders that need it wait.
    Register {
        domain: Domain,
        after: u64,
        environment: Environment,
        account: AccountKey,
    },
    /// Look whether the domain leads here if `preflight`, then place an order.
    Order {
        domain: Domain,
        after: u64,
        environment: Environment,
        account: AccountKey,
        preflight: bool,
    },
    /// Tell the CA that the nodes are ready, and take what it issues.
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
    /// Nothing but a change of the state.
    Commit(Command),
}

/// The former name of [`CertAction`].
pub use CertAction as Action;

impl CertAction {
    /// Whom it is about.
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

/// What to do now; `busy` are the domains that something is being done for.
pub fn plan(
    state: &ClusterState,
    settings: &CertSettings,
    busy: &BTreeSet<Domain>,
    now: Timestamp,
) -> Vec<CertAction> {
    let mut room = MAX_ORDERS.saturating_sub(busy.len());
    let mut actions = Vec::new();
    let mut registering: BTreeSet<AccountKey> = busy
        .iter()
        .filter_map(|domain| state.certs.get(domain))
        .map(|certificate| account(state, settings, certificate).1)
        .collect();
    let idle = state.certs.values().filter(|c| !busy.contains(&c.domain));
    for certificate in idle {
        let Some(action) = next(state, settings, certificate, now) else {
            continue;
        };
        let Some(action) = with_account(state, action, &mut registering) else {
            continue;
        };
        let commits = matches!(action, CertAction::Commit(_));
        if commits || room > 0 {
            room = room.saturating_sub(usize::from(!commits));
            actions.push(action);
        }
    }
    actions
}

/// The next moment after `now` at which the plan may differ although nothing happens.
pub fn wake(state: &ClusterState, now: Timestamp) -> Option<Timestamp> {
    let times = state.certs.values().flat_map(|certificate| {
        let order = certificate.order.as_ref();
        let served = certificate.served.as_ref();
        [
            certificate.failure.as_ref().map(|f| f.next_attempt_at),
            order.map(|order| order.at + ACKNOWLEDGE_TIMEOUT),
            order.map(|order| order.at + ORDER_TIMEOUT),
            served.map(|served| renew_at(served, &certificate.renewal)),
            served.map(|served| served.not_after),
            expiry::overdue_at(certificate),
            certificate.renewal.ask_at,
        ]
    });
    times.flatten().filter(|at| *at > now).min()
}

fn next(
    state: &ClusterState,
    settings: &CertSettings,
    certificate: &Certificate,
    now: Timestamp,
) -> Option<CertAction> {
    let served = certificate.served.as_ref();
    if served.is_some_and(|served| served.not_after <= now) {
        return Some(commit(certificate, CertStep::Expired));
    }
    let action = match &certificate.order {
        _ if !settings.enabled => None,
        Some(order) => go_on(state, certificate, order, now),
        None if is_due(certificate, now) => Some(order(state, settings, certificate)),
        None => ask_renewal(certificate, now),
    };
    action.filter(|_| is_routed(state, certificate))
}

/// True when a new certificate is to be ordered.
fn is_due(certificate: &Certificate, now: Timestamp) -> bool {
    let held = certificate.failure.as_ref();
    let held = held.is_some_and(|failure| failure.next_attempt_at > now);
    let renewal = &certificate.renewal;
    let served = certificate.served.as_ref();
    let wanted = served.is_none_or(|served| renew_at(served, renewal) <= now);
    certificate.wanted_now || wanted && !held
}

fn ask_renewal(certificate: &Certificate, now: Timestamp) -> Option<CertAction> {
    let asked = certificate.renewal.ask_at.is_some_and(|at| at > now);
    let served = certificate.served.as_ref().filter(|_| !asked)?;
    Some(CertAction::AskRenewal {
        domain: certificate.domain.clone(),
        after: certificate.steps,
        issued: Arc::clone(served),
    })
}

/// What an order that the CA has waits for.
fn go_on(
    state: &ClusterState,
    certificate: &Certificate,
    order: &Order,
    now: Timestamp,
) -> Option<CertAction> {
    if now >= order.at + ORDER_TIMEOUT {
        let reason = format!(
            "the CA did not finish the order in {} min",
            minutes(ORDER_TIMEOUT)
        );
        return Some(commit(certificate, failed(Stage::Issue, order, reason)));
    }
    let missing = order
        .challenge
        .as_ref()
        .map(|_| unacknowledged(state, order));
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
        commit(certificate, failed(Stage::Challenge, order, reason))
    })
}

fn order(state: &ClusterState, settings: &CertSettings, certificate: &Certificate) -> CertAction {
    let (environment, account) = account(state, settings, certificate);
    CertAction::Order {
        domain: certificate.domain.clone(),
        after: certificate.steps,
        environment,
        account,
        preflight: is_new(certificate),
    }
}

/// True before a CA has issued anything.
fn is_new(certificate: &Certificate) -> bool {
    certificate.served.is_none() && !certificate.staged
}

/// Where the next certificate is ordered, and by whom.
fn account(
    state: &ClusterState,
    settings: &CertSettings,
    certificate: &Certificate,
) -> (Environment, AccountKey) {
    let staging = settings.staging.as_ref().filter(|_| is_new(certificate));
    let environment = staging.map_or(Environment::Prod, |_| Environment::Staging);
    let deployment = state.deployments.get(&certificate.deployment);
    let contact = deployment.and_then(|deployment| deployment.spec().acme_email.clone());
    let account = AccountKey {
        directory: staging.unwrap_or(&settings.production).clone(),
        contact: contact.or_else(|| settings.email.clone()),
    };
    (environment, account)
}

/// Puts the making of an account before the first order that needs it; the others wait.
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

/// The live nodes that have not yet said that they answer an order's challenge.
fn unacknowledged<'a>(state: &'a ClusterState, order: &Order) -> Vec<&'a NodeName> {
    let lacks = |node: &&Node| node.is_live() && node.published < order.index;
    let nodes = state.nodes.values().map(AsRef::as_ref);
    nodes.filter(lacks).map(|node| &node.name).collect()
}

/// The index that a node has yet to tell the cluster it has published, because a CA is to be
/// told that every node answers.
pub fn awaited_index(state: &ClusterState, node: &NodeName) -> Option<u64> {
    let published = state.nodes.get(node)?.published;
    let orders = state.certs.values().filter_map(|c| c.order.as_ref());
    let waiting = orders.filter(|order| order.challenge.is_some() && order.index > published);
    waiting.map(|order| order.index).max()
}

fn failed(stage: Stage, order: &Order, reason: String) -> CertStep {
    CertStep::Failed {
        stage,
        environment: order.environment,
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
