//! A worker that copies the volumes of the fake engine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::volume_copies::{FileCall, RepositoryFiles, VolumeWorker, WorkerMounts};
use jaco_core::ports::volume_worker::{
    JobFailure, JobFailureKind, JobOutcome, JobRequest, SnapshotLabel, WorkerJob,
};

use super::absent::UNSUPPORTED;
use super::snapshots::{FakeSnapshot, SnapshotFolder};
use super::volumes::{FakeVolume, FakeVolumes, PreparedData};

/// A worker, with its mounts and unpublished snapshots by the names that jobs use.
pub(super) struct FakeWorker {
    volumes: Arc<FakeVolumes>,
    mounts: BTreeMap<String, FakeMount>,
    is_writable: bool,
    drafts: BTreeMap<String, SnapshotDraft>,
    /// The volumes whose repositories must not be created.
    required: BTreeSet<String>,
}

struct FakeMount {
    engine_name: String,
    /// Dangles once the engine has removed the worker.
    token: Weak<()>,
}

#[derive(Default)]
struct SnapshotDraft {
    snapshot: FakeSnapshot,
    is_sealed: bool,
}

#[async_trait]
impl VolumeWorker for FakeWorker {
    async fn perform(
        &mut self,
        request: &JobRequest,
        files: &dyn RepositoryFiles,
    ) -> Result<JobOutcome, JobFailure> {
        let outcome = self.run_job(&SnapshotFolder { request, files }).await;
        if outcome.is_err() {
            self.drafts.remove(&request.volume);
        }
        outcome
    }

    async fn close(self: Box<Self>) {}
}

impl FakeWorker {
    pub(super) fn start(
        volumes: &Arc<FakeVolumes>,
        wanted: &WorkerMounts,
    ) -> Result<Self, RuntimeError> {
        let mut mounts = BTreeMap::new();
        for (name, spec) in &wanted.volumes {
            let engine_name = spec.engine_name.clone();
            if wanted.is_writable || volumes.data(&engine_name).is_some() {
                volumes.ensure(spec, wanted.granted)?;
            }
            let token = volumes.with(&engine_name, |volume| Arc::downgrade(&volume.mount))?;
            mounts.insert(name.clone(), FakeMount { engine_name, token });
        }

        Ok(Self {
            volumes: Arc::clone(volumes),
            mounts,
            is_writable: wanted.is_writable,
            drafts: BTreeMap::new(),
            required: BTreeSet::new(),
        })
    }

    async fn run_job(&mut self, folder: &SnapshotFolder<'_>) -> Result<JobOutcome, JobFailure> {
        let name = &folder.request.volume;
        let mut outcome = JobOutcome::default();
        match &folder.request.job {
            WorkerJob::Capture { origin, label, .. } => {
                self.begin(folder, origin).await?;
                self.draft(name)?.seal(label);
            }
            WorkerJob::Commit => {
                let draft = self.drafts.remove(name).filter(|draft| draft.is_sealed);
                let draft = draft.ok_or_else(|| JobFailure::other("no snapshot is complete"))?;
                outcome.snapshots = vec![folder.publish(draft.snapshot).await?];
            }
            WorkerJob::List => {
                if folder.exists().await? {
                    let intact = folder.all().await?.into_values().flatten();
                    outcome.snapshots = intact.map(|snapshot| snapshot.description).collect();
                    outcome.snapshots.sort_by_key(|snapshot| snapshot.at);
                }
            }
            WorkerJob::Forget(ids) => folder.forget(ids).await?,
            WorkerJob::Compare(id) => {
                if folder.load(id).await?.data != self.data(name)? {
                    return Err(JobFailure::other("the volume differs from the snapshot"));
                }
            }
            WorkerJob::Deployment(id) => outcome.deployment = folder.load(id).await?.deployment,
            WorkerJob::RequireRepository => {
                self.required.insert(name.clone());
                folder.require().await?;
            }
            WorkerJob::Draft { origin, .. } => self.begin(folder, origin).await?,
            WorkerJob::Recheck => {
                outcome.is_changed = self.data(name)? != self.draft(name)?.snapshot.data;
            }
            WorkerJob::Freeze => self.draft(name)?.snapshot.data = self.data(name)?,
            WorkerJob::Seal(label) => self.draft(name)?.seal(label),
            WorkerJob::Prepare(id) => self.prepare(folder, id).await?,
            WorkerJob::Switch(id) => self.switch(name, id)?,
            WorkerJob::Overwrite(id) | WorkerJob::Restore(id) => self.overwrite(folder, id).await?,
            WorkerJob::DropPrepared => self.change(name, |volume| volume.prepared = None)?,
            WorkerJob::Mark(to) => {
                outcome.generation = self.with_mount(name, |volume| {
                    volume.mark = volume.mark.max(*to);
                    volume.mark
                })?;
            }

            WorkerJob::RequireRemovable | WorkerJob::Measure => {}
            WorkerJob::Export(id) => {
                let output = FileCall::Write(folder.request.stream_path());
                folder.call(output, folder.load(id).await?.data).await?;
            }
            WorkerJob::ExportVolume => {
                let output = FileCall::Write(folder.request.stream_path());
                folder.call(output, self.data(name)?).await?;
            }
            WorkerJob::Verify(id) => drop(folder.load(id).await?),
            WorkerJob::Repair => {
                folder.require().await?;
                let mut damaged = folder.all().await?;
                damaged.retain(|_, snapshot| snapshot.is_none());
                outcome.damaged_files = damaged.len() as u64;
                folder.forget(&Vec::from_iter(damaged.into_keys())).await?;
            }
            _ => return Err(JobFailure::other(UNSUPPORTED)),
        }
        Ok(outcome)
    }

