//! Stores the facts that a daemon adds to an apply, and checks all payloads of one.

use super::annotations::{self, check_as};
use super::payload::{DecodeError, Payload, UnknownFields, payloads};
use super::revisions::{RELEASE_KEY, TAGS_KEY, UPDATE_KEY};
use crate::cluster::image_updates::TagRecords;
use crate::cluster::kept_variables::RollbackTarget;
use crate::cluster::previews::PreviewOpening;
use crate::cluster::sources::SourceApply;
use crate::cluster::update::UpdateRecord;
use crate::manifest::Bundle;
use crate::manifest::spec::DeploymentSpec;

const OPENING_KEY: &str = "jaco=preview";
const ROLLBACK_KEY: &str = "jaco=rollback";
const SOURCE_KEY: &str = "jaco=source";

payloads! {
    PreviewOpening, (0, 2), "the opening of the preview";
    RollbackTarget, (0, 3), "the target of the rollback";
    SourceApply, (0, 2), "the poll of the git source";
}

/// Checks that this version supports everything in a proposed apply.
pub(super) fn check(bundle: &Bundle, spec: &DeploymentSpec) -> Result<(), DecodeError> {
    for (key, json) in &bundle.variables {
        match key.as_str() {
            OPENING_KEY => check_as::<PreviewOpening>(json)?,
            ROLLBACK_KEY => check_as::<RollbackTarget>(json)?,
            SOURCE_KEY => check_as::<SourceApply>(json)?,
            // A member of version 0.2 forwards these with a stored bundle. `apply` replaces them.
            UPDATE_KEY => check_as::<UpdateRecord>(json)?,
            TAGS_KEY => check_as::<TagRecords>(json)?,
            _ => annotations::check(key, json)?,
        }
    }

    spec.check_extras(UnknownFields::Refuse)
}

impl Bundle {
    /// Removes the entries that only the cluster writes from a client's bundle, and checks the
    /// others.
    pub(crate) fn admit(&mut self) -> Result<(), DecodeError> {
        for key in [OPENING_KEY, SOURCE_KEY, UPDATE_KEY, TAGS_KEY, RELEASE_KEY] {
            self.variables.remove(key);
        }

        self.variables
            .iter()
            .try_for_each(|(key, json)| annotations::check(key, json))
    }

    /// Reduces a stored bundle to what a client could send, so that it can be applied again.
    pub(crate) fn remove_records(&mut self) {
        self.variables.remove(annotations::EDIT);
        self.variables
            .retain(|key, json| annotations::check(key, json).is_ok());

        // These files have already run with their values, so a restore must not fail over them.
        let mut defaults = self.defaults();
        defaults.retain(|_, is_overridden| *is_overridden);
        self.set_defaults(&defaults);
        self.set_hidden_variables(&[].into());
    }

    /// Replaces a stored bundle by one with the same spec, and keeps its records.
    pub(crate) fn take_files_of(&mut self, other: &Self) {
        let mut old = std::mem::replace(self, other.clone());

        for key in [UPDATE_KEY, TAGS_KEY, RELEASE_KEY, annotations::EDIT] {
            self.variables.remove(key);
            self.variables.extend(old.variables.remove_entry(key));
        }
    }

    pub(crate) fn set_preview_opening(&mut self, opening: &PreviewOpening) {
        self.annotate(OPENING_KEY, opening);
    }

    pub(crate) fn take_preview_opening(&mut self) -> Result<Option<PreviewOpening>, DecodeError> {
        self.take_annotation(OPENING_KEY)
    }

    /// Marks the apply as a rollback. [`Self::admit`] refuses this mark from a client.
    pub(crate) fn set_rollback_target(&mut self, target: RollbackTarget) {
        self.annotate(ROLLBACK_KEY, &target);
    }

    pub(crate) fn rollback_target(&self) -> Option<RollbackTarget> {
        self.annotation(ROLLBACK_KEY).ok()?
    }

    pub(crate) fn remove_rollback_target(&mut self) {
        self.variables.remove(ROLLBACK_KEY);
    }

    pub(crate) fn set_source_apply(&mut self, apply: &SourceApply) {
        self.annotate(SOURCE_KEY, apply);
    }

    pub(crate) fn is_from_source(&self) -> bool {
        self.variables.contains_key(SOURCE_KEY)
    }

    pub(crate) fn take_source_apply(&mut self) -> Result<Option<SourceApply>, DecodeError> {
        self.take_annotation(SOURCE_KEY)
    }

    /// Removes an entry that concerns only this apply, and returns it.
    fn take_annotation<T: Payload>(&mut self, key: &str) -> Result<Option<T>, DecodeError> {
        let value = self.annotation(key);
        self.variables.remove(key);
        value
    }
}
