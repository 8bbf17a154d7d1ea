//! The record of what holds up a running copy, and of the pause that it imposes on containers.

use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// The kinds of work for which a service or an operator may wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyPurpose {
    Backup,
    Standby,
    Export,
    Transfer,
}

/// The waits of a running copy that have lasted for seconds. Shorter ones are not recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyDelay {
    /// The last error of the store or the other node, while a call is being retried.
    pub error: Option<String>,
    /// The latest time at which the paused containers resume.
    pub paused_until: Option<Timestamp>,
}

impl CopyPurpose {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Standby => "standby copy",
            Self::Export => "export",
            Self::Transfer => "transfer",
        }
    }
}
