//! Applies certificate commands and keeps the set of certificates in sync with the routes.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use crate::access::decide::events::record;
use crate::cluster::audit::EventType;
use crate::cluster::certs::{
    Account, AccountKey, CertFailure, CertStep, Certificate, Environment, ImportedCertificate,
    Issued, Order, Renewal, backoff,
};
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Domain, Identity};
use crate::ingress::certs::import::covering;
use crate::ingress::certs::on_demand::{self, DemandRoutes};
use crate::shell::Suggestion;

/// Updates the certificates of a deployment to match its routes.
///
/// A valid certificate is kept until it expires even if its route is removed, so a rollback needs
/// no new order. Deleting the deployment removes all of its certificates.
pub(crate) fn sync(state: &mut ClusterState, name: &DeploymentName) {
    let deployment = state.deployments.get(name).filter(|d| !d.deleting);
    let routes = deployment.map(|deployment| Arc::clone(deployment.spec()));
    let routes = routes.iter().flat_map(|spec| spec.routes.iter());
    let routed: BTreeSet<Domain> = routes
        .filter(|route| route.needs_certificate())
        .map(|route| route.domain.clone())
        .collect();
    let exists = state.deployments.get(name).is_some_and(|d| !d.deleting);
    let now = state.clock;
    let demand = DemandRoutes::of(state);
    let keeps = |certificate: &Certificate| {
        let valid = |served: &Arc<Issued>| served.not_after > now;
        certificate.deployment != *name
            || routed.contains(&certificate.domain)
            || exists && demand.find(&certificate.domain).is_some()
            || exists && certificate.served.as_ref().is_some_and(valid)
    };
    let dropped: Vec<Domain> = state
        .certs
        .values()
        .filter(|certificate| !keeps(certificate))
        .map(|certificate| certificate.domain.clone())
        .collect();
    for domain in dropped {
        state.certs.remove(&domain);
    }
    for domain in routed {
        match state.certs.get_mut(&domain) {
            Some(known) if known.deployment == *name => {}
            Some(known) => Arc::make_mut(known).deployment = name.clone(),
            None => {
                let wanted = Certificate::wanted(domain.clone(), name.clone());
                state.certs.insert(domain, Arc::new(wanted));
            }
        }
    }
}

/// Adds the record for a certificate on demand, unless it exists.
pub(crate) fn demand(state: &mut ClusterState, host: &Domain) -> Applied {
    if !state.certs.contains_key(host) {
        let route = on_demand::admit(state, host);
        let route = route.map_err(|it| Error::new(ErrorCode::ValidationFailed, it.to_string()))?;
        let wanted = Certificate::wanted(host.clone(), route.deployment.name.clone());
        state.certs.insert(host.clone(), Arc::new(wanted));
    }
    Ok(Outcome::Done)
}

/// Applies a step that was planned at step count `after`. A stale step is ignored.
pub(crate) fn step(
    state: &mut ClusterState,
    domain: &Domain,
    after: u64,
    step: &CertStep,
) -> Applied {
    let Some(certificate) = state.certs.get(domain).filter(|c| c.steps == after) else {
        return Ok(Outcome::Done);
    };
    let mut certificate = Arc::clone(certificate);
    let changed = Arc::make_mut(&mut certificate);
    changed.steps += 1;
    match step {
        CertStep::Ordered {
            environment,
            account,
            url,
            key_sealed,
            challenge,
        } => {
            changed.order = Some(Order {
                environment: *environment,
                account: account.clone(),
                url: url.clone(),
                key_sealed: key_sealed.clone(),
                challenge: challenge.clone(),
                index: state.index,
                at: state.clock,
            });
        }
        CertStep::Issued { .. } => issued(state, changed, step),
        CertStep::Failed { .. } => failed(state, changed, step),
        CertStep::Renewal(renewal) => changed.renewal = *renewal,
        CertStep::Expired => {
            changed.expired = changed.served.take();
            let payload: &[(&str, &dyn Display)] =
                &[("domain", domain), ("reason", &"the certificate expired")];
            audit(state, EventType::CertificateFailed, payload);
        }
        CertStep::Abandoned => {
            state.certs.remove(domain);
            return Ok(Outcome::Done);
        }
    }
    state.certs.insert(domain.clone(), certificate);
    Ok(Outcome::Done)
}

