//! Chooses the snapshots to restore and to remove, and describes the deployment inside each.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster::deployment::{Deployment, Revision};
use crate::cluster::queries::images::ClusterImage;
use crate::cluster::volume_copies::VolumeSnapshot;
use crate::cluster::{ClusterState, files};
use crate::error::{Error, ErrorCode};
use crate::hash::{hex, unhex};
use crate::id::DeploymentName;
use crate::manifest::Bundle;
use crate::manifest::spec::{Content, FileKind, MountSource};
use crate::notice::Notice;
use crate::time::Timestamp;

/// The snapshot that an operator asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotChoice {
    Latest,
    /// The newest backup from this time or earlier.
    At(Timestamp),
    /// The snapshot whose id starts with this text.
    Id(String),
}

impl SnapshotChoice {
    /// Returns the chosen snapshot. Only an id selects the data that a restore replaced.
    pub fn select<'a>(&self, all: &'a [VolumeSnapshot]) -> Option<&'a VolumeSnapshot> {
        let backups = all.iter().filter(|snapshot| !snapshot.is_replaced);
        match self {
            Self::Latest => backups.max_by_key(|snapshot| snapshot.at),
            // Times are shown and typed in whole seconds.
            Self::At(at) => backups
                .filter(|snapshot| snapshot.at.0 / 1_000 <= at.0 / 1_000)
                .max_by_key(|snapshot| snapshot.at),
            Self::Id(prefix) => {
                let mut found = all
                    .iter()
                    .filter(|snapshot| snapshot.id.starts_with(prefix));
                found.next().filter(|_| found.next().is_none())
            }
        }
    }

    /// Returns the chosen snapshot of the first volume, and those of the others from the same time
    /// or earlier.
    pub fn select_together(
        &self,
        list: &BTreeMap<String, Vec<VolumeSnapshot>>,
        volumes: &[String],
    ) -> Option<BTreeMap<String, VolumeSnapshot>> {
        let select = |choice: &Self, volume: &String| {
            Some((volume.clone(), choice.select(list.get(volume)?)?.clone()))
        };

        let (first, others) = volumes.split_first()?;
        let first = select(self, first)?;
        let then = Self::At(first.1.at);
        let others = others.iter().filter_map(|volume| select(&then, volume));
        Some(others.chain([first]).collect())
    }

    /// Returns the error for a choice that matches nothing.
    pub fn not_found(&self, deployment: &DeploymentName) -> Error {
        let what = match self {
            Self::Latest => "no backup".to_owned(),
            Self::At(at) => format!("no backup from {at} or earlier"),
            Self::Id(id) => format!("no single snapshot {id:?}"),
        };

        let message = format!("the store has {what}; see `jaco backup list {deployment}`");
        Error::new(ErrorCode::ValidationFailed, message).with("field", "snapshot")
    }
}

/// Returns the name under which this cluster takes snapshots, which is its epoch.
pub fn origin(state: &ClusterState) -> String {
    state.epoch()
}

/// The snapshots that a repository keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Retention {
    /// Only the new one.
    Newest,
    /// This many backups, counting the new one, and the last one that was tested. Snapshots of
    /// other clusters are never removed.
    Backups { keep: u32, tested: Option<String> },
}

impl Retention {
    /// Returns the ids to remove after `new` was taken.
    pub fn expired(&self, all: &[VolumeSnapshot], new: &VolumeSnapshot) -> Vec<String> {
        let others = all.iter().filter(|snapshot| snapshot.id != new.id);
        let Self::Backups { keep, tested } = self else {
            return others.map(|snapshot| snapshot.id.clone()).collect();
        };

        let mut own: Vec<_> = others
            .filter(|snapshot| snapshot.origin == new.origin)
            .collect();
        own.sort_by_key(|snapshot| std::cmp::Reverse(snapshot.at));

        // The new snapshot is the first to keep. Data that a restore replaced does not count.
        let mut kept = 1;
        own.retain(|snapshot| {
            let is_expired = kept >= *keep && tested.as_ref() != Some(&snapshot.id);
            kept += u32::from(!snapshot.is_replaced);
            is_expired
        });
        own.into_iter()
            .map(|snapshot| snapshot.id.clone())
            .collect()
    }
}

/// All that is needed to apply a deployment to an empty cluster. Every backup includes it as
/// `deployment.json`.
#[derive(Clone, Serialize, Deserialize)]
pub struct SavedDeployment {
    bundle: Bundle,
    /// The hex-encoded bytes of all files, by hash.
    blobs: BTreeMap<String, String>,
    /// The kind, name and hash of each cluster secret and config that it uses.
    shared: Vec<(FileKind, String, String)>,
    /// The variables of `jaco env`.
    #[serde(default)]
    pub variables: BTreeMap<String, String>,
    /// The images that no registry has.
    #[serde(default)]
    pub images: Vec<ClusterImage>,
}

/// A cluster secret or config with its value.
pub struct SharedValue {
    pub kind: FileKind,
    pub name: String,
    pub bytes: Vec<u8>,
}

/// Returns the revision that a backup of the deployment's data must include.
///
/// While an update waits for its snapshot, the data is still that of the earlier release. The new
/// one may fail, and a restore would then deploy it and repeat its migration.
pub fn revision_of_data(deployment: &Deployment) -> &Revision {
    let base = deployment
        .update()
        .data
        .clone()
        .filter(|data| !data.is_restore && data.open_stage().is_some())
        .and_then(|data| deployment.revisions.get(&data.base));

    // Within one release, the current revision has the newer secrets.
    base.filter(|base| deployment.release_of(base.number).release != deployment.release().release)
        .unwrap_or(deployment.revision())
        .as_ref()
}

