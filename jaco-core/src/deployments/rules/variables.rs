//! Keeps the variables of `jaco env` from giving a token access that it lacks.
//!
//! A variable can choose a path, an image or a command, and the next apply uses it with the rights
//! of another caller or of a git source.
//!
//! Invariant (`tests/access/variable_rights.rs`): variables get only the host access that all their
//! authors have. While a deployment has such access, a change requires it. An apply or a source
//! with such access checks the authors of all earlier changes, since each keeps the other values.

use std::collections::{BTreeMap, BTreeSet};

use super::{images, reach};
use crate::access::host_rights::missing_right;
use crate::access::{Rights, Role, TokenScope, host_rights as host};
use crate::cluster::audit::EventType;
use crate::cluster::files::{self, FileVersion};
use crate::cluster::sources::GitSource;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity, IdentityKind};
use crate::manifest::Bundle;
use crate::manifest::host_access::Granted;
use crate::manifest::spec::DeploymentSpec;
use crate::manifest::variable_sources::reads_cluster;
use crate::time::Timestamp;

/// Checks a change of the variables of `owner`.
pub(super) fn check_change(
    state: &ClusterState,
    rights: &Rights,
    owner: &DeploymentName,
) -> Result<(), Error> {
    if rights.has(Role::Deploy, Some(owner))
        && let Some(right) = missing_right(rights, current_access(state, owner))
    {
        let message = format!(
            "\"{owner}\" or its source has access to the host, which its variables can control; \
             change them with a token that was issued with --allow-{right}"
        );
        return Err(Error::new(ErrorCode::PermissionDenied, message).with("right", right));
    }

    Ok(())
}

/// Checks the authors of the variables that a new source would read.
pub(super) fn check_source(
    state: &ClusterState,
    name: &DeploymentName,
    source: &GitSource,
) -> Result<(), Error> {
    let access = Granted {
        host: source.allow_host,
        privileged: false,
    };

    match state.variables.get(name) {
        Some(stored) => check_authors(state, name, stored, access),
        None => Ok(()),
    }
}

/// Checks the authors of the variables that an apply has read.
pub(super) fn check_apply(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
) -> Result<(), Error> {
    let Some(stored) = state.variables.get(&spec.name) else {
        return Ok(());
    };

    check_authors(state, &spec.name, stored, access_of(state, bundle, spec))?;
    if reads_cluster(&bundle.jaco) {
        check_chosen_names(state, bundle, spec, stored)?;
    }
    Ok(())
}

/// Rejects an image, a cluster file or a shared network that a limited token has named through a
/// variable, and could not have added itself.
fn check_chosen_names(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
    stored: &FileVersion,
) -> Result<(), Error> {
    let values = &bundle.facts.secret_values;
    let is_chosen = |name: &str| {
        values
            .iter()
            .any(|value| !value.is_empty() && name.contains(value))
    };

    for rights in limited_authors(state, &spec.name, stored) {
        let mut names = images::refused(state, spec, &rights);
        names.extend(new_grants(state, spec));

        if let Some(chosen) = names.iter().find(|name| is_chosen(name)) {
            let name = &spec.name;
            let message = format!(
                "a variable of \"{name}\" selects \"{chosen:.200}\", and its author may lack the \
                 right to that; review the variables with `jaco env list {name} --show-secrets`, \
                 remove all, and set them again with a token for all deployments"
            );
            return Err(Error::new(ErrorCode::PermissionDenied, message)
                .with("right", "deploy, all deployments"));
        }
    }
    Ok(())
}

/// Returns the distinct rights of the limited tokens that have changed the variables. An author
/// who is no longer known counts as limited to this deployment.
fn limited_authors(
    state: &ClusterState,
    name: &DeploymentName,
    stored: &FileVersion,
) -> Vec<Rights> {
    let narrowest = || Some(BTreeSet::from([TokenScope::Deployment(name.clone())]));
    let changes = changes(state, name, stored);

    let mut scopes = BTreeSet::new();
    if changes.len() as u64 != stored.version {
        scopes.extend(narrowest());
    }
    for (author, at) in changes.into_values() {
        let rights = rights_at(state, author, at);
        scopes.extend(rights.map_or_else(narrowest, |rights| rights.deployments));
    }

    scopes
        .into_iter()
        .map(|scope| Rights {
            deployments: Some(scope),
            ..Rights::default()
        })
        .collect()
}

