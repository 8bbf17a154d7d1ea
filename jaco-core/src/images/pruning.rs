//! Decides which unused images a node removes: some time after their last use, or earlier if the
//! disk is full. See `docs/concepts/images.md`.
//!
//! Invariant (`tests/images/pruning_props.rs`): an image is kept if the cluster did not pull it, a
//! container uses it or a kept revision refers to it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::view::image::ImageRow;
use super::{LocalImage, copies};
use crate::cluster::deleted::DeletionRecord;
use crate::cluster::engine::Disk;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::images::Digest;
use crate::manifest::spec::PullPolicy;
use crate::time::Timestamp;

/// Granularity of an image's last-use time, so that the record is not rewritten on every check.
const USE_RESOLUTION: Duration = Duration::from_secs(3600);

/// The pruning settings (`images` in `jacod.yaml`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PruneSettings {
    /// Time to keep an image after its last use.
    pub keep: Duration,
    /// Disk usage, in percent, above which images are removed early.
    pub disk: u8,
}

/// The images that a node has pulled for the cluster, by id. Stored on the node's disk, because
/// Docker does not track who pulled an image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record(BTreeMap<String, PulledImage>);

/// An image that the cluster pulled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct PulledImage {
    pulled_as: String,
    /// The names that the pull created. Any others were added manually.
    names: BTreeSet<String>,
    used_at: Timestamp,
}

/// An image to remove by untagging these names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    pub id: String,
    pub names: BTreeSet<String>,
}

impl Record {
    /// Records the result of pulling `name`, by comparing the images before and after. An image
    /// that already existed is not managed by the cluster.
    pub fn pulled(
        &mut self,
        name: &str,
        before: &[LocalImage],
        after: &[LocalImage],
        now: Timestamp,
    ) {
        let Some(image) = after.iter().find(|image| image.has_name(name)) else {
            return;
        };
        let earlier = before.iter().find(|earlier| earlier.id == image.id);
        if earlier.is_some() && !self.0.contains_key(&image.id) {
            return;
        }
        let had = earlier.map(names).unwrap_or_default();
        let fetched = self.0.entry(image.id.clone()).or_insert(PulledImage {
            pulled_as: name.to_owned(),
            names: BTreeSet::new(),
            used_at: now,
        });
        let new = names(image);
        fetched.names.extend(new.difference(&had).cloned());
        fetched.used_at = now;
    }

    /// Records which images are in use at `now` and drops records of deleted images. Images pulled
    /// since the listing are not affected.
    pub fn observe(&mut self, images: &[LocalImage], wanted: &BTreeSet<String>, now: Timestamp) {
        self.0.retain(|id, fetched| {
            fetched.used_at >= now || images.iter().any(|image| image.id == *id)
        });
        for image in images.iter().filter(|image| is_used(image, wanted)) {
            if let Some(fetched) = self.0.get_mut(&image.id)
                && now.since(fetched.used_at) >= USE_RESOLUTION
            {
                fetched.used_at = now;
            }
        }
    }

    /// Converts an image to a row of `jaco image list`.
    pub fn row(&self, node: &NodeName, image: LocalImage) -> ImageRow {
        let fetched = self.0.get(&image.id);
        let own = || image.tags.iter().chain(&image.digests).next();
        let name = fetched.map(|fetched| &fetched.pulled_as).or_else(own);
        ImageRow {
            node: node.clone(),
            name: name.unwrap_or(&image.id).clone(),
            last_used: fetched.map(|fetched| fetched.used_at),
            image,
        }
    }
}

/// Returns the images to keep on a node: all images in kept revisions of deployments that run
/// there, its spare copies, and those of other deployments that cannot be pulled again.
pub fn wanted(state: &ClusterState, node: &NodeName) -> BTreeSet<String> {
    let mut wanted = BTreeSet::from_iter(state.deleted.values().flat_map(DeletionRecord::images));
    wanted.extend(
        copies::kept_by(state, node)
            .into_iter()
            .map(|(_, image)| image.reference),
    );

    for deployment in state.deployments.values() {
        let mut replicas = deployment.replicas.values();
        let is_here = replicas.any(|replica| replica.node == *node);
        let revisions = deployment.revisions.values();
        for service in revisions.flat_map(|revision| revision.spec.services.values()) {
            let is_loaded = matches!(service.container.digest, Some(Digest::Loaded(_)))
                || service.pull_policy == PullPolicy::Never;
            if is_here || is_loaded {
                wanted.insert(service.container.reference());
            }

            for step in &service.pre_start {
                let pinned = step.digest.clone().zip(step.image.clone());
                wanted.extend(pinned.map(|(digest, image)| digest.reference(&image)));
            }
        }
    }
    wanted
}

/// Returns the images to remove now, least recently used first.
pub fn plan(
    record: &Record,
    images: &[LocalImage],
    wanted: &BTreeSet<String>,
    disk: Disk,
    settings: PruneSettings,
    now: Timestamp,
) -> Vec<Removal> {
    let idle = images.iter().filter(|image| !is_used(image, wanted));
    let ours = idle.filter_map(|image| Some((record.0.get(&image.id)?, image)));
    let mut ours: Vec<_> = ours.collect();
    ours.sort_by_key(|(fetched, image)| (fetched.used_at, &image.id));
    let allowed = disk.size / 100 * u64::from(settings.disk);
    let mut excess = disk.used.saturating_sub(allowed);
    let mut plan = Vec::new();
    for (fetched, image) in ours {
        let mut taken = names(image);
        if !taken.is_subset(&fetched.names) {
            // The image also has a name that the cluster did not create.
            continue;
        }
        if taken.is_empty() {
            // Its tag now points to another image, so remove it by id.
            taken.insert(image.id.clone());
        }
        if excess == 0 && now.since(fetched.used_at) < settings.keep {
            continue;
        }
        excess = excess.saturating_sub(image.size);
        plan.push(Removal {
            id: image.id.clone(),
            names: taken,
        });
    }
    plan
}

fn is_used(image: &LocalImage, wanted: &BTreeSet<String>) -> bool {
    !image.used_by.is_empty() || wanted.iter().any(|name| image.provides(name))
}

fn names(image: &LocalImage) -> BTreeSet<String> {
    image.tags.iter().chain(&image.digests).cloned().collect()
}
