use super::annotations;
use super::payload::{DecodeError, Payload, payloads};
use super::revisions::{RELEASE_KEY, TAGS_KEY, UPDATE_KEY};
use crate::v3::cluster::kept_variables::RollbackTarget;
use crate::v3::cluster::previews::PreviewOpening;
use crate::v3::cluster::sources::SourceApply;
use crate::v3::manifest::Bundle;

const OPENING_KEY: &str = "jaco=preview";
const ROLLBACK_KEY: &str = "jaco=rollback";
const SOURCE_KEY: &str = "jaco=source";

payloads! {
    PreviewOpening, (0, 2), "the opening of the preview";
    RollbackTarget, (0, 3), "the target of the rollback";
    SourceApply, (0, 2), "the poll of the git source";
}

impl Bundle {
    pub(crate) fn take_files_of(&mut self, other: &Self) {
        let mut old = std::mem::replace(self, other.clone());

        for key in [UPDATE_KEY, TAGS_KEY, RELEASE_KEY, annotations::EDIT] {
            self.variables.remove(key);
            self.variables.extend(old.variables.remove_entry(key));
        }
    }

    pub(crate) fn take_preview_opening(&mut self) -> Result<Option<PreviewOpening>, DecodeError> {
        self.take_annotation(OPENING_KEY)
    }

    pub(crate) fn rollback_target(&self) -> Option<RollbackTarget> {
        self.annotation(ROLLBACK_KEY).ok()?
    }

    pub(crate) fn remove_rollback_target(&mut self) {
        self.variables.remove(ROLLBACK_KEY);
    }

    pub(crate) fn is_from_source(&self) -> bool {
        self.variables.contains_key(SOURCE_KEY)
    }

    pub(crate) fn take_source_apply(&mut self) -> Result<Option<SourceApply>, DecodeError> {
        self.take_annotation(SOURCE_KEY)
    }

    fn take_annotation<T: Payload>(&mut self, key: &str) -> Result<Option<T>, DecodeError> {
        let value = self.annotation(key);
        self.variables.remove(key);
        value
    }
}
