//! The records that [`ClusterState`] has no field for, since its shape is fixed. See
//! `docs/adr/0031-growing-without-breaks.md`.
//!
//! Each is JSON in an entry of the cluster's files, under a key that no secret can have. The entry
//! can also hold one blob, which is then replicated, encrypted and backed up like a secret.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::files::{ClusterFile, FileVersion, record_key};
use super::state::ClusterState;
use crate::manifest::spec::FileKind;

/// A kind of record. One that is named after a deployment is visible to that deployment's tokens.
pub(crate) trait ExtensionRecord: Serialize + DeserializeOwned {
    const KIND: &'static str;

    fn find(state: &ClusterState, name: &str) -> Option<Self> {
        let entry = state.files.get(&record_key(Self::KIND, name))?;

        serde_json::from_str(&entry.name).ok()
    }

    /// Returns all records of this kind with their names.
    fn all(state: &ClusterState) -> Vec<(String, Self)> {
        let prefix = record_key(Self::KIND, "");

        state
            .files
            .range(prefix.clone()..)
            .map_while(|(key, entry)| Some((key.strip_prefix(&prefix)?, &entry.name)))
            .filter_map(|(name, json)| Some((name.to_owned(), serde_json::from_str(json).ok()?)))
            .collect()
    }

    fn blob<'a>(state: &'a ClusterState, name: &str) -> Option<&'a FileVersion> {
        state.files.get(&record_key(Self::KIND, name))?.newest()
    }

    /// Creates or replaces the record, which keeps its blob.
    fn store(&self, state: &mut ClusterState, name: &str) {
        let blob = Self::blob(state, name).cloned();
        self.store_with(state, name, blob);
    }

    fn store_with(&self, state: &mut ClusterState, name: &str, blob: Option<FileVersion>) {
        let entry = ClusterFile {
            // No listing asks for this kind.
            kind: FileKind::Bind,
            name: serde_json::to_string(self).expect("plain data can be serialized"),
            versions: blob.into_iter().collect(),
        };

        state.files.insert(record_key(Self::KIND, name), entry);
    }

    fn remove(state: &mut ClusterState, name: &str) {
        state.files.remove(&record_key(Self::KIND, name));
    }
}

/// Exists, without a name, while the nodes keep a history of usage.
#[derive(Serialize, serde::Deserialize)]
pub(crate) struct HistorySetting;

impl ExtensionRecord for HistorySetting {
    const KIND: &'static str = "history";
}
