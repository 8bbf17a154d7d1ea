//! Looks up the volumes that JACO manages, and their instances.

use crate::cluster::state::ClusterState;
use crate::cluster::volumes::{InstanceState, Volume, VolumeId, VolumeLoss, split_sibling};
use crate::id::{DeploymentName, NodeName};
use crate::manifest::data_volumes::split_unnamed;
use crate::manifest::spec::VolumeSpec;

impl ClusterState {
    /// Returns the volumes that JACO manages for a deployment, by their Docker names.
    pub fn managed_volumes(
        &self,
        deployment: &DeploymentName,
    ) -> impl Iterator<Item = (&str, &Volume)> + use<'_> {
        let volumes = self.volumes.get(deployment).into_iter().flatten();

        volumes
            .filter(|(_, volume)| volume.is_managed())
            .map(|(name, volume)| (name.as_str(), volume))
    }

    /// Returns a volume that JACO manages, given its Docker name.
    pub fn volume(&self, deployment: &DeploymentName, name: &str) -> Option<&Volume> {
        let volume = self.volumes.get(deployment)?.get(name)?;

        volume.is_managed().then_some(volume)
    }

    /// Returns the state of such a volume on a node.
    pub fn instance(
        &self,
        deployment: &DeploymentName,
        name: &str,
        node: &NodeName,
    ) -> Option<InstanceState> {
        Some(self.volume(deployment, name)?.instances.get(node)?.state)
    }

    /// Returns the nodes that hold such a volume.
    pub fn holders(
        &self,
        deployment: &DeploymentName,
        name: &str,
    ) -> impl Iterator<Item = &NodeName> + use<'_> {
        let volume = self.volume(deployment, name).into_iter();

        volume.flat_map(Volume::holders).map(|(node, _)| node)
    }

    /// Returns true if a node holds such a volume.
    pub fn holds(&self, deployment: &DeploymentName, name: &str, node: &NodeName) -> bool {
        self.instance(deployment, name, node)
            .is_some_and(InstanceState::is_held)
    }

    /// Returns [`Volume::loss`] of such a volume.
    pub fn loss(&self, deployment: &DeploymentName, name: &str) -> Option<(&NodeName, VolumeLoss)> {
        self.volume(deployment, name)?.loss()
    }
}

impl VolumeId {
    /// Returns the ID with the name that the state has for the volume.
    pub fn recorded(&self, state: &ClusterState) -> Self {
        let (key, _) = split_sibling(&self.volume);
        if split_unnamed(key).is_none() {
            return self.clone();
        }

        let mut volumes = state.managed_volumes(&self.deployment);
        let volume = match volumes.find(|(_, volume)| volume.key == key) {
            Some((name, _)) => name.to_owned(),
            None => {
                state
                    .deployments
                    .get(&self.deployment)
                    .and_then(|deployment| deployment.spec().volumes.get(key).cloned())
                    .unwrap_or_else(|| VolumeSpec::of(self.deployment.as_str(), key))
                    .engine_name
            }
        };
        Self {
            volume,
            ..self.clone()
        }
    }
}
