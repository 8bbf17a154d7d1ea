//! The helpers that work on volumes: workers, checks and the guard.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use bollard::models::{ContainerCreateBody, Mount};
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::node::labels::{CLUSTER_LABEL, REPLICA_LABEL};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::volume_copies::{
    VolumeCheck, VolumeHelpers, VolumeWorker, WORKER_SOCKET, WorkerMounts, worker_directory,
};
use jaco_core::ports::volume_store::VolumeStore;
use tokio::net::UnixListener;

use super::engine::LONG_TIMEOUT;
use super::launch::{DockerHelpers, bind, confined, containers_on, local_error, unique_name};
use super::volume_store::{LABEL, SCRATCH_LABEL, check_plain, mount, remove};
use super::worker::ContainerWorker;
use super::{guard, volumes};

/// The argument with which `jaco` runs as a worker.
pub const WORKER_COMMAND: &str = "volume-worker";
/// The memory limit of a worker, which keeps the index of its repository in memory.
const WORKER_MEMORY: i64 = 1 << 30;
/// The CPU weight of a worker, a quarter of that of other containers.
const WORKER_CPU_SHARES: i64 = 256;

impl DockerHelpers {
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

#[async_trait]
impl VolumeHelpers for DockerHelpers {
    async fn worker(&self, wanted: &WorkerMounts) -> Result<Box<dyn VolumeWorker>, RuntimeError> {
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
        Ok(Box::new(ContainerWorker { stream, container }))
    }

    fn scratch(&self, volume: &VolumeSpec) -> VolumeSpec {
        // It keeps the deployment's label, so that no other deployment can mount it.
        let mut labels = volume.labels.clone();
        labels.remove(CLUSTER_LABEL);
        labels.insert(SCRATCH_LABEL.to_owned(), String::new());
        VolumeSpec {
            engine_name: unique_name("scratch"),
            labels,
            ..VolumeSpec::default()
        }
    }

    async fn check(
        &self,
        volume: &str,
        check: &VolumeCheck,
    ) -> Result<(i64, String), RuntimeError> {
        let mounts = check.mounts.iter().map(|(target, subpath)| {
            let mut mount = mount(volume, target);
            (mount.volume_options.get_or_insert_default().subpath).clone_from(subpath);
            mount
        });
        let environment = check.environment.iter();
        let body = ContainerCreateBody {
            image: Some(check.image.clone()),
            entrypoint: Some(check.command.clone()),
            user: check.user.clone(),
            env: Some(
                environment
                    .map(|(name, it)| format!("{name}={it}"))
                    .collect(),
            ),
            ..Default::default()
        };
        let mut host = confined(mounts.collect());
        (host.memory, host.cpu_shares) = (Some(WORKER_MEMORY), Some(WORKER_CPU_SHARES));
        host.cap_drop = Some(vec!["NET_RAW".to_owned(), "MKNOD".to_owned()]);
        let container = self
            .start_temporary(unique_name("check"), body, host)
            .await?;
        let ended = container.ended().await;
        container.remove().await;
        Ok(ended?)
    }

    async fn is_in_use(&self, volume: &str) -> Result<bool, RuntimeError> {
        let users = containers_on(self.engine(), volume, REPLICA_LABEL, false).await?;
        Ok(!users.is_empty())
    }

    async fn discard(&self, volume: &str) -> Result<(), RuntimeError> {
        for helper in containers_on(self.engine(), volume, LABEL, true).await? {
            remove(self.engine(), &helper).await?;
        }
        self.runtime.remove_volume(volume).await
    }

    fn uptime(&self) -> Result<Duration, RuntimeError> {
        guard::uptime().map_err(|error| local_error(&error))
    }

    async fn fence(&self, deadlines: &BTreeMap<String, Duration>) -> Result<(), RuntimeError> {
        guard::update(self, deadlines).await
    }
}
