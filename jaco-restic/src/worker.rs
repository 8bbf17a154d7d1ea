//! Runs jobs, and keeps the snapshots that are being taken between them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;

use jaco_core::ports::volume_worker::{
    JobFailure, JobFailureKind, JobOutcome, JobRequest, WorkerJob,
};

use crate::capture::Capture;
use crate::daemon_input::DaemonInput;
use crate::export::TarStream;
use crate::failure::{IoContext, JobResult, Warnings};
use crate::marks::MarkFolder;
use crate::repository::{FileCalls, Repository, RepositoryFolder, prune, repair};
use crate::restore::{Restore, VolumePlace};
use crate::tree::RootIds;
use crate::{disk, edits, export, import, wal_feed};

/// The surroundings of a worker.
pub struct WorkerHost {
    /// The directory with one directory for each volume, in which the mounts are.
    pub volumes: PathBuf,
    pub root_ids: RootIds,
}

/// The state of a worker.
pub struct Worker {
    calls: Arc<dyn FileCalls>,
    host: WorkerHost,
    /// The snapshots that are not committed yet, by volume. A failed job drops its volume's.
    captures: BTreeMap<String, Capture>,
    /// The volumes whose repositories must not be created.
    required: BTreeSet<String>,
    warnings: Warnings,
}

impl Worker {
    /// Creates a worker whose repositories are behind `calls`.
    pub fn new(calls: Arc<dyn FileCalls>, host: WorkerHost) -> Self {
        Self {
            calls,
            host,
            captures: BTreeMap::new(),
            required: BTreeSet::new(),
            warnings: Warnings::default(),
        }
    }

    /// Runs a job.
    ///
    /// # Errors
    ///
    /// Fails as [`WorkerJob`] describes.
    pub fn perform(&mut self, request: &JobRequest) -> Result<JobOutcome, JobFailure> {
        let outcome = self.run_job(request);
        let warnings = self.warnings.take();
        if outcome.is_err() {
            self.captures.remove(&request.volume);
        }

        let mut outcome = outcome?;
        outcome.warnings = warnings;
        Ok(outcome)
    }

    fn run_job(&mut self, request: &JobRequest) -> JobResult<JobOutcome> {
        let mut outcome = JobOutcome::default();
        match &request.job {
            WorkerJob::Capture {
                origin,
                is_still,
                label,
            } => {
                self.begin_capture(request, origin)?;
                let capture = started(&mut self.captures, request)?;
                if *is_still {
                    capture.read_still()?;
                } else {
                    capture.read_live(&self.warnings)?;
                }
                capture.seal(label, &self.warnings)?;
            }
            WorkerJob::Commit => {
                outcome.snapshots = vec![started(&mut self.captures, request)?.commit()?];
                self.captures.remove(&request.volume);
            }
            WorkerJob::List => match self.open(request) {
                Err(failure) if failure.kind == JobFailureKind::NoRepository => {}
                repository => outcome.snapshots = repository?.describe_snapshots()?,
            },
            WorkerJob::Forget(ids) => prune(&self.open(request)?, ids)?,
            WorkerJob::Restore(id) => {
                let place = self.place(request);
                self.restore(request, id)?.prepare(&place)?;
                place.switch(id, &self.warnings)?;
            }
            WorkerJob::Export(id) => self.export(request, id)?,
            WorkerJob::ExportVolume => {
                let archive = TarStream::new(&*self.calls, request);
                export::volume(&self.place(request).data, self.host.root_ids, archive)?;
            }
            WorkerJob::Compare(id) => self.restore(request, id)?.compare(&self.place(request))?,
            WorkerJob::Deployment(id) => outcome.deployment = self.open(request)?.deployment(id)?,
            WorkerJob::RequireRepository => {
                self.required.insert(request.volume.clone());
                self.open(request)?;
            }
            WorkerJob::Draft {
                origin,
                precedes_pause,
            } => {
                self.begin_capture(request, origin)?;
                started(&mut self.captures, request)?.draft(*precedes_pause)?;
            }
            WorkerJob::Recheck => {
                outcome.is_changed = started(&mut self.captures, request)?.recheck()?;
            }
            WorkerJob::Freeze => started(&mut self.captures, request)?.freeze()?,
            WorkerJob::Seal(label) => {
                started(&mut self.captures, request)?.seal(label, &self.warnings)?;
            }
            WorkerJob::Prepare(id) => self.prepare(request, id)?,
            WorkerJob::Switch(id) => {
                self.place(request).switch(id, &self.warnings)?;
                self.marks(request).clear()?;
            }
            WorkerJob::Relabel { from, to } => self.place(request).relabel(from, to)?,
            WorkerJob::FeedWal {
                stream,
                start,
                bytes,
            } => {
                let input = DaemonInput::new(&*self.calls, request).take(*bytes);
                wal_feed::feed(&self.place(request).data, input, stream, *start)?;
            }
            WorkerJob::Overwrite(id) => {
                self.restore(request, id)?.overwrite(&self.place(request))?;
                self.marks(request).clear()?;
            }
            WorkerJob::DropPrepared => self.place(request).drop_prepared()?,
            WorkerJob::RequireRemovable => self.place(request).require_removable()?,
            WorkerJob::Verify(id) => self.restore(request, id)?.verify_stored().map(drop)?,
            WorkerJob::Repair => outcome.damaged_files = repair(&mut self.open(request)?)?,
            WorkerJob::RemoveFiles(paths) => {
                edits::remove_files(&self.place(request).data, paths)?;
            }
            WorkerJob::SetOwners(owners) => {
                edits::set_owners(&self.place(request).data, owners, self.host.root_ids)?;
            }

            WorkerJob::Measure => {
                let data = self.place(request).data;
                outcome.disk = disk::usage(&data).or_cannot("measure", &data)?;
            }
            WorkerJob::Mark(to) => {
                outcome.generation = self
                    .marks(request)
                    .advance(*to, &self.place(request).data)?;
            }
            WorkerJob::Import => import::receive(
                &self.place(request).data,
                &*self.calls,
                request,
                self.host.root_ids,
            )?,
        }
        Ok(outcome)
    }

