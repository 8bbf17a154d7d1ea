//! Lists the mounts in a bundle's compose document, and edits it.

use std::collections::BTreeMap;

use super::bind_facts::FileAccess;
use super::bind_list::{BindMount, list_in};
use super::bundle::Bundle;
use super::findings::Findings;

use super::spec::DeploymentSpec;
use super::yaml::{self, Mapping, Value, YamlEntry, YamlNode};

const FILE_SECTIONS: [&str; 2] = ["secrets", "configs"];

/// Lists the mounts of all binds, except those that `jaco.yaml` sets to `config`.
pub fn list(bundle: &Bundle, spec: &DeploymentSpec) -> Vec<BindMount> {
    if bundle.binds.is_empty() {
        return Vec::new();
    }

    document(bundle).map_or_else(Vec::new, |document| list_in(&document, &bundle.binds, spec))
}

/// Adds mounts to services that have some already.
pub fn add(bundle: &mut Bundle, mounts: &[BindMount]) {
    let Some(mut document) = document(bundle) else {
        return;
    };

    for service in document.section_mut("services") {
        let Some(YamlNode {
            value: Value::Sequence(entries),
            at,
            ..
        }) = service.value.get_mut("volumes")
        else {
            continue;
        };

        for mount in mounts
            .iter()
            .filter(|mount| mount.service.as_str() == service.key)
        {
            let access = if mount.read_only { "ro" } else { "rw" };
            let entry = format!("{}:{}:{access}", mount.source, mount.target);
            entries.push(YamlNode::text(entry, *at));
            bundle.binds.insert(mount.path.clone(), mount.bound);
        }
    }

    bundle.compose.clear();
    yaml::write_json(&document, &mut bundle.compose);
}

/// Removes the `name` of these volumes, so that they get the deployment's own.
pub fn remove_volume_names(bundle: &mut Bundle, keys: &[&String]) {
    let Some(mut document) = document(bundle) else {
        return;
    };

    for volume in document.section_mut("volumes") {
        if keys.contains(&&volume.key)
            && let Some(settings) = volume.value.as_mapping_mut()
        {
            settings.remove("name");
        }
    }

    bundle.compose.clear();
    yaml::write_json(&document, &mut bundle.compose);
}

/// Returns the `file` of each secret and config.
pub(super) fn declared_files(document: &YamlNode) -> impl Iterator<Item = &str> {
    FILE_SECTIONS
        .into_iter()
        .flat_map(|section| document.section(section))
        .filter_map(file_of)
}

/// Works like `apply_file_access` on the document of a bundle.
pub fn set_file_access(bundle: &mut Bundle, files: &BTreeMap<String, FileAccess>) {
    let Some(mut document) = document(bundle) else {
        return;
    };

    apply_file_access(&mut document, files);
    bundle.compose.clear();
    yaml::write_json(&document, &mut bundle.compose);
}

/// Sets the owner and mode of the secrets and configs with these files, unless a service sets any.
pub(super) fn apply_file_access(document: &mut YamlNode, files: &BTreeMap<String, FileAccess>) {
    for section in FILE_SECTIONS {
        let by_name: BTreeMap<String, FileAccess> = document
            .section(section)
            .iter()
            .filter_map(|entry| Some((entry.key.clone(), *files.get(file_of(entry)?)?)))
            .collect();

        for service in document.section_mut("services") {
            let list = service.value.get_mut(section).map(|list| &mut list.value);
            if let Some(Value::Sequence(entries)) = list {
                for entry in entries {
                    if let Some(settings) = with_access(entry, &by_name) {
                        entry.value = Value::Mapping(settings);
                    }
                }
            }
        }
    }
}

/// Returns the long form of a service's secret or config, if it lacks the access in `by_name`.
fn with_access(entry: &YamlNode, by_name: &BTreeMap<String, FileAccess>) -> Option<Mapping> {
    let source = entry.get("source").unwrap_or(entry);
    let access = by_name.get(source.as_text()?)?;

    let mut settings = entry.as_mapping().cloned().unwrap_or_default();
    settings.set("source", entry.at, source.clone());
    for (key, value) in [
        ("uid", access.uid.to_string()),
        ("gid", access.gid.to_string()),
        ("mode", format!("0{:o}", access.mode)),
    ] {
        if settings.get(key).is_some() {
            return None;
        }
        settings.set(key, entry.at, YamlNode::text(value, entry.at));
    }
    Some(settings)
}

fn file_of(declared: &YamlEntry) -> Option<&str> {
    declared.value.get("file")?.as_text()
}

fn document(bundle: &Bundle) -> Option<YamlNode> {
    let findings = Findings::default();
    yaml::parse(&bundle.compose, findings.open(""), &findings)
}
