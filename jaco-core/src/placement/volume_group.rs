//! Volumes that are copied at one moment and change their node together, because services mount
//! several of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::static_rejection;
use crate::cluster::ClusterState;
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::node::{Node, NodeStatus};
use crate::cluster::queries::lost_volumes::is_missing;
use crate::cluster::queries::unprotected::{DataPlace, LocalData, local_data};
use crate::cluster::queries::volume_users::mounts_volume;
use crate::cluster::sync_pair::SyncPair;
use crate::cluster::volume_copies::CopyRecord;
use crate::cluster::volumes::{InstanceState, Volume, VolumeLoss};
use crate::id::{NodeName, ServiceName};
use crate::manifest::spec::{DeploymentSpec, ServiceSpec, VolumeSpec};
use crate::manifest::volume_policy::{MAX_COPIED_VOLUMES, VolumePolicy};
use crate::shell::Suggestion;

/// The volumes that are connected by the services that mount them.
#[derive(Clone, Debug)]
pub struct VolumeGroup<'a> {
    pub spec: &'a DeploymentSpec,
    /// The volumes by compose key.
    pub volumes: BTreeMap<&'a str, &'a VolumeSpec>,
}

impl<'a> VolumeGroup<'a> {
    /// Returns all groups of a deployment. Volumes that JACO cannot copy are in none.
    pub fn all(spec: &'a DeploymentSpec) -> Vec<Self> {
        let mut groups: Vec<Self> = Vec::new();
        if spec.volumes.len() > MAX_COPIED_VOLUMES {
            return groups;
        }

        for service in spec.services.values() {
            let mut volumes: BTreeMap<_, _> = service
                .volume_keys()
                .filter(|key| !service.has_volume_per_replica(key))
                .filter_map(|key| Some((key, spec.volumes.get(key)?)))
                .filter(|(_, volume)| volume.is_plain())
                .collect();

            // A shared volume merges the groups of two services.
            let own: BTreeSet<&str> = volumes.keys().copied().collect();
            let is_joined =
                |group: &mut Self| own.iter().any(|key| group.volumes.contains_key(key));
            volumes.extend(
                groups
                    .extract_if(.., is_joined)
                    .flat_map(|group| group.volumes),
            );

            if !volumes.is_empty() {
                groups.push(Self { spec, volumes });
            }
        }
        groups
    }

    /// Returns the groups in which a volume gets backups or a standby copy.
    pub fn protected(state: &ClusterState, deployment: &'a Deployment) -> Vec<Self> {
        if deployment.deleting {
            return Vec::new();
        }

        let spec = deployment.spec();
        let mut groups = Self::all(spec);
        groups.retain(|group| {
            group.volumes.keys().any(|key| {
                state.backup_policy(spec, key).is_some()
                    || state.standby_interval(spec, key).is_some()
                    || spec.is_synchronous(key)
            })
        });
        groups
    }

    /// Returns the group of a deployment's volume, given by its Docker name.
    pub(crate) fn of(deployment: &'a Deployment, volume: &str) -> Option<Self> {
        Self::all(deployment.spec())
            .into_iter()
            .find(|group| group.names().any(|name| name == volume))
    }

