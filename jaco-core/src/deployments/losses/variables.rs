//! Finds the variables that lose their values, as in a fresh checkout that lacks an env file.
//!
//! A variable that is deleted from the compose file is not a loss: that edit states the intent.

use std::collections::BTreeSet;

use super::loss::Loss;
use crate::cluster::ClusterState;
use crate::cluster::deployment::Deployment;
use crate::hash::sha256_hex;
use crate::manifest::interpolate::env_file_entry;
use crate::manifest::spec::DeploymentSpec;
use crate::manifest::{Bundle, is_same_path};

pub(super) fn find(
    running: Option<&Deployment>,
    bundle: &Bundle,
    spec: &DeploymentSpec,
) -> BTreeSet<Loss> {
    // `.env` contradicts these. That file is usually a developer's own, or older than a rotation.
    let mut stored = bundle.facts.hidden_variables.clone();
    let (mut unset, mut unread) = (BTreeSet::new(), BTreeSet::new());
    let mut losses = BTreeSet::new();

    if let Some(running) = running {
        let old = &running.revision().bundle;
        if !bundle.facts.has_placeholders && !bundle.has_same_files(old) {
            stored.extend(displaced(old, bundle));
            unread = without_stand_in(running, bundle, spec);
        }
        unset = without_value(running, bundle, spec);
        losses.extend(newly_read(old, bundle));
        losses.extend(emptied_secrets(old, bundle));
        losses.extend(emptied_secret_files(old, bundle));
    }

    let unread = unread.difference(&stored).cloned();
    let unset = unset.difference(&stored).cloned();
    losses.extend(unset.map(|name| Loss::Variable { name }));
    losses.extend(unread.map(|name| Loss::UnreadVariable { name }));
    losses.extend(stored.into_iter().map(|name| Loss::StoredVariable { name }));
    losses
}

/// Finds stored variables next to files that use variables, and do not list their sources.
pub(super) fn ignored_store(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &DeploymentSpec,
) -> Option<Loss> {
    state.variables.get(&spec.name)?;
    let uses_variables = !bundle.facts.defaults.is_empty() || !bundle.variables.is_empty();

    (uses_variables && !bundle.lists_variable_sources()).then(|| Loss::IgnoredStore {
        deployment: spec.name.clone(),
    })
}

/// Finds a `.env` that replaces defaults with which the services run, such as a database's user.
fn newly_read(old: &Bundle, new: &Bundle) -> Option<Loss> {
    let begins = old.facts.skips_unlisted_env_file
        && !new.facts.skips_unlisted_env_file
        && old.compose != new.compose
        && !old.lists_variable_sources()
        && !new.lists_variable_sources();

    // An entry of a service's env file has the name of that service in front.
    let set = new.facts.defaults.iter();
    let set = set.filter(|(name, is_set)| **is_set && !name.contains('/'));
    let names = Vec::from_iter(set.map(|(name, _)| name.as_str())).join(", ");

    (begins && !names.is_empty()).then_some(Loss::EnvFileRead { names })
}

/// Returns the variables that had a value from a file, a command or the shell, and now have none.
fn without_value(running: &Deployment, new: &Bundle, spec: &DeploymentSpec) -> BTreeSet<String> {
    let old = &running.revision().bundle;
    let (before, after) = (old.facts.defaults.clone(), new.facts.defaults.clone());
    let (absent_before, absent) = (
        old.facts.absent_env_files.clone(),
        new.facts.absent_env_files.clone(),
    );
    let stored = old.facts.variable_uses.clone().unwrap_or_default();

    // An entry of a service's env file has the name of that service in front.
    let reverted = new.reverted_variables(old);
    let reverted = reverted.iter().filter_map(|entry| entry.rsplit('/').next());

    let mut names = BTreeSet::from_iter(reverted.map(str::to_owned));
    for (name, service) in &spec.services {
        let Some(previous) = running.spec().services.get(name) else {
            continue;
        };
        let lacks_file = absent.get(name.as_str()).is_some_and(|files| {
            !files.is_subset(absent_before.get(name.as_str()).unwrap_or(&BTreeSet::new()))
        });

        for variable in service.lost_variables(previous) {
            let is_gone = !service.container.environment.contains_key(variable);
            let was_in_file = before.contains_key(&env_file_entry(name.as_str(), variable));
            let is_unset = after.get(variable) == Some(&false);

            // Only an explicit command removes a stored variable.
            let was_stored = stored.read.get(variable).is_some_and(Option::is_some)
                || stored.supplied.contains_key(variable);
            if !was_stored && (is_unset || is_gone && (was_in_file || lacks_file)) {
                names.insert(variable.to_owned());
            }
        }
    }
    names
}

/// Finds the secrets and configs whose variable becomes empty, which is how a pipeline passes a
/// secret that it lacks.
fn emptied_secrets(old: &Bundle, new: &Bundle) -> Vec<Loss> {
    let empty = sha256_hex(b"");
    let had_value = |name: &String| old.variables.get(name).is_some_and(|hash| *hash != empty);

    new.variables
        .iter()
        .filter(|(name, hash)| **hash == empty && had_value(name))
        .map(|(name, _)| Loss::EmptySecret { name: name.clone() })
        .collect()
}

/// Finds the secrets whose file becomes empty, as after a failed `decrypt > secret.txt`.
fn emptied_secret_files(old: &Bundle, new: &Bundle) -> Vec<Loss> {
    let empty = [&b""[..], b"\n", b"\r\n"].map(sha256_hex);
    let is_empty = |bundle: &Bundle, path: &str| {
        let (_, files) = bundle
            .files
            .iter()
            .find(|(own, _)| is_same_path(own, path))?;
        Some(files.iter().all(|file| empty.contains(&file.content)))
    };

    new.secret_files()
        .into_iter()
        .filter(|path| [old, new].map(|bundle| is_empty(bundle, path)) == [Some(false), Some(true)])
        .map(|name| Loss::EmptySecret { name })
        .collect()
}

/// Returns the stored variables that the services have, and would now get from elsewhere.
fn displaced(old: &Bundle, new: &Bundle) -> BTreeSet<String> {
    let before = old.facts.variable_uses.clone().unwrap_or_default();
    let after = new.facts.variable_uses.clone().unwrap_or_default();
    let mut referenced: BTreeSet<String> = new.facts.defaults.keys().cloned().collect();
    referenced.extend(new.variables.keys().cloned());

    before
        .read
        .iter()
        .filter(|(name, hash)| hash.is_some() && referenced.contains(*name))
        .map(|(name, _)| name.clone())
        .filter(|name| !after.reads(name) && !after.overridden.contains(name))
        .collect()
}

/// Returns the stored variables that stood in for an env file of a service that still names one.
fn without_stand_in(running: &Deployment, new: &Bundle, spec: &DeploymentSpec) -> BTreeSet<String> {
    let old = &running.revision().bundle;
    let before = old.facts.variable_uses.clone().unwrap_or_default();
    let after = new.facts.variable_uses.clone().unwrap_or_default();

    let mut names = BTreeSet::new();
    for service in new.facts.absent_env_files.keys() {
        let was_replaced =
            before.stand_ins.contains_key(service) && !after.stand_ins.contains_key(service);
        let versions = running.spec().services.get(service.as_str());
        let versions = versions.zip(spec.services.get(service.as_str()));

        if was_replaced && let Some((previous, next)) = versions {
            let differs = |name: &&String| {
                previous.container.environment.get(*name) != next.container.environment.get(*name)
            };
            names.extend(before.supplied.keys().filter(differs).cloned());
        }
    }
    names
}
