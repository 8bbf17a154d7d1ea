//! Finds the secrets and data that an environment inherits from production's compose files.
//!
//! The documents are not interpolated yet. A value with a variable can differ between environments,
//! and an entry of the environment's own file is intended, so neither is reported.

use std::collections::{BTreeMap, BTreeSet};

use super::loader::Loader;
use super::overlay::BaseDeployment;
use super::preview_secrets::is_in_own_file;
use crate::manifest::findings::Findings;
use crate::manifest::merge::volume_target;
use crate::manifest::paths;
use crate::manifest::yaml::{self, MergeTag, YamlEntry, YamlNode};

/// Paths of the host that hold no application's data.
const SYSTEM_PATHS: [&str; 6] = ["/dev", "/etc", "/proc", "/run", "/sys", "/var/run"];

/// Reports inherited secrets, volumes and host paths, and adds the env files to `base`.
pub(super) fn check(
    base: &mut BaseDeployment,
    documents: &[Option<YamlNode>],
    loader: &Loader<'_>,
) {
    let findings = loader.findings;
    let is_preview = findings.accepts_previews.get();

    let mut common = Vec::new();
    let mut own = Vec::new();
    for (index, document) in documents.iter().flatten().enumerate() {
        let file = findings.file_name(document.at.file);
        let is_common = if is_preview {
            !is_in_own_file(document.at, findings)
        } else {
            index == 0 || paths::file_name(&file).contains(".override.")
        };

        if is_common {
            common.push(document);
        } else {
            own.push(document);
        }
    }

    base.env_files.extend(env_files(&common, loader));
    base.shared_env_files.extend(env_files(&own, loader));

    let report = |entry: &YamlEntry, section: &str, relation: &str| {
        let path = format!("{section}.{}", entry.key);
        let message = format!(
            "{path} {relation} of {}; declare it in the compose file of this environment",
            base.name
        );
        findings.notice(entry.key_at, path, message);
    };

    // In a preview these are errors, which `preview_secrets` reports.
    for secret in not_replaced(&common, &own, "secrets", |_| true) {
        let is_fixed = secret.value.get("environment").is_none() && !has_variable(&secret.value);
        if is_fixed && !is_preview {
            report(secret, "secrets", "is also the secret");
        }
    }

    if !is_preview {
        reject_partial_secrets(&common, &own, base, findings);
    }

    let has_storage = |volume: &YamlNode| {
        let keys = ["name", "external", "driver_opts"];
        volume.merge != MergeTag::None || keys.iter().any(|key| volume.get(key).is_some_and(is_set))
    };
    for volume in not_replaced(&common, &own, "volumes", has_storage) {
        if has_fixed_storage(&volume.value) && !is_preview {
            report(volume, "volumes", "is also the volume");
        }
    }

    let mut own_mounts: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for service in own.iter().flat_map(|document| document.section("services")) {
        let targets = service
            .value
            .items("volumes")
            .iter()
            .filter_map(volume_target);
        own_mounts.entry(&service.key).or_default().extend(targets);
    }

    // Without a tag, the lists merge, and a mount replaces only the one with the same target.
    let replaces_mounts = |service: &YamlNode| {
        service.merge != MergeTag::None
            || service
                .get("volumes")
                .is_some_and(|mounts| mounts.merge != MergeTag::None)
    };
    for service in not_replaced(&common, &own, "services", replaces_mounts) {
        let replaced = own_mounts.get(service.key.as_str());
        let inherited = service.value.items("volumes").iter().filter(|mount| {
            replaced
                .zip(volume_target(mount))
                .is_none_or(|(replaced, target)| !replaced.contains(&target))
        });

        for path in inherited.filter_map(writable_host_path) {
            report(service, "services", &format!("mounts {path}, also a path"));
        }
    }
}

/// Returns true if a value takes effect in a merge, which skips a plain null.
fn is_set(value: &YamlNode) -> bool {
    !value.is_null() || value.merge != MergeTag::None
}

