//! Pushes an image directly to nodes, without a registry (`jaco image push`).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::short;
use super::view::image::{ImageList, PushOutcome};
use crate::cluster::ClusterState;
use crate::cluster::blobs::StoredContent;
use crate::cluster::engine::Disk;
use crate::error::Error;
use crate::id::{DeploymentName, NodeName, ServiceName};
use crate::time::Timestamp;

pub use crate::images::reference::repository_with_registry;

/// An image in the operator's local Docker engine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PushedImage {
    /// The image name, including a tag.
    pub name: String,
    /// The image id, as `sha256:…`.
    pub id: String,
    /// The architecture, such as `amd64` or `arm64`.
    pub arch: String,
    /// The nodes to push to. Empty means all nodes.
    pub to: BTreeSet<NodeName>,
}

/// Maximum size of a chunk of the image archive, which is sent as one message.
pub const PART_BYTES: usize = 2 << 20;
/// Minimum size of a cached chunk. Smaller chunks are sent every time.
pub const MIN_KEPT_BYTES: usize = 64 << 10;
/// Time for which a node caches a chunk after its last use.
const CACHE_TTL: Duration = Duration::from_secs(7 * 86_400);
/// Maximum total size of cached chunks between pushes.
const MAX_KEPT_BYTES: u64 = 4 << 30;
/// Disk space that the cache must leave free: this percentage or `MIN_FREE_BYTES`, whichever is
/// less.
const MIN_FREE: u64 = 20;
const MIN_FREE_BYTES: u64 = 2 * MAX_KEPT_BYTES;

/// A chunk of an image archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    Sent(Vec<u8>),
    /// The hash of a chunk that the node has cached from an earlier push.
    Kept(String),
}

/// Returns true if the disk has enough free space for caching chunks.
pub fn has_room(disk: Disk) -> bool {
    let free = disk.size - disk.used.min(disk.size);
    free > (disk.size / 100 * MIN_FREE).min(MIN_FREE_BYTES)
}

/// Returns true if a chunk is large enough to cache for later pushes.
pub fn is_kept(part: &[u8]) -> bool {
    part.len() >= MIN_KEPT_BYTES
}

/// Returns the cached chunks to evict: expired ones, and the oldest beyond the size limit.
pub fn stale(held: &BTreeMap<String, StoredContent>, now: Timestamp) -> Vec<String> {
    let mut newest_first: Vec<_> = held.iter().collect();
    newest_first.sort_by_key(|(hash, held)| (Reverse(held.since), *hash));
    let mut bytes = 0;
    let is_evicted = |(_, held): &(&String, &StoredContent)| {
        bytes += held.size;
        bytes > MAX_KEPT_BYTES || now.since(held.since) >= CACHE_TTL
    };
    let stale = newest_first.into_iter().filter(is_evicted);
    stale.map(|(hash, _)| hash.clone()).collect()
}

/// Returns the outcome of the push for each node, or `None` where the image must be loaded.
///
/// # Errors
///
/// `node_not_found`.
pub fn plan(
    state: &ClusterState,
    existing: &ImageList,
    image: &PushedImage,
) -> Result<BTreeMap<NodeName, Option<PushOutcome>>, Error> {
    let has_image = |name: &NodeName| {
        let mut rows = existing.images.iter().filter(|row| row.node == *name);
        rows.any(|row| row.image.id == image.id && row.image.has_name(&image.name))
    };
    let outcome = |name: &NodeName| {
        let engine = state.nodes.get(name)?.engine();
        match (existing.silent.get(name), engine) {
            (Some(reason), _) => Some(PushOutcome::Failed(reason.clone())),
            (_, Some(engine)) if engine.arch != image.arch => {
                Some(PushOutcome::OtherPlatform(engine.arch.clone()))
            }
            _ if has_image(name) => Some(PushOutcome::Present),
            _ => None,
        }
    };
    for name in &image.to {
        state.node(name)?;
    }
    let names = state.nodes.keys();
    let wanted = names.filter(|name| image.to.is_empty() || image.to.contains(*name));
    Ok(wanted.map(|name| (name.clone(), outcome(name))).collect())
}

/// Returns the name for an image that was built for a service and is not in a registry.
pub fn built_name(deployment: &DeploymentName, service: &ServiceName, id: &str) -> String {
    format!(
        "jaco/{deployment}/{}:{}",
        plain(service.as_str()),
        short(id)
    )
}

/// Converts `name` to a valid component of a repository name.
fn plain(name: &str) -> String {
    let words = name.split(|c: char| !c.is_ascii_alphanumeric());
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    words.join("-").to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cached_layers_expire_by_age_and_size() {
        let day = |number: u64| Timestamp(number * 86_400_000);
        let part = |name: &str, gigabytes: u64, at| {
            let size = gigabytes << 30;
            (name.to_owned(), StoredContent { size, since: at })
        };
        let held = BTreeMap::from([
            part("old", 1, day(2)),
            part("new", 1, day(9)),
            part("used", 2, day(3)),
        ]);
        assert_eq!(stale(&held, day(8)), Vec::<String>::new());
        assert_eq!(stale(&held, day(9)), ["old"]);
        let mut many = held.clone();
        many.extend([part("big", 3, day(8))]);
        assert_eq!(stale(&many, day(8)), ["used", "old"]);
    }

    #[test]
    fn cache_leaves_free_space_on_any_disk() {
        let has_room = |free: u64, size: u64| {
            let (free, size) = (free << 30, size << 30);
            let used = size - free;
            has_room(Disk { used, size })
        };
        assert!(has_room(3, 10) && !has_room(1, 10));
        assert!(has_room(9, 1000) && !has_room(7, 1000));
        assert!(!has_room(0, 0));
    }

    #[test]
    fn built_image_is_named_after_its_service() {
        let (shop, id) = (DeploymentName::new("shop"), "sha256:0123456789abcdef");
        let name = built_name(&shop, &ServiceName::new("Web_app.1"), id);
        assert_eq!(name, "jaco/shop/web-app-1:0123456789ab");
        let registry = |image| repository_with_registry(image);
        assert_eq!(registry("host:5000/a/web:1").unwrap(), "host:5000/a/web");
        assert_eq!(registry("localhost/web").unwrap(), "localhost/web");
        assert_eq!(registry("team/web:1"), None);
        assert_eq!(registry("web:1.2"), None);
    }
}
