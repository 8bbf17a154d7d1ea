//! Follows interpolated values from their files into the merged document, by their positions.

use std::collections::{BTreeMap, BTreeSet};

use crate::interpolate::OverriddenDefaults;
use crate::position::FileId;
use crate::variable_uses::{AbsentEnvFiles, EnvStandIn, StoredValues, ValueTemplate, VariableUses};
use crate::yaml::{At, Value, YamlNode};

/// The keys that the client acts on itself.
const CLIENT_KEYS: [&str; 9] = [
    "build",
    "env_file",
    "extends",
    "file",
    "include",
    "label_file",
    "profiles",
    "volumes",
    "x-command",
];

#[derive(Default)]
pub(super) struct UseLog {
    /// The values at each line and column, of which an anchor or several files can have many.
    filled: BTreeMap<(u32, u32), Vec<FilledValue>>,
    /// The defaults at each line and column.
    defaults: BTreeMap<(u32, u32), OverriddenDefaults>,
    /// The variables that services get from env files, and those that an unset reference has left
    /// empty.
    pub(super) of_env_files: OverriddenDefaults,
    /// The variables that were read outside the compose files.
    pub(super) need_files: BTreeSet<String>,
    pub(super) stand_ins: BTreeMap<String, EnvStandIn>,
    pub(super) absent_files: AbsentEnvFiles,
    pub(super) from_env_file: BTreeMap<String, String>,
    /// The stored variables for which a service gets another value from `.env`.
    pub(super) hidden: BTreeSet<String>,
    /// The variable of the shell that a value lacks, by its file and offset.
    pub(super) unset_of_shell: BTreeMap<(FileId, u32), String>,
}

struct FilledValue {
    at: At,
    template: ValueTemplate,
    /// `None` for a key without a value.
    result: Option<String>,
    is_found: bool,
}

impl UseLog {
    /// Records a value. The template's path is that in its own file.
    pub(super) fn add(&mut self, at: At, template: ValueTemplate, result: Option<String>) {
        if template
            .path
            .iter()
            .any(|key| CLIENT_KEYS.contains(&key.as_str()))
        {
            self.need_files.extend(template.fallbacks.into_keys());
            return;
        }

        let known = self
            .filled
            .entry((at.span.line, at.span.column))
            .or_default();
        if !known.iter().any(|value| {
            value.at == at && value.template.text == template.text && value.result == result
        }) {
            known.push(FilledValue {
                at,
                template,
                result,
                is_found: false,
            });
        }
    }

    pub(super) fn add_defaults(&mut self, at: At, defaults: OverriddenDefaults) {
        self.defaults
            .entry((at.span.line, at.span.column))
            .or_default()
            .extend(defaults);
    }

    /// Removes and returns the defaults of those values that are still in the merged document.
    pub(super) fn take_defaults(&mut self, node: &YamlNode) -> OverriddenDefaults {
        match &node.value {
            Value::Sequence(items) => items
                .iter()
                .flat_map(|item| self.take_defaults(item))
                .collect(),
            Value::Mapping(mapping) => mapping
                .entries
                .iter()
                .flat_map(|entry| self.take_defaults(&entry.value))
                .collect(),
            Value::Scalar(_) | Value::Unknown => self
                .defaults
                .remove(&(node.at.span.line, node.at.span.column))
                .unwrap_or_default(),
        }
    }

    /// Returns the uses in the merged document. `mounted` are the sources of secrets and configs.
    pub(super) fn finish(
        mut self,
        document: &YamlNode,
        mounted: &[String],
        values: &StoredValues,
        is_overridden: impl Fn(&str) -> bool,
    ) -> VariableUses {
        let mut uses = VariableUses::default();
        self.locate(document, &mut Vec::new(), &mut uses.templates);

        // A missing value was overridden or is inactive, but may also have been rewritten.
        for value in self
            .filled
            .into_values()
            .flatten()
            .filter(|value| !value.is_found)
        {
            let is_harmless = match &value.template.path[..] {
                [_, _, key, ..] if key == "environment" => true,
                [section, name, ..] => document
                    .get(section)
                    .and_then(|all| all.get(name))
                    .is_none(),
                _ => true,
            };
            if !is_harmless {
                self.need_files.extend(value.template.fallbacks.into_keys());
            }
        }

        let in_templates = uses
            .templates
            .iter()
            .flat_map(|template| template.fallbacks.keys());
        for name in in_templates.chain(&self.need_files).chain(mounted).cloned() {
            if is_overridden(&name) {
                uses.overridden.insert(name);
            } else {
                uses.read.insert(name, None);
            }
        }
        uses.need_files = self.need_files;
        uses.stand_ins = self.stand_ins;
        uses.from_env_file = self.from_env_file;
        uses.set_values(values);
        uses
    }

    fn locate(&mut self, node: &YamlNode, path: &mut Vec<String>, found: &mut Vec<ValueTemplate>) {
        let children: Vec<(String, &YamlNode)> = match &node.value {
            Value::Sequence(items) => (0..)
                .map(|index: usize| index.to_string())
                .zip(items)
                .collect(),
            Value::Mapping(mapping) => mapping
                .entries
                .iter()
                .map(|entry| (entry.key.clone(), &entry.value))
                .collect(),
            Value::Scalar(_) | Value::Unknown => return found.extend(self.template_of(node, path)),
        };

        for (key, child) in children {
            path.push(key);
            self.locate(child, path, found);
            path.pop();
        }
    }

    fn template_of(&mut self, node: &YamlNode, path: &[String]) -> Option<ValueTemplate> {
        let known = self
            .filled
            .get_mut(&(node.at.span.line, node.at.span.column))?;
        let text = node.as_text().filter(|_| !node.is_null());

        // A merge turns the item `NAME=value` into a key and its value.
        let prefix = format!("{}=", path.last()?);
        let mut rewritten = Vec::new();

        for value in known.iter_mut().filter(|value| value.at == node.at) {
            let result = value.result.as_deref();
            let written = match value.template.text.strip_prefix(&prefix) {
                _ if result == text => &value.template.text,
                Some(rest) if result.and_then(|result| result.strip_prefix(&prefix)) == text => {
                    rest
                }
                _ => {
                    rewritten.extend(value.template.fallbacks.keys().cloned());
                    continue;
                }
            };

            value.is_found = true;
            return Some(ValueTemplate {
                path: path.to_vec(),
                text: written.to_owned(),
                ..value.template.clone()
            });
        }

        self.need_files.extend(rewritten);
        None
    }
}
