//! Placeholders for the variables of the cluster, in the plan of a caller that may not read them.
//!
//! The client interpolates a placeholder for each value. The daemon replaces the placeholders, but
//! only under *opaque* keys, whose values no plan shows. For any other key, the client assumes the
//! value of the current revision, which it can read anyway.
//!
//! For example, `environment: {URL: "db://${PASSWORD}"}` is compared with the real password, while
//! `image: ${PASSWORD}` never gets it, since a notice could quote the image.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::blob::Content;
use super::bundle::Bundle;
use super::findings::Findings;
use super::redact::values::REDACTED;
use super::size::Size;
use super::yaml::{self, At, Value, YamlNode};
use crate::values::hash::sha256_hex;
use crate::values::notice::Notice;
use crate::variable_uses::is_opaque;

const PREFIX: &str = "__jaco_variable.";

/// Returns the text that stands for the value of a variable.
pub fn placeholder(name: &str) -> String {
    format!("{PREFIX}{name}.")
}

/// Replaces each value that the daemon will not fill in by its value in `current`.
pub(super) fn assume_current(document: &mut YamlNode, current: &Json, findings: &Findings) {
    visit(document, &mut Vec::new(), &mut |path, text, at| {
        if is_opaque(path) {
            return Some(text.to_owned());
        }

        let key = path.join(".");
        let reason = format!("{key} uses a variable of the cluster, which this token cannot read");
        let assumed = visible_value(current, path);
        if assumed.is_some() {
            findings.notice(
                at,
                key,
                &Notice::AssumedValue {
                    reason: reason.to_string(),
                },
            );
        } else {
            let advice = "move the variable to a file, or plan with the role \"deploy\"";
            findings.invalid(at, key, format!("{reason}; {advice}"));
        }
        assumed
    });
}

fn visible_value(document: &Json, path: &[&str]) -> Option<String> {
    let value = path.iter().try_fold(document, |parent, key| match parent {
        Json::Array(items) => items.get(key.parse::<usize>().ok()?),
        _ => parent.get(key),
    })?;

    match value {
        Json::String(text) if text != REDACTED => Some(text.replace("$$", "$")),
        Json::Number(_) | Json::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

/// Returns the bundle with `values` under its opaque keys and in its secrets, or `None` if it would
/// be too large.
pub fn fill(mut bundle: Bundle, values: &BTreeMap<String, String>) -> Option<Bundle> {
    let findings = Findings::default();
    let mut document = yaml::parse(&bundle.compose, findings.open(""), &findings)?;

    visit(&mut document, &mut Vec::new(), &mut |path, text, at| {
        let (kept, rest) = text.split_at(opaque_from(path, text));
        let mut parts = rest.split(PREFIX);
        let mut filled = format!("{kept}{}", parts.next()?);

        for part in parts {
            // A name with a dot cannot be interpolated, so it is always the complete value.
            let (name, tail) = match part.strip_suffix('.') {
                Some(name) if values.contains_key(name) => (name, ""),
                _ => part.split_once('.').unwrap_or((part, "")),
            };
            let value = values.get(name).map_or("", String::as_str);
            findings.charge_budget(Size::bytes(value.len()), at)?;
            filled.extend([value, tail]);
        }
        Some(filled)
    });
    bundle.compose.clear();
    yaml::write_json(&document, &mut bundle.compose);

    for (name, value) in values {
        if let Some(hash) = bundle.variables.get_mut(name)
            && *hash == sha256_hex(placeholder(name).as_bytes())
        {
            *hash = sha256_hex(value.as_bytes());
            bundle
                .contents
                .insert(hash.clone(), Content::detached(value.len() as u64));
        }
    }

    (!findings.has_violations()).then_some(bundle)
}

/// Returns the offset in `text` from which no plan shows it. A plan names the variables of a
/// service, so the part before the `=` of a list item is not opaque.
fn opaque_from(path: &[&str], text: &str) -> usize {
    match path {
        ["services", _, "environment", index] if index.parse::<usize>().is_ok() => {
            text.find('=').unwrap_or(text.len())
        }
        _ if is_opaque(path) => 0,
        _ => text.len(),
    }
}

/// Rewrites each scalar that has a placeholder. `None` makes its value unknown.
fn visit(
    node: &mut YamlNode,
    path: &mut Vec<String>,
    rewrite: &mut impl FnMut(&[&str], &str, At) -> Option<String>,
) {
    match &mut node.value {
        Value::Scalar(scalar) if scalar.text.contains(PREFIX) => {
            let keys: Vec<&str> = path.iter().map(String::as_str).collect();
            match rewrite(&keys, &scalar.text, node.at) {
                Some(text) => scalar.text = text,
                None => node.value = Value::Unknown,
            }
        }
        Value::Sequence(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                path.push(index.to_string());
                visit(item, path, rewrite);
                path.pop();
            }
        }
        Value::Mapping(mapping) => {
            for entry in &mut mapping.entries {
                path.push(entry.key.clone());
                visit(&mut entry.value, path, rewrite);
                path.pop();
            }
        }
        Value::Scalar(_) | Value::Unknown => {}
    }
}
