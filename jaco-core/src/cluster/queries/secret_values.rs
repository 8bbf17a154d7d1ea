//! Collects the secret values of a deployment. Every message about it passes through them before
//! it is stored, logged or sent.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::deployment::Deployment;
use crate::cluster::files::file_trees;
use crate::manifest::SecretValues;
use crate::manifest::spec::FileKind;

impl Deployment {
    /// Returns the hashes of the secrets that the kept revisions mount.
    pub fn secret_blobs(&self) -> BTreeSet<String> {
        self.revisions
            .values()
            .flat_map(|revision| revision.spec.services.values())
            .flat_map(|service| file_trees(&service.container))
            .filter(|tree| tree.kind == FileKind::Secret)
            .flat_map(|tree| &tree.files)
            .map(|file| file.content.clone())
            .collect()
    }

    /// Returns the secret values of all kept revisions, since a container of any may be running.
    /// `blobs` has the bytes of [`Self::secret_blobs`].
    pub fn secret_values(&self, blobs: &BTreeMap<String, Vec<u8>>) -> SecretValues {
        let mut values = SecretValues::default();

        for revision in self.revisions.values() {
            values.add_revision(&revision.bundle, &revision.spec);
        }
        for bytes in blobs.values() {
            values.add(&String::from_utf8_lossy(bytes));
        }
        values
    }
}
