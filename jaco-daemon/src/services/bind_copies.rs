//! Creates, checks and removes this node's copies of relative binds. The rules are in
//! `jaco_core::node::containers::bind_copies`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use jaco_core::cluster::volume_copies::CopyFinding;
use jaco_core::id::ReplicaId;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::containers::DesiredReplica;
use jaco_core::node::containers::bind_copies::{
    BindCheck, BindCopies, BindCopy, BindPhase, MAX_COPY_BYTES,
};
use jaco_core::node::containers::bind_seed::{self, BindSeed};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::ContainerRequest;
use jaco_core::ports::volume_copies::{VolumeHelpers, VolumeWorker, WorkerMounts};
use jaco_core::ports::volume_store::{VolumeEntries, VolumeStore};
use jaco_core::ports::volume_worker::WorkerJob;
use parking_lot::Mutex;

use super::durable_file::DurableFile;
use super::single_job;
use crate::member::LocalMember;

/// The file in the data directory that holds the record.
const RECORD: &str = "bind-copies.json";

pub(crate) struct NodeBinds {
    member: LocalMember,
    store: Arc<dyn VolumeStore>,
    helpers: Arc<dyn VolumeHelpers>,
    pub(crate) record: DurableFile<BindCopies>,
    /// The last check of each copy, by the name of its volume.
    checks: Mutex<BTreeMap<String, BindCheck>>,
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
            checks: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
        })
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
            let planned = self.plan_copy(&mut seed, request);
            for copy in self.record.read(|record| record.to_check(&seed, &planned)) {
                self.look_for_writes(files, &copy).await?;
            }

            // Those checks may have found new owners.
            let fresh = self.plan_copy(&mut seed, request);
            let volume = match seed.data_volume(request) {
                Some(volume) => {
                    self.prepare_data(files, wanted, &seed, &fresh, volume)
                        .await?
                }
                None => self.prepare_copy(files, wanted, &seed, fresh).await?,
            };
            create_mount_points(files, &seed, &volume).await?;
            seed.attach(volume, request);
        }
        Ok(())
    }

    /// Gives `seed` the owners that containers have set, and describes its copy.
    fn plan_copy(&self, seed: &mut BindSeed, request: &ContainerRequest) -> BindCopy {
        let state = self.member.state();
        let owners = self
            .record
            .read(|record| record.owners.of(&state, &seed.id()));

        seed.set_owners(&owners);
        BindCopy::new(seed, request, self.member.clock.now())
    }

    async fn prepare_copy(
        &self,
        files: &dyn VolumeEntries,
        wanted: &DesiredReplica,
        seed: &BindSeed,
        fresh: BindCopy,
    ) -> Result<VolumeSpec, RuntimeError> {
        let state = self.member.state();
        let former = self
            .record
            .read(|record| record.former_data(&state, wanted, &fresh));
        if let Some(former) = former
            && self.has_files(&former.volume).await?
        {
            self.update(|record| record.replace_data(&former))?;
        }

        let mut copy = match self.data(&fresh) {
            Some(data) => self.merge(files, wanted, seed, data).await?,
            None => {
                fresh.require_no_data(&state, wanted)?;
                self.fill(files, seed, fresh).await?
            }
        };

        copy.add_user(&wanted.replica.id, seed);
        self.update(|record| record.put(&copy))?;
        Ok(copy.volume)
    }

    /// Returns the copy with the project's files, and creates it if necessary.
    async fn fill(
        &self,
        files: &dyn VolumeEntries,
        seed: &BindSeed,
        fresh: BindCopy,
    ) -> Result<BindCopy, RuntimeError> {
        let known = self
            .record
            .read(|record| record.get(&fresh.volume.engine_name).cloned());
        let is_partial = known
            .as_ref()
            .is_some_and(|copy| copy.phase == BindPhase::Filling);

        // A volume that the record lacks may have writes, which its first check finds.
        let mut copy = if is_partial || !self.exists(&fresh.volume).await? {
            self.update(|record| record.put(&fresh))?;
            files.write_entries(&fresh.volume, seed.entries()).await?;
            self.note_check(&fresh);
            fresh
        } else {
            known.unwrap_or(fresh)
        };

        let owners = copy.lacking_owners(seed);
        if !owners.is_empty() {
            copy.set_owners(&owners);
            let job = WorkerJob::SetOwners(owners);
            single_job::run(&*self.helpers, &copy.volume, job, None).await?;
        }

        copy.phase = BindPhase::Unchanged;
        Ok(copy)
    }

    /// Brings the project's edits into a written copy. Can be repeated after a crash.
    async fn merge(
        &self,
        files: &dyn VolumeEntries,
        wanted: &DesiredReplica,
        seed: &BindSeed,
        data: BindCopy,
    ) -> Result<BindCopy, RuntimeError> {
        data.require_same_type(seed)?;
        if !self.exists(&data.volume).await? {
            return Err(data.missing());
        }

        let found = files
            .read_entries(&data.volume.engine_name, &data.edited(seed), MAX_COPY_BYTES)
            .await?;
        let merge = data.merge(wanted, seed, &found)?;
        if !merge.remove.is_empty() {
            let job = WorkerJob::RemoveFiles(merge.remove);
            single_job::run(&*self.helpers, &data.volume, job, None).await?;
        }
        files.write_entries(&data.volume, &merge.write).await?;
        Ok(data)
    }

    /// Gives a new volume of the kind `data` its owner, or the files from its time as a copy.
    async fn prepare_data(
        &self,
        files: &dyn VolumeEntries,
        wanted: &DesiredReplica,
        seed: &BindSeed,
        fresh: &BindCopy,
        volume: VolumeSpec,
    ) -> Result<VolumeSpec, RuntimeError> {
        let is_new = !self.exists(&volume).await?;

        match self.data(fresh) {
            Some(data)
                if !data.is_converted() && (is_new || data.phase == BindPhase::Converting) =>
            {
                data.require_same_type(seed)?;
                self.convert(data, &volume).await?;
            }
            data if is_new => {
                // The state keeps this node as a holder after a converted volume is removed.
                if data.is_none() {
                    fresh.require_no_data_elsewhere(&self.member.state(), wanted)?;
                }
                if seed.has_owner() {
                    files.write_entries(&volume, seed.entries()).await?;
                }
            }
            _ => {}
        }

        // An import has the project's owners. From here on, the volume keeps its own.
        let state = self.member.state();
        let owners = self
            .record
            .read(|record| record.owners_for_import(&state, fresh));
        if !is_new && !owners.is_empty() {
            single_job::run(&*self.helpers, &volume, WorkerJob::SetOwners(owners), None).await?;
        }
        self.update(|record| record.owners.clear(&state, fresh.id()))?;

        Ok(volume)
    }

    async fn convert(&self, mut data: BindCopy, volume: &VolumeSpec) -> Result<(), RuntimeError> {
        let old = data.volume.engine_name.clone();
        if self.helpers.is_in_use(&old).await? {
            let reason = "another container still writes to a bind that becomes `data`; run `jaco \
                          stop` before the apply";
            return Err(RuntimeError::Refused(reason.to_owned()));
        }

        data.phase = BindPhase::Converting;
        self.update(|record| record.put(&data))?;
        if !self.store.is_empty(volume).await? {
            self.store.remove_volume(&volume.engine_name).await?;
            self.store.is_empty(volume).await?;
        }
        if self.store.empty_since(&old).await?.is_none() {
            self.store
                .fill(&volume.engine_name, self.store.read(&old).await?)
                .await?;
        }

        // The old volume stays until an operator removes it, since Docker flushes no copy to disk.
        data.phase = BindPhase::SetAside;
        let mut converted = data.clone();
        converted.phase = BindPhase::Written;
        converted.volume = volume.clone();
        self.update(|record| {
            record.put(&data);
            record.put(&converted);
        })
    }

    /// Starts a worker that can read the watched copies, and returns it with their names.
    pub(crate) async fn start_watcher(
        &self,
    ) -> Result<(Box<dyn VolumeWorker>, BTreeSet<String>), RuntimeError> {
        // Docker would create a copy again that is removed in the meantime.
        let _turn = self.turn.lock().await;
        let mounts = WorkerMounts {
            volumes: self.record.read(BindCopies::watched),
            ..WorkerMounts::default()
        };

        let worker = self.helpers.worker(&mounts).await?;
        Ok((worker, mounts.volumes.into_keys().collect()))
    }

    /// Looks for writes to a copy at once, and reports them.
    pub(crate) async fn check_now(&self, volume: &str) {
        self.checks.lock().remove(volume);
        self.sweep_with(|_| true).await;
    }

    /// Returns true if [`Self::sweep`] has work, and is not running.
    pub(crate) fn is_sweep_due(&self) -> bool {
        let state = self.member.state();

        self.turn.try_lock().is_ok()
            && self.record.read(|record| {
                !record.owners.findings(&state).is_empty()
                    || record.all().iter().any(|copy| {
                        self.is_check_due(copy) || copy.is_unreported(&state, &self.member.name)
                    })
            })
    }

    /// Looks for writes where that is due, reports them, and removes the copies that are obsolete.
    /// `containers` are the replicas that had a container at the last listing.
    pub(crate) async fn sweep(&self, containers: BTreeSet<ReplicaId>) {
        self.sweep_with(|id| {
            let state = self.member.state();
            containers.contains(id)
                || state
                    .replica(id)
                    .is_ok_and(|replica| replica.node == self.member.name)
        })
        .await;
    }

    /// Reports the last writes of a removed container, before its replacement is placed.
    pub(crate) async fn release(&self, replica: &ReplicaId) {
        if self
            .record
            .read(|record| record.all().iter().any(|copy| copy.users.contains(replica)))
        {
            self.sweep_with(|id| id != replica).await;
        }
    }

    async fn sweep_with(&self, is_user: impl Fn(&ReplicaId) -> bool) {
        let Some(files) = self.store.entries() else {
            return;
        };

        let turn = self.turn.lock().await;
        let mut outcome = self.update(|record| record.retain_users(is_user));
        for copy in self.copies() {
            outcome = outcome.and(self.sweep_copy(files, &copy).await);
        }
        if let Err(error) = outcome {
            tracing::warn!(subsystem = "runtime", %error, "failed to check the copy of a bind");
        }
        drop(turn);

        for copy in self.copies() {
            if copy.is_unreported(&self.member.state(), &self.member.name) {
                self.member
                    .report_finding(&copy.id(), &CopyFinding::BindWritten)
                    .await;
            }
        }
        self.report_owners().await;
    }

    async fn report_owners(&self) {
        let state = self.member.state();
        for (id, finding) in self.record.read(|record| record.owners.findings(&state)) {
            self.member.report_finding(&id, &finding).await;
        }

        let state = self.member.state();
        self.record
            .update_best_effort(|record| record.owners.prune(&state));
    }

    async fn sweep_copy(
        &self,
        files: &dyn VolumeEntries,
        copy: &BindCopy,
    ) -> Result<(), RuntimeError> {
        let is_obsolete = copy.is_obsolete(&self.member.state());
        if !is_obsolete && !self.is_check_due(copy) {
            return Ok(());
        }

        self.note_check(copy);
        let has_writes =
            copy.phase == BindPhase::Unchanged && self.look_for_writes(files, copy).await?;
        if is_obsolete && !has_writes {
            self.helpers.discard(&copy.volume.engine_name).await?;
            self.forget(&copy.volume.engine_name)?;
        }
        Ok(())
    }

    async fn look_for_writes(
        &self,
        files: &dyn VolumeEntries,
        copy: &BindCopy,
    ) -> Result<bool, RuntimeError> {
        if !self.exists(&copy.volume).await? {
            return Ok(false);
        }

        let volume = &copy.volume.engine_name;
        let found = files
            .read_entries(volume, &[String::new()], MAX_COPY_BYTES)
            .await?;
        let has_writes = copy.has_writes(&found);
        if has_writes {
            tracing::info!(subsystem = "runtime", volume, "found writes to a bind");
            self.update(|record| record.mark_written(copy))?;
        } else {
            let state = self.member.state();
            self.update(|record| record.note_owners(&state, volume, &found))?;
        }
        Ok(has_writes)
    }

    /// Drops a removed volume from the record.
    pub(crate) fn forget(&self, volume: &str) -> Result<(), RuntimeError> {
        self.checks.lock().remove(volume);
        self.update(|record| record.forget(volume))
    }

    fn is_check_due(&self, copy: &BindCopy) -> bool {
        let last = self.checks.lock().get(&copy.volume.engine_name).copied();

        copy.is_check_due(&self.member.state(), last.as_ref(), self.member.clock.now())
    }

    fn note_check(&self, copy: &BindCopy) {
        let check = copy.check(&self.member.state(), self.member.clock.now());

        self.checks
            .lock()
            .insert(copy.volume.engine_name.clone(), check);
    }

    async fn exists(&self, volume: &VolumeSpec) -> Result<bool, RuntimeError> {
        Ok(self.store.labels(&volume.engine_name).await?.is_some())
    }

    async fn has_files(&self, volume: &VolumeSpec) -> Result<bool, RuntimeError> {
        Ok(self.exists(volume).await?
            && self.store.empty_since(&volume.engine_name).await?.is_none())
    }

    fn data(&self, of: &BindCopy) -> Option<BindCopy> {
        self.record.read(|record| record.data(&of.id()).cloned())
    }

    fn copies(&self) -> Vec<BindCopy> {
        self.record.read(|record| record.all().to_vec())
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
