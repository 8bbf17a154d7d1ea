//! Fills, updates and removes this node's volumes with the files of relative binds. The rules are
//! in `jaco_core::node::containers::bind_copies`.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::id::ReplicaId;
use jaco_core::manifest::data_volumes::SINGLE_FILE;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::containers::DesiredReplica;
use jaco_core::node::containers::bind_copies::{BindCopies, BindCopy, BindPhase, MAX_COPY_BYTES};
use jaco_core::node::containers::bind_seed::{self, BindSeed};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::ContainerRequest;
use jaco_core::ports::volume_copies::VolumeHelpers;
use jaco_core::ports::volume_store::{EntryBody, VolumeEntries, VolumeStore};
use jaco_core::ports::volume_worker::WorkerJob;
use jaco_core::volumes::OwnedVolume;

use super::durable_file::DurableFile;
use super::single_job;
use crate::member::LocalMember;

/// The size of an archive that holds any link.
const LINK_BYTES: usize = 16 << 10;
const SWEEP_RETRY_AFTER: Duration = Duration::from_secs(5);

/// The file in the data directory that holds the record.
const RECORD: &str = "bind-copies.json";

pub(crate) struct NodeBinds {
    member: LocalMember,
    store: Arc<dyn VolumeStore>,
    helpers: Arc<dyn VolumeHelpers>,
    pub(crate) record: DurableFile<BindCopies>,

    /// Held while a copy is in the middle of a change.
    turn: tokio::sync::Mutex<()>,
}

impl NodeBinds {
    pub(crate) fn open(
        member: &LocalMember,
        data_dir: &Path,
        store: Arc<dyn VolumeStore>,
        helpers: Arc<dyn VolumeHelpers>,
    ) -> io::Result<Self> {
        Ok(Self {
            record: DurableFile::open(&member.files, data_dir.join(RECORD))?,
            member: member.clone(),
            store,
            helpers,

            turn: tokio::sync::Mutex::default(),
        })
    }

    /// Returns the volume that has the data of an instance whose name the state has yet to learn.
    pub(crate) fn locate(&self, id: &OwnedVolume) -> Result<Option<VolumeSpec>, RuntimeError> {
        let state = self.member.state();
        let found = self
            .record
            .read(|record| record.unverified(&state, &self.member.name, id).cloned());

        if let Some(data) = &found {
            self.update(|record| record.mark_data(data))?;
        }
        Ok(found.map(|data| data.volume))
    }

    /// Gives a container the volumes that [`Self::locate`] finds.
    ///
    /// # Errors
    ///
    /// [`RuntimeError::Refused`] if one of them is missing.
    pub(crate) async fn resolve(
        &self,
        wanted: &DesiredReplica,
        request: &mut ContainerRequest,
    ) -> Result<(), RuntimeError> {
        for volume in request.volumes.values_mut() {
            let id = (
                wanted.replica.deployment.clone(),
                volume.engine_name.clone(),
            );
            if let Some(located) = self.locate(&id)? {
                if !self.exists(&located).await?
                    && let Some(data) = self.known(&located)
                {
                    return Err(data.missing());
                }
                *volume = VolumeSpec {
                    is_file: volume.is_file,
                    ..located
                };
            }
        }
        Ok(())
    }

    /// Prepares the volumes of a new container's binds once `clean` has ended, and adds them to its
    /// request.
    pub(crate) async fn mount(
        &self,
        wanted: &DesiredReplica,
        request: &mut ContainerRequest,
        clean: impl Future<Output = ()>,
    ) -> Result<(), RuntimeError> {
        let Some(files) = self.store.entries() else {
            return Ok(());
        };
        let seeds = bind_seed::seeds(wanted, request);
        if seeds.is_empty() {
            return Ok(());
        }

        clean.await;
        let user = files.container_user(request).await?;
        let _turn = self.turn.lock().await;

        for mut seed in seeds {
            seed.open_to(user.unwrap_or_default());
            let fresh = BindCopy::new(&seed, request, self.member.clock.now());
            let mut copy = self.prepare(files, wanted, &seed, fresh).await?;

            let owners = copy.take_lacking_owners(&seed);
            if !owners.is_empty() {
                single_job::run(
                    &*self.helpers,
                    &copy.volume,
                    WorkerJob::SetOwners(owners),
                    None,
                )
                .await?;
            }
            copy.phase = match seed.data_volume(request) {
                Some(_) => BindPhase::Written,
                None => BindPhase::Unchanged,
            };
            copy.add_user(&wanted.replica.id, &seed);
            self.update(|record| record.put(&copy))?;

            create_mount_points(files, &seed, &copy.volume).await?;
            seed.attach(copy.volume, request);
        }
        Ok(())
    }

