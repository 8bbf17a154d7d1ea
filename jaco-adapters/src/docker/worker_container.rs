//! Starts the container of a worker, with its mounts and limits.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bollard::models::{ContainerUpdateBody, Mount};
use bollard::query_parameters::InspectContainerOptions;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::volume_copies::{WORKER_SOCKET, WorkerMounts, worker_directory};
use jaco_core::ports::volume_worker::wire::{DATA, HOME, MARKS, ROOT_IDS_VARIABLE};
use tokio::net::{UnixListener, UnixStream};

use super::engine::{DockerEngine, LONG_TIMEOUT, SHORT_TIMEOUT};
use super::error::DockerFailure;
use super::helper_set::DockerHelpers;
use super::idle_helper::{check_plain, mount};
use super::launch::{HelperContainer, bind, local_error, unique_name};
use super::{guard_folder, volumes, worker_privileges};

/// The argument with which `jaco` runs as a worker.
pub const WORKER_COMMAND: &str = "volume-worker";
/// The memory limit of a worker, which keeps the list of a volume's files and the index of its
/// repository in memory.
const MEMORY_GIB: i64 = 2;
/// The CPU weight of a worker, a quarter of that of other containers.
const CPU_SHARES: i64 = 256;
/// The CPU weight of a worker for which paused containers are waiting.
const URGENT_CPU_SHARES: i64 = 8_192;
/// Maximum time to wait for the exit of a worker that has closed its socket.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The container of a worker. It is removed when this is dropped.
pub(super) struct WorkerContainer {
    engine: Arc<DockerEngine>,
    name: String,
    helper: HelperContainer,
}

/// The mounts of a worker's volumes.
struct MountedVolumes {
    mounts: Vec<Mount>,
    /// The folders for marks, in the short form for which every engine creates a missing source.
    binds: Vec<String>,
    /// The IDs to which the engine maps root, if it does.
    root_ids: Option<String>,
}

impl DockerHelpers {
    /// Starts a worker, and waits until it has connected.
    pub(super) async fn start_worker(
        &self,
        wanted: &WorkerMounts,
    ) -> Result<(UnixStream, WorkerContainer), RuntimeError> {
        let MountedVolumes {
            mut mounts,
            binds,
            root_ids,
        } = self.volume_mounts(wanted).await?;

        let name = unique_name("worker");
        let socket = SocketFile(self.directory.join(&name));
        let listener = guard_folder::private_directory(&self.directory)
            .and_then(|()| UnixListener::bind(&socket.0))
            .map_err(|error| local_error(&error))?;
        mounts.push(bind(&socket.0, WORKER_SOCKET));

        let (mut body, mut host) = self.launcher.body(WORKER_COMMAND, mounts).await?;
        body.env = root_ids.map(|ids| vec![format!("{ROOT_IDS_VARIABLE}={ids}")]);
        host.binds = Some(binds);
        host.memory = Some(MEMORY_GIB << 30);
        host.cpu_shares = Some(CPU_SHARES);
        worker_privileges::restrict(&mut host, wanted);
        let helper = self
            .launcher
            .start_temporary(name.clone(), body, host)
            .await?;

        let connected = tokio::select! {
            accepted = tokio::time::timeout(LONG_TIMEOUT, listener.accept()) => {
                accepted.unwrap_or_else(|elapsed| Err(elapsed.into()))
            }
            ended = helper.ended() => Err(io::Error::other(ended?.1)),
        };
        let (stream, _) = connected.map_err(|error| local_error(&error))?;

        let container = WorkerContainer {
            engine: Arc::clone(self.engine()),
            name,
            helper,
        };
        Ok((stream, container))
    }

    async fn volume_mounts(&self, wanted: &WorkerMounts) -> Result<MountedVolumes, RuntimeError> {
        let engine = self.engine();
        let mut mounts = Vec::new();
        let mut binds = Vec::new();
        let mut root_ids = None;
        for (name, volume) in &wanted.volumes {
            if !wanted.is_writable {
                check_plain(engine, &volume.engine_name).await?;
            }
            volumes::ensure(engine, volume, wanted.granted).await?;
            check_plain(engine, &volume.engine_name).await?;

            // This mount also keeps the engine from removing the volume.
            let directory = worker_directory(name);
            mounts.push(Mount {
                read_only: Some(!wanted.is_writable),
                ..mount(&volume.engine_name, &format!("{directory}/volume"))
            });

            let home = home_of(engine, &volume.engine_name).await?;
            root_ids = remapped_root(engine, &home).await?;
            if wanted.is_writable {
                // The engine rejects private propagation for a path below its own root, and
                // uses `rslave` if none is set.
                mounts.push(Mount {
                    read_only: Some(false),
                    ..bind(&home, &format!("{directory}/{HOME}"))
                });
            } else {
                binds.push(format!("{}/{MARKS}:{directory}/{MARKS}", home.display()));
            }
        }

        Ok(MountedVolumes {
            mounts,
            binds,
            root_ids,
        })
    }
}