    /// Returns the Docker names of the volumes.
    pub fn names(&self) -> impl Iterator<Item = &'a str> + Clone {
        self.volumes
            .values()
            .map(|volume| volume.engine_name.as_str())
    }

    /// Returns the volumes in the form that a transfer stores.
    pub(crate) fn owned(&self) -> BTreeMap<String, VolumeSpec> {
        self.volumes
            .iter()
            .map(|(key, volume)| ((*key).to_owned(), (*volume).clone()))
            .collect()
    }

    pub(crate) fn policies(&self) -> impl Iterator<Item = &'a VolumePolicy> {
        self.volumes.keys().filter_map(|key| self.spec.policy(key))
    }

    pub(crate) fn records<'s>(
        &self,
        state: &'s ClusterState,
    ) -> impl Iterator<Item = Option<&'s CopyRecord>> {
        self.names()
            .map(move |name| state.volume_copies.record(&self.spec.name, name))
    }

    pub(crate) fn services(&self) -> impl Iterator<Item = (&'a ServiceName, &'a ServiceSpec)> {
        let services = self.spec.services.iter();
        services.filter(|(_, service)| {
            service
                .volume_keys()
                .any(|key| self.volumes.contains_key(key))
        })
    }

    /// Returns the replicas that mount one of the volumes and have not stopped.
    pub(crate) fn users<'s>(&self, state: &'s ClusterState) -> Vec<&'s Arc<Replica>> {
        let Some(deployment) = state.deployments.get(&self.spec.name) else {
            return Vec::new();
        };

        let uses = |replica: &&Arc<Replica>| {
            !replica.is_stopped()
                && self
                    .names()
                    .any(|name| mounts_volume(deployment, replica, name))
        };
        deployment.replicas.values().filter(uses).collect()
    }

    /// Returns the node whose data counts: that of the oldest replica, or else the one on which the
    /// volumes were used last.
    pub fn holder<'s>(&self, state: &'s ClusterState) -> Option<&'s NodeName> {
        let nodes = || self.recorded(state).flat_map(Volume::holders);

        let mut users = self.users(state);
        users.retain(|user| !user.has_ended() && nodes().any(|(node, _)| *node == user.node));

        match users
            .into_iter()
            .min_by_key(|user| (user.placed_at, user.number))
        {
            Some(oldest) => Some(&oldest.node),
            None => nodes()
                .max_by_key(|(_, index)| *index)
                .map(|(node, _)| node),
        }
    }

    fn recorded<'s>(&self, state: &'s ClusterState) -> impl Iterator<Item = &'s Volume> {
        self.names()
            .filter_map(move |name| state.volume(&self.spec.name, name))
    }

    /// Returns true if a node has reported all of the volumes, so that it can copy them.
    pub(crate) fn is_ready_on(&self, state: &ClusterState, node: &NodeName) -> bool {
        self.names()
            .all(|name| state.instance(&self.spec.name, name, node) == Some(InstanceState::Ready))
    }

    /// Returns the pair of a group that is the volume of a PostgreSQL with `standby: sync`.
    pub(crate) fn sync_pair<'s>(&self, state: &'s ClusterState) -> Option<&'s SyncPair> {
        let pairs = &state.deployments.get(&self.spec.name)?.sync_pairs;

        self.names()
            .find_map(|name| pairs.get(name))
            .filter(|_| self.volumes.len() == 1)
    }

    /// Returns true if a transfer includes one of the volumes.
    pub(crate) fn is_in_transfer(&self, state: &ClusterState) -> bool {
        let copies = &state.volume_copies;
        self.names()
            .any(|name| copies.transfer(&self.spec.name, name).is_some())
    }

    /// Returns true if one of the volumes is missing on its node.
    pub(crate) fn has_missing_volume(&self, state: &ClusterState) -> bool {
        let mut names = self.names();
        names.any(|name| is_missing(state, &self.spec.name, name))
    }

    /// Returns the reason why the services cannot follow their volumes to another node.
    pub(crate) fn immovable(&self, state: &ClusterState) -> Option<String> {
        let Some(data) = self.left_behind().into_iter().next() else {
            return self.spread(state);
        };

        let service = data.service;
        let path = data.path;
        Some(match data.place {
            DataPlace::OwnVolume => format!(
                "each replica of {service} has its own volume at {path}, which cannot change its \
                 node; name it, or list its path as disposable"
            ),

            DataPlace::HostPath => format!(
                "{service} writes to a path of its host at {path}, which cannot change its node"
            ),
        })
    }

    /// Returns the data of the services that no copy includes.
    pub(crate) fn left_behind(&self) -> Vec<LocalData> {
        self.services().flat_map(local_data).collect()
    }

    /// Returns the reason why no single node has the volumes.
    pub(crate) fn spread(&self, state: &ClusterState) -> Option<String> {
        let mut users = self.users(state);
        users.retain(|user| !user.has_completed() && !user.has_ended());
        let nodes: BTreeSet<&NodeName> = users.iter().map(|user| &user.node).collect();

        (nodes.len() > 1).then(|| "replicas on several nodes have their own volumes".to_owned())
    }

    /// Returns the reason why a node cannot take over the volumes now.
    pub(crate) fn unsuited(&self, state: &ClusterState, node: &Node) -> Option<String> {
        if node.status() != NodeStatus::Ready {
            return Some(format!("{} is not ready", node.name));
        }

        let mut services = self.services();
        if let Some(why) = services.find_map(|(_, service)| static_rejection(node, service)) {
            return Some(format!("{}: {why}", node.name));
        }

        self.is_on(state, &node.name).then(|| {
            let deployment = &self.spec.name;
            let node = &node.name;
            let key = self.volumes.keys().next().copied().unwrap_or_default();
            format!(
                "{node} has a volume of the same name; save what you need from it, then remove it \
                 with {remove}",
                remove = Suggestion::new("jaco volume remove")
                    .arg(format!("{deployment}/{key}"))
                    .option("--node", node)
            )
        })
    }

    /// Returns true if a node has one of the volumes, in use or not.
    pub(crate) fn is_on(&self, state: &ClusterState, node: &NodeName) -> bool {
        self.recorded(state)
            .filter_map(|volume| volume.instances.get(node))
            .any(|instance| instance.state != InstanceState::Lost(VolumeLoss::NodeRemoved))
    }
}
