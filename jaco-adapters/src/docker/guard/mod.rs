//! The guard: a container that kills the replicas on a volume when its lease expires, and resumes
//! those that a copy has left paused.
//!
//! It acts when the daemon cannot, and perhaps the engine cannot either. It therefore shares only a
//! folder with the daemon (`guard_folder`), and reaches containers through their control groups
//! (`cgroups`). This file is the daemon's side, and `watch` runs in the container.
//!
//! Invariant: `set_leases` succeeds only after the guard has read the new deadlines.

mod cgroups;
mod watch;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use async_trait::async_trait;
use bollard::models::{HostConfigCgroupnsModeEnum, Mount};
use bollard::query_parameters::InspectContainerOptions;
use jaco_core::id::{DeploymentName, ReplicaId};
use jaco_core::node::containers::labels::{ContainerRole, DEPLOYMENT_LABEL, REPLICA_LABEL};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::volume_guard::VolumeGuard;
use jaco_core::volumes::OwnedVolume;
use tokio::time::Instant;

use super::engine::SHORT_TIMEOUT;
use super::guard_folder::{GuardFolder, PauseOrder, uptime};
use super::helper_set::DockerHelpers;
use super::idle_helper::remove;
use super::launch::{bind, local_error};
use super::roles;

pub use watch::run_guard;

/// The argument with which `jaco` runs as the guard.
pub const GUARD_COMMAND: &str = "volume-guard";
const CONTAINER: &str = "jaco-guard";
/// The paths at which the guard finds its folder, the control groups and the engine's socket.
const FOLDER: &str = "/orders";
const CGROUPS: &str = "/cgroups";
const ENGINE_SOCKET: &str = "/docker.sock";
/// The host's control groups.
const HOST_CGROUPS: &str = "/sys/fs/cgroup";
/// A guard whose last pass is older than this is replaced without waiting for it.
const MAX_SILENCE: Duration = Duration::from_secs(5);
/// Maximum time to wait for the guard's next pass.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);
const CONFIRM_INTERVAL: Duration = Duration::from_millis(20);
/// Interval at which the list of containers is compared with the engine's.
const ROSTER_INTERVAL: Duration = Duration::from_secs(600);

#[async_trait]
impl VolumeGuard for DockerHelpers {
    async fn set_leases(
        &self,
        deadlines: BTreeMap<OwnedVolume, Duration>,
    ) -> Result<(), RuntimeError> {
        let folder = self.guard_folder();
        if deadlines.is_empty() && !folder.exists() {
            return Ok(());
        }

        let is_needed = !deadlines.is_empty();
        let is_new = folder.create().map_err(|error| local_error(&error))?;
        folder
            .set_leases(deadlines)
            .map_err(|error| local_error(&error))?;

        // The guard of version 0.1 reads another file, and would act on its last deadlines.
        if is_needed || is_new {
            self.ensure_guard(is_new).await?;
        }
        Ok(())
    }

    async fn limit_pauses(
        &self,
        replicas: &[ReplicaId],
        limit: Duration,
    ) -> Result<(), RuntimeError> {
        let folder = self.guard_folder();
        let mut containers = Vec::new();

        if !replicas.is_empty() {
            let is_new = folder.create().map_err(|error| local_error(&error))?;
            // A recent order keeps an idle guard from exiting right after its confirmation.
            self.extend_pauses(limit);
            self.ensure_guard(is_new).await?;
            for replica in replicas {
                containers.extend(self.container_id(replica).await?);
            }
        } else if !folder.exists() {
            return Ok(());
        }

        let resume_at = uptime().map_err(|error| local_error(&error))? + limit;
        let mut order = self.guard.pauses.lock();
        *order = PauseOrder {
            containers,
            resume_at,
        };
        folder
            .set_pauses(&order)
            .map_err(|error| local_error(&error))
    }

    fn extend_pauses(&self, limit: Duration) -> bool {
        let mut order = self.guard.pauses.lock();
        let Ok(now) = uptime() else {
            return false;
        };

        let previous = std::mem::replace(&mut order.resume_at, now + limit);
        let is_stored = self.guard_folder().set_pauses(&order).is_ok();
        is_stored && uptime().is_ok_and(|now| now < previous)
    }

