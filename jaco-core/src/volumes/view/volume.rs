//! Views of the deployments' volumes on the nodes.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::volumes::VolumeId;
use crate::id::{DeploymentName, NodeName, ReplicaId};
use crate::manifest::data_volumes::split_unnamed;

/// The output of `jaco volume list`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeList {
    pub volumes: Vec<VolumeRow>,
    /// The nodes that could not be queried, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub silent: BTreeMap<NodeName, String>,
}

/// A volume on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeRow {
    pub deployment: DeploymentName,
    /// The volume's key in the compose file. For a relative bind this is its path, and for an
    /// anonymous volume its service and mount path, such as `db:/var/lib/db`.
    pub volume: String,
    pub node: NodeName,
    /// The Docker name of the volume.
    pub engine_name: String,
    /// The replicas that mount it.
    pub used_by: Vec<ReplicaId>,
}

impl VolumeRow {
    /// Returns the volume's id in the cluster state.
    pub fn id(&self) -> VolumeId {
        let is_unnamed = split_unnamed(&self.volume).is_some();
        let name = if is_unnamed {
            &self.volume
        } else {
            &self.engine_name
        };
        VolumeId {
            deployment: self.deployment.clone(),
            volume: name.clone(),
            node: self.node.clone(),
        }
    }
}