    async fn begin(&mut self, folder: &SnapshotFolder<'_>, origin: &str) -> Result<(), JobFailure> {
        let name = &folder.request.volume;
        if self.required.contains(name) {
            folder.require().await?;
        } else if !folder.exists().await? {
            folder.create().await?;
        }

        let mut draft = SnapshotDraft::default();
        draft.snapshot.data = self.data(name)?;
        origin.clone_into(&mut draft.snapshot.description.origin);
        self.drafts.insert(name.clone(), draft);
        Ok(())
    }

    async fn prepare(&self, folder: &SnapshotFolder<'_>, id: &str) -> Result<(), JobFailure> {
        let name = &folder.request.volume;
        let is_ready = |prepared: &PreparedData| prepared.snapshot == id && prepared.data.is_some();
        if self.change(name, |volume| {
            volume.prepared.as_ref().is_some_and(is_ready)
        })? {
            return Ok(());
        }

        let prepared = PreparedData {
            snapshot: id.to_owned(),
            data: Some(folder.load(id).await?.data),
        };
        self.change(name, |volume| volume.prepared = Some(prepared))
    }

    fn switch(&self, name: &str, id: &str) -> Result<(), JobFailure> {
        self.change(name, |volume| {
            let prepared = volume
                .prepared
                .as_mut()
                .filter(|prepared| prepared.snapshot == id);
            let missing = || JobFailure::new(JobFailureKind::NotPrepared, "nothing is prepared");
            if let Some(data) = prepared.ok_or_else(missing)?.data.take() {
                volume.data = data;
                volume.mark = None;
            }
            Ok(())
        })?
    }

    async fn overwrite(&self, folder: &SnapshotFolder<'_>, id: &str) -> Result<(), JobFailure> {
        let data = folder.load(id).await?.data;
        self.change(&folder.request.volume, |volume| {
            volume.data = data;
            volume.mark = None;
            volume.prepared = None;
        })
    }

    fn draft(&mut self, name: &str) -> Result<&mut SnapshotDraft, JobFailure> {
        self.drafts
            .get_mut(name)
            .ok_or_else(|| JobFailure::other("no snapshot is being taken"))
    }

    fn data(&self, name: &str) -> Result<Vec<u8>, JobFailure> {
        self.with_mount(name, |volume| volume.data.clone())
    }

    fn change<T>(
        &self,
        name: &str,
        change: impl FnOnce(&mut FakeVolume) -> T,
    ) -> Result<T, JobFailure> {
        if !self.is_writable {
            return Err(JobFailure::other("the volume is mounted read-only"));
        }
        self.with_mount(name, change)
    }

    fn with_mount<T>(
        &self,
        name: &str,
        access: impl FnOnce(&mut FakeVolume) -> T,
    ) -> Result<T, JobFailure> {
        let mount = self
            .mounts
            .get(name)
            .filter(|mount| mount.token.strong_count() > 0);
        mount
            .and_then(|mount| self.volumes.with(&mount.engine_name, access).ok())
            .ok_or_else(|| JobFailure::other("the volume is not mounted"))
    }
}

impl SnapshotDraft {
    fn seal(&mut self, label: &SnapshotLabel) {
        let snapshot = &mut self.snapshot;
        snapshot.deployment = label.deployment.clone().unwrap_or_default();
        snapshot.description.at = label.at;
        snapshot.description.is_replaced = label.is_replaced;
        snapshot
            .description
            .migrations
            .clone_from(&label.migrations);
        snapshot.description.bytes = (snapshot.data.len() + snapshot.deployment.len()) as u64;
        self.is_sealed = true;
    }
}