    async fn has_writers(
        &self,
        volumes: &[OwnedVolume],
        containers: &[String],
    ) -> Result<bool, RuntimeError> {
        let folder = self.guard_folder();
        let (volumes, mut containers) = (volumes.to_vec(), containers.to_vec());

        let found = tokio::task::spawn_blocking(move || {
            containers.extend(folder.containers_on(&volumes)?);
            let groups = cgroups::find(Path::new(HOST_CGROUPS), &containers)?;
            Ok(groups.iter().any(|group| !group.processes().is_empty()))
        });
        let found = found
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error)));
        found.map_err(|error| local_error(&error))
    }

    fn has_killed(&self, container_id: &str) -> bool {
        self.guard_folder().was_killed(container_id)
    }
}

impl DockerHelpers {
    fn guard_folder(&self) -> GuardFolder {
        GuardFolder::below(&self.directory)
    }

    /// Returns once a guard has made a pass that began after the call, starting one if necessary.
    async fn ensure_guard(&self, is_new_folder: bool) -> Result<(), RuntimeError> {
        let mut listed_at = self.guard.listed_at.lock().await;
        if is_new_folder {
            *listed_at = None;
        }

        if listed_at.is_none_or(|at| at.elapsed() >= ROSTER_INTERVAL) {
            let listed = self.list_containers().await;
            // Every container since the first listing was recorded before it started.
            if !self.guard_folder().has_full_roster() {
                listed?;
            }
            *listed_at = Some(Instant::now());
        }

        let now = uptime().map_err(|error| local_error(&error))?;
        let last_pass = self.guard_folder().last_pass();
        let is_alive = last_pass.is_some_and(|at| now.saturating_sub(at) < MAX_SILENCE);
        if is_alive && self.has_pass_after(now).await {
            return Ok(());
        }

        self.start_guard().await?;
        if self.has_pass_after(now).await {
            return Ok(());
        }
        Err(RuntimeError::Refused(format!(
            "the container {CONTAINER} does not run; it needs the host's processes and \
             {HOST_CGROUPS}"
        )))
    }

    async fn has_pass_after(&self, since: Duration) -> bool {
        let folder = self.guard_folder();
        let passed = async {
            while folder.last_pass().is_none_or(|at| at <= since) {
                tokio::time::sleep(CONFIRM_INTERVAL).await;
            }
        };
        tokio::time::timeout(CONFIRM_TIMEOUT, passed).await.is_ok()
    }

    async fn start_guard(&self) -> Result<(), RuntimeError> {
        let writable = |source: &Path, target| Mount {
            read_only: Some(false),
            ..bind(source, target)
        };
        let mounts = vec![
            writable(self.guard_folder().path(), FOLDER),
            writable(Path::new(HOST_CGROUPS), CGROUPS),
            bind(&self.engine_socket, ENGINE_SOCKET),
        ];

        let (body, mut host) = self.launcher.body(GUARD_COMMAND, mounts).await?;
        host.auto_remove = Some(true);
        host.pid_mode = Some("host".to_owned());
        host.cgroupns_mode = Some(HostConfigCgroupnsModeEnum::HOST);
        host.cap_drop = Some(vec!["ALL".to_owned()]);
        host.cap_add = Some(vec!["KILL".to_owned(), "DAC_OVERRIDE".to_owned()]);
        // Docker's profile forbids signals to containers that have another one.
        (host.security_opt.get_or_insert_default()).push("apparmor=unconfined".to_owned());

        remove(self.engine(), CONTAINER).await?;
        Ok(self.launcher.start(CONTAINER, body, host).await?)
    }

    /// Records the volumes of the containers that exist, and drops those that are gone.
    async fn list_containers(&self) -> Result<(), RuntimeError> {
        let filters = [("label", REPLICA_LABEL)];
        let listed = roles::list(self.engine(), ContainerRole::Replica, &filters).await?;

        let mut roster = BTreeMap::new();
        for container in listed {
            let labels = container.labels.unwrap_or_default();
            let (Some(id), Some(deployment)) = (container.id, labels.get(DEPLOYMENT_LABEL)) else {
                continue;
            };

            let mounts = container.mounts.unwrap_or_default().into_iter();
            let names = mounts.filter_map(|mount| mount.name);
            let volumes = names.map(|name| (DeploymentName::new(deployment), name));
            roster.insert(id, volumes.collect());
        }

        let stored = self.guard_folder().set_roster(&roster);
        stored.map_err(|error| local_error(&error))
    }

    async fn container_id(&self, replica: &ReplicaId) -> Result<Option<String>, RuntimeError> {
        let docker = self.engine().client().await?.docker;
        let found = docker.inspect_container(replica.as_str(), None::<InspectContainerOptions>);

        match self.engine().within(SHORT_TIMEOUT, found).await {
            Ok(container) => Ok(container.id),
            Err(failure) if failure.is_not_found() => Ok(None),
            Err(failure) => Err(failure.into()),
        }
    }
}