fn issued(state: &mut ClusterState, certificate: &mut Certificate, step: &CertStep) {
    let CertStep::Issued {
        chain,
        serial,
        not_before,
        not_after,
    } = step
    else {
        return;
    };
    let Some(order) = certificate.order.take() else {
        return;
    };
    certificate.failure = None;
    let environment = order.environment;
    let mut event = EventType::CertificateIssued;
    if environment == Environment::Staging {
        certificate.staged = true;
    } else {
        certificate.wanted_now = false;
        certificate.renewal = Renewal::default();
        let issued = Issued {
            chain: chain.clone(),
            key_sealed: order.key_sealed,
            serial: serial.clone(),
            not_before: *not_before,
            not_after: *not_after,
            account: order.account,
        };
        let expired = certificate.expired.take();
        let valid = certificate.served.replace(Arc::new(issued));
        if valid.or(expired).is_some() {
            certificate.renewed_at = Some(state.clock);
            event = EventType::CertificateRenewed;
        }
    }
    let payload: &[(&str, &dyn Display)] = &[
        ("domain", &certificate.domain),
        ("env", &environment),
        ("serial", serial),
        ("not_after", not_after),
    ];
    audit(state, event, payload);
}

fn failed(state: &mut ClusterState, certificate: &mut Certificate, step: &CertStep) {
    let CertStep::Failed {
        stage,
        environment,
        reason,
        rate_limited,
        retry_at,
    } = step
    else {
        return;
    };
    certificate.order = None;
    certificate.wanted_now = false;
    let before = certificate.failure.take();
    let attempts = before.map_or(0, |failure| failure.attempts) + 1;
    let now = state.clock;
    let next_attempt_at = (now + backoff(attempts)).max(retry_at.unwrap_or_default());
    let payload: &[(&str, &dyn Display)] = &[
        ("domain", &certificate.domain),
        ("env", environment),
        ("stage", stage),
        ("attempt", &attempts),
        ("rate_limited", rate_limited),
        ("next_attempt_at", &next_attempt_at),
        ("reason", reason),
    ];
    audit(state, EventType::CertificateFailed, payload);
    certificate.failure = Some(CertFailure {
        stage: *stage,
        environment: *environment,
        reason: reason.clone(),
        rate_limited: *rate_limited,
        attempts,
        at: now,
        next_attempt_at,
    });
}

/// Requests a new certificate immediately, bypassing any back-off.
pub(crate) fn renew(state: &mut ClusterState, domain: &Domain) -> Applied {
    if let Some((name, _)) = covering(state, domain) {
        let message = format!(
            "{domain} uses an imported certificate; replace it with `jaco cert import`, or return \
             to ACME with {remove}",
            remove = Suggestion::new("jaco cert remove").arg(name)
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "domain"));
    }
    let Some(certificate) = state.certs.get_mut(domain) else {
        let message = format!("no deployment routes the domain \"{domain}\" over TLS");
        return Err(Error::new(ErrorCode::RouteNotFound, message).with("domain", domain));
    };
    Arc::make_mut(certificate).wanted_now = true;
    Ok(Outcome::Done)
}

