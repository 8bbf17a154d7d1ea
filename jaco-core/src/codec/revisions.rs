//! Stores the records of a revision in its bundle, under reserved keys of `Bundle::variables`.

use std::sync::Arc;

use super::payload::{DecodeError, Payload, UnknownFields, encode, payloads};
use crate::cluster::deployment::{Deployment, Revision};
use crate::cluster::image_updates::TagRecords;
use crate::cluster::releases::ReleaseRecord;
use crate::cluster::update::UpdateRecord;
use crate::manifest::Bundle;

pub(super) const UPDATE_KEY: &str = "jaco=update";
pub(super) const RELEASE_KEY: &str = "jaco=release";
pub(super) const TAGS_KEY: &str = "jaco=tags";

payloads! {
    ReleaseRecord, (0, 3), "the record of the release";
    UpdateRecord, (0, 3), "the record of the update";
    TagRecords, (0, 2), "the record of watched tags";
}

impl Revision {
    /// Returns the stages of the revision. If they are unreadable, none of them passes.
    pub(crate) fn update(&self) -> UpdateRecord {
        self.read(UPDATE_KEY)
            .unwrap_or_else(|_| UpdateRecord::held(self))
    }

    /// Returns the record of the release. Revisions have one from format 3 on.
    pub(crate) fn stored_release(&self) -> Option<ReleaseRecord> {
        self.bundle.annotation(RELEASE_KEY).ok()?
    }

    /// Returns the checks of the watched tags. An unreadable record has none.
    pub(crate) fn tag_records(&self) -> TagRecords {
        self.read(TAGS_KEY).unwrap_or_default()
    }

    /// Checks that this version can read all records of the revision.
    pub(crate) fn check_records(&self) -> Result<(), DecodeError> {
        self.read::<UpdateRecord>(UPDATE_KEY)?;
        self.read::<TagRecords>(TAGS_KEY)?;
        self.read::<ReleaseRecord>(RELEASE_KEY)?;
        self.spec.check_extras(UnknownFields::Ignore)
    }

    fn read<T: Payload + Default>(&self, key: &str) -> Result<T, DecodeError> {
        Ok(self.bundle.annotation(key)?.unwrap_or_default())
    }
}

impl Deployment {
    /// Returns the stages of the current revision for `apply`. The released versions took an
    /// unreadable record for an empty one, and their log entries must keep that effect.
    pub(crate) fn recorded_update(&self) -> UpdateRecord {
        self.revision().read(UPDATE_KEY).unwrap_or_default()
    }

    /// Changes the stages of a revision.
    pub(crate) fn change_update(&mut self, number: u64, change: impl FnOnce(&mut UpdateRecord)) {
        self.change_record(number, UPDATE_KEY, change);
    }

    /// Changes the record of a revision's release, and stores it if it was only derived.
    pub(crate) fn change_release(&mut self, number: u64, change: impl FnOnce(&mut ReleaseRecord)) {
        let mut record = self.release_of(number);

        change(&mut record);
        self.change_record(number, RELEASE_KEY, |stored| *stored = record);
    }

    pub(crate) fn tag_records(&self) -> TagRecords {
        self.revision().tag_records()
    }

    pub(crate) fn store_tag_records(&mut self, records: TagRecords) {
        self.change_record(self.current, TAGS_KEY, |stored| *stored = records);
    }

    /// Empties the records of the current revision.
    pub(crate) fn clear_records(&mut self) {
        let bundle = bundle_mut(&mut self.revisions[&self.current]);

        bundle.variables.remove(UPDATE_KEY);
        bundle.variables.remove(TAGS_KEY);
    }

    fn change_record<T>(&mut self, number: u64, key: &str, change: impl FnOnce(&mut T))
    where
        T: Payload + Clone + Default + PartialEq,
    {
        let Some(revision) = self.revisions.get_mut(&number) else {
            return;
        };
        let before: T = revision.read(key).unwrap_or_default();
        let mut record = before.clone();
        change(&mut record);

        // Revisions share their bundles until one of them changes.
        if record != before {
            bundle_mut(revision)
                .variables
                .insert(key.to_owned(), encode(&record));
        }
    }
}

fn bundle_mut(revision: &mut Arc<Revision>) -> &mut Bundle {
    Arc::make_mut(&mut Arc::make_mut(revision).bundle)
}
