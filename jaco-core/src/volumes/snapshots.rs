//! Chooses the snapshots to restore and to remove, and describes the deployment inside each.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster::deployment::{Deployment, Revision};
use crate::cluster::migrations::{MigrationVersion, MigrationVersions};
use crate::cluster::queries::images::ClusterImage;
use crate::cluster::volume_copies::VolumeSnapshot;
use crate::cluster::way_back::SavedFile;
use crate::cluster::{ClusterState, files};
use crate::error::{Error, ErrorCode};
use crate::hash::{hex, unhex};
use crate::id::DeploymentName;
use crate::manifest::Bundle;
use crate::manifest::spec::{Content, DeploymentSpec, FileKind, ServiceKind};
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

        // The new snapshot is the first to keep.
        let mut kept = u32::from(new.counts_as_backup());
        own.retain(|snapshot| {
            let is_expired = kept >= *keep && tested.as_ref() != Some(&snapshot.id);
            kept += u32::from(snapshot.counts_as_backup());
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
    /// The spec with its exact images and the settings that a rollback has kept. A backup from
    /// before format 4 has none.
    #[serde(default)]
    spec: Option<DeploymentSpec>,
    /// The versions of its migrations. A backup from before format 4 has none.
    #[serde(default)]
    migrations: Option<MigrationVersions>,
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

    // A restore must not promote a canary. The old version serves on the same data.
    let is_on_trial = deployment.release().upgraded.is_empty()
        && deployment
            .spec()
            .services
            .keys()
            .any(|name| deployment.canary_share(name).is_some());
    let healthy = deployment.ran_whole.filter(|_| is_on_trial);
    let base = healthy
        .and_then(|healthy| deployment.revisions.get(&healthy))
        .or(base);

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
        let shared =
            files::versions(spec).map(|(kind, name, hash)| (kind, name.to_owned(), hash.clone()));
        let mut shared = Vec::from_iter(shared);
        shared.sort_by_key(|(kind, name, _)| files::key(*kind, name));
        shared.dedup();

        let blobs = contents
            .iter()
            .filter_map(|(hash, content)| Some((hash.clone(), hex(content.bytes()?))));
        Self {
            bundle: Bundle::clone(&revision.bundle),
            spec: Some(DeploymentSpec::clone(spec)),
            migrations: Some(revision.release.migrations.clone()),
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

        self.fill(&mut bundle.contents);
        bundle
    }

    /// Returns the spec that ran, with the bytes of its files and with the sizes of `parsed`.
    ///
    /// If the backup has no spec, that of a kept revision with its files is taken.
    pub fn spec(
        &self,
        state: &ClusterState,
        parsed: &DeploymentSpec,
        at: Timestamp,
    ) -> Option<DeploymentSpec> {
        let kept = || {
            Some(DeploymentSpec::clone(
                &self.kept_revision(state, &parsed.name, at)?.spec,
            ))
        };
        let mut spec = self.spec.clone().or_else(kept)?;

        for (name, service) in &mut spec.services {
            if let Some(declared) = parsed.services.get(name)
                && declared.size() != service.size()
            {
                service.set_replicas(declared.size());
            }
        }
        self.fill(&mut spec.contents);
        Some(spec)
    }

    /// Returns the versions of the migrations of `spec`. An unknown one gets the time of the
    /// backup, so that it does not count as later than those of the releases that have followed.
    pub fn migrations(
        &self,
        state: &ClusterState,
        spec: &DeploymentSpec,
        at: Timestamp,
    ) -> MigrationVersions {
        let kept = || {
            Some(
                &self
                    .kept_revision(state, &spec.name, at)?
                    .release
                    .migrations,
            )
        };
        let known = self.migrations.as_ref().or_else(kept);
        let unknown = MigrationVersion {
            created_at: at,
            revision: 0,
        };

        spec.services
            .iter()
            .filter(|(_, service)| {
                service.kind == ServiceKind::Job || !service.pre_start.is_empty()
            })
            .map(|(name, _)| {
                (
                    name.clone(),
                    *known.and_then(|known| known.get(name)).unwrap_or(&unknown),
                )
            })
            // The clock of another cluster may have been ahead.
            .filter(|(_, version)| version.created_at <= state.clock)
            .collect()
    }

    fn kept_revision<'a>(
        &self,
        state: &'a ClusterState,
        name: &DeploymentName,
        at: Timestamp,
    ) -> Option<&'a Revision> {
        let revisions = state.deployments.get(name)?.revisions.values();
        revisions.map(AsRef::as_ref).rfind(|revision: &&Revision| {
            revision.at <= at && revision.bundle.has_same_files(&self.bundle)
        })
    }

    /// Returns the secrets and configs of the cluster that it used, each with its bytes.
    pub fn files(&self) -> impl Iterator<Item = (SavedFile, Vec<u8>)> {
        self.shared.iter().filter_map(|(kind, name, hash)| {
            let bytes = self.blob(hash)?;
            let file = SavedFile {
                kind: *kind,
                name: name.clone(),
                hash: hash.clone(),
                size: bytes.len() as u64,
            };
            Some((file, bytes))
        })
    }

    fn fill(&self, contents: &mut BTreeMap<String, Content>) {
        for (hash, content) in contents {
            if let Some(bytes) = self.blob(hash) {
                *content = Content::of(bytes);
            }
        }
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
