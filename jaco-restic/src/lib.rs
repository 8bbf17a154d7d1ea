//! The worker that copies volumes to and from restic repositories (ADR 0029).
//!
//! It runs in a container that has the volumes and no network. The daemon sends it steps, and
//! stores the files of the repositories for it. The messages are in
//! `jaco_core::ports::volume_copies`.

mod backend;
mod link;
mod repository;
mod restore;
mod source;
mod warnings;

use std::collections::BTreeMap;
use std::io;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;

use jaco_core::ports::volume_copies::{WORKER_SOCKET, WorkerRequest, worker_directory};

use link::DaemonLink;
use repository::VolumeRepository;

type AnyResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Serves the daemon's steps. The process exits when the daemon closes the socket.
///
/// # Errors
///
/// Fails if the socket cannot be used.
pub fn serve() -> io::Result<()> {
    let link = Arc::new(DaemonLink::new(UnixStream::connect(WORKER_SOCKET)?)?);
    warnings::collect();
    let reporter = Arc::clone(&link);
    // The library panics when it cannot write a restored file, as on a full disk.
    std::panic::set_hook(Box::new(move |panic| {
        let reason = panic.payload_as_str().unwrap_or("the worker crashed");
        drop(reporter.finish(Err(reason.to_owned())));
        std::process::exit(1);
    }));
    let mut repositories = BTreeMap::new();
    loop {
        let request: WorkerRequest = link.request()?;
        let repository = repositories
            .entry(request.volume.clone())
            .or_insert_with(|| {
                let directory = PathBuf::from(worker_directory(&request.volume));
                VolumeRepository::new(Arc::clone(&link) as _, &request, directory)
            });
        let outcome = repository.run(&request.step);
        link.finish(outcome.map_err(|error| warnings::describe(&*error)))?;
    }
}
