use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use crate::v3::cluster::audit::{Event, EventType};
use crate::v3::cluster::backup::schedule::BackupStep;
use crate::v3::cluster::command::Command;
use crate::v3::cluster::event_kind::EventKind;
use crate::v3::cluster::state::ClusterState;
use crate::v3::id::Identity;

const REPEATED_WITHIN: Duration = Duration::from_secs(600);

const AUDIT_SHARE_DIVISOR: usize = 10;

pub(super) fn record(
    state: &mut ClusterState,
    identity: &Identity,
    kind: impl Into<EventKind>,
    payload: &[(&str, &dyn Display)],
) {
    let mut payload = payload
        .iter()
        .map(|(key, value)| ((*key).to_owned(), value.to_string()))
        .collect();
    let kind = kind.into().store(&mut payload);

    state.audit.push_back(Event {
        index: state.index,
        at: state.clock,
        kind,
        identity: identity.clone(),
        payload,
    });
    while state.audit.len() > state.audit_retention {
        state.audit.pop_front();
    }
}

pub(super) fn record_limited(
    state: &mut ClusterState,
    identity: &Identity,
    kind: EventKind,
    payload: &[(&str, &dyn Display)],
) {
    if let Some(position) = surplus_event(state)
        && state.enter_format_3()
    {
        state.audit.remove(position);
    }

    record(state, identity, kind, payload);
}

fn surplus_event(state: &ClusterState) -> Option<usize> {
    let mut by_token: BTreeMap<Identity, Vec<usize>> = BTreeMap::new();
    for (position, event) in state.audit.iter().enumerate() {
        if event.exact_kind().is_limited() {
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

pub(super) fn drop_repeated(state: &mut ClusterState, command: &Command) {
    if !matches!(command, Command::Exec { port: Some(_), .. }) {
        return;
    }
    let Some(newest) = state.audit.pop_back() else {
        return;
    };
    let recent = state.audit.iter().rev();
    let mut recent = recent.take_while(|event| newest.at.since(event.at) < REPEATED_WITHIN);
    let is_duplicate = |event: &Event| {
        (event.kind, &event.identity, &event.payload)
            == (newest.kind, &newest.identity, &newest.payload)
    };
    if newest.index != state.index || !recent.any(is_duplicate) {
        state.audit.push_back(newest);
    }
}

pub(super) fn record_command(state: &mut ClusterState, identity: &Identity, command: &Command) {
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
        Command::Backup | Command::BackupBegun => event(EventType::BackupTaken, &[]),
        Command::Backups(BackupStep::Set(plan)) => {
            let payload: &[(&str, &dyn Display)] =
                &[("destination", &plan.destination), ("keep", &plan.keep)];
            event(EventType::BackupScheduleSet, payload);
        }
        Command::Backups(BackupStep::End) => event(EventType::BackupScheduleRemove, &[]),
        Command::Backups(BackupStep::Done {
            node,
            outcome: Ok(saved),
            ..
        }) => event(
            EventType::BackupTaken,
            &[("node", node), ("file", &saved.name)],
        ),
        Command::ImagePush { image, id } => {
            event(EventType::ImagePush, &[("image", image), ("id", id)]);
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
