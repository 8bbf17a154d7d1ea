//! The secrets that a project takes from its own files and variables, across a rollback.
//!
//! They are part of a release, so `jaco rollback` takes them back if a person accepts that. An
//! automatic rollback keeps the new values, because the old ones may have leaked.

use std::collections::BTreeMap;

use crate::cluster::deployment::Revision;
use crate::cluster::files::file_trees;
use crate::hash::sha256_hex;
use crate::id::{ServiceName, SpecHash};
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, FileKind, MountSource, ServiceSpec};

/// A secret whose value differs between two versions of a service.
struct ChangedSecret {
    /// The path of its mount.
    target: String,
    old_hash: String,
    new_hash: String,
}

/// Returns the service and the mount's path for each secret that `restored` takes back.
pub(crate) fn reverted_secrets<'a>(
    running: &'a DeploymentSpec,
    restored: &'a DeploymentSpec,
) -> impl Iterator<Item = (&'a ServiceName, String)> {
    restored.services.iter().flat_map(|(name, old)| {
        let new = running.services.get(name).into_iter();
        new.flat_map(move |new| changes(old, new))
            .map(move |secret| (name, secret.target))
    })
}

/// Gives an older release the secrets of `newer`, and returns true if any differed. The cluster's
/// secrets must be bound afterwards.
pub(crate) fn keep_secrets(
    newer: &Revision,
    bundle: &mut Bundle,
    spec: &mut DeploymentSpec,
) -> bool {
    let mut kept = Vec::new();
    for (name, old) in &mut spec.services {
        if let Some(new) = newer.spec.services.get(name) {
            kept.extend(take_secrets(old, new));
        }
    }

    for secret in &kept {
        if let Some(content) = newer.spec.contents.get(&secret.new_hash) {
            spec.contents
                .insert(secret.new_hash.clone(), content.clone());
            bundle
                .contents
                .insert(secret.new_hash.clone(), content.clone());
        }
        replace_in_bundle(bundle, &newer.bundle, secret);

        let is_still_mounted = spec
            .services
            .values()
            .flat_map(|service| file_trees(&service.container))
            .flat_map(|tree| &tree.files)
            .any(|file| file.content == secret.old_hash);
        if !is_still_mounted && !newer.spec.contents.contains_key(&secret.old_hash) {
            spec.contents.remove(&secret.old_hash);
        }
    }
    !kept.is_empty()
}

/// Gives `old` the secrets of `new`, and returns those that differed.
fn take_secrets(old: &mut ServiceSpec, new: &ServiceSpec) -> Vec<ChangedSecret> {
    let changed = changes(old, new);
    if changed.is_empty() {
        return changed;
    }

    let mut hashed = old
        .manifest_hash
        .take()
        .unwrap_or(old.spec_hash.clone())
        .to_string();
    for mount in &mut old.container.mounts {
        if let Some(secret) = changed.iter().find(|secret| secret.target == mount.target)
            && let MountSource::Files(tree) = &mut mount.source
        {
            tree.files[0].content.clone_from(&secret.new_hash);
            hashed += &secret.new_hash;
        }
    }

    if old.container == new.container && old.networks == new.networks {
        old.spec_hash.clone_from(&new.spec_hash);
        old.manifest_hash.clone_from(&new.manifest_hash);
    } else {
        old.spec_hash = SpecHash::new(sha256_hex(hashed.as_bytes()));
    }
    changed
}

/// Replaces a secret in the bundle, from which `jaco env apply` builds the next release.
fn replace_in_bundle(bundle: &mut Bundle, newer: &Bundle, secret: &ChangedSecret) {
    // A file or variable that has not changed is another one with the same value.
    let files = bundle
        .files
        .iter_mut()
        .filter(|(path, files)| newer.files.get(*path) != Some(files))
        .flat_map(|(_, files)| files)
        .filter(|file| file.path.is_empty())
        .map(|file| &mut file.content);
    let variables = bundle
        .variables
        .iter_mut()
        .filter(|(name, hash)| newer.variables.get(*name) != Some(hash))
        .map(|(_, hash)| hash);

    for hash in files
        .chain(variables)
        .filter(|hash| **hash == secret.old_hash)
    {
        hash.clone_from(&secret.new_hash);
    }
}

fn changes(old: &ServiceSpec, new: &ServiceSpec) -> Vec<ChangedSecret> {
    let newer = hashes(new);

    hashes(old)
        .into_iter()
        .filter_map(|(target, old_hash)| {
            let new_hash = *newer.get(target)?;
            (new_hash != old_hash).then(|| ChangedSecret {
                target: target.to_owned(),
                old_hash: old_hash.to_owned(),
                new_hash: new_hash.to_owned(),
            })
        })
        .collect()
}

/// Returns the hash of each secret, by the path of its mount.
fn hashes(service: &ServiceSpec) -> BTreeMap<&str, &str> {
    let mut hashes = BTreeMap::new();

    for mount in &service.container.mounts {
        if let MountSource::Files(tree) = &mount.source
            && tree.kind == FileKind::Secret
            && let [file] = tree.files.as_slice()
            && file.shared.is_none()
        {
            hashes.insert(mount.target.as_str(), file.content.as_str());
        }
    }
    hashes
}