impl SavedDeployment {
    /// Describes the current revision, given its contents with their bytes.
    pub fn new(deployment: &Deployment, contents: &BTreeMap<String, Content>) -> Self {
        Self::of_revision(deployment.revision(), contents)
    }

    /// Describes a revision, given its contents with their bytes.
    pub fn of_revision(revision: &Revision, contents: &BTreeMap<String, Content>) -> Self {
        let spec = &revision.spec;
        let mounts = spec
            .services
            .values()
            .flat_map(|service| &service.container.mounts);
        let mut shared = Vec::new();
        for mount in mounts {
            if let MountSource::Files(tree) = &mount.source {
                let files = tree.files.iter();
                let named =
                    files.filter_map(|file| Some((file.shared.clone()?, file.content.clone())));
                shared.extend(named.map(|(name, hash)| (tree.kind, name, hash)));
            }
        }

        let logins = spec.routes.iter().flat_map(|route| &route.rules.basic_auth);
        shared.extend(logins.map(|login| {
            (
                FileKind::Secret,
                login.secret.clone(),
                login.content.clone(),
            )
        }));

        shared.sort_by_key(|(kind, name, _)| files::key(*kind, name));
        shared.dedup();

        let blobs = contents
            .iter()
            .filter_map(|(hash, content)| Some((hash.clone(), hex(content.bytes()?))));
        Self {
            bundle: Bundle::clone(&revision.bundle),
            blobs: blobs.collect(),
            shared,
            variables: BTreeMap::new(),
            images: spec
                .services
                .values()
                .flat_map(ClusterImage::all_of)
                .filter(|image| !image.is_pullable)
                .collect(),
        }
    }

    fn blob(&self, hash: &str) -> Option<Vec<u8>> {
        unhex(self.blobs.get(hash)?)
    }

    /// Returns the bundle with the bytes of its files.
    pub fn bundle(&self) -> Bundle {
        let mut bundle = self.bundle.clone();
        bundle.prepare_reuse();

        for (hash, content) in &mut bundle.contents {
            if let Some(bytes) = self.blob(hash) {
                *content = Content::of(bytes);
            }
        }
        bundle
    }

    /// Returns the cluster secrets and configs to set, and a notice for each one that keeps its
    /// value because another deployment uses it.
    pub fn shared_values(
        &self,
        state: &ClusterState,
        name: &DeploymentName,
    ) -> (Vec<SharedValue>, Vec<Notice>) {
        let mut values = Vec::new();
        let mut notices = Vec::new();
        for (kind, file, hash) in &self.shared {
            let current = state.files.get(&files::key(*kind, file));
            if current
                .and_then(|stored| stored.newest())
                .is_some_and(|version| version.hash == *hash)
            {
                continue;
            }

            let mut others = state
                .deployments
                .values()
                .filter(|other| other.name != *name);
            let uses =
                |other: &Deployment| files::used(other.spec()).any(|used| used == (*kind, file));
            if let Some(other) = others.find(|other| uses(other)) {
                notices.push(Notice::SharedFileKept {
                    kind: files::kind_name(*kind).to_string(),
                    file: file.to_string(),
                    other: other.name.clone(),
                });
            } else if let Some(bytes) = self.blob(hash) {
                values.push(SharedValue {
                    kind: *kind,
                    name: file.clone(),
                    bytes,
                });
            }
        }
        (values, notices)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(id: &str, seconds: u64) -> VolumeSnapshot {
        VolumeSnapshot {
            id: id.to_owned(),
            at: Timestamp(seconds * 1_000 + 500),
            origin: if id.starts_with('x') { "other" } else { "own" }.to_owned(),
            is_replaced: id.starts_with('r'),
            ..VolumeSnapshot::default()
        }
    }

    fn history() -> Vec<VolumeSnapshot> {
        let ids = ["x1", "a2", "r3", "a4", "a5", "r6", "a7", "r8"].into_iter();
        ids.zip(1..).map(|(id, at)| snapshot(id, at)).collect()
    }

    #[test]
    fn retention_keeps_tested_and_foreign_snapshots() {
        let tested = Some("a2".to_owned());
        let retention = Retention::Backups { keep: 3, tested };
        assert_eq!(
            retention.expired(&history(), &snapshot("a9", 9)),
            ["a4", "r3"]
        );
    }

    #[test]
    fn new_backup_is_kept_when_the_clock_is_behind() {
        let retention = Retention::Backups {
            keep: 1,
            tested: None,
        };
        let all = [snapshot("a0", 0), snapshot("a5", 5)];
        assert_eq!(retention.expired(&all, &all[0]), ["a5"]);
    }

    #[test]
    fn replaced_data_is_chosen_only_by_id() {
        let all = history();
        let id = |choice: SnapshotChoice| choice.select(&all).map(|snapshot| snapshot.id.as_str());
        assert_eq!(id(SnapshotChoice::Latest), Some("a7"));
        assert_eq!(id(SnapshotChoice::At(Timestamp(6_000))), Some("a5"));
        assert_eq!(id(SnapshotChoice::At(Timestamp(4_000))), Some("a4"));
        assert_eq!(id(SnapshotChoice::At(Timestamp(0))), None);
        assert_eq!(id(SnapshotChoice::Id("r8".to_owned())), Some("r8"));
        assert_eq!(id(SnapshotChoice::Id("r".to_owned())), None);
    }
}
