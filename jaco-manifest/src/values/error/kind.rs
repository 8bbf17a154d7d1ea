//! The kinds of conflict between a request and the state of the cluster.
//!
//! Scripts match an error's code, so the codes are stable and coarse. A kind tells the conflicts
//! that share one apart. `docs/reference/error-kinds.md` explains each.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The conflict for which a valid request was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ErrorKind {
    RevisionChanged,
    VariablesChanged,
    VolumeChanged,
    SourceChanged,
    PlanOutdated,
    PreviewChanged,
    MigrationRunning,
    UpdateUndecided,
    TransferRunning,
    RestoreIncomplete,
    ServiceStopped,
    InUse,
    Locked,
    UpgradeInProgress,
    /// A kind of a later version.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}
