//! Keeps the secrets that a project takes from its files and variables.
//!
//! A secret may have been rotated under a new name, as from `key_v1` to `key_v2`. Its successor is
//! therefore the secret that the same service mounts at the same path.

use std::collections::{BTreeMap, BTreeSet};

use crate::bundle::Bundle;
use crate::paths::is_same_path;
use crate::yaml::{YamlEntry, YamlNode};

/// The value that an entry of `secrets` stands for.
#[derive(PartialEq)]
enum SecretValue {
    /// The secret of the cluster with this name.
    Cluster(String),
    /// The blobs with these hashes.
    Blobs(Vec<String>),
}

/// Gives `old` the secrets of `newer`, and returns the names of those that differed.
pub(super) fn keep(old: &mut Bundle, newer: &Bundle) -> BTreeSet<String> {
    let mut kept = BTreeSet::new();
    let (Some(mut document), Some(current)) = (old.document(), newer.document()) else {
        return kept;
    };

    let places = mounts(&current);
    let renamed: BTreeMap<String, &String> = mounts(&document)
        .into_iter()
        .filter_map(|(place, name)| Some((name, places.get(&place)?)))
        .collect();

    for secret in document.section_mut("secrets") {
        let name = renamed.get(&secret.key).copied().unwrap_or(&secret.key);
        let has_same_file = |other: &&YamlEntry| {
            let files = text(&secret.value, "file").zip(text(&other.value, "file"));
            files.is_some_and(|(own, other)| is_same_path(own, other))
        };
        let candidates = || current.section("secrets").iter();
        let Some(successor) = candidates()
            .find(|other| other.key == *name)
            .or_else(|| candidates().find(has_same_file))
        else {
            continue;
        };

        if let Some((before, after)) = value(old, secret).zip(value(newer, successor))
            && before != after
        {
            take_definition(old, secret, newer, successor, &after);
            kept.insert(secret.key.clone());
        }
    }

    if !kept.is_empty() {
        old.set_document(&document);
    }
    kept
}

/// Keeps the variables that are the contents of configs, and returns those that differed.
pub(super) fn keep_mounted_variables(old: &mut Bundle, newer: &Bundle) -> BTreeSet<String> {
    let mut kept = BTreeSet::new();

    for (name, hash) in &mut old.variables {
        if let Some(current) = newer.variables.get(name).filter(|current| *current != hash)
            && let Some(content) = newer.contents.get(current)
        {
            hash.clone_from(current);
            old.contents.insert(current.clone(), content.clone());
            kept.insert(name.clone());
        }
    }
    kept
}

fn take_definition(
    old: &mut Bundle,
    secret: &mut YamlEntry,
    newer: &Bundle,
    successor: &YamlEntry,
    value: &SecretValue,
) {
    secret.value = successor.value.clone();
    let at = secret.value.at;

    match value {
        SecretValue::Cluster(name) => {
            if let Some(definition) = secret.value.as_mapping_mut() {
                definition.set("name", at, YamlNode::text(name, at));
            }
        }
        SecretValue::Blobs(hashes) => {
            let is_source = |path: &str| {
                text(&successor.value, "file").is_some_and(|file| is_same_path(path, file))
            };
            let files = newer.files.iter().filter(|(path, _)| is_source(path));
            old.files
                .extend(files.map(|(path, files)| (path.clone(), files.clone())));

            if let Some(variable) = text(&successor.value, "environment") {
                old.variables.extend(
                    hashes
                        .iter()
                        .map(|hash| (variable.to_owned(), hash.clone())),
                );
            }
            let contents = hashes
                .iter()
                .filter_map(|hash| Some((hash.clone(), newer.contents.get(hash)?.clone())));
            old.contents.extend(contents);
        }
    }
}

/// Returns `None` for a secret that no service mounts, whose value the bundle lacks.
fn value(bundle: &Bundle, secret: &YamlEntry) -> Option<SecretValue> {
    let definition = &secret.value;

    if let Some(file) = text(definition, "file") {
        let mut carried = bundle.files.iter();
        let (_, files) = carried.find(|(path, _)| is_same_path(path, file))?;
        let hashes = files.iter().map(|file| file.content.clone());
        return Some(SecretValue::Blobs(hashes.collect()));
    }
    if let Some(variable) = text(definition, "environment") {
        let hash = bundle.variables.get(variable)?;
        return Some(SecretValue::Blobs(vec![hash.clone()]));
    }

    let external = definition.get("external")?;
    let name = text(definition, "name").or_else(|| text(external, "name"));
    Some(SecretValue::Cluster(name.unwrap_or(&secret.key).to_owned()))
}

/// Returns the name of each mounted secret, by its service and its path.
fn mounts(document: &YamlNode) -> BTreeMap<(String, String), String> {
    let mut mounts = BTreeMap::new();

    for service in document.section("services") {
        for mount in service.value.items("secrets") {
            if let Some(name) = mount.as_text().or_else(|| text(mount, "source")) {
                let target = text(mount, "target").unwrap_or(name);
                let path = target.trim_start_matches("/run/secrets/").to_owned();
                mounts.insert((service.key.clone(), path), name.to_owned());
            }
        }
    }
    mounts
}

fn text<'a>(node: &'a YamlNode, key: &str) -> Option<&'a str> {
    node.get(key)?.as_text()
}
