//! Redacts secrets from the manifests of a stored deployment, and from messages about it.
//!
//! Two rules apply, and neither guesses what a credential looks like:
//!
//! - Keys that take free text, such as commands, labels and the environment, are always hidden.
//! - The [`SecretValues`] of a deployment are hidden wherever else they occur, except in the name
//!   of an image or the project. Values too generic to search for (short ones, numbers, common
//!   words) are not.

mod source_lines;
pub(crate) mod values;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::blob::Content;
use super::bundle::Bundle;
use super::document::{carried, escape, parsed};
use super::variable_sources::reads_cluster;
use super::variable_uses::is_opaque;
use values::SecretIndex;

pub use source_lines::redacted_line;
pub use values::REDACTED;
pub use values::SecretValues;
pub(crate) use values::is_distinctive;

/// The keys of `jaco.yaml` that hold a command.
const COMMANDS: [&str; 6] = ["before", "after", "check", "verify", "scrub", "command"];

/// Returns the resolved compose document unredacted, for callers that are allowed to see secrets.
pub fn unredacted(bundle: &Bundle) -> Value {
    let mut document = carried(bundle);
    escape(&mut document);
    document
}

/// Returns the resolved compose document without its free text and secret values.
/// `kept` supplies the blobs whose bytes are not in the bundle.
pub fn redacted(bundle: &Bundle, kept: &BTreeMap<String, Vec<u8>>) -> Value {
    let [document] = redacted_together([bundle], kept);
    document
}

/// Redacts several revisions. A value that is secret in one is redacted in all.
pub fn redacted_together<const N: usize>(
    bundles: [&Bundle; N],
    kept: &BTreeMap<String, Vec<u8>>,
) -> [Value; N] {
    let mut secrets = SecretValues::default();
    let mut documents = bundles.map(carried);

    for document in &mut documents {
        visit(document, &mut Vec::new(), &mut |path, value| {
            if is_free_text(path) {
                hide_free_text(path, value, &mut secrets);
            }
        });
    }
    for value in bundles
        .iter()
        .flat_map(|bundle| &bundle.facts.secret_values)
    {
        secrets.add(value);
    }

    // Most files are not secret, and their single lines could be any word of the document.
    let files = bundles
        .iter()
        .flat_map(|bundle| bundle.contents.values().filter_map(Content::bytes))
        .chain(kept.values().map(Vec::as_slice));
    for text in files.filter_map(|bytes| std::str::from_utf8(bytes).ok()) {
        secrets.add_complete(text.trim());
    }

    let index = secrets.index();
    for document in &mut documents {
        visit(document, &mut Vec::new(), &mut |path, value| {
            hide_secret(path, value, &index);
        });
        escape(document);
    }
    documents
}

/// The `jaco.yaml` of a revision, with and without its free text: commands, the values of
/// `request_headers`, and URLs with a query. It is not interpolated, so it has no variables.
pub struct RedactedSettings {
    pub plain: Value,
    pub shown: Value,
}

impl RedactedSettings {
    /// Parses the bundle's `jaco.yaml`, and redacts a copy of it.
    pub fn of(bundle: &Bundle) -> Self {
        let plain = parsed(&bundle.jaco);
        let mut shown = plain.clone();

        visit(&mut shown, &mut Vec::new(), &mut |path, value| {
            let is_hidden = match path {
                // An empty value removes the header.
                ["routes", _, "request_headers", _] => *value != "",
                ["routes", _, "forward_auth" | "on_demand", ..] => {
                    value.as_str().is_some_and(|url| url.contains('?'))
                }
                // Its `after` is a duration.
                ["services", _, "update", ..] => false,
                _ => path.iter().any(|key| COMMANDS.contains(key)),
            };
            if is_hidden {
                *value = REDACTED.into();
            }
        });
        Self { plain, shown }
    }

    /// Returns true if anything was redacted.
    pub fn has_secrets(&self) -> bool {
        self.plain != self.shown
    }

    /// Returns YAML with a line for each key and list item. It has no comments or anchors.
    pub fn text(&self) -> String {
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
pub fn fingerprinted_variables(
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
        let recorded = BTreeSet::from_iter(bundle.facts.secret_values.clone());
        let values = cluster.values().filter(|value| recorded.contains(*value));
        reduced.facts.secret_values = values.cloned().collect();
    }
    reduced.variables
}

/// Returns true for the keys of a compose document whose values can be any text.
fn is_free_text(path: &[&str]) -> bool {
    match path {
        ["secrets", _, "content"]
        | ["services", _, "annotations", ..]
        | ["services", _, "deploy", "labels", ..]
        | ["services", _, "logging", "options", ..]
        | ["services", _, "networks", _, "driver_opts", ..]
        | ["services", _, "volumes", _, "volume", "labels", ..]
        | [
            "networks" | "volumes" | "secrets" | "configs",
            _,
            "driver_opts" | "labels",
            ..,
        ] => true,
        _ => is_opaque(path),
    }
}

/// Hides a value, and collects it if it is that of a variable or of a file.
fn hide_free_text(path: &[&str], value: &mut Value, secrets: &mut SecretValues) {
    let text = value.as_str().unwrap_or_default();
    let (name, hidden) = match (path, text.split_once('=')) {
        // The list form has items such as `KEY=value`.
        ([.., "environment" | "labels", index], Some((name, rest)))
            if index.parse::<usize>().is_ok() =>
        {
            (format!("{name}="), rest)
        }
        _ => (String::new(), text),
    };

    if matches!(path, [.., "environment", _] | [_, _, "content"]) {
        secrets.add(hidden);
    }
    *value = format!("{name}{REDACTED}").into();
}

fn hide_secret(path: &[&str], value: &mut Value, secrets: &SecretIndex<'_>) {
    // The names of the project and of images are not secret, and readers need them.
    let is_name = matches!(
        path,
        ["name"] | ["services", _, "image"] | ["services", _, "pre_start", _, "image"]
    );

    if !is_name && value.as_str().is_some_and(|text| secrets.occurs_in(text)) {
        *value = REDACTED.into();
    }
}

/// Calls `rewrite` for each scalar other than null, with the keys and indexes that lead to it.
fn visit(value: &mut Value, path: &mut Vec<String>, rewrite: &mut impl FnMut(&[&str], &mut Value)) {
    let children: Vec<(String, &mut Value)> = match value {
        Value::Null => return,
        Value::Array(items) => {
            let items = items.iter_mut().enumerate();
            items
                .map(|(index, item)| (index.to_string(), item))
                .collect()
        }
        Value::Object(pairs) => pairs
            .iter_mut()
            .map(|(key, item)| (key.clone(), item))
            .collect(),
        _ => return rewrite(&Vec::from_iter(path.iter().map(String::as_str)), value),
    };

    for (key, child) in children {
        path.push(key);
        visit(child, path, rewrite);
        path.pop();
    }
}
