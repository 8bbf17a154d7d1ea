//! Decides when the state is saved to the store, which saved states are kept, and which one a
//! restore takes. See `docs/adr/0053-one-store.md`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::BackupMeta;
use crate::cluster::audit::AuditTrail;
use crate::cluster::deleted::DeletionRecord;
use crate::cluster::queries::images::{ClusterImage, in_use};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::hash::sha256_hex;
use crate::id::{DeploymentName, Identity, NodeName};
use crate::time::Timestamp;

/// The interval at which a state is saved even if nothing of note has changed.
pub const REFRESH_INTERVAL: Duration = Duration::from_secs(3_600);
/// The time without a saved state after which a cluster counts as shut down.
pub(super) const ABANDONED_AFTER: Duration = Duration::from_secs(5_400);
/// The number of the latest states that are kept.
const KEPT_LATEST: usize = 3;
/// The last state of each hour is kept for a day, and the last of each day for this many.
const KEPT_DAYS: u32 = 30;
/// The number of earlier chunks and backups that each save checks at least.
const MIN_CHECKS: usize = 4;
const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);

/// The table of contents of one saved state. It refers to chunks by the hashes of their bytes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SavedState {
    pub meta: BackupMeta,
    pub epoch: String,
    pub ancestors: BTreeSet<String>,
    /// The log index and the time of the last command in the audit log.
    #[serde(default)]
    pub last_command: Option<(u64, Timestamp)>,
    pub nodes: BTreeSet<NodeName>,
    pub deployments: BTreeSet<DeploymentName>,
    /// The chunks of the state's JSON, in order.
    pub state: Vec<String>,
    /// The configs, secrets, variables and files, each in one chunk.
    pub blobs: BTreeSet<String>,
    /// The chunks of each image, by its reference: its documents, and then its layers.
    pub images: BTreeMap<String, Vec<String>>,
    /// The reason why each of the other running images is missing, by its name.
    pub missing_images: BTreeMap<String, String>,
}

impl SavedState {
    /// Describes a state. Of the images that `earlier` states have, it takes those that a kept
    /// revision uses and whose chunks all pass `is_stored`.
    pub fn new(
        state: &ClusterState,
        meta: BackupMeta,
        earlier: &[Self],
        is_stored: impl Fn(&String) -> bool,
    ) -> Self {
        let of_deleted = state.deleted.values().flat_map(DeletionRecord::images);
        let references: BTreeSet<String> = state
            .deployments
            .values()
            .flat_map(|deployment| deployment.revisions.values())
            .flat_map(|revision| revision.spec.services.values())
            .flat_map(ClusterImage::all_of)
            .map(|image| image.reference)
            .chain(of_deleted)
            .collect();
        let images = earlier
            .iter()
            .flat_map(|saved| &saved.images)
            .filter(|(reference, chunks)| {
                references.contains(*reference) && chunks.iter().all(&is_stored)
            })
            .map(|(reference, chunks)| (reference.clone(), chunks.clone()));

        Self {
            meta,
            epoch: state.epoch(),
            ancestors: state.epoch.clone().ancestors.into_keys().collect(),
            last_command: last_command(state),
            nodes: state.nodes.keys().cloned().collect(),
            deployments: restorable(state).cloned().collect(),
            state: Vec::new(),
            blobs: BTreeSet::new(),
            images: images.collect(),
            missing_images: BTreeMap::new(),
        }
    }

    /// Returns true if another cluster has continued from its epoch, unless this one has outlived
    /// that cluster.
    pub(crate) fn is_superseded_by(&self, other: &Self) -> bool {
        other.ancestors.contains(&self.epoch)
            && self.meta.taken_at.since(other.meta.taken_at) < ABANDONED_AFTER
    }

    /// Returns the hashes of all chunks that it needs.
    pub fn chunks(&self) -> impl Iterator<Item = &String> {
        self.images
            .values()
            .flatten()
            .chain(&self.state)
            .chain(&self.blobs)
    }
}

fn last_command(state: &ClusterState) -> Option<(u64, Timestamp)> {
    let system = Identity::system();

    state
        .audit
        .iter()
        .rfind(|event| event.identity != system && !event.kind.is_limited())
        .map(|event| (event.index, event.at))
}

/// Returns the deployments that a restore brings back.
pub(crate) fn restorable(state: &ClusterState) -> impl Iterator<Item = &DeploymentName> {
    state
        .deployments
        .values()
        .filter(|deployment| deployment.name.is_ordinary() && !deployment.deleting)
        .map(|deployment| &deployment.name)
}

