//! Stores the facts that a client adds to an apply.
//!
//! Each is JSON in [`Bundle::variables`], under a key with a `=`, which no variable's name has.
//! They never cause a new revision, because only specs are compared.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::payload::{DecodeError, Payload, UnknownFields, decode, payloads};
use crate::error::Error;
use crate::id::ServiceName;
use crate::images::reference::Digest;
use crate::manifest::annotations::{ReleaseEdit, SourceCommit};
use crate::manifest::bind_facts::{ComposeOrigin, LastingBinds, OwnersByBind};
use crate::manifest::bundle::Bundle;
use crate::manifest::interpolate::OverriddenDefaults;
use crate::manifest::variable_uses::{AbsentEnvFiles, VariableUses};

/// The start of every reserved key.
const RESERVED_PREFIX: &str = "jaco=";
const EXPECTED_REVISION: &str = "jaco=expected-revision";
const COMMIT: &str = "jaco=commit";
const PROMOTED_IMAGES: &str = "jaco=promoted-images";
const SECRET_VALUES: &str = "jaco=secret-values";
const PLACEHOLDERS: &str = "jaco=placeholders";
pub(super) const EDIT: &str = "jaco=edit";
const VARIABLE_USES: &str = "jaco=variable-uses";
const ABSENT_ENV_FILES: &str = "jaco=absent-env-files";
const COMPOSE_VARIANTS: &str = "jaco=compose-variants";
const HIDDEN_VARIABLES: &str = "jaco=hidden-variables";
const DEFAULTS: &str = "jaco=defaults";
const REOPEN: &str = "jaco=reopen";
const BIND_OWNERS: &str = "jaco=bind-owners";
const LASTING_BINDS: &str = "jaco=lasting-binds";
const COMPOSE_ORIGIN: &str = "jaco=compose-origin";

type PromotedDigests = BTreeMap<ServiceName, Digest>;
type NameSet = BTreeSet<String>;

payloads! {
    u64, (0, 2), "the expected revision";
    SourceCommit, (0, 3), "the commit of the apply";
    PromotedDigests, (0, 2), "the list of promoted images";
    Vec<String>, (0, 2), "the list of values to redact";
    ReleaseEdit, (0, 3), "the kind of the change";
    VariableUses, (0, 3), "the list of used variables";
    AbsentEnvFiles, (0, 3), "the list of absent env files";
    OverriddenDefaults, (0, 3), "the list of variables with defaults";
    NameSet, (0, 3), "a list of names";
    bool, (0, 2), "a flag of the apply";
    OwnersByBind, (0, 3), "the list of owners in binds";
    LastingBinds, (0, 3), "the list of binds";
    ComposeOrigin, (0, 3), "the record of the move from docker compose";
}

/// Checks an entry of [`Bundle::variables`] from a client.
pub(super) fn check(key: &str, json: &str) -> Result<(), DecodeError> {
    match key {
        EXPECTED_REVISION => check_as::<u64>(json),
        COMMIT => check_as::<SourceCommit>(json),
        PROMOTED_IMAGES => check_as::<PromotedDigests>(json),
        SECRET_VALUES => check_as::<Vec<String>>(json),
        BIND_OWNERS => check_as::<OwnersByBind>(json),
        LASTING_BINDS => check_as::<LastingBinds>(json),
        COMPOSE_ORIGIN => check_as::<ComposeOrigin>(json),
        EDIT => check_as::<ReleaseEdit>(json),
        VARIABLE_USES => check_as::<VariableUses>(json),
        ABSENT_ENV_FILES => check_as::<AbsentEnvFiles>(json),
        COMPOSE_VARIANTS | HIDDEN_VARIABLES => check_as::<NameSet>(json),
        DEFAULTS => check_as::<OverriddenDefaults>(json),
        PLACEHOLDERS | REOPEN => check_as::<bool>(json),
        _ if key.starts_with(RESERVED_PREFIX) => Err(DecodeError("an entry of the bundle")),
        _ => Ok(()),
    }
}

pub(super) fn check_as<T: Payload>(json: &str) -> Result<(), DecodeError> {
    decode::<T>(json, UnknownFields::Refuse).map(drop)
}

impl Bundle {
    /// Requires the deployment to be at `revision`. 0 means that it does not exist.
    pub fn expect_revision(&mut self, revision: u64) {
        self.annotate(EXPECTED_REVISION, &revision);
    }

    /// Returns the revision of [`Self::expect_revision`].
    ///
    /// # Errors
    ///
    /// `validation_failed` if it is not a number.
    pub fn expected_revision(&self) -> Result<Option<u64>, Error> {
        Ok(self.annotation(EXPECTED_REVISION)?)
    }

    pub(crate) fn has_expected_revision(&self) -> bool {
        self.variables.contains_key(EXPECTED_REVISION)
    }

    pub(crate) fn remove_expected_revision(&mut self) {
        self.variables.remove(EXPECTED_REVISION);
    }

    /// Returns true if the bundle has a condition that must be checked against the latest state.
    pub fn has_conditions(&self) -> bool {
        self.has_expected_revision() || self.variables.contains_key(PROMOTED_IMAGES)
    }

    /// Records the commit for `jaco history`.
    pub fn set_commit(&mut self, commit: &SourceCommit) {
        self.annotate(COMMIT, commit);
    }

    pub(crate) fn commit(&self) -> Option<SourceCommit> {
        self.annotation(COMMIT).ok()?
    }

    pub(crate) fn set_promoted_images(&mut self, digests: &PromotedDigests) {
        self.annotate(PROMOTED_IMAGES, digests);
    }

