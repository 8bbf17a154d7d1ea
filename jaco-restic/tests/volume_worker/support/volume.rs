//! A volume with the mounts of a worker's container, and that worker.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use jaco_core::ports::volume_worker::SnapshotLabel;
use jaco_core::ports::volume_worker::wire::MARKS;
use jaco_core::ports::volume_worker::{
    JobFailure, JobFailureKind, JobOutcome, JobRequest, WorkerJob,
};
use jaco_core::time::Timestamp;
use jaco_restic::{RootIds, Worker, WorkerHost};
use tempfile::TempDir;

use super::disk::Disk;
use super::listing::{Listing, list};
use super::store::MemoryStore;

pub(crate) const PASSWORD: &str = "password";
pub(crate) const DEPLOYMENT: &str = r#"{"name":"shop"}"#;
const ORIGIN: &str = "cluster";

pub(crate) struct Volume {
    directory: TempDir,
    store: Arc<MemoryStore>,
    worker: Worker,
    pub(crate) password: &'static str,
}

impl Volume {
    /// Creates an empty volume.
    pub(crate) fn new(disk: &Disk, store: &Arc<MemoryStore>) -> Self {
        let directory = TempDir::new_in(disk.path()).unwrap();
        fs::create_dir_all(directory.path().join("db/home/_data")).unwrap();
        symlink("home/_data", directory.path().join("db/volume")).unwrap();

        Self {
            worker: worker(&directory, store, RootIds::default()),
            directory,
            store: Arc::clone(store),
            password: PASSWORD,
        }
    }

    /// Creates an empty volume whose data directory is a symbolic link.
    pub(crate) fn linked(disk: &Disk, store: &Arc<MemoryStore>) -> Self {
        let volume = Self::new(disk, store);
        let mount = volume.directory.path().join("db/volume");
        fs::remove_file(&mount).unwrap();
        fs::rename(volume.path(""), &mount).unwrap();
        symlink(mount, volume.home().join("_data")).unwrap();
        volume
    }

    /// Replaces the worker with one on a host that has `userns-remap`.
    pub(crate) fn remap(&mut self, root_ids: &str) {
        self.worker = worker(
            &self.directory,
            &self.store,
            RootIds::parse(root_ids).unwrap(),
        );
    }

    pub(crate) fn home(&self) -> PathBuf {
        self.directory.path().join("db/home")
    }

    /// Returns paths through which the worker's temporary files can be read.
    pub(crate) fn temporary_files(&self) -> Vec<PathBuf> {
        let folder = self.home().join(MARKS);
        let open = fs::read_dir("/proc/self/fd").unwrap().flatten();
        open.map(|file| file.path())
            .filter(|path| fs::read_link(path).is_ok_and(|target| target.starts_with(&folder)))
            .collect()
    }

    pub(crate) fn path(&self, relative: &str) -> PathBuf {
        self.home().join("_data").join(relative)
    }

    /// Writes a file, and creates its directory.
    pub(crate) fn write(&self, relative: &str, contents: impl AsRef<[u8]>) {
        let path = self.path(relative);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, contents).unwrap();
    }

    pub(crate) fn list(&self) -> Listing {
        list(&self.path(""))
    }

    pub(crate) fn try_job(&mut self, job: WorkerJob) -> Result<JobOutcome, JobFailure> {
        let mut request = JobRequest::new("shop", "db", self.password, job);
        request.is_shared = self.store.is_shared;
        self.worker.perform(&request)
    }

    /// Runs a job that must succeed without warnings.
    #[track_caller]
    pub(crate) fn job(&mut self, job: WorkerJob) -> JobOutcome {
        let outcome = self.try_job(job).unwrap();
        assert_eq!(outcome.warnings, [""; 0]);
        outcome
    }

    /// Runs a job that must fail.
    #[track_caller]
    pub(crate) fn failure(&mut self, job: WorkerJob) -> JobFailureKind {
        self.try_job(job).err().expect("the job fails").kind
    }

    /// Takes a snapshot as of stopped containers, and returns its ID.
    #[track_caller]
    pub(crate) fn back_up(&mut self) -> String {
        self.job(capture(true));
        self.commit()
    }

    #[track_caller]
    pub(crate) fn draft(&mut self, precedes_pause: bool) {
        // The engine creates this folder for its mount.
        fs::create_dir_all(self.home().join(MARKS)).unwrap();
        self.job(WorkerJob::Draft {
            origin: ORIGIN.to_owned(),
            precedes_pause,
        });
    }

    /// Seals and commits a draft, and returns the snapshot's ID.
    #[track_caller]
    pub(crate) fn seal(&mut self) -> String {
        self.job(WorkerJob::Seal(SnapshotLabel {
            at: next_time(),
            is_replaced: false,
            deployment: None,
            ..SnapshotLabel::default()
        }));
        self.commit()
    }

    #[track_caller]
    pub(crate) fn commit(&mut self) -> String {
        self.job(WorkerJob::Commit).snapshots.remove(0).id
    }

    #[track_caller]
    pub(crate) fn restore(&mut self, id: &str) {
        self.job(WorkerJob::Prepare(id.to_owned()));
        self.job(WorkerJob::Switch(id.to_owned()));
    }

    #[track_caller]
    pub(crate) fn forget(&mut self, ids: &[&str]) {
        self.job(WorkerJob::Forget(
            ids.iter().map(ToString::to_string).collect(),
        ));
    }
}

/// Returns the files of a snapshot, by restoring it into a new volume.
#[track_caller]
pub(crate) fn restored(disk: &Disk, store: &Arc<MemoryStore>, id: &str) -> Listing {
    let mut volume = Volume::new(disk, store);
    volume.restore(id);
    volume.list()
}

pub(crate) fn capture(is_still: bool) -> WorkerJob {
    WorkerJob::Capture {
        is_still,
        origin: ORIGIN.to_owned(),
        label: SnapshotLabel {
            at: next_time(),
            is_replaced: false,
            deployment: Some(DEPLOYMENT.to_owned()),
            ..SnapshotLabel::default()
        },
    }
}

pub(crate) fn next_time() -> Timestamp {
    static MILLIS: AtomicU64 = AtomicU64::new(1_700_000_000_000);
    Timestamp(MILLIS.fetch_add(1_000, Ordering::Relaxed))
}

fn worker(directory: &TempDir, store: &Arc<MemoryStore>, root_ids: RootIds) -> Worker {
    let host = WorkerHost {
        volumes: directory.path().to_owned(),
        root_ids,
    };
    Worker::new(Arc::clone(store) as _, host)
}
