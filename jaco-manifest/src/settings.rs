//! Parses a flat settings file, such as `jacod.yaml`, into keys with values and locations.

use serde_json::Value;

use super::findings::Findings;
use super::read::{Path, View};
use super::yaml;
use crate::values::error::{Report, Span};

/// A key of a settings file and its value.
#[derive(Clone, Debug, PartialEq)]
pub struct Setting {
    pub key: String,
    pub value: Value,
    /// The location of the key.
    pub span: Span,
}

/// Returns the settings in file order, and a report of structural errors: invalid YAML, a root that
/// is not a mapping, or duplicate keys. An empty file has no settings.
pub fn read(text: &str, name: &str) -> (Vec<Setting>, Report) {
    let findings = Findings::default();
    let file = findings.open(name);
    let mut settings = Vec::new();
    if let Some(document) = yaml::parse(text, file, &findings)
        && !document.is_null()
    {
        let view = View {
            node: &document,
            path: &Path::Root,
            findings: &findings,
        };
        view.each_entry(|key, at, value| {
            let mut json = String::new();
            yaml::write_json(value.node, &mut json);
            settings.push(Setting {
                key: key.to_owned(),
                value: serde_json::from_str(&json).unwrap_or_default(),
                span: at.span,
            });
        });
    }
    (settings, findings.into_parts().0)
}

/// Parses a size as a compose file has it, such as `512m`.
pub fn bytes(text: &str) -> Option<u64> {
    super::read::parse_bytes(text)
}

/// Parses a duration such as `500ms`, `1m30s` or `0`.
pub fn duration(text: &str) -> Option<std::time::Duration> {
    super::read::parse_duration(text)
}
