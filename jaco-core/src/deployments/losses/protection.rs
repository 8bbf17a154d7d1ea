//! Finds the protection that a rollback or a restore would take back.
//!
//! A password may have been rotated because it has leaked, and a route may have got its login for
//! the same reason. Old files bring the old values back, so a person has to accept each by name.

use std::collections::BTreeSet;

use super::loss::Loss;
use crate::cluster::ClusterState;
use crate::cluster::files;
use crate::cluster::queries::project_secrets::reverted_secrets;
use crate::manifest::openings::Opening;
use crate::manifest::spec::{DeploymentSpec, FileKind};
use crate::volumes::snapshots::SharedValue;

/// Returns the routes that would admit more clients, and the secrets that would go back.
pub(crate) fn find(running: &DeploymentSpec, restored: &DeploymentSpec) -> BTreeSet<Loss> {
    let routes = running
        .restricted_since(restored)
        .map(|route| Loss::WeakerRoute {
            route: Opening::Route(route).to_string(),
        });
    let secrets = reverted_secrets(running, restored).map(|(_, target)| Loss::OldSecret {
        name: target.rsplit('/').next().unwrap_or(&target).to_owned(),
    });

    routes.chain(secrets).collect()
}

/// Returns what a restore of `spec` would take back, when it also sets the `shared` values.
pub(super) fn of_restore(
    state: &ClusterState,
    spec: &DeploymentSpec,
    shared: &[SharedValue],
) -> Vec<Loss> {
    let mut losses: BTreeSet<Loss> = shared
        .iter()
        .filter(|value| value.kind == FileKind::Secret)
        .filter(|secret| {
            let stored = state.files.get(&files::key(secret.kind, &secret.name));
            stored.is_some_and(|stored| stored.newest().is_some())
        })
        .map(|secret| Loss::OldSecret {
            name: secret.name.to_string(),
        })
        .collect();

    if let Some(running) = state.deployments.get(&spec.name) {
        losses.extend(find(running.spec(), spec));
        losses.extend(old_variables(running.spec(), spec));
    }
    Vec::from_iter(losses)
}

/// Returns the variables that would get another value, or return. Any of them may be a password.
fn old_variables(running: &DeploymentSpec, restored: &DeploymentSpec) -> Vec<Loss> {
    let mut losses = Vec::new();

    for (service, old) in &restored.services {
        let Some(new) = running.services.get(service) else {
            continue;
        };
        for (name, value) in &old.container.environment {
            if new.container.environment.get(name) != Some(value) {
                losses.push(Loss::OldVariable { name: name.clone() });
            }
        }
    }
    losses
}
