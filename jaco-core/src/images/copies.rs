//! Decides which nodes keep a copy of an image, and under which name. See
//! `docs/concepts/images.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::LocalImage;
use crate::cluster::ClusterState;
use crate::cluster::deployment::Deployment;
use crate::cluster::node::Node;
use crate::cluster::queries::images::{ClusterImage, in_use};
use crate::hash::sha256_hex;
use crate::id::{DeploymentName, NodeName, ServiceName};
use crate::manifest::managed_volumes::of_service;
use crate::manifest::spec::ServiceSpec;
use crate::notice::Notice;
use crate::placement::static_rejection;

/// The minimum number of nodes with each image of a running release.
const MIN_COPIES: usize = 2;
/// The repository of copies. It is below `jaco/` and matches no deployment, so a limited token
/// cannot run its images by name, and only an admin can push to it.
const REPOSITORY: &str = "jaco/cluster_copies/by/reference";

/// Returns the name of the copy of an image. Docker finds an image by the digest of its registry
/// only if it has pulled it from there.
pub fn copy_name(reference: &str) -> String {
    format!("{REPOSITORY}:{}", sha256_hex(reference.as_bytes()))
}

impl LocalImage {
    /// Returns true if this is the image with that reference, or a copy of it.
    pub fn provides(&self, reference: &str) -> bool {
        let is_copy = |tag: &String| tag.starts_with(REPOSITORY) && *tag == copy_name(reference);

        self.has_name(reference) || self.tags.iter().any(is_copy)
    }
}

/// Returns the names to load an image under, until the engine finds it. A built image gets its own
/// tag, which later pushes and applies look for, unless that belongs to another image on any node.
pub fn load_names<'a>(
    image: &ClusterImage,
    mut existing: impl Iterator<Item = &'a LocalImage>,
) -> Vec<String> {
    let keeps_tag = !image.reference.contains('@')
        && !existing.any(|other| other.has_name(&image.name) && other.id != image.reference);

    let own = keeps_tag.then(|| image.name.clone());
    own.into_iter()
        .chain([copy_name(&image.reference)])
        .collect()
}

/// Returns the images that a node must have, even if none of its containers uses them.
pub fn kept_by(state: &ClusterState, node: &NodeName) -> BTreeSet<(DeploymentName, ClusterImage)> {
    let mut kept = BTreeSet::new();

    for deployment in state.deployments.values() {
        for (name, service) in deployment.proven_services() {
            if keepers(state, deployment, name, service).contains(node) {
                let images = ClusterImage::all_of(service);
                kept.extend(images.map(|image| (deployment.name.clone(), image)));
            }
        }
    }
    kept
}

/// Returns the nodes of a service's replicas and standby copies, and others up to the minimum.
fn keepers<'a>(
    state: &'a ClusterState,
    deployment: &'a Deployment,
    name: &'a ServiceName,
    service: &ServiceSpec,
) -> BTreeSet<&'a NodeName> {
    let standbys = of_service(deployment.spec(), service)
        .filter_map(|volume| {
            state
                .volume_copies
                .record(&deployment.name, volume)?
                .standby
                .as_ref()
        })
        .map(|copy| &copy.node);
    let users = deployment.replicas_of(name).map(|replica| &replica.node);
    let mut keepers: BTreeSet<&NodeName> = users
        .chain(standbys)
        .filter(|node| !state.is_lost(node))
        .collect();
    if keepers.len() >= MIN_COPIES {
        return keepers;
    }

    let arch = deployment
        .replicas_of(name)
        .chain(deployment.replicas.values())
        .find_map(|replica| architecture(state, &replica.node));
    let mut spares: Vec<&Arc<Node>> = state
        .nodes
        .values()
        .filter(|node| !keepers.contains(&node.name) && !state.is_lost(&node.name))
        .filter(|node| arch.is_none() || architecture(state, &node.name) == arch)
        .collect();

    // Start at another node for each deployment, so that no disk gets every image.
    let turn: usize = deployment.name.as_str().bytes().map(usize::from).sum();
    let first = turn.checked_rem(spares.len()).unwrap_or(0);
    spares.rotate_left(first);
    spares.sort_by_key(|node| {
        (
            node.drain.is_some(),
            static_rejection(node, service).is_some(),
        )
    });

    spares.truncate(MIN_COPIES - keepers.len());
    keepers.extend(spares.into_iter().map(|node| &node.name));
    keepers
}

/// Returns true if `node` can run the images that `source` has.
pub fn is_compatible(state: &ClusterState, node: &NodeName, source: &NodeName) -> bool {
    architecture(state, node) == architecture(state, source)
}

fn architecture<'a>(state: &'a ClusterState, node: &NodeName) -> Option<&'a str> {
    Some(&state.nodes.get(node)?.engine()?.arch)
}

/// Returns a notice for each running image that would be on no node after the loss of one.
pub(crate) fn loss_notices(
    state: &ClusterState,
    lost: &NodeName,
    images: &BTreeMap<NodeName, Vec<LocalImage>>,
) -> Vec<Notice> {
    let is_only_there = |wanted: &ClusterImage| {
        images
            .iter()
            .filter(|(_, held)| held.iter().any(|image| image.provides(&wanted.reference)))
            .map(|(node, _)| node)
            .eq([lost])
    };
    let notice = |image: ClusterImage| {
        let source = if image.is_pullable {
            "its registry or the store"
        } else {
            "the store"
        };
        Notice::ImageOnOneNode {
            lost: lost.clone(),
            image: image.name.to_string(),
            source,
        }
    };

    in_use(state)
        .into_iter()
        .filter(is_only_there)
        .map(notice)
        .collect()
}
