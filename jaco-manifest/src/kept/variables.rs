//! Keeps the values of variables, whether they came from `.env`, an env file, a command, the shell
//! or the cluster.
//!
//! | the older release has | the newer one has | result |
//! |---|---|---|
//! | `URL: db://${KEY}@old` | `KEY`, anywhere | the old text with the new `KEY` |
//! | `KEY: text` | `KEY: ${KEY}`, or `KEY` in an env file | the new value |
//! | `KEY: text` | `KEY: other` | the old text, which is part of the code |
//! | `image: app:${TAG}` | `TAG`, anywhere | the old `TAG` everywhere, as part of the code |

use std::collections::{BTreeMap, BTreeSet};

use super::value::KeptValue;
use crate::annotations::BundleFacts;
use crate::bundle::Bundle;
use crate::edits::replace;
use crate::interpolate::{env_file_entry, interpolate};
use crate::merge;
use crate::resolve::is_built_in;
use crate::values::error::Error;
use crate::values::hash::sha256_hex;
use crate::variable_uses::{FallbackValue, ValueTemplate, VariableUses};
use crate::yaml::{Value, YamlNode};

/// The variables of one release.
struct ReleaseVariables<'a> {
    facts: &'a BundleFacts,
    document: YamlNode,
    /// The value of each interpolated variable, or `None` if it was unset.
    values: BTreeMap<String, Option<String>>,
}

/// Gives `old` the variables of `newer`, and returns the names of those that differed.
pub(super) fn keep(old: &mut Bundle, newer: &Bundle) -> Result<BTreeSet<String>, Error> {
    let (Some(before), Some(after)) = (ReleaseVariables::of(old), ReleaseVariables::of(newer))
    else {
        return Ok(BTreeSet::new());
    };

    let mut changed = after.values.clone();
    changed.retain(|name, value| {
        before.values.get(name).is_some_and(|own| own != value) && !before.is_code(name)
    });

    let mut document = before.document.clone();
    interpolate_again(&mut document, &before, &changed)?;

    let mut kept = BTreeSet::from_iter(changed.keys().cloned());
    for service in document.section_mut("services") {
        let entries = if after.has_service(&service.key) {
            replaced_entries(&service.key, &before, &after)
        } else {
            inherited_entries(&service.key, &before, &after)?
        };

        for (key, value) in entries {
            set_entry(&mut service.value, &key, &value);
            kept.insert(key);
        }
    }

    if !kept.is_empty() {
        old.set_document(&document);
        record_values(&mut old.facts, &changed);
        let redacted = newer.facts.secret_values.iter().cloned();
        old.facts.secret_values.extend(redacted);
    }
    Ok(kept)
}

fn interpolate_again(
    document: &mut YamlNode,
    before: &ReleaseVariables<'_>,
    changed: &BTreeMap<String, Option<String>>,
) -> Result<(), Error> {
    let value = |name: &str| changed.get(name).or_else(|| before.values.get(name));

    for template in before.templates() {
        let mut names = template.fallbacks.keys();
        let Some(name) = names.clone().find(|name| changed.contains_key(*name)) else {
            continue;
        };
        let refusal = || {
            let place = template.path.join(".");
            KeptValue::Variable(name.clone()).refusal(&format!("{place} cannot take its value"))
        };

        let filled = interpolate(&template.text, |name| value(name)?.as_deref())
            .ok()
            .filter(|_| names.all(|name| value(name).is_some()))
            .ok_or_else(refusal)?;
        let text = (!template.is_bare || filled.unset.is_empty()).then_some(filled.text);
        replace(document, template, text).ok_or_else(refusal)?;
    }
    Ok(())
}

