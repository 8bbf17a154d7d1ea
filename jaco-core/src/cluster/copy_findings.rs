//! The facts about volumes that nodes report, and that [`CopyEvent`] has no variant for.
//!
//! A finding travels as JSON in the reason of [`CopyEvent::Failed`], since the shape of that enum
//! is fixed (`docs/adr/0031-growing-without-breaks.md`). It takes effect from state format 2 on.

use serde::{Deserialize, Serialize};

use super::state::ClusterState;
use super::volume_copies::{CopyEvent, CopyKind};

/// The start of a reason that holds a finding.
const PREFIX: &str = "jaco.finding:";

/// The recorded failure of a standby copy that has lost files.
pub(crate) const STANDBY_DAMAGED: &str = "it was damaged on its node, and is being sent again";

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
}

impl CopyFinding {
    /// Returns the event that reports the finding, or `None` while an older member would record it
    /// as a failed backup.
    pub fn event(&self, state: &ClusterState, volume: &str) -> Option<CopyEvent> {
        let json = serde_json::to_string(self).expect("plain data can be serialized");

        state.supports_format_2().then(|| CopyEvent::Failed {
            volumes: [volume.to_owned()].into(),
            kind: CopyKind::Backup,
            reason: format!("{PREFIX}{json}"),
        })
    }

    /// Returns the finding in the reason of a failure, if it holds one.
    pub(crate) fn decode(reason: &str) -> Option<Self> {
        serde_json::from_str(reason.strip_prefix(PREFIX)?).ok()
    }
}

/// Keeps the text of an error, which a container can influence, from being read as a finding.
pub(crate) fn escape(reason: String) -> String {
    if reason.starts_with(PREFIX) {
        format!("{reason:?}")
    } else {
        reason
    }
}
