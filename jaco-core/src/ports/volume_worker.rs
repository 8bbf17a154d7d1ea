//! The jobs of the worker that copies volumes, and its messages (ADR 0033).

use serde::{Deserialize, Serialize};

use super::file_calls::FileCall;
use crate::cluster::engine::Disk;
use crate::cluster::migrations::MigrationMarks;
use crate::cluster::volume_copies::VolumeSnapshot;
use crate::cluster::wal_archive::{WalBase, WalStream};
use crate::manifest::bind_facts::FileOwners;
use crate::time::Timestamp;

/// A job of a worker, on the repository and the mount of one volume. Strings are snapshot IDs.
///
/// A snapshot of running containers takes `Draft`, `Recheck`, `Freeze` if anything has changed,
/// `Seal` and `Commit`. A restore takes `Prepare` and `Switch`.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WorkerJob {
    /// Uploads what has changed in one pass, as an unpublished snapshot.
    Capture {
        /// The cluster that takes the snapshot.
        origin: String,
        /// If true, fails unless the files stay unchanged throughout.
        is_still: bool,
        label: SnapshotLabel,
    },
    /// Publishes the last snapshot that was captured or sealed, and returns it.
    Commit,
    /// Returns the snapshots of the repository.
    List,
    /// Removes snapshots, and the data that only they used.
    Forget(Vec<String>),
    /// Replaces the data of the volume with a snapshot, like `Prepare` and `Switch`.
    Restore(String),
    /// Writes a snapshot as a tar archive with the folder `volume`, in parts, to the file
    /// [`wire::STREAM`]. Needs no mount.
    Export(String),
    /// Writes the volume's current files in the same way, and does not use the repository.
    ExportVolume,
    /// Reads the volume back, and fails unless it is equal to a snapshot.
    Compare(String),
    /// Returns `deployment.json` of a snapshot.
    Deployment(String),
    /// Fails unless the repository exists and the password opens it. From then on, this worker does
    /// not create the repository.
    RequireRepository,
    /// Reads each changed file once and uploads it, even if it changes during the read.
    Draft {
        /// The cluster that takes the snapshot.
        origin: String,
        /// If true, also records the block hashes that shorten `Freeze`.
        precedes_pause: bool,
    },
    /// Sets [`JobOutcome::is_changed`] if the volume differs from the draft. In that case, it also
    /// does the work of `Freeze` that needs no pause.
    Recheck,
    /// Saves on the local disk what has changed since the draft. The containers must be paused.
    Freeze,
    /// Uploads what `Freeze` has saved, and turns the draft into an unpublished snapshot.
    Seal(SnapshotLabel),
    /// Unpacks a snapshot next to the volume's data, writes it to disk and verifies it. Reuses the
    /// tree that was prepared before. Needs a writable mount.
    Prepare(String),
    /// Replaces the volume's data with the prepared tree. Can be repeated after a crash, and
    /// does not read the repository. No other container may be running on the volume.
    Switch(String),
    /// Changes the ID under which a tree is prepared, so that a command can edit it at
    /// [`wire::PREPARED_TREE`] without its passing for the snapshot.
    Relabel { from: String, to: String },
    /// Writes a write-ahead log into an empty volume as segments, and then [`wire::WAL_END`]. Each
    /// file call returns the next bytes. Waits while a few segments have not been removed.
    FeedWal {
        stream: WalStream,
        start: u64,
        bytes: u64,
    },
    /// Verifies a snapshot, empties the volume, and then unpacks and verifies the files.
    Overwrite(String),
    /// Removes the prepared tree, and the record that lets `Switch` be repeated. Needs a writable
    /// mount, and does not read the repository.
    DropPrepared,
    /// Fails if a file of the volume is immutable or append-only, which would stop an overwrite.
    RequireRemovable,
    /// Reads every blob of a snapshot and checks its hash. Needs no mount.
    Verify(String),
    /// Reads the entire repository and removes what is damaged, so that the next capture stores it
    /// again. Keeps the intact blobs of damaged files. Needs no mount.
    Repair,
    /// Removes files of the volume, by their paths from its root. Needs a writable mount.
    RemoveFiles(Vec<String>),
    /// Sets the owners of files of the volume, as containers see them. Needs a writable mount.
    SetOwners(FileOwners),
    /// Fills an empty volume from a [`tree_stream`], of which each file call returns the next part.
    Import,

    /// Marks a generation next to the volume's data, or with `None` only reads the mark into
    /// [`JobOutcome::generation`]. `Switch` and `Overwrite` remove the mark.
    Mark(Option<Timestamp>),
    /// Measures the disk that has the volume's data.
    Measure,
}

/// The description that is stored with a snapshot.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct SnapshotLabel {
    pub at: Timestamp,
    /// True if a restore is about to replace the data.
    pub is_replaced: bool,
    pub migrations: MigrationMarks,
    pub wal: Option<Box<WalBase>>,
    /// The contents of `deployment.json`.
    pub deployment: Option<String>,
}

