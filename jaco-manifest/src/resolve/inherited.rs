//! Rejects the secrets and data that an environment inherits from production's compose files.
//!
//! The documents are not interpolated. A value with a variable that this environment sets
//! differently is its own, and an entry of its own file is intended, so both are accepted.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use super::loader::Loader;
use super::overlay::BaseDeployment;
use super::preview_secrets::is_in_own_file;
use super::rebase::{BaseDirectory, rebase};
use super::variables::FileVariables;
use crate::findings::Findings;
use crate::interpolate::interpolate;
use crate::merge::volume_target;
use crate::paths;
use crate::yaml::{MergeTag, Value, YamlEntry, YamlNode};

/// Paths of the host that hold no application's data.
const SYSTEM_PATHS: [&str; 6] = ["/dev", "/etc", "/proc", "/run", "/sys", "/var/run"];

/// The compose files of an environment, with those that they include or extend.
pub(super) struct EnvironmentFiles<'a> {
    /// The variables of this environment.
    variables: &'a FileVariables,
    /// The variables in production's env files.
    of_base: FileVariables,
    /// The documents that production reads too.
    common: Vec<YamlNode>,
    own: Vec<YamlNode>,
    /// The paths of the loaded files that are among the documents.
    known: BTreeSet<String>,
}

impl<'a> EnvironmentFiles<'a> {
    pub(super) fn new(variables: &'a FileVariables, of_base: FileVariables) -> Self {
        Self {
            variables,
            of_base,
            common: Vec::new(),
            own: Vec::new(),
            known: BTreeSet::new(),
        }
    }

    /// Returns true if production reads the file of this document, which is the next to be added.
    pub(super) fn is_common(&self, document: &YamlNode, findings: &Findings) -> bool {
        if findings.accepts_previews.get() {
            return !is_in_own_file(document.at, findings);
        }

        let file = findings.file_name(document.at.file);
        let name = paths::file_name(&file);
        let mut listed = self.of_base.compose_files().map(paths::file_name);
        self.common.is_empty() || name.contains(".override.") || listed.any(|other| other == name)
    }

    /// Adds a document, after the files that it refers to have been loaded.
    pub(super) fn add(&mut self, document: YamlNode, loader: &Loader<'_>) {
        let is_common = self.is_common(&document, loader.findings);
        let documents = if is_common {
            &mut self.common
        } else {
            &mut self.own
        };

        for (path, loaded) in loader.documents() {
            if self.known.insert(path.clone()) {
                let mut nested = loaded.document.clone();
                let directory = BaseDirectory::new(paths::parent(&path), loader.findings);
                rebase(&mut nested, directory);
                documents.push(nested);
            }
        }
        documents.push(document);
    }

    /// Returns true if a value has a variable that this environment sets, and production gets
    /// another result. A default is production's too.
    fn has_own_variable(&self, node: &YamlNode) -> bool {
        match &node.value {
            Value::Scalar(scalar) => self.is_own_text(&scalar.text),
            Value::Mapping(mapping) => {
                let mut values = mapping.entries.iter().map(|entry| &entry.value);
                values.any(|value| self.has_own_variable(value))
            }
            Value::Sequence(items) => items.iter().any(|item| self.has_own_variable(item)),
            Value::Unknown => false,
        }
    }

    fn is_own_text(&self, text: &str) -> bool {
        let (has_variable, differs) = (Cell::new(false), Cell::new(false));
        drop(interpolate(text, |name| {
            let value = self.variables.get(name);
            has_variable.set(true);
            differs.set(differs.get() || value.is_some() && value != self.of_base.get(name));
            None
        }));
        if !self.variables.are_known() {
            return has_variable.get();
        }

        // Of a mount, only the source matters.
        let [own, of_base] = [self.variables, &self.of_base].map(|variables| {
            let filled = interpolate(text, |name| variables.get(name)).ok()?.text;
            Some(match filled.split_once(':') {
                Some((source, _)) if source.starts_with('/') => paths::join("", source),
                _ => paths::join("", &filled),
            })
        });
        differs.get() && own != of_base
    }