/// Returns a value that changes whenever the state should be saved, or `None` if it must not be.
///
/// A cluster that has had no deployment saves nothing, since it may be about to restore another.
pub fn fingerprint(state: &ClusterState) -> Option<String> {
    let store = state.volume_copies.store.as_ref()?;
    let is_unused = state.deployments.is_empty() && state.deleted.is_empty();
    if is_unused || state.has_read_only_store() {
        return None;
    }

    let revisions = state
        .deployments
        .values()
        .map(|deployment| (&deployment.name, deployment.current, deployment.ran_whole));
    let volumes = state.volumes.values().flatten();
    let volumes = volumes.map(|(name, volume)| (name, &volume.history));
    let certificates = state
        .certs
        .values()
        .filter_map(|certificate| Some(&certificate.newest()?.serial));

    let facts = (
        store,
        last_command(state),
        state.epoch(),
        Vec::from_iter(revisions),
        Vec::from_iter(volumes),
        Vec::from_iter(certificates),
        in_use(state),
    );
    Some(sha256_hex(&serde_json::to_vec(&facts).ok()?))
}

/// Returns the reason why the store lacks the current state or an image.
pub fn failure(state: &ClusterState) -> Option<String> {
    state.store.failure.clone()
}

/// Returns the part of a state that a restore needs. The cluster's own keys stay out of the store.
pub fn portable(state: &ClusterState) -> ClusterState {
    let mut state = state.clone();

    state.cluster = None;

    state.volume_copies.store = None;
    state.audit = AuditTrail::default();
    state.written.clear();
    state.join_tokens.clear();
    state
}

/// Goes round the chunks or the backups of a store, so that the hourly saves check all in a day.
#[derive(Debug)]
pub struct CheckRound<T>(Option<T>);

impl<T> Default for CheckRound<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T: Ord + Clone> CheckRound<T> {
    /// Returns the items that this save checks.
    pub fn due(&self, all: &BTreeSet<T>, is_refresh: bool) -> Vec<T> {
        let refreshes = (DAY.as_secs() / REFRESH_INTERVAL.as_secs()) as usize;
        let share = if is_refresh { all.len() / refreshes } else { 0 };
        let (checked, rest): (Vec<&T>, Vec<&T>) =
            all.iter().partition(|item| Some(*item) <= self.0.as_ref());

        rest.into_iter()
            .chain(checked)
            .take(MIN_CHECKS + share)
            .cloned()
            .collect()
    }

    /// Records that an item is intact. The next save begins after it.
    pub fn pass(&mut self, item: T) {
        self.0 = Some(item);
    }
}

/// Splits the states of one epoch into those to keep and those to remove.
pub fn retain(
    mut all: Vec<SavedState>,
    min_age: Duration,
    now: Timestamp,
) -> (Vec<SavedState>, Vec<SavedState>) {
    all.sort_by_key(|saved| Reverse(saved.meta.taken_at));
    let mut periods = BTreeSet::new();
    let mut count = 0;

    all.into_iter().partition(|saved| {
        let at = saved.meta.taken_at;
        let age = now.since(at);
        let period = if age < DAY { HOUR } else { DAY };
        let is_last = periods.insert((period, u128::from(at.0) / period.as_millis()));

        count += 1;
        count <= KEPT_LATEST || is_last && age < min_age.max(DAY * KEPT_DAYS)
    })
}

/// Returns the newest state up to `at` of an epoch, given by the start of its name. By default,
/// that is the epoch from which no other descends.
///
/// # Errors
///
/// `backup_invalid` if there is no such state, `validation_failed` if several epochs have one.
pub fn choose<'a>(
    all: &'a [SavedState],
    epoch: &str,
    at: Option<Timestamp>,
) -> Result<&'a SavedState, Error> {
    let is_exact = all.iter().any(|saved| saved.epoch == epoch);
    let candidates: Vec<&SavedState> = all
        .iter()
        .filter(|saved| saved.epoch == epoch || !is_exact && saved.epoch.starts_with(epoch))
        // Times are shown and typed in whole seconds.
        .filter(|saved| at.is_none_or(|at| saved.meta.taken_at.0 / 1_000 <= at.0 / 1_000))
        .collect();
    let latest = candidates
        .iter()
        .filter(|saved| !candidates.iter().any(|other| saved.is_superseded_by(other)));

    let epochs = BTreeSet::from_iter(latest.clone().map(|saved| saved.epoch.as_str()));
    if epochs.len() > 1 {
        let message =
            "several clusters use this store; choose one from `jaco backup list` with --epoch";
        return Err(
            Error::invalid("epoch", message).with("epochs", Vec::from_iter(epochs).join(", "))
        );
    }

    latest
        .max_by_key(|saved| saved.meta.taken_at)
        .copied()
        .ok_or_else(|| {
            let message = "the store has no such state of a cluster; see `jaco backup list`";
            Error::new(ErrorCode::BackupInvalid, message)
        })
}
