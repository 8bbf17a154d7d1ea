use serde::{Deserialize, Serialize};

use super::volume_copies::VolumeSnapshot;
use crate::v3::manifest::bind_facts::FileOwners;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyFinding {
    VolumeMissing,
    VolumeReturned,
    StandbyDamaged,
    Unguarded,
    BackupsGone,
    BackupsRemoved(usize),
    Inexact(String),
    BindWritten,
    VolumeOutdated,
    VolumeRejoined,
    VolumeMarked,
    BackupFound(VolumeSnapshot),
    PerNodeVolumeMissing,
    BindOwnersSet(FileOwners),
}
