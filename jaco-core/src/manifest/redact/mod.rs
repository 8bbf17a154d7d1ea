//! Redacts secrets from the manifests of a stored deployment, and from messages about it.
//!
//! Redaction is by value. Environment values, interpolated values, the content of each secret and
//! recognizable [`credentials`] count as secret, and any other string of the compose document that
//! contains one of them is redacted entirely. Values too generic to search for (short ones,
//! numbers, common words) are redacted only where they are defined. Image names are never redacted.

mod credentials;
mod values;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::blob::Content;
use super::bundle::Bundle;
use super::document::{carried, escape, parsed};
use super::spec::DeploymentSpec;
use super::variable_sources::reads_cluster;
use credentials::{credentials_in, is_credential_name, is_introduced};
use values::{SecretIndex, SecretValues};

pub(crate) use values::{REDACTED, is_distinctive};

/// Service keys whose entries have their own `environment`.
const HOOKS: [&str; 3] = ["pre_start", "post_start", "pre_stop"];

/// The keys of `jaco.yaml` that hold a command.
const COMMANDS: [&str; 6] = ["before", "after", "check", "verify", "scrub", "command"];

/// Returns the resolved compose document unredacted, for callers that are allowed to see secrets.
pub fn unredacted(bundle: &Bundle) -> Value {
    let mut document = carried(bundle);
    escape(&mut document);
    document
}

/// Returns the resolved compose document with all variable values and secret contents redacted.
/// `kept` supplies the blobs whose bytes are not in the bundle.
pub fn redacted(bundle: &Bundle, kept: &BTreeMap<String, Vec<u8>>) -> Value {
    let [document] = redacted_together([bundle], kept);
    document
}

/// Redacts several revisions. A value that is secret in one is redacted in all.
pub(crate) fn redacted_together<const N: usize>(
    bundles: [&Bundle; N],
    kept: &BTreeMap<String, Vec<u8>>,
) -> [Value; N] {
    let (mut documents, secrets) = collect_secrets(bundles, kept);

    let index = secrets.index();
    for document in &mut documents {
        hide(document, &index);
        escape(document);
    }
    documents
}

/// Returns the compose documents [`without_definitions`], and the secrets of all these revisions.
fn collect_secrets<const N: usize>(
    bundles: [&Bundle; N],
    kept: &BTreeMap<String, Vec<u8>>,
) -> ([Value; N], SecretValues) {
    let mut secrets = SecretValues::default();
    let documents = bundles.map(|bundle| without_definitions(bundle, &mut secrets));

    let contents = bundles
        .iter()
        .flat_map(|bundle| bundle.contents.values().filter_map(Content::bytes))
        .chain(kept.values().map(Vec::as_slice));
    for text in contents.filter_map(|bytes| std::str::from_utf8(bytes).ok()) {
        secrets.add(text.trim());
    }
    (documents, secrets)
}

/// Returns a message of the engine or of a hook without the secret values of a revision.
pub fn redact_message(bundle: &Bundle, spec: &DeploymentSpec, message: &str) -> String {
    let mut secrets = SecretValues::default();
    for value in bundle.secret_values() {
        secrets.add(&value);
    }

    for service in spec.services.values() {
        let container = &service.container;
        let steps = service.extras().pre_start;
        let hooks = steps
            .iter()
            .map(|step| &step.process)
            .chain(&container.post_start)
            .chain(&container.pre_stop);

        let of_hooks = hooks.clone().flat_map(|hook| hook.environment.values());
        for value in container.environment.values().chain(of_hooks) {
            secrets.add(value);
        }

        let commands = hooks
            .map(|hook| &hook.command)
            .chain(&container.entrypoint)
            .chain(&container.command);
        for command in commands {
            for value in credentials_in(&command.join(" ")) {
                secrets.add(value);
            }
        }
    }

    secrets.mask(message)
}

/// The `jaco.yaml` of a revision, with and without its secrets. It is not interpolated, so these
/// are the values of `request_headers`, the credentials in its commands and URLs, and the commands
/// that repeat a secret of the compose document.
pub(crate) struct RedactedSettings {
    pub(crate) plain: Value,
    pub(crate) shown: Value,
}

impl RedactedSettings {
    /// Redacts the settings of several revisions. `kept` is that of [`redacted`].
    pub(crate) fn of<const N: usize>(
        bundles: [&Bundle; N],
        kept: &BTreeMap<String, Vec<u8>>,
    ) -> [Self; N] {
        let (_, secrets) = collect_secrets(bundles, kept);
        let index = secrets.index();

        bundles.map(|bundle| {
            let mut settings = Self::without_credentials(bundle);
            hide_in_commands(&mut settings.shown, &index);
            settings
        })
    }

    fn without_credentials(bundle: &Bundle) -> Self {
        let plain = parsed(&bundle.jaco);
        let mut shown = plain.clone();
        let mut secrets = SecretValues::default();

        let routes = shown.get_mut("routes").and_then(Value::as_array_mut);
        for route in routes.into_iter().flatten() {
            // An empty value removes the header.
            for value in members(route, "request_headers").filter(|value| **value != "") {
                hide_value(value, &mut secrets);
            }
        }
        hide_credentials(&mut shown, &mut secrets, |_| false);

        Self { plain, shown }
    }

    pub(crate) fn has_secrets(&self) -> bool {
        self.plain != self.shown
    }

    /// Returns YAML with a line for each key and list item. It has no comments or anchors.
    pub(crate) fn text(&self) -> String {
        let mut lines = Vec::new();

        for (key, value) in self.shown.as_object().into_iter().flatten() {
            match value.as_array().filter(|items| !items.is_empty()) {
                Some(items) => {
                    lines.push(format!("{key}:\n"));
                    lines.extend(items.iter().map(|item| format!("  - {item}\n")));
                }
                None => lines.push(format!("{key}: {value}\n")),
            }
        }
        lines.concat()
    }
}

