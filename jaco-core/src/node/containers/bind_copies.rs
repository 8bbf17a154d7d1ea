//! The Docker volumes into which a node puts the project's files of relative binds.
//!
//! A bind that a container can write is data from its first start. Its volume gets the project's
//! files once, and later edits are merged into it file by file. For example, Mosquitto mounts
//! `./config` and adds a user to `passwd`. An edit of `mosquitto.conf` arrives with the next
//! deploy, and an edit of `passwd` is refused.
//!
//! A read-only bind needs a volume only for the owners of its files, or for other mounts inside it.
//! Each version of its files gets one, which is removed with its last container.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::DesiredReplica;
use super::bind_seed::{BindSeed, OwnerNeed, access, hashes, hashes_in};
use super::labels::VOLUME_LABEL;
use crate::cluster::engine::{ContainerRequest, EntryBody, LocalVolume, RuntimeError, VolumeEntry};
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::InstanceState;
use crate::hash::sha256_hex;
use crate::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use crate::manifest::bind_facts::{FileAccess, FileOwners};
use crate::manifest::data_volumes::hashed_name;
use crate::manifest::spec::VolumeSpec;
use crate::shell::Suggestion;
use crate::time::Timestamp;
use crate::volumes::OwnedVolume;

/// Maximum size of the archive of the files that a merge compares, such as one of 16 MiB.
pub const MAX_COPY_BYTES: usize = 24 << 20;

/// The record of a node's volumes with files of binds, stored on its disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindCopies {
    copies: Vec<BindCopy>,
}

/// One volume with the files of a bind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindCopy {
    deployment: DeploymentName,
    path: String,
    is_file: bool,
    pub volume: VolumeSpec,
    pub phase: BindPhase,
    /// The replicas whose containers mount it.
    pub users: BTreeSet<ReplicaId>,
    /// The hash of each file that the project had when it was last copied or merged.
    base: BTreeMap<String, String>,
    /// The owner and the mode that the node has given each file and folder.
    #[serde(default)]
    access: BTreeMap<String, FileAccess>,
    /// The paths at which Docker may have created a folder or an empty file for another mount.
    mount_points: BTreeSet<String>,
    created_at: Timestamp,
    /// The service whose user has decided the owners.
    #[serde(default)]
    owned_by: Option<ServiceName>,
    /// The latest transfer that had brought data to the volume when `base` was taken.
    #[serde(default)]
    arrival: Option<u64>,
    /// True while `base` is only that of the revision which the data is believed to be from.
    #[serde(default)]
    is_base_estimated: bool,
}

/// The role of a [`BindCopy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BindPhase {
    /// No container has had it, and it may lack files.
    Filling,
    /// It is a copy of one version of the project's files.
    Unchanged,
    /// It is the bind's data on this node.
    #[serde(alias = "converting")]
    Written,
    /// It may have writes, and another volume is the data. Only an operator removes it.
    SetAside,
}

/// The edits of a project that a bind's volume still lacks.
#[derive(Debug, Default)]
pub struct BindMerge {
    pub write: Vec<VolumeEntry>,
    pub remove: Vec<String>,
}

impl BindCopies {
    /// Returns the copies of all deployments.
    pub fn all(&self) -> &[BindCopy] {
        &self.copies
    }

    /// Returns the copy in the volume with this name.
    pub fn get(&self, volume: &str) -> Option<&BindCopy> {
        self.copies
            .iter()
            .find(|copy| copy.volume.engine_name == volume)
    }

    /// Returns the copy that has the data of an instance whose name the state has yet to learn.
    pub fn unverified(
        &self,
        state: &ClusterState,
        node: &NodeName,
        id: &OwnedVolume,
    ) -> Option<&BindCopy> {
        let key = &state.volume(&id.0, &id.1)?.key;

        self.copies
            .iter()
            .filter(|copy| {
                copy.deployment == id.0 && copy.path == *key && copy.awaits_report(state, node)
            })
            .filter(|copy| matches!(copy.phase, BindPhase::Written | BindPhase::Unchanged))
            .max_by_key(|copy| {
                (
                    copy.phase == BindPhase::Written,
                    !copy.users.is_empty(),
                    copy.created_at,
                )
            })
    }

    /// Records a copy as the data of its bind. Other copies that containers could write are kept.
    pub fn mark_data(&mut self, data: &BindCopy) {
        for copy in &mut self.copies {
            if copy.volume.engine_name == data.volume.engine_name {
                copy.phase = BindPhase::Written;
            } else if (&copy.deployment, &copy.path) == (&data.deployment, &data.path)
                && !copy.users.is_empty()
            {
                copy.phase = BindPhase::SetAside;
            }
        }
    }

    /// Adds or replaces a copy.
    pub fn put(&mut self, copy: &BindCopy) {
        self.forget(&copy.volume.engine_name);
        self.copies.push(copy.clone());
    }

