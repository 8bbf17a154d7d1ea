//! The copies of relative binds on a node, each of which becomes data at its first write.
//!
//! Every version of a bind's files gets a volume, which the containers of that version share. The
//! invariant is that **a copy is removed only after it has been found equal to the project's files,
//! with no container left on it**.
//!
//! For example, Mosquitto mounts `./config`, and is free to run anywhere. Then it adds a user. The
//! next check finds the change, and the node reports it. From then on the service stays here, its
//! next version gets the same volume, and edits of the project are merged into it file by file.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::DesiredReplica;
use super::bind_seed::{BindSeed, OwnerNeed, access, hashes};
use super::labels::{BIND_LABEL, VOLUME_LABEL};
use super::owner_changes::OwnerChanges;
use crate::cluster::engine::{ContainerRequest, LocalVolume, RuntimeError, VolumeEntry};
use crate::cluster::state::ClusterState;
use crate::cluster::written_binds::{self, data_volume_name, volume_name};
use crate::hash::sha256_hex;
use crate::id::{DeploymentName, NodeName, ReplicaId, ServiceName};
use crate::manifest::bind_facts::{FileAccess, FileOwners};
use crate::manifest::spec::VolumeSpec;
use crate::shell::Suggestion;
use crate::time::Timestamp;
use crate::volumes::OwnedVolume;
use crate::volumes::bind_layout::below;

/// Maximum size of the archive of a copy without writes, such as a single file of 16 MiB.
pub const MAX_COPY_BYTES: usize = 24 << 20;

/// The interval at which a worker looks at the metadata of the copies. A change causes a check.
pub const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// The bounds for regular checks, which do not depend on that worker. Most programs write soon or
/// never, so the interval grows with the copy's age.
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(10);
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// The record of a node's copies, stored on its disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindCopies {
    copies: Vec<BindCopy>,
    #[serde(default)]
    pub owners: OwnerChanges,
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
    /// The mode of each of the project's files and folders, and its owner at the last check.
    #[serde(default)]
    access: BTreeMap<String, FileAccess>,
    /// The paths at which Docker may have created a folder or an empty file for another mount.
    mount_points: BTreeSet<String>,
    created_at: Timestamp,
    /// The service whose user has decided the owners.
    #[serde(default)]
    owned_by: Option<ServiceName>,
}

/// The role of a [`BindCopy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BindPhase {
    /// No container has had it, and it may lack files.
    Filling,
    Unchanged,
    /// It is the bind's data on this node.
    Written,
    /// It is the data, and is being copied into the volume of the kind `data`.
    Converting,
    /// It has writes, and another volume is the data. It is kept until an operator removes it.
    SetAside,
}

/// The circumstances of a copy's last check. A change of them makes the next one due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BindCheck {
    at: Timestamp,
    revision: Option<u64>,
    serving: usize,
    completed: usize,
}