impl WorkerContainer {
    /// Sets the CPU weight. A failure is only logged, since the worker runs with either.
    pub(super) async fn set_urgent(&self, is_urgent: bool) {
        let shares = if is_urgent {
            URGENT_CPU_SHARES
        } else {
            CPU_SHARES
        };
        let body = ContainerUpdateBody {
            cpu_shares: Some(shares),
            ..Default::default()
        };

        let update = async {
            let docker = self.engine.client().await?.docker;
            let updated = docker.update_container(&self.name, body);
            self.engine.within(SHORT_TIMEOUT, updated).await
        };
        if let Err(failure) = update.await {
            tracing::debug!(subsystem = "runtime", ?failure, "failed to set CPU weight");
        }
    }

    /// Returns the reason why the conversation with the worker ended with `error`.
    pub(super) async fn explain(&self, error: &io::Error) -> String {
        let subject = "the container that copies the volume";
        let Ok(Ok((code, output))) = tokio::time::timeout(EXIT_TIMEOUT, self.helper.ended()).await
        else {
            return format!("{subject} failed: {error}");
        };

        if self.is_oom_killed().await.unwrap_or(false) {
            format!("{subject} ran out of memory; its limit is {MEMORY_GIB} GiB")
        } else if output.is_empty() {
            format!("{subject} exited with code {code}")
        } else {
            format!("{subject} exited with code {code}: {output}")
        }
    }

    pub(super) async fn remove(self) {
        self.helper.remove().await;
    }

    async fn is_oom_killed(&self) -> Result<bool, DockerFailure> {
        let docker = self.engine.client().await?.docker;
        let inspection = docker.inspect_container(&self.name, None::<InspectContainerOptions>);
        let state = self.engine.within(SHORT_TIMEOUT, inspection).await?.state;
        Ok(state.and_then(|state| state.oom_killed) == Some(true))
    }
}

/// Returns the host's directory in which the engine keeps a volume and nothing else.
pub(super) async fn home_of(engine: &DockerEngine, volume: &str) -> Result<PathBuf, RuntimeError> {
    let docker = engine.client().await?.docker;
    let inspection = docker.inspect_volume(volume);
    let mut path = PathBuf::from(engine.within(SHORT_TIMEOUT, inspection).await?.mountpoint);

    if !path.ends_with(Path::new(volume).join(DATA)) {
        return Err(RuntimeError::Refused(format!(
            "volume {volume} is in {}, which is not the layout of Docker's local driver",
            path.display()
        )));
    }
    path.pop();
    Ok(path)
}

/// Returns `<uid>.<gid>` of the containers' root if the engine has `userns-remap`. Such an engine
/// keeps its volumes in `<uid>.<gid>/volumes`.
async fn remapped_root(
    engine: &DockerEngine,
    home: &Path,
) -> Result<Option<String>, DockerFailure> {
    let is_id = |text: &str| text.parse::<u32>().is_ok();
    let are_ids = |name: &&str| {
        let ids = name.split_once('.');
        ids.is_some_and(|(uid, gid)| is_id(uid) && is_id(gid))
    };
    let engine_root = home.ancestors().nth(2).and_then(Path::file_name);
    let Some(ids) = engine_root.and_then(|name| name.to_str()).filter(are_ids) else {
        return Ok(None);
    };

    let docker = engine.client().await?.docker;
    let info = engine.within(SHORT_TIMEOUT, docker.info()).await?;
    let mut options = info.security_options.into_iter().flatten();
    let is_remapped = options.any(|option| option == "name=userns");
    Ok(is_remapped.then(|| ids.to_owned()))
}

/// A socket file that is removed when this is dropped.
struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}