/// Stores an imported certificate, which takes its names over from earlier imports, and abandons
/// the orders that it makes unnecessary.
pub(crate) fn import(
    state: &mut ClusterState,
    identity: &Identity,
    imported: &ImportedCertificate,
) -> Applied {
    state.retain_imported(|name| !imported.names.contains(name));
    state.imported_certs.push_back(imported.clone());
    let domains = state
        .certs
        .keys()
        .filter(|it| covering(state, it).is_some());
    for domain in domains.cloned().collect::<Vec<_>>() {
        let certificate = Arc::make_mut(&mut state.certs[&domain]);
        certificate.steps += 1;
        certificate.order = None;
        certificate.failure = None;
        certificate.wanted_now = false;
    }
    audit_imported(state, identity, EventType::CertificateImported, imported);
    Ok(Outcome::Done)
}

/// Removes the imported certificate that has this name, together with its other names, or else the
/// certificate on demand.
pub(crate) fn remove(state: &mut ClusterState, identity: &Identity, name: &Domain) -> Applied {
    let is_on_demand = DemandRoutes::of(state).find(name).is_some();
    if is_on_demand && covering(state, name).is_none() && state.certs.remove(name).is_some() {
        record(
            state,
            identity,
            EventType::CertificateRemoved,
            &[("names", name)],
        );
        return Ok(Outcome::Done);
    }
    let removed = match covering(state, name) {
        Some((found, certificate)) if found == name => Ok(certificate.clone()),
        Some((wildcard, _)) => Err(format!(
            "{name} uses the certificate for {wildcard}; run {remove}",
            remove = Suggestion::new("jaco cert remove").arg(wildcard)
        )),
        None => Err(format!(
            "no imported certificate or certificate on demand has the name \"{name}\"; see `jaco \
             cert list`"
        )),
    };
    let removed = removed.map_err(|reason| {
        Error::new(ErrorCode::ValidationFailed, reason).with("field", "domain")
    })?;
    state.retain_imported(|name| !removed.names.contains(name));
    audit_imported(state, identity, EventType::CertificateRemoved, &removed);
    Ok(Outcome::Done)
}

fn audit_imported(
    state: &mut ClusterState,
    identity: &Identity,
    event: EventType,
    certificate: &ImportedCertificate,
) {
    let names: Vec<&str> = certificate.names.iter().map(Domain::as_str).collect();
    let payload: &[(&str, &dyn Display)] = &[
        ("names", &names.join(", ")),
        ("serial", &certificate.issued.serial),
        ("not_after", &certificate.issued.not_after),
    ];
    record(state, identity, event, payload);
}

/// Reissues every certificate with new keys and new ACME accounts, because the current ones may be
/// compromised.
pub(crate) fn reissue_all(state: &mut ClusterState) {
    state.acme_accounts.clear();
    let certs = std::mem::take(&mut state.certs);
    let reset = |(domain, mut certificate): (Domain, Arc<Certificate>)| {
        let changed = Arc::make_mut(&mut certificate);
        changed.steps += 1;
        changed.order = None;
        changed.wanted_now = changed.served.is_some();
        (domain, certificate)
    };
    state.certs = certs.into_iter().map(reset).collect();
}

/// Stores an ACME account unless one exists. A previous leader may have registered one too, and
/// pending orders belong to the account that placed them.
pub(crate) fn account(
    state: &mut ClusterState,
    account: &AccountKey,
    credentials_sealed: &str,
) -> Applied {
    let made = Account {
        credentials_sealed: credentials_sealed.to_owned(),
        created_at: state.clock,
    };
    state
        .acme_accounts
        .entry(account.to_string())
        .or_insert(made);
    Ok(Outcome::Done)
}

pub(crate) fn account_gone(
    state: &mut ClusterState,
    account: &AccountKey,
    credentials_sealed: &str,
) -> Applied {
    let key = account.to_string();
    let known = state.acme_accounts.get(&key);
    if known.is_some_and(|known| known.credentials_sealed == credentials_sealed) {
        state.acme_accounts.remove(&key);
    }
    Ok(Outcome::Done)
}

fn audit(state: &mut ClusterState, event: EventType, payload: &[(&str, &dyn Display)]) {
    record(state, &Identity::new("system"), event, payload);
}