/// The edits of a project that a written copy still lacks.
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

    /// Returns the volumes that may get their first write, by name.
    pub fn watched(&self) -> BTreeMap<String, VolumeSpec> {
        self.copies
            .iter()
            .filter(|copy| copy.phase == BindPhase::Unchanged && !copy.users.is_empty())
            .map(|copy| (copy.volume.engine_name.clone(), copy.volume.clone()))
            .collect()
    }

    /// Returns the copy that is the data of a bind, by the name that the state has for it.
    pub fn data(&self, id: &OwnedVolume) -> Option<&BindCopy> {
        self.copies
            .iter()
            .find(|copy| copy.is_data() && copy.id() == *id)
    }

    /// Returns the copy in the volume with this name.
    pub fn get(&self, volume: &str) -> Option<&BindCopy> {
        self.copies
            .iter()
            .find(|copy| copy.volume.engine_name == volume)
    }

    /// Returns the copies that must be checked before a container gets `fresh`: those of other
    /// versions, which may have been written, and one whose owners are about to change.
    pub fn to_check(&self, seed: &BindSeed, fresh: &BindCopy) -> Vec<BindCopy> {
        self.copies
            .iter()
            .filter(|copy| copy.phase == BindPhase::Unchanged && copy.id() == fresh.id())
            .filter(|copy| copy.volume != fresh.volume || !copy.lacking_owners(seed).is_empty())
            .cloned()
            .collect()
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

    /// Records a write. The first copy of a bind that has one becomes its data.
    pub fn mark_written(&mut self, copy: &BindCopy) {
        let phase = match self.data(&copy.id()) {
            Some(_) => BindPhase::SetAside,
            None => BindPhase::Written,
        };
        self.put(&BindCopy {
            phase,
            ..copy.clone()
        });
    }

    /// Returns the copy that a replica must get in place of `fresh`, if its volume has files: the
    /// volume that the bind had as `data` before a rollback.
    pub fn former_data(
        &self,
        state: &ClusterState,
        wanted: &DesiredReplica,
        fresh: &BindCopy,
    ) -> Option<BindCopy> {
        let replica = &wanted.replica;
        let name = data_volume_name(&fresh.deployment, &fresh.path);

        // A conversion that was interrupted has left that volume incomplete.
        let is_settled = self
            .data(&fresh.id())
            .is_some_and(|data| data.is_converted() || data.phase == BindPhase::Converting);
        if is_settled
            || fresh.is_file
            || !written_binds::was_data(&wanted.deployment, replica.revision, &fresh.path)
            || !is_recorded(
                state,
                &replica.node,
                &(fresh.deployment.clone(), name.clone()),
            )
        {
            return None;
        }

        let mut former = fresh.clone();
        former.volume.engine_name = name;
        let labels = &mut former.volume.labels;
        labels.remove(BIND_LABEL);
        labels.insert(VOLUME_LABEL.to_owned(), fresh.path.clone());

        // Without a base, the merge adds the project's files that the volume lacks. The release
        // needs them, and the volume may have started empty.
        former.phase = BindPhase::Written;
        former.base.clear();
        Some(former)
    }

    /// Records a copy as the data of its bind, and sets the former data aside.
    pub fn replace_data(&mut self, copy: &BindCopy) {
        let id = copy.id();
        for other in &mut self.copies {
            if other.is_data() && other.id() == id {
                other.phase = BindPhase::SetAside;
            }
        }
        self.put(copy);
    }

    /// Records the owners that a check without writes has found in a volume.
    pub fn note_owners(&mut self, state: &ClusterState, volume: &str, found: &[VolumeEntry]) {
        let mut copies = self.copies.iter_mut();
        let Some(copy) = copies.find(|copy| copy.volume.engine_name == volume) else {
            return;
        };

        let found = copy.access_in(found);
        if found == copy.access {
            return;
        }

        // Without the files of earlier versions, the record cannot outgrow the bind.
        let mut owners = self.owners.of(state, &copy.id());
        owners.retain(|path, _| found.contains_key(path));
        for (path, access) in &found {
            if copy.access.get(path) != Some(access) {
                owners.insert(path.clone(), access.owner());
            }
        }

        copy.access = found;
        self.owners.set(copy.id(), owners);
    }

    /// Returns the owners that a bind's volume of the kind `data` lacks, if it was filled from the
    /// project. One that was a written copy has them, or later ones.
    pub fn owners_for_import(&self, state: &ClusterState, of: &BindCopy) -> FileOwners {
        match self.data(&of.id()) {
            Some(_) => FileOwners::new(),
            None => self.owners.of(state, &of.id()),
        }
    }

    /// Drops the users whose containers are gone.
    pub fn retain_users(&mut self, exists: impl Fn(&ReplicaId) -> bool) {
        for copy in &mut self.copies {
            copy.users.retain(&exists);
        }
    }

    /// Returns the replicas that need a new container, because another copy has become the data.
    pub fn superseded(&self, state: &ClusterState) -> BTreeSet<ReplicaId> {
        let stays = |id: &&ReplicaId| {
            state.replica(id).is_ok_and(|replica| {
                replica.is_serving()
                    && !replica.service.is_one_off()
                    && replica.revision == state.deployments[&replica.deployment].current
            })
        };

        self.copies
            .iter()
            .filter(|copy| !copy.is_data() && self.data(&copy.id()).is_some())
            .flat_map(|copy| &copy.users)
            .filter(stays)
            .cloned()
            .collect()
    }

    /// Lists the copies with writes, and those that only the state has, which can then be removed.
    pub fn volumes(&self, state: &ClusterState, node: &NodeName) -> Vec<LocalVolume> {
        let mut volumes = BTreeMap::new();
        for (name, deployment) in &state.deployments {
            let binds = &deployment.revision().bundle.facts.lasting_binds;
            for path in binds.values().flat_map(BTreeMap::values).cloned() {
                let id = (name.clone(), volume_name(name, &path));
                if is_recorded(state, node, &id) {
                    volumes.insert(id, path);
                }
            }
        }

        for copy in &self.copies {
            let own = &copy.volume.engine_name;
            if copy.is_converted() {
                volumes.remove(&copy.id());
            } else if copy.is_data() {
                volumes.insert(copy.id(), copy.path.clone());
            } else if copy.phase == BindPhase::SetAside {
                volumes.insert((copy.deployment.clone(), own.clone()), own.clone());
            }
        }

        volumes
            .into_iter()
            .map(|((deployment, name), key)| LocalVolume {
                name,
                deployment,
                key,
            })
            .collect()
    }
}