/// The contract with the helper that prints a folder for an import. Unlike Docker's archives, its
/// stream keeps all that a backup keeps, and can begin while the folder is in use.
pub mod tree_stream {
    /// The first bytes of the stream.
    pub const MAGIC: &[u8] = b"\0jaco tree 1\n";
    /// The helper's command. Its arguments are [`LIVE`] or [`STILL`], the folder, and the paths
    /// in it whose contents to omit.
    pub const COMMAND: &str = "volume-sender";
    /// The helper prints [`READY`] to standard error after a first copy. It sends the changes once
    /// it has read a line from standard input.
    pub const LIVE: &str = "live";
    /// The helper makes one copy.
    pub const STILL: &str = "still";
    /// The line that marks the end of the first copy.
    pub const READY: &str = "0";
}

/// A job, and the repository that it is for.
#[derive(Clone, Serialize, Deserialize)]
pub struct JobRequest {
    pub deployment: String,
    pub volume: String,
    /// The password from which the repository's key is derived.
    pub password: String,
    /// True for the store. Other programs can open its repositories, and several nodes may write.
    pub is_shared: bool,
    pub job: WorkerJob,
}

impl JobRequest {
    /// Creates a request for a repository that is not shared.
    pub fn new(deployment: &str, volume: &str, password: &str, job: WorkerJob) -> Self {
        Self {
            deployment: deployment.to_owned(),
            volume: volume.to_owned(),
            password: password.to_owned(),
            is_shared: false,
            job,
        }
    }

    /// Returns the path of the job's [`wire::STREAM`].
    pub fn stream_path(&self) -> String {
        format!("{}/{}/{}", self.deployment, self.volume, wire::STREAM)
    }
}

/// The result of a job.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct JobOutcome {
    /// The result of `Commit` or `List`.
    pub snapshots: Vec<VolumeSnapshot>,
    /// The result of `Deployment`.
    pub deployment: String,
    /// The result of `Recheck`.
    pub is_changed: bool,

    /// The generation that is marked next to the volume's data.
    #[serde(default)]
    pub generation: Option<Timestamp>,
    /// The result of `Measure`.
    #[serde(default)]
    pub disk: Disk,
    /// The number of the repository's files that `Repair` found missing or damaged.
    pub damaged_files: u64,
    /// Sentences for the user about what was not copied exactly: files that kept changing while
    /// they were read without a pause, and attributes that the file system rejected.
    pub warnings: Vec<String>,
}

/// The kinds of failure that callers handle differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobFailureKind {
    /// A disk has no room to store or unpack the snapshot. The volume's data is unchanged.
    NoRoom,
    /// Data of the snapshot is missing from the repository, or damaged.
    Damaged,
    /// The password does not open the repository.
    WrongPassword,
    /// The repository does not exist.
    NoRepository,
    /// `Switch` or `Relabel` names a snapshot that is not prepared.
    NotPrepared,
    Other,
}

/// The reason why a job failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct JobFailure {
    pub kind: JobFailureKind,
    pub message: String,
}

impl JobFailure {
    /// Creates a failure with a message for the user.
    pub fn new(kind: JobFailureKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
        }
    }

    /// Creates a failure of the kind [`JobFailureKind::Other`].
    pub fn other(message: impl Into<String>) -> Self {
        Self::new(JobFailureKind::Other, message)
    }
}

/// The contract between `jacod` and the worker of the same version.
///
/// Every message on the socket is its JSON followed by any data, both preceded by their length as
/// 32 bits, big-endian.
pub mod wire {
    use super::{Deserialize, FileCall, JobFailure, JobOutcome, JobRequest, Serialize};

    /// The name, below a volume's directory in the container, of the mount of the directory in
    /// which the engine keeps the volume.
    pub const HOME: &str = "home";
    /// The name of the volume's data in [`HOME`].
    pub const DATA: &str = "_data";
    /// The directory in [`HOME`] that marks the volume's generation. If the volume is read-only,
    /// it is mounted by itself, next to where [`HOME`] would be. It also holds the worker's
    /// temporary files, which have no names.
    pub const MARKS: &str = "jaco-generation";
    /// The path in [`HOME`] of a tree that is prepared next to the data.
    pub const PREPARED_TREE: &str = "jaco-prepared/tree";
    /// The name in a repository's folder that stands for the input or the output of a job.
    pub const STREAM: &str = "stream";
    /// The empty file that follows the last segment of a write-ahead log.
    pub const WAL_END: &str = "end";
    /// The environment variable with the host's IDs of the containers' root, as `<uid>.<gid>`.
    pub const ROOT_IDS_VARIABLE: &str = "JACO_ROOT_IDS";

    /// A message from the worker.
    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "snake_case")]
    pub enum FromWorker {
        /// Calls may overlap. They are answered in order.
        File(FileCall),
        Done(Result<JobOutcome, JobFailure>),
    }

    /// A message from the daemon.
    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "snake_case")]
    pub enum FromDaemon {
        Job(JobRequest),
        /// The call succeeded, and the data is its result.
        Answer,
        /// The file does not exist.
        Missing,
        /// The repository's disk has no room for the file.
        NoRoom(String),
        /// The call failed for a reason that may pass.
        Failed(String),
    }
}