    /// Drops the copy in the volume with this name.
    pub fn forget(&mut self, volume: &str) {
        self.copies.retain(|copy| copy.volume.engine_name != volume);
    }

    /// Drops the users whose containers are gone.
    pub fn retain_users(&mut self, exists: impl Fn(&ReplicaId) -> bool) {
        for copy in &mut self.copies {
            copy.users.retain(&exists);
        }
    }

    /// Lists the volumes with data that Docker's list omits, because their labels have no key.
    pub fn unlisted(&self, state: &ClusterState, node: &NodeName) -> Vec<LocalVolume> {
        let unlisted = self
            .copies
            .iter()
            .filter(|copy| !copy.volume.labels.contains_key(VOLUME_LABEL));

        unlisted
            .filter_map(|copy| {
                let own = &copy.volume.engine_name;
                let mut volumes = state.managed_volumes(&copy.deployment);
                let recorded = volumes.find(|(name, _)| {
                    let id = (copy.deployment.clone(), (*name).to_owned());
                    name == own || self.unverified(state, node, &id) == Some(copy)
                });

                let (name, key) = match recorded {
                    Some((name, _)) => (name, &copy.path),
                    None if matches!(copy.phase, BindPhase::Written | BindPhase::SetAside) => {
                        (own.as_str(), own)
                    }
                    None => return None,
                };
                Some(LocalVolume {
                    name: name.to_owned(),
                    deployment: copy.deployment.clone(),
                    key: key.clone(),
                })
            })
            .collect()
    }
}

impl BindCopy {
    /// Describes a new volume for `seed`: that of its data, or else one for this version.
    pub fn new(seed: &BindSeed, request: &ContainerRequest, now: Timestamp) -> Self {
        let volume = seed.data_volume(request).unwrap_or_else(|| {
            let name = hashed_name(seed.deployment.as_str(), &seed.path);
            seed.copy_volume(&format!("{name}.{:.12}", seed.version), request)
        });

        Self {
            deployment: seed.deployment.clone(),
            path: seed.path.clone(),
            is_file: seed.is_file(),
            volume,
            phase: BindPhase::Filling,
            users: BTreeSet::new(),
            base: hashes(seed.entries()),
            access: access(seed.entries()),
            mount_points: BTreeSet::new(),
            created_at: now,
            owned_by: None,
            arrival: None,
            is_base_estimated: false,
        }
    }

    /// Describes an existing volume, given this node's record of it. Data that a transfer has
    /// brought since is taken to have the files of the revision that last ran on it.
    pub fn existing(self, known: Option<Self>, state: &ClusterState) -> Self {
        let name = &self.volume.engine_name;
        let record = state.volume_copies.record(&self.deployment, name);
        let arrival = record.and_then(|record| Some(record.arrival.as_ref()?.transfer));
        let copy = match known {
            Some(known) if known.arrival == arrival || arrival.is_none() => return known,
            known => known.unwrap_or_else(|| self.clone()),
        };

        let revision = state.volume(&self.deployment, name).and_then(|volume| {
            let deployment = state.deployments.get(&self.deployment)?;
            deployment.revisions.get(&volume.history.files_of?)
        });
        Self {
            base: revision.map_or(self.base, |revision| hashes_in(revision, &self.path)),
            access: BTreeMap::new(),
            arrival,
            is_base_estimated: true,
            ..copy
        }
    }

    /// Returns true if the node was interrupted while it filled the volume, and no data has taken
    /// the place of those files since.
    pub fn is_partial(&self, state: &ClusterState, node: &NodeName) -> bool {
        let instance = state.instance(&self.deployment, &self.volume.engine_name, node);

        self.phase == BindPhase::Filling && instance != Some(InstanceState::Ready)
    }

    /// Returns true if the state has data of this bind on the node, under a provisional name.
    fn awaits_report(&self, state: &ClusterState, node: &NodeName) -> bool {
        state.managed_volumes(&self.deployment).any(|(_, volume)| {
            volume.key == self.path
                && volume
                    .nodes_in(InstanceState::Unverified)
                    .any(|holder| holder == node)
        })
    }

    /// Records that a replica is about to mount the copy, which has the edits of `seed`.
    pub fn add_user(&mut self, replica: &ReplicaId, seed: &BindSeed) {
        self.users.insert(replica.clone());
        if self.yields_to(seed) {
            self.owned_by = Some(seed.service.clone());
        }

        self.mount_points.extend(seed.mount_points.keys().cloned());
        if seed.has_files() {
            self.base = hashes(seed.entries());
            self.is_base_estimated = false;
        }
    }

    /// Returns true if the user of `seed` decides the owners. A user that can write to the
    /// project's files goes first, as with docker compose. Otherwise the first service does.
    fn yields_to(&self, seed: &BindSeed) -> bool {
        match seed.need {
            OwnerNeed::Any => false,
            OwnerNeed::Project => true,
            OwnerNeed::User => self
                .owned_by
                .as_ref()
                .is_none_or(|own| *own == seed.service),
        }
    }