/// Returns the names of the cluster files and shared networks that are new to the deployment.
fn new_grants(state: &ClusterState, spec: &DeploymentSpec) -> Vec<String> {
    let grants = |spec: &DeploymentSpec| -> BTreeSet<(&'static str, String)> {
        let networks = spec.networks.keys().filter(|network| network.is_shared());

        files::mounted(spec)
            .map(|(kind, name)| (files::kind_name(kind), name.to_owned()))
            .chain(networks.map(|network| ("network", network.to_string())))
            .collect()
    };
    let current = state.deployments.get(&spec.name);
    let had = current
        .map(|current| grants(current.spec()))
        .unwrap_or_default();

    grants(spec)
        .difference(&had)
        .map(|(_, name)| name.clone())
        .collect()
}

fn check_authors(
    state: &ClusterState,
    name: &DeploymentName,
    stored: &FileVersion,
    access: Granted,
) -> Result<(), Error> {
    if access == Granted::NONE {
        return Ok(());
    }

    let refusal = |finding: String, right: &str| {
        let message = format!(
            "the variables of \"{name}\" would control access to the host, and {finding}; review \
             them with `jaco env list {name} --show-secrets`, remove all with `jaco env remove`, \
             and set them again with a token that has --allow-{right}"
        );
        Err(Error::new(ErrorCode::PermissionDenied, message).with("right", right))
    };

    let changes = changes(state, name, stored);
    let is_complete = changes.len() as u64 == stored.version;
    let mut is_in_doubt = !is_complete && has_token_without(state, name, access);
    for (author, at) in changes.into_values() {
        let Some(rights) = rights_at(state, author, at) else {
            is_in_doubt = true;
            continue;
        };
        if let Some(right) = missing_right(&rights, access) {
            return refusal(
                format!("\"{author}\" changed them without that right"),
                right,
            );
        }
    }

    // Tokens and audit events expire. That must not stop a deployment that has passed this check.
    if is_in_doubt && access.and(current_access(state, name)) != access {
        let right = if access.privileged {
            "privileged"
        } else {
            "host"
        };
        return refusal(
            "the rights of their authors are no longer known".to_owned(),
            right,
        );
    }
    Ok(())
}

/// Returns the author and time of each known change, by version. Versions start again at 1 after
/// all variables were removed.
fn changes<'a>(
    state: &'a ClusterState,
    name: &DeploymentName,
    stored: &'a FileVersion,
) -> BTreeMap<u64, (&'a Identity, Timestamp)> {
    let mut changes = BTreeMap::new();

    for event in state.audit.iter() {
        if event.kind == EventType::VariablesSet
            && event.deployment().as_ref() == Some(name)
            && let Some(Ok(version)) = event.payload.get("version").map(|text| text.parse::<u64>())
            && version < stored.version
        {
            changes.insert(version, (&event.identity, event.at));
        }
    }

    changes.insert(stored.version, (&stored.by, stored.at));
    changes
}

/// Returns the rights that an identity had. The name of a revoked token can be issued again.
fn rights_at(state: &ClusterState, identity: &Identity, at: Timestamp) -> Option<Rights> {
    // The token of a session is removed when it ends. It had these rights at most.
    if let IdentityKind::Session { issuer } = identity.kind() {
        return Some(Rights {
            role: Role::Deploy,
            ..rights_at(state, &issuer, at)?
        });
    }
    if identity.is_local() {
        return Some(Rights::every());
    }

    state
        .tokens
        .values()
        .filter(|token| token.identity == *identity && token.issued_at <= at)
        .max_by_key(|token| token.issued_at)
        .map(|token| token.rights.clone())
}

/// Returns true if a token without this access could have changed the variables.
fn has_token_without(state: &ClusterState, name: &DeploymentName, access: Granted) -> bool {
    let source = Identity::of_source(name);

    state.tokens.values().any(|token| {
        token.identity != source
            && token.rights.has(Role::Deploy, Some(name))
            && missing_right(&token.rights, access).is_some()
    })
}

/// Returns the access that the variables of a deployment control now.
fn current_access(state: &ClusterState, name: &DeploymentName) -> Granted {
    let access = state
        .deployments
        .get(name)
        .map_or(Granted::NONE, |deployment| {
            access_of(state, &deployment.revision().bundle, deployment.spec())
        });

    reach::with_source(state, name, access)
}

fn access_of(state: &ClusterState, bundle: &Bundle, spec: &DeploymentSpec) -> Granted {
    let access = host::required_rights(state, spec);

    if access != Granted::NONE && reads_cluster(&bundle.jaco) {
        access
    } else {
        Granted::NONE
    }
}
