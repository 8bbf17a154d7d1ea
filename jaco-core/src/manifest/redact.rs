//! Redacts secrets from the compose document of a stored deployment, for display.
//!
//! Redaction is by value. Every environment value and the content of each secret counts as secret,
//! and any other string that contains one of them is redacted entirely. Values too generic to
//! search for (shorter than [`MIN_LENGTH`], numbers, common words) are redacted only where they are
//! defined. Image names are never redacted.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::blob::Content;
use super::bundle::Bundle;
use super::document::{carried, escape};

/// The placeholder for a redacted value.
pub(super) const REDACTED: &str = "[redacted]";
/// Minimum length, in characters, of a value that is searched for in other strings.
const MIN_LENGTH: usize = 6;
/// Common values that are not secret and are not searched for.
const PLAIN: [&str; 6] = [
    "production",
    "development",
    "staging",
    "localhost",
    "default",
    "enabled",
];
/// Service keys whose entries have their own `environment`.
const HOOKS: [&str; 3] = ["pre_start", "post_start", "pre_stop"];

/// Returns the resolved compose document unredacted, for callers that are allowed to see secrets.
pub fn unredacted(bundle: &Bundle) -> Value {
    let mut document = carried(bundle);
    escape(&mut document);
    document
}

/// Returns the resolved compose document with all variable values and secret contents redacted.
/// `kept` supplies the blobs whose bytes are not in the bundle.
pub fn redacted(bundle: &Bundle, kept: &BTreeMap<String, Vec<u8>>) -> Value {
    let mut document = carried(bundle);
    let mut secrets = BTreeSet::new();
    for value in bundle.secret_values() {
        collect_secret(&value, &mut secrets);
    }

    for service in members(&mut document, "services") {
        hide_environment(service, &mut secrets);
        for hooks in HOOKS {
            let hooks = service.get_mut(hooks).and_then(Value::as_array_mut);
            for hook in hooks.into_iter().flatten() {
                hide_environment(hook, &mut secrets);
            }
        }
    }
    for section in ["secrets", "configs"] {
        for source in members(&mut document, section) {
            if let Some(content) = source.get_mut("content") {
                collect_secret(content.as_str().unwrap_or_default(), &mut secrets);
                *content = REDACTED.into();
            }
        }
    }
    let carried = bundle.contents.values().filter_map(Content::bytes);
    let contents = carried.chain(kept.values().map(Vec::as_slice));
    for text in contents.filter_map(|bytes| std::str::from_utf8(bytes).ok()) {
        collect_secret(text.trim(), &mut secrets);
    }
    if !secrets.is_empty() {
        hide(&mut document, &secrets);
    }
    escape(&mut document);
    document
}

fn members<'a>(document: &'a mut Value, section: &str) -> impl Iterator<Item = &'a mut Value> {
    let section = document.get_mut(section).and_then(Value::as_object_mut);
    section.into_iter().flat_map(Map::values_mut)
}

/// Redacts an `environment` in either form: a mapping or a list of `KEY=value`.
fn hide_environment(owner: &mut Value, secrets: &mut BTreeSet<String>) {
    match owner.get_mut("environment") {
        Some(Value::Object(pairs)) => {
            for value in pairs.values_mut().filter(|value| !value.is_null()) {
                if let Value::String(text) = value {
                    collect_secret(text, secrets);
                }
                *value = REDACTED.into();
            }
        }
        Some(Value::Array(items)) => {
            for item in items {
                if let Some((key, value)) = item.as_str().and_then(|it| it.split_once('=')) {
                    collect_secret(value, secrets);
                    *item = format!("{key}={REDACTED}").into();
                }
            }
        }
        _ => {}
    }
}

fn collect_secret(value: &str, secrets: &mut BTreeSet<String>) {
    let is_number = value
        .chars()
        .all(|c| c.is_ascii_digit() || ".:-".contains(c));
    if value.chars().count() >= MIN_LENGTH && !is_number && !PLAIN.contains(&value) {
        secrets.insert(value.to_owned());
    }
}

fn hide(value: &mut Value, secrets: &BTreeSet<String>) {
    match value {
        Value::String(text) if secrets.iter().any(|secret| text.contains(secret)) => {
            *text = REDACTED.to_owned();
        }
        Value::Array(items) => items.iter_mut().for_each(|item| hide(item, secrets)),
        // Keep image names: they are not secret, and readers need them.
        Value::Object(pairs) => {
            let others = pairs.iter_mut().filter(|(key, _)| *key != "image");
            others.for_each(|(_, item)| hide(item, secrets));
        }
        _ => {}
    }
}
