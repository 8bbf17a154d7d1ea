use std::sync::Arc;

use super::payload::{DecodeError, Payload, UnknownFields, encode, payloads};
use crate::v3::cluster::deployment::{Deployment, Revision};
use crate::v3::cluster::image_updates::TagRecords;
use crate::v3::cluster::releases::ReleaseRecord;
use crate::v3::cluster::update::UpdateRecord;
use crate::v3::manifest::Bundle;

pub(super) const UPDATE_KEY: &str = "jaco=update";
pub(super) const RELEASE_KEY: &str = "jaco=release";
pub(super) const TAGS_KEY: &str = "jaco=tags";

payloads! {
    ReleaseRecord, (0, 3), "the record of the release";
    UpdateRecord, (0, 3), "the record of the update";
    TagRecords, (0, 2), "the record of watched tags";
}

impl Revision {
    pub(crate) fn update(&self) -> UpdateRecord {
        self.read(UPDATE_KEY)
            .unwrap_or_else(|_| UpdateRecord::held(self))
    }

    pub(crate) fn stored_release(&self) -> Option<ReleaseRecord> {
        self.bundle.annotation(RELEASE_KEY).ok()?
    }

    pub(crate) fn tag_records(&self) -> TagRecords {
        self.read(TAGS_KEY).unwrap_or_default()
    }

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
    pub(crate) fn recorded_update(&self) -> UpdateRecord {
        self.revision().read(UPDATE_KEY).unwrap_or_default()
    }

    pub(crate) fn change_update(&mut self, number: u64, change: impl FnOnce(&mut UpdateRecord)) {
        self.change_record(number, UPDATE_KEY, change);
    }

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
