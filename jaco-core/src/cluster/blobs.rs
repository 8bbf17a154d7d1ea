//! Decides which blobs a node keeps: those that a kept revision refers to and, for a limited time,
//! those uploaded for a future revision.
//!
//! Invariants (`tests/node/containers/blobs_props.rs`): no blob that the state refers to is
//! dropped; executing the plan leaves nothing to do.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::cluster::ClusterState;
use crate::cluster::deployment::Deployment;
use crate::id::{DeploymentName, MemberId};
use crate::time::Timestamp;

/// Time for which an unreferenced blob is kept.
const UNREFERENCED_TTL: Duration = Duration::from_secs(3600);
/// Maximum total size of unreferenced blobs, in bytes. The oldest are dropped first.
const MAX_UNREFERENCED_BYTES: u64 = 768 << 20;
/// Maximum bytes of one identity's unreferenced uploads. The largest deployment fits.
const MAX_SHARE: u64 = MAX_UNREFERENCED_BYTES / 2;
/// Bytes that an identity can upload even if others have used up the space: two applies without
/// large binds.
pub const GUARANTEED_SHARE: u64 = 32 << 20;

/// A blob stored on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredContent {
    /// The size in bytes.
    pub size: u64,
    /// The time at which it was last received.
    pub since: Timestamp,
}

/// The changes to make to a node's blob store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The hashes of the blobs to fetch from another member.
    pub fetch: BTreeSet<String>,
    /// The hashes of the blobs to delete.
    pub drop: Vec<String>,
}

/// Returns the blobs that a deployment's kept revisions refer to, except those inline in the state.
pub fn named_by(state: &ClusterState, deployment: &DeploymentName) -> BTreeSet<String> {
    let deployment = state.deployments.get(deployment).into_iter();
    deployment
        .flat_map(|deployment| of_revisions(deployment))
        .collect()
}

fn of_revisions(deployment: &Deployment) -> impl Iterator<Item = String> {
    let revisions = deployment.revisions.values();
    let contents = revisions.flat_map(|revision| &revision.spec.contents);
    let apart = contents.filter(|(_, content)| content.bytes().is_none());
    apart.map(|(hash, _)| hash.clone())
}

/// Returns all referenced blobs: those of kept revisions, and the cluster's own.
pub fn named(state: &ClusterState) -> BTreeSet<String> {
    let deleted = state.deleted.values().map(|record| &record.deployment);
    let deployments = state.deployments.values().chain(deleted);

    deployments
        .flat_map(|deployment| of_revisions(deployment))
        .chain(state.own_blobs().map(|(_, blob)| blob.hash.clone()))
        .collect()
}

/// Returns the blobs to fetch and delete so that the node's store matches the state.
pub fn plan(state: &ClusterState, held: &BTreeMap<String, StoredContent>, now: Timestamp) -> Plan {
    let named = named(state);
    let mut unreferenced: Vec<(&String, &StoredContent)> = held
        .iter()
        .filter(|(hash, _)| !named.contains(*hash))
        .collect();
    unreferenced.sort_by_key(|(hash, held)| (std::cmp::Reverse(held.since), *hash));
    let mut bytes = 0;
    let is_evicted = |(_, held): &(&String, &StoredContent)| {
        bytes += on_disk(held.size);
        bytes > MAX_UNREFERENCED_BYTES || now.since(held.since) >= UNREFERENCED_TTL
    };
    let drop = unreferenced.into_iter().filter(is_evicted);
    let drop = drop.map(|(hash, _)| hash.clone()).collect();
    let fetch = named.into_iter().filter(|hash| !held.contains_key(hash));
    Plan {
        fetch: fetch.collect(),
        drop,
    }
}

/// Returns true if there is space for another unreferenced blob of `size` bytes.
pub fn has_room(state: &ClusterState, held: &BTreeMap<String, StoredContent>, size: u64) -> bool {
    let named = named(state);
    let unreferenced = held.iter().filter(|(hash, _)| !named.contains(*hash));
    let bytes: u64 = unreferenced.map(|(_, held)| on_disk(held.size)).sum();
    bytes + on_disk(size) <= MAX_UNREFERENCED_BYTES
}

/// Returns true if an identity that has recently uploaded `sent` is allowed to upload the blob
/// `hash`.
pub fn may_upload(
    state: &ClusterState,
    held: &BTreeMap<String, StoredContent>,
    sent: &BTreeSet<String>,
    hash: &str,
    size: u64,
) -> bool {
    let others = sent.iter().filter(|other| *other != hash);
    let own = unreferenced_bytes(state, held, others) + on_disk(size);

    own <= GUARANTEED_SHARE
        || named(state).contains(hash)
        || (own <= MAX_SHARE && (held.contains_key(hash) || has_room(state, held, size)))
}

/// Returns the disk space of those blobs in `hashes` that the state does not refer to.
pub fn unreferenced_bytes<'a>(
    state: &ClusterState,
    held: &BTreeMap<String, StoredContent>,
    hashes: impl Iterator<Item = &'a String>,
) -> u64 {
    let named = named(state);

    hashes
        .filter(|hash| !named.contains(*hash))
        .filter_map(|hash| held.get(hash))
        .map(|blob| on_disk(blob.size))
        .sum()
}

/// Returns the disk space that a file occupies, rounded up to at least one block.
pub fn on_disk(size: u64) -> u64 {
    size.max(1).next_multiple_of(4096)
}

/// Returns true if a majority of the voters have a blob, so that it survives any failure that the
/// cluster survives.
pub fn is_safe(voters: &BTreeSet<MemberId>, having: &BTreeSet<MemberId>) -> bool {
    voters.intersection(having).count() > voters.len() / 2
}