    /// Fills a new volume with the project's files, or brings their edits into an existing one. Can
    /// be repeated after a crash.
    async fn prepare(
        &self,
        files: &dyn VolumeEntries,
        wanted: &DesiredReplica,
        seed: &BindSeed,
        fresh: BindCopy,
    ) -> Result<BindCopy, RuntimeError> {
        let state = self.member.state();
        let known = self.known(&fresh.volume);
        let is_partial = known
            .as_ref()
            .is_some_and(|copy| copy.is_partial(&state, &self.member.name));

        if is_partial || !self.exists(&fresh.volume).await? {
            self.update(|record| record.put(&fresh))?;
            if seed.has_entries() {
                files.write_entries(&fresh.volume, seed.entries()).await?;
            }
            return Ok(fresh);
        }

        let copy = fresh.existing(known, &state);
        copy.require_same_type(seed)?;
        let edited = copy.edited(seed);
        if edited.is_empty() || !seed.has_files() {
            return Ok(copy);
        }

        let found = files
            .read_entries(&copy.volume.engine_name, &edited, MAX_COPY_BYTES)
            .await?;
        let merge = copy.merge(wanted, seed, &found)?;
        if !merge.remove.is_empty() {
            let job = WorkerJob::RemoveFiles(merge.remove);
            single_job::run(&*self.helpers, &copy.volume, job, None).await?;
        }
        files.write_entries(&copy.volume, &merge.write).await?;
        Ok(copy)
    }

    /// Checks the binds of single files, which Docker mounts by their paths on the host. An archive
    /// or a snapshot could have a link there.
    pub(crate) async fn require_no_links(
        &self,
        request: &ContainerRequest,
    ) -> Result<(), RuntimeError> {
        let Some(files) = self.store.entries() else {
            return Ok(());
        };

        for (key, volume) in request.volumes.iter().filter(|(_, volume)| volume.is_file) {
            let found = files
                .read_entries(&volume.engine_name, &[SINGLE_FILE.to_owned()], LINK_BYTES)
                .await?;
            let bodies = Vec::from_iter(found.iter().map(|entry| &entry.body));
            if !matches!(bodies[..], [EntryBody::File(_) | EntryBody::Other]) {
                return Err(RuntimeError::Refused(format!(
                    "the volume of {key} must have a regular file named {SINGLE_FILE:?}; restore \
                     or remove it"
                )));
            }
        }
        Ok(())
    }

    /// Returns true if [`Self::sweep`] has work, and is not running.
    pub(crate) fn is_sweep_due(&self, containers: &BTreeSet<ReplicaId>) -> bool {
        let state = self.member.state();
        let mut record = self.record.read(Clone::clone);
        record.retain_users(|id| self.is_user(containers, id));

        let is_obsolete = |copy: &BindCopy| copy.is_obsolete(&state, &self.member.name);
        self.turn.try_lock().is_ok() && record.all().iter().any(is_obsolete)
    }

    /// Removes the copies that no container needs. `containers` are the replicas that had one at
    /// the last listing.
    pub(crate) async fn sweep(&self, containers: BTreeSet<ReplicaId>) {
        let _turn = self.turn.lock().await;

        if let Err(error) = self.remove_obsolete(&containers).await {
            tracing::warn!(subsystem = "runtime", %error, "failed to remove the copy of a bind");
            tokio::time::sleep(SWEEP_RETRY_AFTER).await;
        }
    }

    async fn remove_obsolete(&self, containers: &BTreeSet<ReplicaId>) -> Result<(), RuntimeError> {
        self.update(|record| record.retain_users(|id| self.is_user(containers, id)))?;

        for copy in self.record.read(|record| record.all().to_vec()) {
            if copy.is_obsolete(&self.member.state(), &self.member.name) {
                self.helpers.discard(&copy.volume.engine_name).await?;
                self.forget(&copy.volume.engine_name)?;
            }
        }
        Ok(())
    }

    fn is_user(&self, containers: &BTreeSet<ReplicaId>, id: &ReplicaId) -> bool {
        let state = self.member.state();

        containers.contains(id)
            || state
                .replica(id)
                .is_ok_and(|replica| replica.node == self.member.name)
    }

    /// Drops a removed volume from the record.
    pub(crate) fn forget(&self, volume: &str) -> Result<(), RuntimeError> {
        self.update(|record| record.forget(volume))
    }

    async fn exists(&self, volume: &VolumeSpec) -> Result<bool, RuntimeError> {
        Ok(self.store.labels(&volume.engine_name).await?.is_some())
    }

    fn known(&self, volume: &VolumeSpec) -> Option<BindCopy> {
        self.record
            .read(|record| record.get(&volume.engine_name).cloned())
    }

    fn update(&self, change: impl FnOnce(&mut BindCopies)) -> Result<(), RuntimeError> {
        self.record
            .update(change)
            .map_err(|error| RuntimeError::Refused(format!("cannot write {RECORD}: {error}")))
    }
}

async fn create_mount_points(
    files: &dyn VolumeEntries,
    seed: &BindSeed,
    volume: &VolumeSpec,
) -> Result<(), RuntimeError> {
    let mut folders = seed.folders_for_mounts();
    let paths = Vec::from_iter(folders.iter().map(|folder| folder.path.clone()));

    let found = files.read_entries(&volume.engine_name, &paths, 0).await?;
    folders.retain(|folder| found.iter().all(|entry| entry.path != folder.path));
    files.write_entries(volume, &folders).await
}
