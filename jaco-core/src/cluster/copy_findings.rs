//! The facts about volumes that nodes report.

use serde::{Deserialize, Serialize};

use super::volume_copies::VolumeSnapshot;
use crate::manifest::bind_facts::FileOwners;

/// A fact that a node has found out about a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum CopyFinding {
    /// The volume has held data on this node, and no longer exists.
    VolumeMissing,
    /// The missing volume exists again, as after its disk was mounted.
    VolumeReturned,
    /// Files of the standby copy on this node were damaged, and have been removed.
    StandbyDamaged,
    /// This node cannot promise to stop the volume's containers when it is cut off.
    Unguarded,
    /// The store was replaced by an empty one.
    BackupsGone,
    /// Retention has removed this many backups.
    BackupsRemoved(usize),
    /// A transfer could not copy something, such as an extended attribute.
    Inexact(String),
    /// A container has written to this node's copy of a relative bind.
    BindWritten,
    /// The volume is older than a copy that was taken from it.
    VolumeOutdated,
    /// This node has joined again, with the volume that was lost with it.
    VolumeRejoined,
    /// This node has begun to mark the volume's generation.
    VolumeMarked,
    /// The store has the receipt of a backup that the state has forgotten.
    BackupFound(VolumeSnapshot),
    /// Like `VolumeMissing`, while replicas on other nodes have their own.
    PerNodeVolumeMissing,
    /// Containers have given the files in the copy of a bind these owners.
    BindOwnersSet(FileOwners),
}
