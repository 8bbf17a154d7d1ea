//! The images that belong to the cluster: those that its running releases are pinned to.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::cluster::deployment::{Deployment, ReplicaState};
use crate::cluster::node_findings::LackingImages;
use crate::cluster::state::ClusterState;
use crate::id::{NodeName, ServiceName};
use crate::manifest::spec::{PullPolicy, ServiceSpec};
use crate::manifest::values::image_reference::Digest;

/// A pinned image, which any node or the store can supply.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClusterImage {
    /// The name in the compose file.
    pub name: String,
    /// The ID, or the name with its digest.
    pub reference: String,
    pub platform: Option<String>,
    /// False if no registry has it, or none may be asked.
    pub is_pullable: bool,
}

impl ClusterImage {
    /// Returns the image of a service, unless it is only a tag.
    pub fn of(service: &ServiceSpec) -> Option<Self> {
        let container = &service.container;
        let mut image = Self::pinned(&container.image, container.digest.as_ref())?;

        image.platform.clone_from(&container.platform);
        image.is_pullable &= service.pull_policy != PullPolicy::Never;
        Some(image)
    }

    /// Returns the images of a service and of its steps.
    pub(crate) fn all_of(service: &ServiceSpec) -> impl Iterator<Item = Self> + use<> {
        let steps = service.pre_start.clone().into_iter();

        steps
            .filter_map(|step| Self::pinned(&step.image.clone()?, step.digest.as_ref()))
            .chain(Self::of(service))
    }

    fn pinned(name: &str, digest: Option<&Digest>) -> Option<Self> {
        let reference = match digest {
            Some(digest) => digest.reference(name),
            None => name.contains('@').then(|| name.to_owned())?,
        };

        Some(Self {
            name: name.to_owned(),
            reference,
            platform: None,
            is_pullable: !matches!(digest, Some(Digest::Loaded(_))),
        })
    }
}

impl Deployment {
    /// Returns the versions of services that run, or that are part of the last healthy revision.
    pub(crate) fn proven_services(&self) -> Vec<(&ServiceName, &ServiceSpec)> {
        if self.deleting || !self.name.is_ordinary() {
            return Vec::new();
        }

        let mut versions: BTreeSet<(u64, &ServiceName)> = self
            .replicas
            .values()
            .filter(|replica| replica.state() == ReplicaState::Running)
            .map(|replica| (replica.revision, &replica.service))
            .collect();

        if let Some(healthy) = self
            .ran_whole
            .and_then(|number| self.revisions.get(&number))
        {
            for (name, service) in &healthy.spec.services {
                if service.replicas > 0
                    || matches!(service.container.digest, Some(Digest::Loaded(_)))
                {
                    versions.insert((healthy.number, name));
                }
            }
        }

        versions
            .into_iter()
            .filter_map(|(number, name)| {
                self.revisions
                    .get(&number)?
                    .spec
                    .services
                    .get_key_value(name)
            })
            .collect()
    }
}

/// Returns the images of all running releases.
pub fn in_use(state: &ClusterState) -> BTreeSet<ClusterImage> {
    state
        .deployments
        .values()
        .flat_map(|deployment| deployment.proven_services())
        .flat_map(|(_, service)| ClusterImage::all_of(service))
        .collect()
}

/// Returns the images that a node has last reported as lacking.
pub fn reported_lacking(state: &ClusterState, node: &NodeName) -> LackingImages {
    state
        .image_gaps
        .iter()
        .filter_map(|(deployment, gaps)| Some((deployment.clone(), gaps.0.get(node)?.clone())))
        .collect()
}