    fn prepare(&self, request: &JobRequest, id: &str) -> JobResult<()> {
        let place = self.place(request);

        // The service is stopped by now, so neither a second pass nor a failing store may delay it.
        if place.has_verified_tree(id)? {
            return Ok(());
        }
        self.restore(request, id)?.prepare(&place)
    }

    fn export(&self, request: &JobRequest, id: &str) -> JobResult<()> {
        // An archive has the owners that containers see.
        let snapshot = Restore::load(self.open(request)?, id, RootIds::default(), &self.warnings)?;

        snapshot.export(TarStream::new(&*self.calls, request))
    }

    fn folder(&self, request: &JobRequest) -> RepositoryFolder {
        let root = format!("{}/{}", request.deployment, request.volume);
        RepositoryFolder::new(Arc::clone(&self.calls), root)
    }

    fn open(&self, request: &JobRequest) -> JobResult<Repository> {
        Repository::open(self.folder(request), request)
    }

    fn place(&self, request: &JobRequest) -> VolumePlace {
        VolumePlace::find(&self.host.volumes.join(&request.volume))
    }

    fn marks(&self, request: &JobRequest) -> MarkFolder {
        MarkFolder::find(&self.host.volumes.join(&request.volume))
    }

    fn restore(&self, request: &JobRequest, id: &str) -> JobResult<Restore<'_>> {
        Restore::load(self.open(request)?, id, self.host.root_ids, &self.warnings)
    }

    /// Starts a snapshot of the request's volume, unless one is being taken.
    fn begin_capture(&mut self, request: &JobRequest, origin: &str) -> JobResult<()> {
        if self.captures.contains_key(&request.volume) {
            return Ok(());
        }

        let may_create = !self.required.contains(&request.volume);
        let repository = match self.open(request) {
            Err(failure) if failure.kind == JobFailureKind::NoRepository && may_create => {
                Repository::new(self.folder(request), request)
            }
            repository => repository?,
        };

        let scratch = self.marks(request).0;
        let root = self.place(request).data;
        let capture = Capture::begin(repository, root, scratch, origin, self.host.root_ids)?;
        self.captures.insert(request.volume.clone(), capture);
        Ok(())
    }
}

fn started<'a>(
    captures: &'a mut BTreeMap<String, Capture>,
    request: &JobRequest,
) -> JobResult<&'a mut Capture> {
    let capture = captures.get_mut(&request.volume);
    capture.ok_or_else(|| JobFailure::other("no snapshot is being taken"))
}
