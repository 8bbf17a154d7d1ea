//! The worker that copies volumes to and from restic repositories (ADR 0029 and ADR 0033).
//!
//! It runs in a container that has the volumes and no network. The daemon sends it jobs, and stores
//! the files of the repositories for it. The messages are in `jaco_core::ports::volume_worker`.
//!
//! | module | job |
//! |---|---|
//! | `format` | restic's encodings, without IO |
//! | `repository` | reads, writes, prunes and repairs a repository |
//! | `tree` | describes the files of a volume, on disk or in a snapshot |
//! | `capture` | turns a volume into a snapshot |
//! | `restore` | turns a snapshot into a volume |
//! | `import` | copies a folder of the client into a volume |
//! | `export` | writes a tar archive |
//! | `wal_feed` | passes a write-ahead log to the server that replays it |

mod capture;
mod daemon_input;
mod disk;
mod edits;
mod export;
mod failure;
mod format;
mod import;
mod link;
mod marks;
mod parallel;
mod repository;
mod restore;
mod tree;
mod wal_feed;
mod worker;

use std::io;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use jaco_core::ports::volume_copies::{WORKER_SOCKET, worker_directory};
use jaco_core::ports::volume_worker::JobFailure;
use jaco_core::ports::volume_worker::wire::ROOT_IDS_VARIABLE;
use rustix::process::{Resource, getrlimit, setrlimit};

pub use import::{send_folder, write_stream};
use link::DaemonLink;
pub use repository::{CallError, FileCalls};
pub use tree::RootIds;
pub use worker::{Worker, WorkerHost};

/// Serves the daemon's jobs. The process exits when the daemon closes the socket.
///
/// # Errors
///
/// Fails if the socket cannot be used.
pub fn serve() -> io::Result<()> {
    let (link, jobs) = DaemonLink::connect(UnixStream::connect(WORKER_SOCKET)?)?;
    report_panics(Arc::clone(&link));

    // Each clone of a file stays open until it is uploaded.
    let mut open_files = getrlimit(Resource::Nofile);
    open_files.current = open_files.maximum;
    let _ = setrlimit(Resource::Nofile, open_files);

    let root_ids = std::env::var(ROOT_IDS_VARIABLE).unwrap_or_default();
    let host = WorkerHost {
        volumes: worker_directory("").into(),
        root_ids: RootIds::parse(&root_ids).unwrap_or_default(),
    };

    let mut worker = Worker::new(Arc::clone(&link) as _, host);
    for request in jobs {
        link.finish(worker.perform(&request))?;
    }
    Ok(())
}

fn report_panics(link: Arc<DaemonLink>) {
    std::panic::set_hook(Box::new(move |panic| {
        let place = panic.location().map(ToString::to_string);
        let message = format!(
            "the worker that copies the volume crashed at {}; this is a bug in JACO",
            place.unwrap_or_default()
        );

        drop(link.finish(Err(JobFailure::other(message))));
        std::process::exit(1);
    }));
}
