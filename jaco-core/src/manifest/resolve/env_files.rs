//! Reads `env_file` into `environment`, and `label_file` into `labels`. Values in the compose file
//! take precedence, followed by later files.
//!
//! If `jaco.yaml` lists `cluster`, the stored variables stand in for an env file that is absent, as
//! `.env` is in a fresh checkout.

use std::collections::BTreeMap;

use indexmap::IndexMap;

use super::env_text::{EnvText, STORE_ADVICE};
use super::loader::Loader;
use super::overlay::BaseDeployment;
use super::preview_secrets;
use super::variables::FileVariables;
use crate::hash::sha256_hex;
use crate::manifest::dotenv::Variables;
use crate::manifest::project_files::FileError;
use crate::manifest::read::{Path, View, boolean, choice, non_empty};
use crate::manifest::size::Size;
use crate::manifest::variable_uses::EnvStandIn;
use crate::manifest::yaml::{Mapping, Value, YamlEntry, YamlNode};
use crate::manifest::{merge, paths};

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

        let outer = |name: &str| {
            variables
                .get_or_assume(name)
                .or_else(|| own.get(name)?.as_text())
                .or_else(|| values.get(name)?.as_text())
        };
        let read = file
            .load(loader.files, loader.findings, &outer)
            .unwrap_or_default();
        report_other_environment(&file, &read, loader, variables, base);

        if service.is_some() && variables.of_cluster.is_some() && file.path == loader.locate(".env")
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
            values.insert(name, YamlNode::text(value, file.at));
        }
    };
    if view.node.as_sequence().is_some() {
        view.each_item(read);
    } else if !view.node.is_empty() {
        read(view);
    }

    if let Some(service) = service.filter(|_| variables.of_cluster.is_some()) {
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
    let is_foreign = is_usual(file)
        && variables.of_cluster.is_some()
        && base.is_some_and(|base| base.owns_env_file(&file.path));

    file.charge_opening(loader.findings).is_some()
        && (is_foreign || matches!(loader.files.read(&file.path), Err(FileError::NotFound)))
}

fn is_usual(file: &EnvText) -> bool {
    paths::file_name(&file.path) == ".env"
}

/// Returns the variables that replace an absent file, or reports a required one. An optional
/// file such as `.env.local` is meant to be absent.
fn stored_in_place_of<'a>(
    file: &EnvText,
    loader: &Loader<'_>,
    variables: &'a FileVariables,
) -> Option<&'a Variables> {
    let findings = loader.findings;
    let path = &file.path;
    let stored = variables
        .of_cluster
        .as_deref()
        .filter(|_| file.is_required || is_usual(file));

    let mistake = match stored {
        None => format!(
            "load environment file {path}: {}{STORE_ADVICE}",
            FileError::NotFound
        ),
        Some(stored) if file.is_required && stored.is_empty() && variables.are_known() => format!(
            "no variables are stored that could replace {path}; store them with `jaco env set`"
        ),
        Some(stored) => {
            if !is_usual(file) {
                let message = format!("{path} does not exist, so all stored variables replace it");
                findings.notice(file.at, &file.key, message);
            }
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

/// Reports an env file that probably has the values of another environment.
fn report_other_environment(
    file: &EnvText,
    values: &Variables,
    loader: &Loader<'_>,
    variables: &FileVariables,
    base: Option<&BaseDeployment>,
) {
    let path = &file.path;
    let differs = |name: &&String| variables.get(name).is_some_and(|own| own != values[*name]);
    let is_for_preview = loader.findings.accepts_previews.get() && file.key.ends_with(".env_file");

    let reason = match base {
        Some(base) if is_for_preview && !values.is_empty() => {
            return preview_secrets::check_env_file(file, base, loader.findings);
        }
        Some(base) if base.owns_env_file(path) && !values.is_empty() => {
            format!("{path} has the variables of {}", base.name)
        }
        _ if *path == loader.locate(".env") => match values.keys().find(differs) {
            Some(name) => format!("{name} in {path} differs from its value in `environment`"),
            None => return,
        },
        _ => return,
    };

    let advice = if base.is_none() && variables.of_cluster.is_some() {
        "the service gets the file's value; move the file away to use the stored variables"
    } else {
        "give each environment its own env_file"
    };
    let message = format!("{reason}; {advice}");
    loader.findings.notice(file.at, &file.key, message);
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
