//! Reads `env_file` into `environment`, and `label_file` into `labels`. Values in the compose file
//! take precedence, followed by later files.
//!
//! If `jaco.yaml` lists `cluster`, the stored variables stand in for the project's `.env` if that
//! is absent, as in a fresh checkout. They replace no other file, which may be meant for a service
//! that must not get them all.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;

use super::env_text::{EnvText, STORE_ADVICE};
use super::loader::Loader;
use super::overlay::BaseDeployment;
use super::preview_secrets;
use super::variables::{DOT_ENV, FileVariables};
use crate::dotenv::OuterVariables;
use crate::dotenv::Variables;
use crate::interpolate::env_file_entry;
use crate::project_files::FileError;
use crate::read::{Path, View, boolean, choice, non_empty};
use crate::size::Size;
use crate::values::hash::sha256_hex;
use crate::variable_uses::EnvStandIn;
use crate::yaml::{Mapping, Value, YamlEntry, YamlNode};
use crate::{merge, paths};

/// Replaces the `env_file` and `label_file` of each service.
pub(super) fn resolve(
    document: &mut YamlNode,
    loader: &Loader<'_>,
    variables: &FileVariables,
    base: Option<&BaseDeployment>,
) {
    let services = Path::Key(&Path::Root, "services");
    for YamlEntry { key, value, .. } in document.section_mut("services") {
        let Some(service) = value.as_mapping_mut() else {
            continue;
        };
        for (files, target) in [("env_file", "environment"), ("label_file", "labels")] {
            let Some(entry) = service.remove(files) else {
                continue;
            };
            let view = View {
                node: &entry.value,
                path: &Path::Key(&Path::Key(&services, key), files),
                findings: loader.findings,
            };
            let own = service.remove(target).filter(|own| !own.value.is_null());
            let mut own = own.map_or_else(
                || YamlNode::new(Value::Mapping(Mapping::default()), entry.value.at),
                |own| merge::pairs(own.value),
            );
            // Any other type is reported during decoding.
            if let Some(own) = own.as_mapping_mut() {
                let owner = (files == "env_file").then_some(key.as_str());
                let read = read_all(view, owner, own, loader, variables, base).into_iter();
                let read = read.map(|(name, value)| YamlEntry::new(name, value));
                *own = read.chain(own.entries.drain(..)).collect();
            }
            service.set(target, entry.key_at, own);
        }
    }
}

/// Reads the files in order. Each may refer to the project's variables, the service's own values
/// and earlier files. `service` is `None` for labels.
fn read_all(
    view: View<'_>,
    service: Option<&str>,
    own: &Mapping,
    loader: &Loader<'_>,
    variables: &FileVariables,
    base: Option<&BaseDeployment>,
) -> IndexMap<String, YamlNode> {
    let own: BTreeMap<&str, &YamlNode> = own
        .entries
        .iter()
        .map(|entry| (&*entry.key, &entry.value))
        .collect();
    let mut values: IndexMap<String, YamlNode> = IndexMap::new();
    let key = view.path.to_string();
    let mut stand_in: Option<EnvStandIn> = None;
    let mut of_dot_env = Variables::new();

    let mut read = |item: View<'_>| {
        let Some(file) = env_file(item, &key, loader) else {
            return;
        };
        if let Some(service) = service
            && is_absent(&file, loader, variables, base)
        {
            let mut uses = variables.uses.borrow_mut();
            let absent = uses.absent_files.entry(service.to_owned()).or_default();
            absent.insert(paths::file_name(&file.path).to_owned());

            if let Some(stored) = stored_in_place_of(&file, loader, variables) {
                stand_in = Some(EnvStandIn {
                    overridden: own.keys().map(ToString::to_string).collect(),
                    with_default: values.keys().cloned().collect(),
                });
                for (name, value) in stored {
                    values.insert(name.clone(), YamlNode::text(value, file.at));
                }
            }
            return;
        }

        let emptied = RefCell::new(BTreeSet::new());
        let outer = OuterVariables {
            overriding: &|name| {
                variables
                    .get_or_assume(name)
                    .or_else(|| own.get(name)?.as_text())
            },
            fallback: &|name| values.get(name)?.as_text(),
            on_emptied: &|name| {
                emptied.borrow_mut().insert(name.to_owned());
            },
        };
        let read = file
            .load(loader.files, loader.findings, outer)
            .unwrap_or_default();
        reject_other_environment(&file, &read, loader, base);
        if service.is_some() && base.is_none() {
            reject_unlisted_dot_env(&file, &read, loader, variables);
        }

        if service.is_some()
            && variables.of_cluster.is_some()
            && file.path == loader.locate(DOT_ENV)
        {
            let hashes = read
                .iter()
                .filter(|(name, _)| !own.contains_key(name.as_str()))
                .map(|(name, value)| (name.clone(), sha256_hex(value.as_bytes())));
            variables.uses.borrow_mut().from_env_file.extend(hashes);
            of_dot_env.clone_from(&read);
        }
        if let Some(stand_in) = &mut stand_in {
            stand_in.overridden.extend(read.keys().cloned());
        }
        for (name, value) in read {
            if let Some(service) = service.filter(|_| !own.contains_key(name.as_str())) {
                let entries = &mut variables.uses.borrow_mut().of_env_files;
                entries.insert(
                    env_file_entry(service, &name),
                    !emptied.borrow().contains(&name),
                );
            }
            values.insert(name, YamlNode::text(value, file.at));
        }
    };
    if view.node.as_sequence().is_some() {
        view.each_item(read);
    } else if !view.node.is_empty() {
        read(view);
    }

    if let Some(service) = service {
        let mut uses = variables.uses.borrow_mut();
        uses.absent_files.entry(service.to_owned()).or_default();
        uses.stand_ins
            .extend(stand_in.map(|stand_in| (service.to_owned(), stand_in)));

        // Another environment reads `.env` only if its own files ask for that.
        of_dot_env.retain(|name, value| {
            base.is_none()
                && !own.contains_key(name.as_str())
                && values.get(name).and_then(YamlNode::as_text) == Some(value.as_str())
                && variables.contradicts_stored(name, value)
        });
        uses.hidden.extend(of_dot_env.into_keys());
    }
    values
}