    fn writable_host_path(&self, mount: &YamlNode) -> Option<String> {
        let written = mount.get("source").unwrap_or(mount);
        if self.has_own_variable(written) {
            return None;
        }

        let lookup = |name: &str| self.variables.get(name);
        let text = interpolate(written.as_text()?, lookup).ok()?.text;
        let (source, is_read_only) = match mount.as_text() {
            Some(_) => {
                let (source, rest) = text.split_once(':')?;
                (source, rest.split([':', ',']).any(|option| option == "ro"))
            }
            None => (
                text.as_str(),
                mount.get("read_only").and_then(YamlNode::as_text) == Some("true"),
            ),
        };
        let is_system = SYSTEM_PATHS
            .into_iter()
            .filter_map(|system| source.strip_prefix(system))
            .any(|rest| rest.is_empty() || rest.starts_with('/'));

        (source.starts_with('/') && !is_read_only && !is_system).then(|| source.to_owned())
    }
}

/// Rejects inherited secrets, volumes and host paths, and adds the env files to `base`.
pub(super) fn check(base: &mut BaseDeployment, files: &EnvironmentFiles<'_>, loader: &Loader<'_>) {
    let findings = loader.findings;
    let is_preview = findings.accepts_previews.get();
    let common = Vec::from_iter(&files.common);
    let own = Vec::from_iter(&files.own);

    base.env_files
        .extend(env_files(&common, &files.of_base, loader));
    base.shared_env_files
        .extend(env_files(&own, files.variables, loader));

    // `preview_secrets` and the daemon have stricter rules for a preview.
    if is_preview {
        return;
    }

    let has_variable = &|node: &YamlNode| files.has_own_variable(node);
    let reject = |entry: &YamlEntry, section: &str, relation: &str| {
        let path = format!("{section}.{}", entry.key);
        let message = format!(
            "{path} {relation} of {}; replace it in {}, or repeat it there if both may share it",
            base.name, base.own_file
        );
        findings.invalid(entry.key_at, path, message);
    };

    for secret in not_replaced(&common, &own, "secrets", |_| true) {
        if secret.value.get("environment").is_none() && !has_variable(&secret.value) {
            reject(secret, "secrets", "is also the secret");
        }
    }
    reject_partial_secrets(&common, &own, base, has_variable, findings);

    let has_storage = |volume: &YamlNode| {
        let keys = ["name", "external", "driver_opts"];
        volume.merge != MergeTag::None || keys.iter().any(|key| volume.get(key).is_some_and(is_set))
    };
    for volume in not_replaced(&common, &own, "volumes", has_storage) {
        if has_fixed_storage(&volume.value, has_variable) {
            reject(volume, "volumes", "is also the volume");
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

        for path in inherited.filter_map(|mount| files.writable_host_path(mount)) {
            reject(service, "services", &format!("mounts {path}, also a path"));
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
    has_variable: &dyn Fn(&YamlNode) -> bool,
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

fn env_files(
    documents: &[&YamlNode],
    variables: &FileVariables,
    loader: &Loader<'_>,
) -> Vec<String> {
    documents
        .iter()
        .flat_map(|document| document.section("services"))
        .filter_map(|service| service.value.get("env_file"))
        .flat_map(|files| files.as_sequence().unwrap_or(std::slice::from_ref(files)))
        .filter_map(|file| file.get("path").unwrap_or(file).as_text())
        .filter_map(|path| interpolate(path, |name| variables.get(name)).ok())
        .map(|path| loader.locate(&path.text))
        .collect()
}

/// Returns true if a volume has the same name or device in every deployment.
fn has_fixed_storage(volume: &YamlNode, has_variable: &dyn Fn(&YamlNode) -> bool) -> bool {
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