/// Returns the entries of a service's environment that take their entire value from `after`,
/// because the releases have no variable in common there.
fn replaced_entries(
    service: &str,
    before: &ReleaseVariables<'_>,
    after: &ReleaseVariables<'_>,
) -> BTreeMap<String, String> {
    let own = before.environment(service);
    let mut entries = after.environment(service);

    entries.retain(|key, value| {
        let old_names = before.names_in(service, key);
        let new_names = after.names_in(service, key);
        let is_code = before.is_code(key)
            || old_names.iter().any(|name| before.is_code(name))
            || new_names.iter().any(|name| after.is_code(name));
        if is_code || old_names.iter().any(|name| after.values.contains_key(name)) {
            return false;
        }

        match own.get(key) {
            Some(old) => {
                old != value
                    && (before.is_variable(service, key, old)
                        || after.is_variable(service, key, value))
            }
            None => {
                after.is_of_env_file(service, key)
                    && before.facts.absent_env_files.contains_key(service)
            }
        }
    });
    entries
}

/// Returns the entries of a renamed or removed service that have changed in its env files. Those
/// files now belong to a new service, or to a service that had the same values.
fn inherited_entries(
    service: &str,
    before: &ReleaseVariables<'_>,
    after: &ReleaseVariables<'_>,
) -> Result<BTreeMap<String, String>, Error> {
    let mut entries = BTreeMap::new();

    for (key, old) in before.environment(service) {
        if !before.is_of_env_file(service, &key) || before.is_code(&key) {
            continue;
        }

        let mut values: BTreeSet<String> = after
            .services()
            .filter(|heir| after.is_of_env_file(heir, &key))
            .filter(|heir| {
                !before.has_service(heir) || before.environment(heir).get(&key) == Some(&old)
            })
            .filter_map(|heir| after.environment(heir).remove(&key))
            .collect();
        if values.contains(&old) {
            continue;
        }

        // These belong to the env files of other services.
        for other in before
            .services()
            .filter_map(|other| before.environment(other).remove(&key))
        {
            values.remove(&other);
        }
        if values.len() > 1 {
            let reason = format!("{service} is gone, and several services may have its value");
            return Err(KeptValue::Variable(key).refusal(&reason));
        }
        entries.extend(values.pop_first().map(|value| (key, value)));
    }
    Ok(entries)
}

/// Sets an entry in either form of `environment`. A list keeps its order, which templates refer to.
fn set_entry(service: &mut YamlNode, key: &str, value: &str) {
    let Some(environment) = service.get_mut("environment") else {
        return;
    };
    let at = environment.at;

    match &mut environment.value {
        Value::Mapping(mapping) => mapping.set(key, at, YamlNode::text(value, at)),
        Value::Sequence(items) => items
            .iter_mut()
            .filter(|item| item.as_text().is_some_and(|text| name_of(text) == key))
            .for_each(|item| *item = YamlNode::text(format!("{key}={value}"), at)),
        Value::Scalar(_) | Value::Unknown => {}
    }
}

/// Records the values that the document now has, for a later comparison.
fn record_values(facts: &mut BundleFacts, changed: &BTreeMap<String, Option<String>>) {
    let mut templates = facts.local_templates.as_mut();
    if let Some(uses) = &mut facts.variable_uses {
        for name in changed.keys() {
            uses.set_hash(name, None);
        }
        templates = Some(&mut uses.templates);
    }

    for template in templates.into_iter().flatten() {
        for (name, fallback) in &mut template.fallbacks {
            if let Some(value) = changed.get(name) {
                *fallback = value
                    .clone()
                    .map_or(FallbackValue::Unset, FallbackValue::Known);
            }
        }
    }
}

fn name_of(entry: &str) -> &str {
    entry.split_once('=').map_or(entry, |(name, _)| name)
}

