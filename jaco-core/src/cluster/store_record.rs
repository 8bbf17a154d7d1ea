//! The cluster's use of its store.

use serde::{Deserialize, Serialize};

use super::node_findings::StoreConflict;

/// The cluster's use of its store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoreRecord {
    pub(crate) is_read_only: bool,
    /// The reason why the state or an image was not saved at the last attempt.
    pub(crate) failure: Option<String>,
    pub(crate) conflict: Option<StoreConflict>,
}
