//! The places where containers write, and the instances that nodes have of them.
//!
//! Named volumes, volumes without a name, writable binds, paths of the host and external volumes
//! are all a [`Volume`]. It has an [`Instance`] on each node that has its data, is about to, or has
//! lost it. `volumes/decide/instances.rs` makes every change of an instance's state:
//!
//! ```text
//!  placed     started                  moved away
//! ──▶ Planned ──▶ Ready ◀─ Unverified  ┌──▶ Moved ──▶ removed by its node
//!                 │   ▲ └──────────────┤
//!        vanished ▼   │ returned,      └──▶ SetAside ──▶ removed by an operator
//!                 Lost  restored, adopted   replaced by a copy elsewhere
//! ```
//!
//! 1. Only a `Planned` instance is created empty, and none returns to that state.
//! 2. A container starts only on instances of its own node that are neither lost nor replaced.
//! 3. A volume changes its node only when a transfer completes or a synchronous standby takes
//!    over, which retires the old instance.
//! 4. A loss ends when the same data returns, or by a choice: a restore, a promotion, an adoption
//!    or a removal. An unreachable node is no loss.
//! 5. Data that a copy has replaced is set aside, and only a command removes it. The records
//!    outlive replicas, deployments and nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::audit::EventType;

use crate::id::{DeploymentName, NodeName};
use crate::manifest::data_volumes::split_unnamed;

use crate::time::Timestamp;

/// The volumes of a deployment, by their Docker names or by their paths on the host.
pub type Volumes = BTreeMap<String, Volume>;

/// A place where containers write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// The name in commands: a key of the compose file, a path, or `<service>:<path>`.
    pub key: String,
    pub source: VolumeSource,
    pub instances: BTreeMap<NodeName, Instance>,
    #[serde(default)]
    pub history: VolumeHistory,
}

/// The kind of mount that a volume comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeSource {
    Named,
    /// A relative bind.
    Bind,
    Unnamed,
    /// A path of the host, or an external volume. JACO neither creates nor copies these.
    Host,
}

/// The data of a volume on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    pub state: InstanceState,
    /// The index of the state at which it was recorded.
    #[serde(default)]
    pub first_used: u64,
    /// The index of the state at which it was used last.
    pub last_used: u64,
}

/// The state of an [`Instance`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum InstanceState {
    /// A replica or a transfer is assigned to the node, which has yet to report the volume.
    Planned,
    /// It may have data, and its node has yet to report its name in Docker.
    Unverified,
    Ready,
    Lost(VolumeLoss),
    /// All of its data has moved, so the node removes it.
    Moved,
    /// A copy on another node has replaced it, and it may have newer data.
    SetAside,
    /// A standby keeps a copy of a PostgreSQL in it. A takeover makes it `Ready`.
    Standby,
}

/// The way in which an instance was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeLoss {
    NodeRemoved,
    /// Docker no longer has it.
    Missing,
    /// Like `Missing`, while replicas on other nodes have their own. Only those of this node wait.
    MissingPerNode,
    /// It is older than a copy that was taken from it.
    Outdated,
}

/// The descent of a volume's data. See `docs/adr/0052-lineage.md`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeHistory {
    /// The generation that an operator has abandoned for older data.
    pub adopted: Option<Timestamp>,
    /// The node that has marked the generation next to the data. A disk from before has no mark.
    pub marked_by: Option<NodeName>,
    /// The snapshot that it was last restored from, and the time of that restore.
    pub restored: Option<(String, Timestamp)>,
    /// The time up to which that restore has replayed a write-ahead log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replayed_to: Option<Timestamp>,
    /// For a bind, the revision whose files it has.
    pub files_of: Option<u64>,
}

impl InstanceState {
    /// Returns true if the volume's services belong on the node, even if they must wait there.
    pub fn is_held(self) -> bool {
        !matches!(
            self,
            Self::Lost(VolumeLoss::NodeRemoved) | Self::Moved | Self::SetAside | Self::Standby
        )
    }

    /// Returns true if a container may mount the instance.
    pub fn is_usable(self) -> bool {
        matches!(self, Self::Planned | Self::Unverified | Self::Ready)
    }
}

impl Volume {
    /// Returns the nodes that hold the volume, each with the index of its last use there.
    pub fn holders(&self) -> impl Iterator<Item = (&NodeName, u64)> {
        self.instances
            .iter()
            .filter(|(_, instance)| instance.state.is_held())
            .map(|(node, instance)| (node, instance.last_used))
    }

    /// Returns the holder on which the volume was used last.
    pub fn home(&self) -> Option<&NodeName> {
        let (node, _) = self.holders().max_by_key(|(_, last_used)| *last_used)?;

        Some(node)
    }

    /// Returns the node that has lost the current data. No service can run without that.
    pub fn loss(&self) -> Option<(&NodeName, VolumeLoss)> {
        let losses = self
            .instances
            .iter()
            .filter_map(|(node, instance)| match instance.state {
                InstanceState::Lost(VolumeLoss::MissingPerNode) => None,
                InstanceState::Lost(loss) => Some((instance.last_used, node, loss)),
                _ => None,
            });
        let (_, node, loss) = losses.max_by_key(|(last_used, ..)| *last_used)?;

        Some((node, loss))
    }

    /// Returns the nodes whose instances are in a state.
    pub fn nodes_in(&self, state: InstanceState) -> impl Iterator<Item = &NodeName> {
        self.instances
            .iter()
            .filter(move |(_, instance)| instance.state == state)
            .map(|(node, _)| node)
    }

    /// Returns true for a volume that JACO creates and removes.
    pub fn is_managed(&self) -> bool {
        self.source != VolumeSource::Host
    }
}

/// An operation on an entire volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VolumeAccess {
    Backup,
    Restore,
    Remove,
}

impl VolumeAccess {
    /// Returns the type of the audit event that records the operation.
    pub fn event(self) -> EventType {
        match self {
            VolumeAccess::Backup => EventType::VolumeBackup,
            VolumeAccess::Restore => EventType::VolumeRestore,
            VolumeAccess::Remove => EventType::VolumeRemove,
        }
    }
}

/// Identifies one volume on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeId {
    pub deployment: DeploymentName,
    /// The Docker name of the volume. Commands use the key for one without a name, since each
    /// replica has its own.
    pub volume: String,
    pub node: NodeName,
}

/// Returns the name that commands use for one of several anonymous volumes with the same key on a
/// node, such as `db:/var/lib/db#2`. The number is the origin of its replica.
pub(crate) fn sibling_key(key: &str, origin: u64) -> String {
    format!("{key}#{origin}")
}

/// Splits the name of a volume in a command into its key, and the number that selects one of
/// several anonymous volumes.
pub fn split_sibling(name: &str) -> (&str, Option<u64>) {
    name.rsplit_once('#')
        .filter(|(key, _)| split_unnamed(key).is_some())
        .and_then(|(key, number)| Some((key, Some(number.parse().ok()?))))
        .unwrap_or((name, None))
}

impl VolumeId {
    /// Creates the ID of a deployment's volume on a node.
    pub fn new(deployment: &DeploymentName, volume: &str, node: &NodeName) -> Self {
        Self {
            deployment: deployment.clone(),
            volume: volume.to_owned(),
            node: node.clone(),
        }
    }
}