impl<'a> ReleaseVariables<'a> {
    fn of(bundle: &'a Bundle) -> Option<Self> {
        let facts = &bundle.facts;
        let mut release = Self {
            facts,
            document: bundle.document()?,
            values: BTreeMap::new(),
        };

        // A stored value is recorded by its hash, and again among the values to redact.
        let known: BTreeMap<String, &str> = facts
            .secret_values
            .iter()
            .map(String::as_str)
            .chain([""])
            .map(|value| (sha256_hex(value.as_bytes()), value))
            .collect();

        for (name, fallback) in release.templates().iter().flat_map(|used| &used.fallbacks) {
            let uses = facts.variable_uses.as_ref();
            let stored = uses.and_then(|uses| uses.read.get(name)?.as_ref());
            let value = match (stored, fallback) {
                (Some(hash), _) if let Some(value) = known.get(hash) => Some((*value).to_owned()),
                (None, FallbackValue::Known(value)) => Some(value.clone()),
                (None, FallbackValue::Unset) => None,
                _ => continue,
            };
            release.values.insert(name.clone(), value);
        }
        Some(release)
    }

    fn templates(&self) -> &'a [ValueTemplate] {
        let facts = self.facts;
        let stored = facts.variable_uses.as_ref().map(|uses| &uses.templates);

        stored
            .or(facts.local_templates.as_ref())
            .map_or(&[], Vec::as_slice)
    }

    /// Returns true for a variable that does more than reach a container, as the tag of an image.
    fn is_code(&self, name: &str) -> bool {
        let is_of_stored_code = |uses: &VariableUses| {
            uses.read.get(name).is_some_and(Option::is_some) && !uses.is_passed_on(name)
        };
        let mut templates = self.templates().iter();

        is_built_in(name)
            || self.facts.variable_uses.iter().any(is_of_stored_code)
            || templates.any(|used| used.fallbacks.contains_key(name) && !used.is_opaque())
    }

    fn services(&self) -> impl Iterator<Item = &str> {
        self.document
            .section("services")
            .iter()
            .map(|service| service.key.as_str())
    }

    fn has_service(&self, name: &str) -> bool {
        self.services().any(|own| own == name)
    }

    fn environment(&self, service: &str) -> BTreeMap<String, String> {
        let services = self.document.get("services");
        let node = services.and_then(|services| services.get(service)?.get("environment"));
        let pairs = node.cloned().map(merge::pairs);

        pairs
            .iter()
            .filter_map(YamlNode::as_mapping)
            .flat_map(|mapping| &mapping.entries)
            .filter(|entry| !entry.value.is_null())
            .filter_map(|entry| Some((entry.key.clone(), entry.value.as_text()?.to_owned())))
            .collect()
    }

    /// Returns the variables that were interpolated into an entry of a service's environment.
    fn names_in(&self, service: &str, key: &str) -> Vec<String> {
        let is_entry = |template: &&ValueTemplate| match &template.path[..] {
            [_, owner, section, last] if owner == service && section == "environment" => {
                last == key || last.parse::<usize>().is_ok() && name_of(&template.text) == key
            }
            _ => false,
        };

        let templates = self.templates().iter().filter(is_entry);
        templates
            .flat_map(|template| template.fallbacks.keys().cloned())
            .collect()
    }

    fn is_of_env_file(&self, service: &str, key: &str) -> bool {
        let is_supplied = self.facts.variable_uses.iter().any(|uses| {
            let stand_in = uses.stand_ins.get(service);
            uses.supplied.contains_key(key)
                && stand_in.is_some_and(|stand_in| !stand_in.overridden.contains(key))
        });

        is_supplied
            || self
                .facts
                .defaults
                .contains_key(&env_file_entry(service, key))
    }

    /// Returns true if an entry of a service's environment is not written out in its compose file.
    fn is_variable(&self, service: &str, key: &str, value: &str) -> bool {
        let facts = self.facts;
        // Without templates, only the names and the values of its variables are known.
        let is_recognized = facts.variable_uses.is_none()
            && facts.local_templates.is_none()
            && (facts.defaults.contains_key(key)
                || facts
                    .secret_values
                    .iter()
                    .any(|secret| !secret.is_empty() && value.contains(secret)));

        is_recognized
            || self.is_of_env_file(service, key)
            || !self.names_in(service, key).is_empty()
    }
}
