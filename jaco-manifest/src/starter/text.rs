//! Formats untrusted text for `jaco.yaml`, and checks the result.

use serde_json::Value;

use crate::bundle::{Bundle, BundleFiles};
use crate::findings::Findings;
use crate::read::{Path, View};
use crate::{jaco, yaml};

/// Returns true if the decoder of `jaco.yaml` accepts `routes`, the text of a list.
pub(super) fn is_accepted(routes: &str) -> bool {
    let findings = Findings::default();
    let text = format!("deployment: a\nroutes:\n{routes}");
    let node = yaml::parse(&text, findings.open("jaco.yaml"), &findings);
    let decoded = node.and_then(|node| {
        let view = View {
            node: &node,
            path: &Path::Root,
            findings: &findings,
        };
        jaco::jaco(view, &BundleFiles::new(&Bundle::default()))
    });
    decoded.is_some() && !findings.has_violations()
}

/// Formats `value` on one line, unless a string in it would change.
pub(super) fn flow(value: &Value) -> Option<String> {
    let exact = |text: &str| (one_line(text) == text).then(|| scalar(text));
    match value {
        Value::String(text) => exact(text),
        Value::Array(items) => {
            let items: Option<Vec<_>> = items.iter().map(flow).collect();
            Some(format!("[{}]", items?.join(", ")))
        }
        Value::Object(entries) => {
            let entry = |(key, value): (&String, _)| Some(exact(key)? + ": " + &flow(value)?);
            let entries: Option<Vec<_>> = entries.iter().map(entry).collect();
            Some(format!("{{{}}}", entries?.join(", ")))
        }
        _ => Some(value.to_string()),
    }
}

/// Formats `text` as a YAML scalar.
pub(super) fn scalar(text: &str) -> String {
    let is_null = matches!(text, "" | "~") || text.eq_ignore_ascii_case("null");
    if is_plain(text) && !text.starts_with('-') && !is_null {
        return text.to_owned();
    }
    Value::from(one_line(text)).to_string()
}

pub(super) fn is_plain(text: &str) -> bool {
    text.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b".-_/~".contains(&byte))
}

/// Replaces characters that would let a label break out of a comment line.
pub(super) fn one_line(text: &str) -> String {
    let is_special =
        |c: char| c.is_control() || c.is_whitespace() || ('\u{feff}'..='\u{ffff}').contains(&c);
    text.replace(is_special, " ")
}

/// Derives a valid deployment name from `text`, such as a folder name.
pub fn deployment_name(text: &str) -> Option<String> {
    let letter = |c: char| {
        if c.is_ascii_alphanumeric() {
            c.to_ascii_lowercase()
        } else {
            '-'
        }
    };
    let name: String = text.chars().map(letter).take(40).collect();
    let name = name.trim_matches('-');
    (!name.is_empty()).then(|| name.to_owned())
}
