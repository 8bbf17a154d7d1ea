//! The record of a preview, and the time at which it ends. See `docs/adr/0046-previews.md`.

use serde::{Deserialize, Serialize};

use super::volume_copies::Transfer;
use crate::time::Timestamp;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PreviewRecord {
    Open {
        /// Distinguishes its volumes from those of an earlier preview with the same name.
        instance: u64,
        applied_at: Timestamp,
        /// The [`terms`] under which it was opened. A rehearsal has none.
        terms: Option<String>,
    },
    Closed {
        at: Timestamp,
    },
    /// Its data could not be copied or scrubbed.
    Failed {
        at: Timestamp,
        reason: String,
    },
}

/// The part of a preview's apply that the daemon adds. One log entry thus creates the services and
/// the transfers that hold them back.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PreviewOpening {
    pub(crate) instance: u64,
    pub(crate) is_new: bool,
    pub(crate) terms: Option<String>,
    pub(crate) transfers: Vec<Transfer>,
}