impl BindCopy {
    /// Describes the copy that a container gets while its bind has no writes.
    pub fn new(seed: &BindSeed, request: &ContainerRequest, now: Timestamp) -> Self {
        let name = format!("{}.{:.12}", seed.id().1, seed.version);

        Self {
            deployment: seed.deployment.clone(),
            path: seed.path.clone(),
            is_file: seed.is_file(),
            volume: seed.copy_volume(&name, request),
            phase: BindPhase::Filling,
            users: BTreeSet::new(),
            base: hashes(seed.entries()),
            access: access(seed.entries()),
            mount_points: BTreeSet::new(),
            created_at: now,
            owned_by: None,
        }
    }

    /// Returns the name that the state has for the bind.
    pub fn id(&self) -> OwnedVolume {
        (
            self.deployment.clone(),
            volume_name(&self.deployment, &self.path),
        )
    }

    /// Returns true if the data has moved to the volume of the kind `data`.
    pub fn is_converted(&self) -> bool {
        self.volume.engine_name == data_volume_name(&self.deployment, &self.path)
    }

    fn is_data(&self) -> bool {
        matches!(self.phase, BindPhase::Written | BindPhase::Converting)
    }

    /// Records that a replica is about to mount the copy, which has the edits of `seed`.
    pub fn add_user(&mut self, replica: &ReplicaId, seed: &BindSeed) {
        self.users.insert(replica.clone());
        if self.yields_to(seed) {
            self.owned_by = Some(seed.service.clone());
        }

        self.mount_points.extend(seed.mount_points.keys().cloned());
        self.base = hashes(seed.entries());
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

    /// Returns the owners that the copy must get before the container of `seed` starts.
    pub fn lacking_owners(&self, seed: &BindSeed) -> FileOwners {
        let mut owners = if self.yields_to(seed) {
            let entries = seed.entries().iter();
            entries
                .map(|entry| (entry.path.clone(), entry.access.owner()))
                .collect()
        } else {
            seed.set_owners.clone()
        };

        owners.retain(|path, owner| {
            let present = self.access.get(path);
            present.is_some_and(|access| access.owner() != *owner)
        });
        owners
    }

    /// Records that the node has given the copy these owners.
    pub fn set_owners(&mut self, owners: &FileOwners) {
        for (path, access) in &mut self.access {
            if let Some(owner) = owners.get(path) {
                *access = FileAccess::new(*owner, access.mode);
            }
        }
    }

    /// Returns true if the volume's files, folders or modes differ from the project's. Python's
    /// cache does not count, and [`BindCopies::note_owners`] keeps the owners.
    pub fn has_writes(&self, found: &[VolumeEntry]) -> bool {
        let empty = sha256_hex(b"");
        let mut files = hashes(found);
        files.retain(|path, hash| {
            let is_mount_point = self.mount_points.contains(path) && *hash == empty;
            self.base.contains_key(path) || !is_mount_point && !is_cache(path)
        });

        let is_same = |(new, old): (&FileAccess, &FileAccess)| new.mode == old.mode;
        let access = self.access_in(found);

        files != self.base
            || !access.keys().eq(self.access.keys())
            || !access.values().zip(self.access.values()).all(is_same)
    }

    /// Returns the access of the entries, without those that Docker or Python has added.
    fn access_in(&self, found: &[VolumeEntry]) -> BTreeMap<String, FileAccess> {
        let leads_to_mount = |path: &str| {
            self.mount_points
                .iter()
                .any(|point| point == path || below(point, path).is_some())
        };

        let mut found = access(found);
        found.retain(|path, _| {
            self.access.contains_key(path) || !leads_to_mount(path) && !is_cache(path)
        });
        found
    }

    /// Returns the circumstances of a check at this time.
    pub fn check(&self, state: &ClusterState, now: Timestamp) -> BindCheck {
        let users = || self.users.iter().filter_map(|id| state.replica(id).ok());

        BindCheck {
            at: now,
            revision: state
                .deployments
                .get(&self.deployment)
                .map(|deployment| deployment.current),
            serving: users().filter(|replica| replica.is_serving()).count(),
            completed: users()
                .filter(|replica| replica.has_completed() || replica.has_ended())
                .count(),
        }
    }

    /// Returns true if the node should look for writes, or remove the copy.
    pub fn is_check_due(
        &self,
        state: &ClusterState,
        last: Option<&BindCheck>,
        now: Timestamp,
    ) -> bool {
        let interval =
            (now.since(self.created_at) / 4).clamp(MIN_CHECK_INTERVAL, MAX_CHECK_INTERVAL);

        (self.phase == BindPhase::Unchanged || self.is_obsolete(state))
            && last.is_none_or(|last| {
                now.since(last.at) >= interval || self.check(state, last.at) != *last
            })
    }

    /// Returns true if the copy is data that the state lacks. A preview is tied to no node.
    pub fn is_unreported(&self, state: &ClusterState, node: &NodeName) -> bool {
        self.is_data()
            && (!self.is_converted() || !self.users.is_empty())
            && self.deployment.parent().is_none()
            && !is_recorded(state, node, &self.id())
    }

    /// Returns true if the volume can be removed, unless a last check finds writes.
    pub fn is_obsolete(&self, state: &ClusterState) -> bool {
        let is_closed_preview =
            self.deployment.parent().is_some() && !state.deployments.contains_key(&self.deployment);

        self.users.is_empty()
            && (is_closed_preview
                || matches!(self.phase, BindPhase::Filling | BindPhase::Unchanged))
    }

    /// Checks that a replica may begin with the project's files, on a node without the bind's data.
    ///
    /// # Errors
    ///
    /// [`RuntimeError::Refused`] if they would take the place of data.
    pub fn require_no_data(
        &self,
        state: &ClusterState,
        wanted: &DesiredReplica,
    ) -> Result<(), RuntimeError> {
        if is_recorded(state, &wanted.replica.node, &self.id()) {
            return Err(self.missing());
        }
        self.require_no_data_elsewhere(state, wanted)
    }

    /// Checks that no other node has the bind's data.
    ///
    /// # Errors
    ///
    /// [`RuntimeError::Refused`] with that node.
    pub fn require_no_data_elsewhere(
        &self,
        state: &ClusterState,
        wanted: &DesiredReplica,
    ) -> Result<(), RuntimeError> {
        let replica = &wanted.replica;
        let home = wanted.service().and_then(|service| {
            let volumes = state.volumes.get(&self.deployment);
            written_binds::of_service(volumes, &wanted.deployment, (&replica.service, service))
                .iter()
                .find(|bind| bind.path == self.path && !bind.is_shared)?
                .home(service)
                .filter(|home| **home != replica.node)
        });
        home.map_or(Ok(()), |home| {
            let path = &self.path;
            Err(RuntimeError::Refused(format!(
                "its writes to {path} are on {home}; `binds: {{{path}: config}}` in jaco.yaml \
                 starts without them"
            )))
        })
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
            "{path} has been written, and {reason}; to start with the project's files, stop the \
             service and run {remove}"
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
    /// [`RuntimeError::Refused`] if a container has changed an edited file too. A rollback must not
    /// fail, so it keeps the container's file.
    pub fn merge(
        &self,
        wanted: &DesiredReplica,
        seed: &BindSeed,
        found: &[VolumeEntry],
    ) -> Result<BindMerge, RuntimeError> {
        let new = hashes(seed.entries());
        let present = hashes(found);
        let mut merge = BindMerge::default();
        let mut conflicts = Vec::new();

        for path in self.edited(seed) {
            let existing = found.iter().find(|entry| entry.path == path);
            let is_folder = existing.is_some() && !present.contains_key(&path);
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

        if conflicts.is_empty() || wanted.deployment.is_rolled_back() {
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

fn is_cache(path: &str) -> bool {
    path.split('/').any(|name| name == "__pycache__")
}

fn is_recorded(state: &ClusterState, node: &NodeName, (deployment, volume): &OwnedVolume) -> bool {
    state
        .holders(deployment, volume)
        .any(|holder| holder == node)
}