/// Returns true if a file does not exist, or is the `.env` of production in an environment that has
/// stored variables.
fn is_absent(
    file: &EnvText,
    loader: &Loader<'_>,
    variables: &FileVariables,
    base: Option<&BaseDeployment>,
) -> bool {
    let is_foreign = is_dot_env(file, loader, variables)
        && variables.of_cluster.is_some()
        && base.is_some_and(|base| base.owns_env_file(&file.path));

    file.charge_opening(loader.findings).is_some()
        && (is_foreign || matches!(loader.files.read(&file.path), Err(FileError::NotFound)))
}

/// Returns true for the `.env` next to the first compose file or to `jaco.yaml`.
fn is_dot_env(file: &EnvText, loader: &Loader<'_>, variables: &FileVariables) -> bool {
    file.path == loader.locate(DOT_ENV) || file.path == variables.dot_env
}

/// Returns the variables that replace an absent file, or reports a required one.
fn stored_in_place_of<'a>(
    file: &EnvText,
    loader: &Loader<'_>,
    variables: &'a FileVariables,
) -> Option<&'a Variables> {
    let findings = loader.findings;
    let path = &file.path;
    let missing = format!("load environment file {path}: {}", FileError::NotFound);

    let mistake = match variables.of_cluster.as_deref() {
        _ if !is_dot_env(file, loader, variables) => format!(
            "{missing}; stored variables replace only the project's .env, so create the file, or \
             list the names under `environment` of the service"
        ),
        None => format!("{missing}{STORE_ADVICE}"),
        Some(stored) if file.is_required && stored.is_empty() && variables.are_known() => format!(
            "no variables are stored that could replace {path}; store them with `jaco env set`"
        ),
        Some(stored) => {
            let bytes = stored
                .iter()
                .map(|(name, value)| name.len() + value.len())
                .sum();
            findings.charge_budget(Size::items(stored.len()) + Size::bytes(bytes), file.at)?;
            return Some(stored);
        }
    };

    if file.is_required {
        findings.invalid(file.at, &file.key, mistake);
    }
    None
}

/// Rejects an env file that has the values of another environment.
fn reject_other_environment(
    file: &EnvText,
    values: &Variables,
    loader: &Loader<'_>,
    base: Option<&BaseDeployment>,
) {
    let findings = loader.findings;
    let Some(base) = base.filter(|_| !values.is_empty() && file.key.ends_with(".env_file")) else {
        return;
    };

    if findings.accepts_previews.get() {
        preview_secrets::check_env_file(file, base, findings);
    } else if base.owns_env_file(&file.path) {
        let message = format!(
            "{} has the variables of {}; replace it in {} with `env_file: !override [...]`, or \
             list it there if this environment may read it",
            file.path, base.name, base.own_file
        );
        findings.invalid(file.at, &file.key, message);
    }
}

/// Rejects a `.env` that contradicts an `environment` without it, as in a copy of `jaco.yaml` for
/// staging. A contradiction of stored variables is a loss, which `losses` finds.
fn reject_unlisted_dot_env(
    file: &EnvText,
    values: &Variables,
    loader: &Loader<'_>,
    variables: &FileVariables,
) {
    let is_checked = file.path == loader.locate(DOT_ENV) && variables.of_cluster.is_none();
    let mut entries = values.iter().filter(|_| is_checked);

    if let Some((name, _)) = entries.find(|(name, value)| variables.contradict(name, value)) {
        let message = format!(
            "{name} in {} differs from its value in `environment`, and the service would get the \
             former; give it another env_file, or list .env in `environment` too",
            file.path
        );
        loader.findings.invalid(file.at, &file.key, message);
    }
}

/// Decodes a path, or `{path, required, format}`.
fn env_file(view: View<'_>, key: &str, loader: &Loader<'_>) -> Option<EnvText> {
    let at = |path: String| EnvText::required(loader.locate(&path), view.at(), key);
    if view.node.as_mapping().is_none() {
        return non_empty(view).map(at);
    }
    let mut fields = view.fields()?;
    let path = fields.require("path", non_empty);
    let is_required = fields.take("required", boolean).unwrap_or(true);
    let is_raw = fields.take_or_default("format", choice(&[("raw", true)]));
    fields.close();
    Some(EnvText {
        is_required,
        is_raw,
        ..at(path?)
    })
}
