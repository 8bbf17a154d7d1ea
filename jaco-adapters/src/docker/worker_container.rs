//! Starts the container of a worker, with its mounts, capabilities and limits.

use std::io;
use std::path::PathBuf;

use bollard::models::Mount;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::volume_copies::{WORKER_SOCKET, WorkerMounts, worker_directory};
use tokio::net::UnixListener;

use super::engine::LONG_TIMEOUT;
use super::launch::{DockerHelpers, bind, local_error, unique_name};
use super::volume_store::{check_plain, mount};
use super::worker::ContainerWorker;
use super::{guard, volumes};

/// The argument with which `jaco` runs as a worker.
pub const WORKER_COMMAND: &str = "volume-worker";
/// The memory limit of a worker, which keeps the index of its repository in memory.
const WORKER_MEMORY: i64 = 1 << 30;
/// The CPU weight of a worker, a quarter of that of other containers.
const WORKER_CPU_SHARES: i64 = 256;

impl DockerHelpers {
    /// Starts a worker, and waits until it has connected.
    pub(super) async fn start_worker(
        &self,
        wanted: &WorkerMounts,
    ) -> Result<ContainerWorker, RuntimeError> {
        let mut mounts = self.volume_mounts(wanted).await?;
        let name = unique_name("worker");
        let socket = SocketFile(self.directory.join(&name));
        let listener = guard::private_directory(&self.directory)
            .and_then(|()| UnixListener::bind(&socket.0))
            .map_err(|error| local_error(&error))?;
        mounts.push(bind(&socket.0, WORKER_SOCKET));
        let (body, mut host) = self.body(WORKER_COMMAND, mounts).await?;
        (host.memory, host.cpu_shares) = (Some(WORKER_MEMORY), Some(WORKER_CPU_SHARES));
        let container = self.start_temporary(name, body, host).await?;
        let connected = tokio::select! {
            accepted = tokio::time::timeout(LONG_TIMEOUT, listener.accept()) => {
                accepted.unwrap_or_else(|elapsed| Err(elapsed.into()))
            }
            ended = container.ended() => Err(io::Error::other(ended?.1)),
        };
        let (stream, _) = connected.map_err(|error| local_error(&error))?;
        Ok(ContainerWorker { stream, container })
    }

    async fn volume_mounts(&self, wanted: &WorkerMounts) -> Result<Vec<Mount>, RuntimeError> {
        let mut mounts = Vec::new();
        for (name, volume) in &wanted.volumes {
            if !wanted.is_writable {
                check_plain(self.engine(), &volume.engine_name).await?;
            }
            volumes::ensure(self.engine(), volume, wanted.granted).await?;
            check_plain(self.engine(), &volume.engine_name).await?;
            let target = format!("{}/volume", worker_directory(name));
            mounts.push(Mount {
                read_only: Some(!wanted.is_writable),
                ..mount(&volume.engine_name, &target)
            });
        }
        Ok(mounts)
    }
}

/// A socket file that is removed when this is dropped.
struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}