    /// Returns the owners that the project's files must get before the container of `seed` starts,
    /// and records them.
    pub fn take_lacking_owners(&mut self, seed: &BindSeed) -> FileOwners {
        let mut owners = FileOwners::new();
        if !self.yields_to(seed) || !seed.has_files() {
            return owners;
        }

        for entry in seed.entries() {
            let owner = entry.access.owner();
            if let Some(given) = self
                .access
                .get_mut(&entry.path)
                .filter(|given| given.owner() != owner)
            {
                *given = FileAccess::new(owner, given.mode);
                owners.insert(entry.path.clone(), owner);
            }
        }
        owners
    }

    /// Returns true if the volume has no data, and no container needs it.
    pub fn is_obsolete(&self, state: &ClusterState, node: &NodeName) -> bool {
        let is_closed_preview =
            self.deployment.parent().is_some() && !state.deployments.contains_key(&self.deployment);
        let is_copy = matches!(self.phase, BindPhase::Filling | BindPhase::Unchanged)
            && !self.awaits_report(state, node)
            && state
                .volume(&self.deployment, &self.volume.engine_name)
                .is_none();

        self.users.is_empty() && (is_closed_preview || is_copy)
    }

    /// Returns the error for data that this node no longer has.
    pub fn missing(&self) -> RuntimeError {
        self.unusable("its volume is missing")
    }

    /// Checks that the data can be mounted for `seed`. A folder can contain a link to any file of
    /// the host, so it must never be taken for a single file.
    ///
    /// # Errors
    ///
    /// [`RuntimeError::Refused`] if a file has become a folder, or the reverse.
    pub fn require_same_type(&self, seed: &BindSeed) -> Result<(), RuntimeError> {
        if self.is_file == seed.is_file() {
            return Ok(());
        }
        Err(self.unusable("it has changed between a file and a folder"))
    }

    fn unusable(&self, reason: &str) -> RuntimeError {
        let Self {
            deployment, path, ..
        } = self;

        let remove = Suggestion::new("jaco volume remove").arg(format!("{deployment}/{path}"));
        RuntimeError::Refused(format!(
            "{path} is data, and {reason}; to start with the project's files, stop the service and \
             run {remove}"
        ))
    }

    /// Returns the files that the project has added, changed or removed.
    pub fn edited(&self, seed: &BindSeed) -> Vec<String> {
        let new = hashes(seed.entries());
        let all: BTreeSet<&String> = self.base.keys().chain(new.keys()).collect();

        all.into_iter()
            .filter(|path| self.base.get(*path) != new.get(*path))
            .cloned()
            .collect()
    }

    /// Plans the merge of the project's edits, given the entries at [`Self::edited`].
    ///
    /// # Errors
    ///
    /// [`RuntimeError::Refused`] if a container has changed an edited file too. A rollback or a
    /// restore must not fail, so it keeps the container's file.
    pub fn merge(
        &self,
        wanted: &DesiredReplica,
        seed: &BindSeed,
        found: &[VolumeEntry],
    ) -> Result<BindMerge, RuntimeError> {
        let new = hashes(seed.entries());
        let mut present = hashes(found);
        let empty = sha256_hex(b"");
        present.retain(|path, hash| {
            self.base.contains_key(path) || *hash != empty || !self.mount_points.contains(path)
        });
        let mut merge = BindMerge::default();
        let mut conflicts = Vec::new();

        for path in self.edited(seed) {
            let existing = found.iter().find(|entry| entry.path == path);
            let is_folder = existing.is_some_and(|entry| entry.body == EntryBody::Folder);
            if present.get(&path) == new.get(&path) {
                continue;
            }

            if is_folder || present.get(&path) != self.base.get(&path) {
                conflicts.push(path);
            } else if let Some(entry) = seed.entries().iter().find(|entry| entry.path == path) {
                let owner = existing.unwrap_or(entry).access.owner();
                let access = FileAccess::new(owner, entry.access.mode);
                merge.write.push(VolumeEntry {
                    access,
                    ..entry.clone()
                });
            } else {
                merge.remove.push(path);
            }
        }

        let is_recovery =
            self.is_base_estimated && !wanted.deployment.is_rolling_out(&seed.service);
        if conflicts.is_empty() || wanted.deployment.is_rolled_back() || is_recovery {
            return Ok(merge);
        }
        Err(self.conflict(seed, &conflicts))
    }

    fn conflict(&self, seed: &BindSeed, paths: &[String]) -> RuntimeError {
        let subject = if self.is_file {
            self.path.clone()
        } else {
            format!("{:.300} in {}", paths.join(", "), self.path)
        };

        RuntimeError::Refused(format!(
            "both the project and the service have changed {subject}, so nothing was overwritten; \
             make both equal with `jaco cp` from or to {}, and deploy again",
            seed.mount.target
        ))
    }
}