/// Returns the `variables` of a newly resolved bundle as if only the values of `jaco env` were
/// recorded for redaction. The stored fingerprints of git sources cover exactly that.
pub(crate) fn fingerprinted_variables(
    bundle: &Bundle,
    cluster: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut reduced = Bundle {
        variables: bundle.variables.clone(),
        ..Bundle::default()
    };
    reduced
        .variables
        .retain(|_, hash| bundle.contents.contains_key(hash));

    if reads_cluster(&bundle.jaco) {
        let recorded = BTreeSet::from_iter(bundle.secret_values());
        let values = cluster.values().filter(|value| recorded.contains(*value));
        reduced.set_secret_values(&values.map(String::as_str).collect());
    }
    reduced.variables
}

/// Returns the compose document with each secret redacted where it is defined, and collects them.
fn without_definitions(bundle: &Bundle, secrets: &mut SecretValues) -> Value {
    let mut document = carried(bundle);
    for value in bundle.secret_values() {
        secrets.add(&value);
    }

    for service in members(&mut document, "services") {
        hide_environment(service, secrets);
        for hooks in HOOKS {
            let hooks = service.get_mut(hooks).and_then(Value::as_array_mut);
            for hook in hooks.into_iter().flatten() {
                hide_environment(hook, secrets);
            }
        }
    }
    for section in ["secrets", "configs"] {
        for source in members(&mut document, section) {
            if let Some(content) = source.get_mut("content") {
                hide_value(content, secrets);
            }
        }
    }

    for (key, block) in document.as_object_mut().into_iter().flatten() {
        if key.starts_with("x-") {
            hide_variables(block, secrets);
        }
    }

    hide_credentials(&mut document, secrets, is_credential_name);
    document
}

/// Redacts what looks like an environment in an extension, which services may use as an anchor.
fn hide_variables(block: &mut Value, secrets: &mut SecretValues) {
    hide_environment(block, secrets);

    for (key, value) in block.as_object_mut().into_iter().flatten() {
        if !key.contains(char::is_lowercase) {
            hide_value(value, secrets);
        }
        hide_variables(value, secrets);
    }
}

/// Redacts the commands that contain a secret. A domain may equal a variable, and stays visible.
fn hide_in_commands(settings: &mut Value, secrets: &SecretIndex<'_>) {
    for item in settings.as_array_mut().into_iter().flatten() {
        hide_in_commands(item, secrets);
    }

    for (key, value) in settings.as_object_mut().into_iter().flatten() {
        if COMMANDS.contains(&key.as_str()) {
            hide(value, secrets);
        } else {
            hide_in_commands(value, secrets);
        }
    }
}

fn members<'a>(document: &'a mut Value, section: &str) -> impl Iterator<Item = &'a mut Value> {
    let section = document.get_mut(section).and_then(Value::as_object_mut);
    section.into_iter().flat_map(Map::values_mut)
}

/// Redacts an `environment` in either form: a mapping or a list of `KEY=value`.
fn hide_environment(owner: &mut Value, secrets: &mut SecretValues) {
    match owner.get_mut("environment") {
        Some(Value::Object(pairs)) => {
            for value in pairs.values_mut() {
                hide_value(value, secrets);
            }
        }
        Some(Value::Array(items)) => {
            for item in items {
                if let Some((key, value)) = item.as_str().and_then(|pair| pair.split_once('=')) {
                    secrets.add(value);
                    *item = format!("{key}={REDACTED}").into();
                }
            }
        }
        _ => {}
    }
}

/// Redacts and collects a scalar.
fn hide_value(value: &mut Value, secrets: &mut SecretValues) {
    match value {
        Value::String(text) if text != REDACTED => secrets.add(text),
        Value::Number(_) | Value::Bool(_) => {}
        _ => return,
    }

    *value = REDACTED.into();
}

/// Redacts and collects the credentials that their surroundings reveal.
fn hide_credentials(
    value: &mut Value,
    secrets: &mut SecretValues,
    is_secret_key: fn(&str) -> bool,
) {
    match value {
        Value::String(text) => {
            let mut found = credentials_in(text);
            found.retain(|credential| *credential != REDACTED);
            for credential in &found {
                secrets.add(credential);
            }
            if !found.is_empty() {
                REDACTED.clone_into(text);
            }
        }
        Value::Array(items) => {
            let mut previous = String::new();
            for item in items {
                let word = item.as_str().unwrap_or_default().to_owned();
                if is_introduced(&previous, &word) {
                    hide_value(item, secrets);
                }
                hide_credentials(item, secrets, is_secret_key);
                previous = word;
            }
        }
        Value::Object(pairs) => {
            for (key, item) in pairs {
                if is_secret_key(key) {
                    hide_value(item, secrets);
                }
                hide_credentials(item, secrets, is_secret_key);
            }
        }
        _ => {}
    }
}

fn hide(value: &mut Value, secrets: &SecretIndex<'_>) {
    match value {
        Value::String(text) if secrets.occurs_in(text) => REDACTED.clone_into(text),
        Value::Array(items) => items.iter_mut().for_each(|item| hide(item, secrets)),
        // Keep image names: they are not secret, and readers need them.
        Value::Object(pairs) => {
            let others = pairs.iter_mut().filter(|(key, _)| *key != "image");
            others.for_each(|(_, item)| hide(item, secrets));
        }
        _ => {}
    }
}