/// Rejects an entry that looks like the environment's own secret, but keeps production's source in
/// the merge. A command does not replace a source of another kind.
fn reject_partial_secrets(
    common: &[&YamlNode],
    own: &[&YamlNode],
    base: &BaseDeployment,
    findings: &Findings,
) {
    for secret in own.iter().flat_map(|document| document.section("secrets")) {
        let sets = |key: &str| secret.value.get(key).is_some_and(|value| !value.is_null());
        let inherited = common
            .iter()
            .rev()
            .find_map(|document| document.get("secrets")?.get(&secret.key))
            .filter(|inherited| secret.value.merge == MergeTag::None && !has_variable(inherited));
        let is_kept = |key: &&str| {
            let own = secret.value.get(key);
            inherited.is_some_and(|inherited| inherited.get(key).is_some())
                && own.is_none_or(|own| own.is_null() && own.merge == MergeTag::None)
                && !(*key == "external" && sets("name"))
        };

        if !["file", "environment", "external"].into_iter().any(sets)
            && let Some(key) = ["file", "external", "x-command"].into_iter().find(is_kept)
        {
            let path = format!("secrets.{}", secret.key);
            let message = format!(
                "{path} keeps the `{key}` of {}; write `{}: !override {{...}}` with a source of \
                 its own, or repeat that `{key}` if this environment may read it",
                base.name, secret.key
            );
            findings.invalid(secret.key_at, path, message);
        }
    }
}

/// Returns the entries of a section of `common` that no entry of `own` replaces.
fn not_replaced<'a>(
    common: &[&'a YamlNode],
    own: &[&YamlNode],
    section: &str,
    replaces: impl Fn(&YamlNode) -> bool,
) -> Vec<&'a YamlEntry> {
    let replaced: BTreeSet<&str> = own
        .iter()
        .flat_map(|document| document.section(section))
        .filter(|entry| replaces(&entry.value))
        .map(|entry| entry.key.as_str())
        .collect();

    common
        .iter()
        .flat_map(|&document| document.section(section))
        .filter(|entry| !replaced.contains(entry.key.as_str()))
        .collect()
}

fn env_files(documents: &[&YamlNode], loader: &Loader<'_>) -> Vec<String> {
    documents
        .iter()
        .flat_map(|document| document.section("services"))
        .filter_map(|service| service.value.get("env_file"))
        .flat_map(|files| files.as_sequence().unwrap_or(std::slice::from_ref(files)))
        .filter_map(|file| file.get("path").unwrap_or(file).as_text())
        .map(|path| loader.locate(path))
        .collect()
}

/// Returns true if a volume has the same name or device in every deployment.
fn has_fixed_storage(volume: &YamlNode) -> bool {
    let external = volume
        .get("external")
        .filter(|flag| flag.as_text() != Some("false"));
    let device = volume
        .get("driver_opts")
        .and_then(|options| options.get("device"))
        .filter(|device| device.as_text() != Some("tmpfs"));

    [volume.get("name").or(external), device]
        .into_iter()
        .flatten()
        .any(|node| !node.is_null() && !has_variable(node))
}

fn writable_host_path(mount: &YamlNode) -> Option<&str> {
    let (source, is_read_only) = match mount.as_text() {
        Some(text) => {
            let (source, rest) = text.split_once(':')?;
            (source, rest.split([':', ',']).any(|option| option == "ro"))
        }
        None => (
            mount.get("source")?.as_text()?,
            mount.get("read_only").and_then(YamlNode::as_text) == Some("true"),
        ),
    };
    let is_system = SYSTEM_PATHS
        .into_iter()
        .filter_map(|system| source.strip_prefix(system))
        .any(|rest| rest.is_empty() || rest.starts_with('/'));
    let is_fixed = source.starts_with('/') && !source.contains('$');

    (is_fixed && !is_read_only && !is_system).then_some(source)
}

fn has_variable(node: &YamlNode) -> bool {
    yaml::to_value(node).to_string().contains('$')
}
