//! Prints a resolved compose document as a compose file.
//!
//! Invariant (`tests/manifest/print.rs`): the output, used in place of the first compose file,
//! resolves to the same spec.

use std::fmt;

use serde_json::Value;

use super::bundle::Bundle;
use super::findings::Findings;
use super::read::parse_mode;
use super::yaml::{self, Mapping, Scalar, YamlEntry, YamlNode};

/// A fully resolved compose document, including its inactive services.
#[derive(Clone)]
pub struct Document(YamlNode);

/// Omits the contents, since environment values may be secret.
impl fmt::Debug for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Document").finish_non_exhaustive()
    }
}

impl Document {
    /// Creates the printable document. Active services lose their `profiles`, so they stay active
    /// without the profile being selected again.
    pub(crate) fn new(mut document: YamlNode, off: Vec<YamlEntry>) -> Self {
        if let Some(services) = services(&mut document) {
            for entry in &mut services.entries {
                if let Some(service) = entry.value.as_mapping_mut() {
                    service.remove("profiles");
                }
            }
            services.entries.extend(off);
        }
        for service in document.section_mut("services") {
            for dependency in service.value.section_mut("depends_on") {
                add_condition(&mut dependency.value);
            }
            normalize_modes(&mut service.value);
        }

        let jobs: Mapping = services(&mut document)
            .into_iter()
            .flat_map(|services| {
                services
                    .entries
                    .extract_if(.., |entry| entry.value.get("triggers").is_some())
            })
            .collect();
        let at = document.at;
        if let Some(sections) = document
            .as_mapping_mut()
            .filter(|_| !jobs.entries.is_empty())
        {
            sections.set("jobs", at, YamlNode::new(yaml::Value::Mapping(jobs), at));
        }
        Self(document)
    }

    /// Returns the document for output as YAML or JSON. The contents of secrets are not included.
    pub fn printed(&self) -> Value {
        let mut value = yaml::to_value(&self.0);
        escape(&mut value);
        value
    }
}

/// Adds the default condition, which docker compose requires in the long form of `depends_on`.
fn add_condition(dependency: &mut YamlNode) {
    let at = dependency.at;
    if dependency.is_null() {
        dependency.value = yaml::Value::Mapping(Mapping::default());
    }
    if let Some(fields) = dependency.as_mapping_mut()
        && fields.get("condition").is_none()
    {
        fields.set("condition", at, YamlNode::text("service_started", at));
    }
}

/// Writes each mode as docker compose accepts it: octal text for a file, a number for a tmpfs.
fn normalize_modes(service: &mut YamlNode) {
    for (key, quoted) in [("secrets", true), ("configs", true), ("volumes", false)] {
        let Some(yaml::Value::Sequence(items)) = service.get_mut(key).map(|it| &mut it.value)
        else {
            continue;
        };
        for item in items {
            let owner = if quoted {
                Some(item)
            } else {
                item.get_mut("tmpfs")
            };
            if let Some(mode) = owner.and_then(|owner| owner.get_mut("mode"))
                && let Some(bits) = parse_mode(mode)
            {
                let text = if quoted {
                    format!("0{bits:o}")
                } else {
                    bits.to_string()
                };
                mode.value = yaml::Value::Scalar(Scalar { text, quoted });
            }
        }
    }
}

fn services(document: &mut YamlNode) -> Option<&mut Mapping> {
    document
        .as_mapping_mut()?
        .get_mut("services")?
        .as_mapping_mut()
}

/// Returns the compose document of a bundle, preserving numbers as they were written.
pub(crate) fn carried(bundle: &Bundle) -> Value {
    parsed(&bundle.compose)
}

/// Returns a stored YAML document with its aliases resolved.
pub fn parsed(text: &str) -> Value {
    let findings = Findings::default();
    let file = findings.open("");
    let document = yaml::parse(text, file, &findings);
    document.as_ref().map(yaml::to_value).unwrap_or_default()
}

/// Doubles each `$` in values, so that it is not interpolated again. Keys are left unchanged.
pub(crate) fn escape(value: &mut Value) {
    match value {
        Value::String(text) if text.contains('$') => *text = text.replace('$', "$$"),
        Value::Array(items) => items.iter_mut().for_each(escape),
        Value::Object(members) => members.values_mut().for_each(escape),
        _ => {}
    }
}
