//! Reads `env_file` into `environment`, and `label_file` into `labels`. Values in the compose file
//! take precedence, followed by later files.

use std::collections::BTreeMap;

use indexmap::IndexMap;

use super::env_text::EnvText;
use super::loader::Loader;
use super::overlay::BaseDeployment;
use super::preview_secrets;
use super::variables::FileVariables;
use crate::manifest::dotenv::Variables;
use crate::manifest::merge;
use crate::manifest::read::{Path, View, boolean, choice, non_empty};
use crate::manifest::yaml::{Mapping, Value, YamlEntry, YamlNode};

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
                let read = read_all(view, own, loader, variables, base).into_iter();
                let read = read.map(|(name, value)| YamlEntry::new(name, value));
                *own = read.chain(own.entries.drain(..)).collect();
            }
            service.set(target, entry.key_at, own);
        }
    }
}

/// Reads the files in order. Each may refer to the project's variables, the service's own values
/// and earlier files.
fn read_all(
    view: View<'_>,
    own: &Mapping,
    loader: &Loader<'_>,
    variables: &FileVariables,
    base: Option<&BaseDeployment>,
) -> IndexMap<String, YamlNode> {
    let own: BTreeMap<&str, &YamlNode> =
        own.entries.iter().map(|it| (&*it.key, &it.value)).collect();
    let mut values: IndexMap<String, YamlNode> = IndexMap::new();
    let key = view.path.to_string();
    let mut read = |item: View<'_>| {
        let Some(file) = env_file(item, &key, loader) else {
            return;
        };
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

        for (name, value) in read {
            values.insert(name, YamlNode::text(value, file.at));
        }
    };
    if view.node.as_sequence().is_some() {
        view.each_item(read);
    } else if !view.node.is_empty() {
        read(view);
    }
    values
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

    let message = format!("{reason}; give each environment its own env_file");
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
