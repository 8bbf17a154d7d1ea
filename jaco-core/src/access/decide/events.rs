//! Appends events to the audit log.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use crate::cluster::audit::{Event, EventType};
use crate::cluster::command::Command;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity};
use crate::manifest::values::image_reference::built_for;

/// Window in which repeated connections to a forwarded port share one audit event.
const REPEATED_WITHIN: Duration = Duration::from_secs(600);

/// The events that any token can cause fill at most one in this many entries of the audit log.
const AUDIT_SHARE_DIVISOR: usize = 10;

/// Appends an event for the entry being applied, and drops events beyond the retention limit.
pub(crate) fn record(
    state: &mut ClusterState,
    identity: &Identity,
    kind: EventType,
    payload: &[(&str, &dyn Display)],
) {
    let mut event = Event {
        index: state.index,
        at: state.clock,
        kind,
        identity: identity.clone(),
        payload: payload
            .iter()
            .map(|(key, value)| ((*key).to_owned(), value.to_string()))
            .collect(),
    };

    // The routes of the exposed API are a deployment, but users do not see them as one.
    if event.deployment() == Some(DeploymentName::of_api()) {
        event.payload.remove("deployment");
        event.kind = match kind {
            EventType::Apply => EventType::ApiRoutesSet,
            EventType::Delete => EventType::ApiRoutesRemove,
            other => other,
        };
    }
    state.audit.push(event, state.audit_retention);
}

/// Appends an event that even a `read` token can cause, and that must not push out other events.
pub(super) fn record_limited(
    state: &mut ClusterState,
    identity: &Identity,
    kind: EventType,
    payload: &[(&str, &dyn Display)],
) {
    if let Some(position) = surplus_event(state) {
        state.audit.remove(position);
    }

    record(state, identity, kind, payload);
}

/// Returns the position of the event to drop if such events have filled their share of the audit
/// log: the oldest of the token that has the most.
fn surplus_event(state: &ClusterState) -> Option<usize> {
    let mut by_token: BTreeMap<Identity, Vec<usize>> = BTreeMap::new();
    for (position, event) in state.audit.iter().enumerate() {
        if event.kind.is_limited() {
            by_token
                .entry(event.identity.origin())
                .or_default()
                .push(position);
        }
    }

    let count: usize = by_token.values().map(Vec::len).sum();
    if count < state.audit_retention / AUDIT_SHARE_DIVISOR {
        return None;
    }
    by_token
        .into_values()
        .max_by_key(Vec::len)?
        .first()
        .copied()
}

/// Drops the event of a forwarded connection if an identical one was recorded recently.
pub(crate) fn drop_repeated(state: &mut ClusterState, command: &Command) {
    if !matches!(command, Command::Exec { port: Some(_), .. }) {
        return;
    }
    let Some(newest) = state.audit.last() else {
        return;
    };
    let recent = state.audit.iter().rev().skip(1);
    let mut recent = recent.take_while(|event| newest.at.since(event.at) < REPEATED_WITHIN);
    let is_duplicate = |event: &Event| {
        (event.kind, &event.identity, &event.payload)
            == (newest.kind, &newest.identity, &newest.payload)
    };
    let is_repeated = newest.index == state.index && recent.any(is_duplicate);
    drop(recent);

    if is_repeated {
        let last = state.audit.iter().len() - 1;
        state.audit.remove(last);
    }
}

/// Appends the audit event for commands that do not record their own.
pub(crate) fn record_command(state: &mut ClusterState, identity: &Identity, command: &Command) {
    let mut event = |kind, payload: &[(&str, &dyn Display)]| record(state, identity, kind, payload);
    match command {
        Command::JoinTokenIssue {
            node, sans, ttl, ..
        } => {
            let node = node.as_ref().map_or("any", |node| node.as_str());
            let (sans, seconds) = (sans.join(", "), ttl.as_secs());
            event(
                EventType::JoinTokenIssue,
                &[("node", &node), ("sans", &sans), ("ttl_seconds", &seconds)],
            );
        }
        Command::NodeDrain { node, drain } => {
            event(EventType::NodeDrain, &[("node", node), ("drain", drain)]);
        }
        Command::CertificateRenew { domain } => {
            event(EventType::CertRenewRequested, &[("domain", domain)]);
        }
        Command::RegistryLogin {
            registry, username, ..
        } => {
            let payload: &[(&str, &dyn Display)] =
                &[("registry", registry), ("username", username)];
            event(EventType::RegistryCredentialUpsert, payload);
        }
        Command::RegistryLogout { registry } => {
            let payload: &[(&str, &dyn Display)] = &[("registry", registry)];
            event(EventType::RegistryCredentialRemove, payload);
        }
        Command::ReceiverSet { name, kind, .. } => {
            let kind = kind.as_str();
            let payload: &[(&str, &dyn Display)] = &[("name", name), ("kind", &kind)];
            event(EventType::NotifyReceiverSet, payload);
        }
        Command::ReceiverRemove { name } => {
            event(EventType::NotifyReceiverRemove, &[("name", name)]);
        }
        // Audit a backup when it starts, since even a partial download exposes data.
        Command::BackupBegun => event(EventType::BackupTaken, &[]),
        Command::ImagePush { image, id } => {
            let owner = built_for(image);
            let mut payload: Vec<(&str, &dyn Display)> = vec![("image", image), ("id", id)];
            payload.extend(
                owner
                    .iter()
                    .map(|name| ("deployment", name as &dyn Display)),
            );
            event(EventType::ImagePush, &payload);
        }
        Command::ImagePrune => event(EventType::ImagePrune, &[]),
        Command::ShowSecrets { deployment } => {
            event(EventType::SecretsShown, &[("deployment", deployment)]);
        }
        Command::Exec {
            deployment,
            replica,
            port: None,
        } => {
            let payload: &[(&str, &dyn Display)] =
                &[("deployment", deployment), ("replica", replica)];
            event(EventType::Exec, payload);
        }
        Command::Exec {
            deployment,
            replica,
            port: Some(port),
        } => {
            let payload: &[(&str, &dyn Display)] = &[
                ("deployment", deployment),
                ("replica", replica),
                ("port", port),
            ];
            event(EventType::Exec, payload);
        }
        Command::LoginFailed {
            node,
            address,
            count,
        } => {
            let many = || "many".to_owned();
            let address = address.map_or_else(many, |address| address.to_string());
            event(
                EventType::LoginFailed,
                &[("node", node), ("address", &address), ("count", count)],
            );
        }
        _ => {}
    }
}

/// Failed logins can fill at most one in this many entries of the audit log.
const LOGIN_SHARE_DIVISOR: usize = 10;
/// The time between two `login_failed` events once that share is used up.
const LOGIN_INTERVAL_BEYOND_SHARE: Duration = Duration::from_secs(86_400);

/// Keeps unauthenticated clients from pushing other events out of the audit log.
pub(crate) fn check_login_share(state: &ClusterState) -> Result<(), Error> {
    let logins = || {
        state
            .audit
            .iter()
            .filter(|event| event.kind == EventType::LoginFailed)
    };
    let age = logins()
        .next_back()
        .map(|newest| state.clock.since(newest.at));
    if age.is_none_or(|age| age >= LOGIN_INTERVAL_BEYOND_SHARE)
        || logins().count() < state.audit_retention / LOGIN_SHARE_DIVISOR
    {
        return Ok(());
    }
    let message = "failed logins have used up their share of the audit log";
    Err(Error::new(ErrorCode::ValidationFailed, message))
}
