//! The JSON of a snapshot.

use jaco_core::cluster::migrations::MigrationMarks;
use jaco_core::cluster::volume_copies::VolumeSnapshot;
use jaco_core::cluster::wal_archive::WalBase;
use jaco_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::id::Id;
use crate::tree::RootIds;

/// The name of the volume's root in a snapshot.
pub(crate) const VOLUME: &str = "volume";
/// The name of the deployment's description in a snapshot.
pub(crate) const DEPLOYMENT: &str = "deployment.json";

/// The tag of a snapshot that holds the data that a restore replaced.
const REPLACED_TAG: &str = "replaced";
/// The tag of all other snapshots. restic can select by tag, but cannot exclude one.
const BACKUP_TAG: &str = "backup";
/// The start of the tag with the [`RootIds`] of the host that took a snapshot.
const ROOT_IDS_TAG: &str = "root-ids:";

#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotFile {
    time: String,
    pub(crate) tree: Id,
    #[serde(default)]
    paths: Vec<String>,
    /// The cluster that took the snapshot.
    #[serde(default)]
    pub(crate) hostname: String,
    #[serde(default)]
    tags: Vec<String>,
    #[serde(default)]
    pub(crate) summary: SnapshotSummary,
    /// restic ignores this field and the next, and drops them when it rewrites a snapshot.
    #[serde(default, skip_serializing_if = "MigrationMarks::is_empty")]
    pub(crate) migrations: MigrationMarks,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) wal: Option<Box<WalBase>>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SnapshotSummary {
    pub(crate) total_bytes_processed: u64,
    pub(crate) data_added_packed: u64,
}

impl SnapshotFile {
    pub(crate) fn new(tree: Id, at: Timestamp, origin: &str) -> Self {
        let time = jiff::Timestamp::from_millisecond(at.0.cast_signed());

        Self {
            time: time.unwrap_or_default().to_string(),
            tree,
            paths: vec![VOLUME.to_owned()],
            hostname: origin.to_owned(),
            tags: Vec::new(),
            summary: SnapshotSummary::default(),
            migrations: MigrationMarks::new(),
            wal: None,
        }
    }

    pub(crate) fn set_tags(&mut self, is_replaced: bool, root_ids: RootIds) {
        let purpose = if is_replaced {
            REPLACED_TAG
        } else {
            BACKUP_TAG
        };
        self.tags = vec![purpose.to_owned(), format!("{ROOT_IDS_TAG}{root_ids}")];
    }

    /// Returns the IDs of the containers' root on the source. Older snapshots do not have them.
    pub(crate) fn root_ids(&self) -> Option<RootIds> {
        let mut tags = self.tags.iter();
        tags.find_map(|tag| RootIds::parse(tag.strip_prefix(ROOT_IDS_TAG)?))
    }

    pub(crate) fn at(&self) -> Timestamp {
        let time: jiff::Timestamp = self.time.parse().unwrap_or_default();
        Timestamp(u64::try_from(time.as_millisecond()).unwrap_or_default())
    }

    pub(crate) fn describe(&self, id: Id) -> VolumeSnapshot {
        VolumeSnapshot {
            id: id.to_string(),
            at: self.at(),
            bytes: self.summary.total_bytes_processed,
            added_bytes: self.summary.data_added_packed,
            origin: self.hostname.clone(),
            migrations: self.migrations.clone(),
            wal: self.wal.clone(),
            replay: None,
            is_replaced: self.tags.iter().any(|tag| tag == REPLACED_TAG),
        }
    }
}