    pub(crate) fn promoted_images(&self) -> Result<PromotedDigests, Error> {
        Ok(self.annotation(PROMOTED_IMAGES)?.unwrap_or_default())
    }

    /// Records values to redact even if no service has them in its `environment`.
    pub(crate) fn set_secret_values(&mut self, values: &BTreeSet<&str>) {
        if !values.is_empty() {
            let values: Vec<String> = values.iter().map(ToString::to_string).collect();
            self.annotate(SECRET_VALUES, &values);
        }
    }

    pub(crate) fn secret_values(&self) -> Vec<String> {
        self.annotation(SECRET_VALUES)
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    pub(crate) fn mark_placeholders(&mut self) {
        self.annotate(PLACEHOLDERS, &true);
    }

    /// Returns true if the client could not read the deployment's variables.
    pub(crate) fn has_placeholders(&self) -> bool {
        self.variables.contains_key(PLACEHOLDERS)
    }

    /// Allows the apply to create a preview that was closed recently.
    pub fn reopen_preview(&mut self) {
        self.annotate(REOPEN, &true);
    }

    pub(crate) fn reopens_preview(&self) -> bool {
        self.variables.contains_key(REOPEN)
    }

    pub(crate) fn set_bind_owners(&mut self, owners: &OwnersByBind) {
        if !owners.is_empty() {
            self.annotate(BIND_OWNERS, owners);
        }
    }

    pub(crate) fn bind_owners(&self) -> OwnersByBind {
        self.annotation(BIND_OWNERS)
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    pub(crate) fn set_lasting_binds(&mut self, binds: &LastingBinds) {
        self.variables.remove(LASTING_BINDS);
        if !binds.is_empty() {
            self.annotate(LASTING_BINDS, binds);
        }
    }

    pub(crate) fn lasting_binds(&self) -> LastingBinds {
        self.annotation(LASTING_BINDS)
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    /// Records what a new deployment takes over from docker compose.
    pub(crate) fn set_compose_origin(&mut self, origin: &ComposeOrigin) {
        self.annotate(COMPOSE_ORIGIN, origin);
    }

    pub(crate) fn compose_origin(&self) -> Option<ComposeOrigin> {
        self.annotation(COMPOSE_ORIGIN).ok()?
    }

    pub(crate) fn set_edit(&mut self, edit: ReleaseEdit) {
        self.annotate(EDIT, &edit);
    }

    pub(crate) fn edit(&self) -> Option<ReleaseEdit> {
        self.annotation(EDIT).ok()?
    }

    pub(crate) fn set_variable_uses(&mut self, uses: Option<&VariableUses>) {
        match uses {
            Some(uses) => self.annotate(VARIABLE_USES, uses),
            None => drop(self.variables.remove(VARIABLE_USES)),
        }
    }

    pub(crate) fn variable_uses(&self) -> Option<VariableUses> {
        self.annotation(VARIABLE_USES).ok()?
    }

    pub(crate) fn set_absent_env_files(&mut self, files: &AbsentEnvFiles) {
        if !files.is_empty() {
            self.annotate(ABSENT_ENV_FILES, files);
        }
    }

    pub(crate) fn absent_env_files(&self) -> AbsentEnvFiles {
        self.annotation(ABSENT_ENV_FILES)
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    /// Records the names of the compose files, apart from a usual one such as `compose.yaml`.
    pub(crate) fn set_compose_variants(&mut self, names: &NameSet) {
        self.variables.remove(COMPOSE_VARIANTS);
        if !names.is_empty() {
            self.annotate(COMPOSE_VARIANTS, names);
        }
    }

    pub(crate) fn compose_variants(&self) -> NameSet {
        self.annotation(COMPOSE_VARIANTS)
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    /// Records the stored variables for which a service gets another value from `.env`.
    pub(crate) fn set_hidden_variables(&mut self, names: &NameSet) {
        self.variables.remove(HIDDEN_VARIABLES);
        if !names.is_empty() {
            self.annotate(HIDDEN_VARIABLES, names);
        }
    }

    pub(crate) fn hidden_variables(&self) -> NameSet {
        self.annotation(HIDDEN_VARIABLES)
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    pub(crate) fn set_defaults(&mut self, defaults: &OverriddenDefaults) {
        self.variables.remove(DEFAULTS);
        if !defaults.is_empty() {
            self.annotate(DEFAULTS, defaults);
        }
    }

    pub(crate) fn defaults(&self) -> OverriddenDefaults {
        self.annotation(DEFAULTS).ok().flatten().unwrap_or_default()
    }

    /// Returns the hash of each variable that is the source of a secret or config.
    pub(crate) fn mounted_variables(&self) -> impl Iterator<Item = (&String, &String)> {
        self.variables
            .iter()
            .filter(|(name, _)| !name.starts_with(RESERVED_PREFIX))
    }

    /// Returns true if the bundles differ only in their facts.
    pub(crate) fn has_same_files(&self, other: &Self) -> bool {
        self.jaco == other.jaco
            && self.compose == other.compose
            && self.files == other.files
            && self.mounted_variables().eq(other.mounted_variables())
    }

    pub(super) fn annotate(&mut self, key: &str, value: &impl Payload) {
        self.variables
            .insert(key.to_owned(), json!(value).to_string());
    }

    pub(super) fn annotation<T: Payload>(&self, key: &str) -> Result<Option<T>, DecodeError> {
        self.variables
            .get(key)
            .map(|json| decode(json, UnknownFields::Ignore))
            .transpose()
    }
}
