use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::unprotected::{DataPlace, LocalData, local_data};
use crate::v3::cluster::deployment::{Deployment, Replica};
use crate::v3::cluster::node::{Node, NodeStatus};
use crate::v3::cluster::volume_copies::CopyRecord;
use crate::v3::cluster::volume_users::mounts_volume;
use crate::v3::cluster::{ClusterState, written_binds};
use crate::v3::id::{NodeName, ServiceName};
use crate::v3::manifest::spec::{DeploymentSpec, ServiceSpec, VolumeSpec};
use crate::v3::manifest::volume_policy::{MAX_COPIED_VOLUMES, VolumePolicy};
use crate::v3::scheduler::placement::static_rejection;

#[derive(Clone, Debug)]
pub struct VolumeGroup<'a> {
    pub spec: &'a DeploymentSpec,
    pub volumes: BTreeMap<&'a str, &'a VolumeSpec>,
}

impl<'a> VolumeGroup<'a> {
    pub fn all(spec: &'a DeploymentSpec) -> Vec<Self> {
        let mut groups: Vec<Self> = Vec::new();
        if spec.volumes.len() > MAX_COPIED_VOLUMES {
            return groups;
        }

        for service in spec.services.values() {
            let mut volumes: BTreeMap<_, _> = service
                .volume_keys()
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

    pub fn protected(deployment: &'a Deployment) -> Vec<Self> {
        if deployment.deleting || deployment.spec().policies.is_empty() {
            return Vec::new();
        }

        let mut groups = Self::all(deployment.spec());
        groups.retain(|group| group.policies().next().is_some());
        groups
    }

    pub fn names(&self) -> impl Iterator<Item = &'a str> + Clone {
        self.volumes
            .values()
            .map(|volume| volume.engine_name.as_str())
    }

    pub(super) fn owned(&self) -> BTreeMap<String, VolumeSpec> {
        self.volumes
            .iter()
            .map(|(key, volume)| ((*key).to_owned(), (*volume).clone()))
            .collect()
    }

    pub(crate) fn policies(&self) -> impl Iterator<Item = &'a VolumePolicy> {
        self.volumes
            .keys()
            .filter_map(|key| self.spec.policies.get(*key))
    }

    pub(super) fn records<'s>(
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

    pub(super) fn users<'s>(&self, state: &'s ClusterState) -> Vec<&'s Arc<Replica>> {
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

    pub fn holder<'s>(&self, state: &'s ClusterState) -> Option<&'s NodeName> {
        let held = state.volumes.get(&self.spec.name)?;
        let nodes = || self.names().filter_map(|name| held.get(name)).flatten();

        let mut users = self.users(state);
        users.retain(|user| !user.has_ended() && nodes().any(|(node, _)| *node == user.node));

        match users
            .into_iter()
            .min_by_key(|user| (user.placed_at, user.number))
        {
            Some(oldest) => Some(&oldest.node),
            None => nodes()
                .max_by_key(|(_, index)| **index)
                .map(|(node, _)| node),
        }
    }

    pub(super) fn immovable(&self, state: &ClusterState) -> Option<String> {
        let Some(data) = self.left_behind(state).into_iter().next() else {
            return self.spread(state);
        };

        let service = data.service;
        let path = data.path;
        Some(match data.place {
            DataPlace::UnnamedVolume => format!(
                "{service}:{path} is a volume without a name, which cannot change its node; name \
                 it, or list its path as disposable"
            ),
            DataPlace::WrittenBind => format!(
                "{service} has written to {path}, which cannot change its node; {}",
                written_binds::advice(&path)
            ),
            DataPlace::HostPath => format!(
                "{service} writes to a path of its host at {path}, which cannot change its node"
            ),
        })
    }

    pub(super) fn left_behind(&self, state: &ClusterState) -> Vec<LocalData> {
        self.services()
            .flat_map(|service| local_data(state, self.spec, service))
            .collect()
    }

    pub(super) fn spread(&self, state: &ClusterState) -> Option<String> {
        let mut users = self.users(state);
        users.retain(|user| !user.has_completed() && !user.has_ended());
        let nodes: BTreeSet<&NodeName> = users.iter().map(|user| &user.node).collect();

        (nodes.len() > 1).then(|| "replicas on several nodes have their own volumes".to_owned())
    }

    pub(super) fn unsuited(&self, state: &ClusterState, node: &Node) -> Option<String> {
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
                 with `jaco volume remove {deployment}/{key} --node {node}`"
            )
        })
    }

    pub(super) fn is_on(&self, state: &ClusterState, node: &NodeName) -> bool {
        let mut holders = self
            .names()
            .flat_map(|name| state.holders(&self.spec.name, name));
        let mut records = self.records(state).flatten();
        holders.any(|holder| holder == node)
            || records.any(|record| record.former.contains_key(node))
    }
}
