//! The options of a restore, which its transfer stores.

use serde::{Deserialize, Serialize};

/// The ways in which a restore departs from the safe default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreOptions {
    /// If true, the current data is not saved as a snapshot first.
    pub skips_save: bool,
    /// If true, the current data is deleted before the snapshot is unpacked.
    pub overwrites: bool,
}
