//! Which contents a node keeps: those that a kept revision names, and for a while those sent for a
//! future revision (spec 02, Large contents).
//!
//! Invariant (`tests/contents_props.rs`): nothing that the state names is dropped, and a node that
//! carries out the plan has nothing left to do.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::cluster::ClusterState;
use crate::cluster::files::ClusterFile;
use crate::id::{DeploymentName, MemberId};
use crate::time::Timestamp;

/// How long something is kept that no revision names.
const UNNAMED_KEPT: Duration = Duration::from_secs(3600);
/// Bytes that are kept of it; the oldest go first.
const MAX_UNNAMED: u64 = 256 << 20;
/// Bytes of unused uploads that one identity may have.
const MAX_SHARE: u64 = MAX_UNNAMED / 2;
/// Bytes that an identity may upload even when others have used up the space: two full applies.
const GUARANTEED_SHARE: u64 = 32 << 20;

/// A content on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredContent {
    /// Bytes.
    pub size: u64,
    /// When it last came.
    pub since: Timestamp,
}

/// What a node does about its contents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// To be got from another member.
    pub fetch: BTreeSet<String>,
    /// To be deleted.
    pub drop: Vec<String>,
}

/// The contents that kept revisions of a deployment name, and that are not in the state itself.
pub fn named_by(state: &ClusterState, deployment: &DeploymentName) -> BTreeSet<String> {
    let deployment = state.deployments.get(deployment).into_iter();
    let revisions = deployment.flat_map(|deployment| deployment.revisions.values());
    let contents = revisions.flat_map(|revision| &revision.spec.contents);
    let apart = contents.filter(|(_, content)| content.bytes().is_none());
    apart.map(|(hash, _)| hash.clone()).collect()
}

/// What kept revisions name, and what the next ones will get of the cluster's own.
pub fn named(state: &ClusterState) -> BTreeSet<String> {
    let names = state.deployments.keys();
    let of_revisions = names.flat_map(|name| named_by(state, name));
    let newest = state.files.values().filter_map(ClusterFile::newest);
    let of_cluster = newest.map(|version| version.hash.clone());
    of_revisions.chain(of_cluster).collect()
}

/// What is to be done so that a node has what the state names, and little else.
pub fn plan(state: &ClusterState, held: &BTreeMap<String, StoredContent>, now: Timestamp) -> Plan {
    let named = named(state);
    let mut unnamed: Vec<(&String, &StoredContent)> = held
        .iter()
        .filter(|(hash, _)| !named.contains(*hash))
        .collect();
    unnamed.sort_by_key(|(hash, held)| (std::cmp::Reverse(held.since), *hash));
    let mut bytes = 0;
    let goes = |(_, held): &(&String, &StoredContent)| {
        bytes += on_disk(held.size);
        bytes > MAX_UNNAMED || now.since(held.since) >= UNNAMED_KEPT
    };
    let drop = unnamed.into_iter().filter(goes);
    let drop = drop.map(|(hash, _)| hash.clone()).collect();
    let fetch = named.into_iter().filter(|hash| !held.contains_key(hash));
    Plan {
        fetch: fetch.collect(),
        drop,
    }
}

/// Whether one more content may come that no revision names yet.
pub fn has_room(state: &ClusterState, held: &BTreeMap<String, StoredContent>, size: u64) -> bool {
    let named = named(state);
    let unnamed = held.iter().filter(|(hash, _)| !named.contains(*hash));
    let bytes: u64 = unnamed.map(|(_, held)| on_disk(held.size)).sum();
    bytes + on_disk(size) <= MAX_UNNAMED
}

/// Returns true if an identity that has recently uploaded `sent` may upload the content `hash`.
pub fn may_upload(
    state: &ClusterState,
    held: &BTreeMap<String, StoredContent>,
    sent: &BTreeSet<String>,
    hash: &str,
    size: u64,
) -> bool {
    let named = named(state);
    let unused = sent.difference(&named).filter(|other| *other != hash);
    let sizes = unused
        .filter_map(|other| held.get(other))
        .map(|it| on_disk(it.size));
    let own = sizes.sum::<u64>() + on_disk(size);
    named.contains(hash)
        || own <= GUARANTEED_SHARE
        || (own <= MAX_SHARE && (held.contains_key(hash) || has_room(state, held, size)))
}

/// What a file takes, however little is in it.
fn on_disk(size: u64) -> u64 {
    size.max(1).next_multiple_of(4096)
}

/// Whether a content is on so many members that no failure which the cluster outlives loses it.
pub fn is_safe(voters: &BTreeSet<MemberId>, having: &BTreeSet<MemberId>) -> bool {
    voters.intersection(having).count() > voters.len() / 2
}
