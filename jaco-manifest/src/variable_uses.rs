//! The places in a resolved compose document that depend on the variables of the cluster.
//! With them, a release can get new values without its files.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::interpolate::interpolate;
use super::spec::ServiceSpec;
use crate::values::error::Error;
use crate::values::hash::sha256_hex;

pub(super) type StoredValues = BTreeMap<String, String>;

/// The names of the env files that were not read, by service. Each service with an env file has an
/// entry.
pub(crate) type AbsentEnvFiles = BTreeMap<String, BTreeSet<String>>;

/// The stored variables that a release has read, and the values that depend on them.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VariableUses {
    /// The hash of all stored variables, as the cluster's state has it.
    pub basis: Option<String>,
    /// The variables that the files read and that no later source overrides, each with the hash of
    /// its stored value.
    pub read: BTreeMap<String, Option<String>>,
    /// Those that a later source overrides.
    pub overridden: BTreeSet<String>,
    /// Those that also go into a build, an env file or a path.
    pub(super) need_files: BTreeSet<String>,
    pub(super) templates: Vec<ValueTemplate>,
    /// The services that get all stored variables in place of an env file.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub stand_ins: BTreeMap<String, EnvStandIn>,
    /// The hash of each value that those services got.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub supplied: BTreeMap<String, String>,
    /// The hash of each value that a service got from an existing `.env` instead.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) from_env_file: BTreeMap<String, String>,
}

/// The rank of the stored variables among the other variables of a service.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnvStandIn {
    /// The names that `environment` or a later file sets.
    pub(super) overridden: BTreeSet<String>,
    /// The names that an earlier file sets.
    pub(super) with_default: BTreeSet<String>,
}

/// A value as it was written.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValueTemplate {
    /// The keys and positions that lead to it.
    pub(super) path: Vec<String>,
    pub(super) text: String,
    /// True for a bare name in `environment`, which has no value while its variable is unset.
    pub(super) is_bare: bool,
    /// The value that each of its variables has without the cluster.
    pub(super) fallbacks: BTreeMap<String, FallbackValue>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum FallbackValue {
    Unset,
    Known(String),
    /// The value is not in the document, so it has stayed on the client.
    Withheld,
}

impl VariableUses {
    /// Returns the variables whose stored value is not the one in the document.
    pub fn pending(&self, values: &StoredValues) -> BTreeSet<String> {
        let of_stand_ins = values.keys().chain(self.supplied.keys()).filter(|name| {
            self.is_supplied(name) && hash_of(values, name).as_ref() != self.supplied.get(*name)
        });

        self.read
            .iter()
            .filter(|(name, used)| hash_of(values, name) != **used)
            .map(|(name, _)| name)
            .chain(of_stand_ins)
            .cloned()
            .collect()
    }

    /// Returns a variable whose stored value is yet to be applied, but would not reach a service
    /// that has another value from `.env`.
    pub fn shadowed(&self, values: &StoredValues) -> Option<&str> {
        let pending = self.pending(values);

        self.from_env_file
            .iter()
            .filter(|(name, used)| hash_of(values, name).is_some_and(|stored| stored != **used))
            .map(|(name, _)| name.as_str())
            .filter(|name| !self.overridden.contains(*name))
            .find(|name| pending.contains(*name) || !self.reads(name))
    }

    /// Returns true if a stored variable of this name has an effect.
    pub fn reads(&self, name: &str) -> bool {
        self.read.contains_key(name) || self.is_supplied(name)
    }

    /// Returns the hash of each value in the document, or `None` for a variable that was unset.
    pub(super) fn hashes(&self) -> BTreeMap<String, Option<String>> {
        let supplied = self
            .supplied
            .iter()
            .map(|(name, hash)| (name.clone(), Some(hash.clone())));

        supplied.chain(self.read.clone()).collect()
    }

    /// Records that the document has another value of a variable.
    pub(super) fn set_hash(&mut self, name: &str, hash: Option<&String>) {
        if let Some(read) = self.read.get_mut(name) {
            *read = hash.cloned();
        }

        self.supplied.remove(name);
        if let Some(hash) = hash.filter(|_| self.is_supplied(name)) {
            self.supplied.insert(name.to_owned(), hash.clone());
        }
    }

