//! Which images a node removes: those that nothing names or uses any more, some time after their
//! last use, or earlier if the disk is full (spec 11, Images).
//!
//! Invariants (`tests/tidy_props.rs`): images stay that the cluster did not pull, that a container
//! uses or that a kept revision names.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::LocalImage;
use crate::cluster::state::ClusterState;
use crate::id::NodeName;
use crate::images::Digest;
use crate::manifest::spec::PullPolicy;
use crate::ports::container_runtime::Disk;
use crate::time::Timestamp;
use crate::view::image::ImageRow;

/// The last use of an image is known to this; so the record is not written at every look.
const USE_RESOLUTION: Duration = Duration::from_secs(3600);

/// When images go (`jacod.yaml`, `images`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PruneSettings {
    /// How long after their last use.
    pub keep: Duration,
    /// From this share of the disk on they go earlier; in hundredths.
    pub disk: u8,
}

/// The former name of [`PruneSettings`].
pub use PruneSettings as Settings;

/// The images that a node has fetched for the cluster, by id. Kept on its disk: an engine does not
/// know who pulled what.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record(BTreeMap<String, PulledImage>);

/// An image that the cluster brought.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct PulledImage {
    pulled_as: String,
    /// Those that it came with; others were given to it by hand.
    names: BTreeSet<String>,
    used_at: Timestamp,
}

/// An image that is to go, by taking these names from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    pub id: String,
    pub names: BTreeSet<String>,
}

impl Record {
    /// Notes what the pull of `name` has brought, by what the engine had before and has now. What
    /// was there already was brought by somebody else.
    pub fn pulled(
        &mut self,
        name: &str,
        before: &[LocalImage],
        after: &[LocalImage],
        now: Timestamp,
    ) {
        let Some(image) = after.iter().find(|image| image.is_called(name)) else {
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

    /// Notes which images were in use when they were listed at `now`, and forgets those that were
    /// gone; what was pulled meanwhile is not among them.
    pub fn look(&mut self, images: &[LocalImage], wanted: &BTreeSet<String>, now: Timestamp) {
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

    /// An image as people are shown it.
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

/// The images that kept revisions name, of the deployments that run on a node; of the others, those
/// that no registry could give it again.
pub fn wanted(state: &ClusterState, node: &NodeName) -> BTreeSet<String> {
    let mut wanted = BTreeSet::new();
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
        }
    }
    wanted
}

/// The images that are to go now, the one that was used first at the front.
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
            // Somebody else has named it too.
            continue;
        }
        if taken.is_empty() {
            // Its tag has moved on.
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
    !image.used_by.is_empty() || wanted.iter().any(|name| image.is_called(name))
}

fn names(image: &LocalImage) -> BTreeSet<String> {
    image.tags.iter().chain(&image.digests).cloned().collect()
}