    /// Returns true if a variable is only passed to containers. Otherwise it is part of the code,
    /// like the tag of an image.
    pub(super) fn is_passed_on(&self, name: &str) -> bool {
        !self.need_files.contains(name) && self.templates_with(name).all(ValueTemplate::is_opaque)
    }

    pub(super) fn templates_with(&self, name: &str) -> impl Iterator<Item = &ValueTemplate> {
        self.templates
            .iter()
            .filter(move |template| template.fallbacks.contains_key(name))
    }

    fn is_supplied(&self, name: &str) -> bool {
        self.stand_ins
            .values()
            .any(|stand_in| !stand_in.overridden.contains(name))
    }

    /// Records that the document has these values.
    pub(super) fn set_values(&mut self, values: &StoredValues) {
        let blob = serde_json::to_vec(values)
            .ok()
            .filter(|_| !values.is_empty());

        self.basis = blob.map(|blob| sha256_hex(&blob));
        for (name, hash) in &mut self.read {
            *hash = hash_of(values, name);
        }
        self.supplied = values
            .iter()
            .filter(|(name, _)| self.is_supplied(name))
            .map(|(name, value)| (name.clone(), sha256_hex(value.as_bytes())))
            .collect();
    }

    /// Returns the text of a template, or `None` for a bare name without a value.
    pub(super) fn evaluate(
        &self,
        template: &ValueTemplate,
        values: &StoredValues,
    ) -> Result<Option<String>, Error> {
        let unknown = Cell::new(None);
        let filled = interpolate(&template.text, |name| {
            let stored = values.get(name).filter(|_| self.read.contains_key(name));

            match (stored, template.fallbacks.get(name)) {
                (Some(value), Some(_)) | (None, Some(FallbackValue::Known(value))) => {
                    Some(value.as_str())
                }
                (None, Some(FallbackValue::Unset)) => None,
                _ => {
                    unknown.set(Some(name.to_owned()));
                    None
                }
            }
        });
        if let Some(name) = unknown.take() {
            return Err(needs_files(&name));
        }

        let filled = filled.map_err(|fault| {
            Error::invalid(
                "variables",
                format!("{}: {}", template.path.join("."), fault.error),
            )
        })?;
        Ok((!template.is_bare || filled.unset.is_empty()).then_some(filled.text))
    }
}

impl ValueTemplate {
    /// Returns true if JACO only passes the value on to a container.
    pub(super) fn is_opaque(&self) -> bool {
        is_opaque(&Vec::from_iter(self.path.iter().map(String::as_str)))
    }
}

impl ServiceSpec {
    /// Returns the variables that have a value in `old`, and are now unset or empty.
    pub fn lost_variables<'a>(&self, old: &'a Self) -> Vec<&'a str> {
        let kept = &self.container.environment;

        old.container
            .environment
            .iter()
            .filter(|(name, value)| {
                !value.is_empty() && kept.get(*name).is_none_or(String::is_empty)
            })
            .map(|(name, _)| name.as_str())
            .collect()
    }
}

fn hash_of(values: &StoredValues, name: &str) -> Option<String> {
    values.get(name).map(|value| sha256_hex(value.as_bytes()))
}

pub(super) fn needs_files(name: &str) -> Error {
    let message = format!(
        "{name} is also part of a build, an env file or a setting such as a mount, so it needs the \
         project's files; run `jaco deploy` or `jaco source sync`"
    );

    Error::invalid("variables", message)
}

pub(super) fn is_opaque(path: &[&str]) -> bool {
    const OF_SERVICES: [&str; 5] = ["environment", "labels", "command", "entrypoint", "build"];
    const HOOKS: [&str; 3] = ["pre_start", "post_start", "pre_stop"];

    match path {
        ["services", _, "healthcheck", "test", ..] | ["configs", _, "content"] => true,
        ["services", _, hook, _, "command" | "environment", ..] if HOOKS.contains(hook) => true,
        ["services", _, key, ..] => OF_SERVICES.contains(key) || key.starts_with("x-"),
        [key, ..] => key.starts_with("x-"),
        [] => false,
    }
}
