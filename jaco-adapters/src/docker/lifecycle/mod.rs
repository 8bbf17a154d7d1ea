//! Starts and removes containers.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bollard::models::{ContainerInspectResponse, NetworkConnectRequest};
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, InspectContainerOptions, KillContainerOptions,
    RemoveContainerOptionsBuilder, RenameContainerOptions, StartContainerOptions,
    StopContainerOptions,
};
use jaco_core::id::{DeploymentName, ReplicaId};
use jaco_core::manifest::spec::Hook;
use jaco_core::node::containers::labels::{
    CLUSTER_LABEL, DEPLOYMENT_LABEL, GENERATION_LABEL, REPLICA_LABEL, SPEC_HASH_LABEL,
    VOLUMES_LABEL, name_aside,
};
use jaco_core::node::containers::stop_timing::StopTiming;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::{ContainerNetwork, ContainerRequest, LastRead};

use super::attached::{AttachTarget, Attached};
use super::convert::{create_body, endpoint};
use super::engine::{DockerEngine, LONG_TIMEOUT, SHORT_TIMEOUT};
use super::error::{DockerFailure, ignore_not_found};
use super::files::FileStore;
use super::guard_folder::GuardFolder;
use super::mounts::{mounts, required_paths};
use super::observe::Labels;
use super::{hooks, idle_helper, roles, volumes, writable_files};

/// Timeout of a `post_start` hook.
const POST_START_TIMEOUT: Duration = Duration::from_secs(300);

/// The engine and the host resources needed to start and remove its containers.
#[derive(Debug)]
pub(super) struct Lifecycle {
    pub(super) engine: Arc<DockerEngine>,
    pub(super) files: FileStore,
    pub(super) attached: Attached,
    /// The folder in which containers are recorded for the guard, once there are helpers.
    pub(super) guard: OnceLock<GuardFolder>,
}

impl Lifecycle {
    /// Creates and starts a container, and returns its ID. Does nothing if the same request has
    /// already started one.
    pub(super) async fn start(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        if let Some(running) = self.resolve_name_conflict(request).await? {
            return Ok(running);
        }
        for volume in request.volumes.values() {
            volumes::ensure(&self.engine, volume, request.granted).await?;
        }
        let id = match self.create_with_files(request).await {
            Err(failure) => {
                self.files.remove(request.name.as_str()).await?;
                return Err(failure);
            }
            Ok(id) => id,
        };
        self.enrol(&id, request)?;
        writable_files::copy_into(&self.engine, &id, request).await?;
        self.connect(request, &id).await?;
        if request.is_attached {
            self.attached.connect(&self.engine, &request.name).await?;
        }
        let docker = self.engine.client().await?.docker;
        let started = docker.start_container(&id, None::<StartContainerOptions>);
        self.engine.within(LONG_TIMEOUT, started).await?;
        if let Some(size) = request.terminal {
            AttachTarget::Container(id.clone())
                .resize(&self.engine, size)
                .await;
        }
        self.after_start(&id, &request.spec.post_start).await?;
        Ok(id)
    }

    /// Starts a container again, with new copies of the files that a reboot has removed.
    pub(super) async fn restart(
        &self,
        id: &str,
        request: &ContainerRequest,
    ) -> Result<(), RuntimeError> {
        let container = self.inspect(id).await?;
        if !container.is_some_and(|container| has_addresses(&container, request)) {
            return Err(RuntimeError::Refused(
                "its addresses have changed".to_owned(),
            ));
        }

        self.halt(id).await?;

        let required = required_paths(request);
        if !required.is_empty() {
            let probe = idle_helper::with_mounts(&self.engine, required).await?;
            idle_helper::remove(&self.engine, &probe).await?;
        }
        self.files.write_files(request).await?;
        self.enrol(id, request)?;

        let docker = self.engine.client().await?.docker;
        let started = docker.start_container(id, None::<StartContainerOptions>);
        self.engine.within(LONG_TIMEOUT, started).await?;
        self.after_start(id, &request.spec.post_start).await
    }

    /// Stops a container after its `pre_stop` hooks, and keeps it.
    pub(super) async fn halt(&self, id: &str) -> Result<(), RuntimeError> {
        let Some(container) = self.inspect(id).await?.filter(is_running) else {
            return Ok(());
        };
        let config = container.config.unwrap_or_default();
        let labels = config.labels.unwrap_or_default();
        let replica = labels.get(REPLICA_LABEL).map_or("", String::as_str);

        let timing = StopTiming::of(config.stop_timeout);
        self.before_stop(id, replica, timing.grace).await;
        self.stop(id, timing).await?;

        if self.inspect(id).await?.as_ref().is_some_and(is_running) {
            return Err(RuntimeError::Refused("it does not stop".to_owned()));
        }
        Ok(())
    }

    /// Records the volumes of a container for the guard.
    fn enrol(&self, id: &str, request: &ContainerRequest) -> Result<(), RuntimeError> {
        let (Some(guard), Some(owner)) = (self.guard.get(), request.labels.get(DEPLOYMENT_LABEL))
        else {
            return Ok(());
        };

        let names = request
            .volumes
            .values()
            .map(|volume| volume.engine_name.clone());
        let volumes: Vec<_> = names
            .map(|name| (DeploymentName::new(owner), name))
            .collect();

        guard.enrol(id, &volumes).map_err(|error| {
            RuntimeError::Refused(format!(
                "cannot record the container for the guard: {error}"
            ))
        })
    }

    /// Stops a container with its configured signal and grace period, then removes it with its
    /// files and anonymous volumes. Awaits `last_read` in between.
    pub(super) async fn remove(
        &self,
        id: &str,
        last_read: LastRead<'_>,
    ) -> Result<(), RuntimeError> {
        let Some(container) = self.inspect(id).await? else {
            return Ok(());
        };
        let is_replica = roles::is_replica(&container);
        let config = container.config.unwrap_or_default();
        let labels = config.labels.unwrap_or_default();
        if !is_replica || !labels.contains_key(CLUSTER_LABEL) {
            let reason = format!("container {id} does not belong to this cluster");
            return Err(RuntimeError::Refused(reason));
        }
        let replica = labels.get(REPLICA_LABEL).map_or("", String::as_str);
        let timing = StopTiming::of(config.stop_timeout);
        if container
            .state
            .is_some_and(|state| state.running == Some(true))
        {
            self.before_stop(id, replica, timing.grace).await;
            self.stop(id, timing).await?;
        }
        last_read.await;
        self.delete(id, &labels).await?;
        drop(self.attached.take(&ReplicaId::new(replica)));
        self.files.remove(replica).await?;
        Ok(())
    }

    /// Handles an existing container with the same name, before any files are touched. Returns its
    /// ID if it is the requested container and is running, removes it if it is a stopped container
    /// of the same replica, renames a stopped one of docker compose, and fails otherwise.
    async fn resolve_name_conflict(
        &self,
        request: &ContainerRequest,
    ) -> Result<Option<String>, RuntimeError> {
        let Some(existing) = self.inspect(request.name.as_str()).await? else {
            return Ok(None);
        };
        let labels = existing.config.and_then(|config| config.labels);
        let labels = labels.unwrap_or_default();
        let same = |keys: &[&str]| keys.iter().all(|key| matches(request, &labels, key));
        let ours = same(&[CLUSTER_LABEL, REPLICA_LABEL]);
        let is_running = existing
            .state
            .is_some_and(|state| state.running == Some(true));
        let id = existing.id.unwrap_or_default();
        if ours && is_running && same(&[SPEC_HASH_LABEL, GENERATION_LABEL]) {
            return Ok(Some(id));
        }
        if ours && !is_running {
            self.delete(&id, &labels).await?;
            return Ok(None);
        }
        if !is_running
            && let Some(name) = name_aside(request.name.as_str(), |key| labels.contains_key(key))
        {
            let docker = self.engine.client().await?.docker;
            let renamed = docker.rename_container(&id, RenameContainerOptions { name });
            self.engine.within(LONG_TIMEOUT, renamed).await?;
            return Ok(None);
        }
        Err(RuntimeError::Refused(format!(
            "the name \"{}\" is in use by container {id}",
            request.name
        )))
    }

    async fn create_with_files(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        let client = self.engine.client().await?;
        let mut host_files = self.files.write_files(request).await?;
        host_files.copies = volumes::copy_directories(&self.engine, request).await?;
        let body = create_body(request, mounts(request, &host_files, client.version)?)?;
        let options = CreateContainerOptionsBuilder::new().name(request.name.as_str());
        let options = match &request.spec.platform {
            Some(platform) => options.platform(platform),
            None => options,
        }
        .build();
        let create = || {
            client
                .docker
                .create_container(Some(options.clone()), body.clone())
        };
        let outcome = match self.engine.within(LONG_TIMEOUT, create()).await {
            Err(failure) if failure.is_conflict() => {
                if let Some(running) = self.resolve_name_conflict(request).await? {
                    return Ok(running);
                }
                self.engine.within(LONG_TIMEOUT, create()).await
            }
            outcome => outcome,
        };
        Ok(outcome?.id)
    }

    /// Connects the remaining endpoints after the first, in order.
    async fn connect(&self, request: &ContainerRequest, id: &str) -> Result<(), RuntimeError> {
        let ContainerNetwork::Endpoints(endpoints) = &request.network else {
            return Ok(());
        };
        let docker = self.engine.client().await?.docker;
        for additional in endpoints.iter().skip(1) {
            let config = NetworkConnectRequest {
                container: id.to_owned(),
                endpoint_config: Some(endpoint(additional, &request.spec)),
            };
            let connected = docker.connect_network(&additional.network, config);
            self.engine.within(SHORT_TIMEOUT, connected).await?;
        }
        Ok(())
    }

    /// Runs the `post_start` hooks. If one fails, kills the container so that it is reported as
    /// failed instead of running.
    async fn after_start(&self, id: &str, post_start: &[Hook]) -> Result<(), RuntimeError> {
        for hook in post_start {
            if let Err(error) = hooks::run(&self.engine, id, hook, POST_START_TIMEOUT).await {
                let docker = self.engine.client().await?.docker;
                let killed = docker.kill_container(id, None::<KillContainerOptions>);
                drop(self.engine.within(SHORT_TIMEOUT, killed).await);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Runs the `pre_stop` hooks. A failed hook does not prevent the stop. Its output is not
    /// logged, since it can contain secrets.
    async fn before_stop(&self, id: &str, replica: &str, grace: Duration) {
        for hook in self.files.pre_stop(replica).await {
            match hooks::execute(&self.engine, id, &hook, grace).await {
                Ok((None | Some(0), _)) => {}
                Ok((Some(status), _)) => tracing::warn!(replica, status, "pre_stop hook failed"),
                Err(error) => tracing::warn!(replica, %error, "pre_stop hook failed"),
            }
        }
    }

    /// Stops a container. A rejected or timed-out stop is not an error, since the forced removal
    /// follows. A lost connection is an error, so that the stop is retried and the container keeps
    /// its grace period.
    async fn stop(&self, id: &str, timing: StopTiming) -> Result<(), RuntimeError> {
        let docker = self.engine.client().await?.docker;
        let stopped = docker.stop_container(id, None::<StopContainerOptions>);
        let stopped = self.engine.within(timing.limit + LONG_TIMEOUT, stopped);
        match tokio::time::timeout(timing.limit, stopped).await {
            Ok(Err(failure @ DockerFailure::Unreachable(_))) => Err(failure.into()),
            Ok(Err(failure)) if !failure.is_not_found() => {
                tracing::warn!(container = id, ?failure, "failed to stop container");
                Ok(())
            }
            Ok(_) => Ok(()),
            Err(_) => {
                tracing::warn!(container = id, "Docker did not stop the container in time");
                Ok(())
            }
        }
    }

    /// Deletes a container and its anonymous volumes; data lives in volumes that JACO names.
    /// Containers from earlier versions keep data in anonymous volumes, so theirs are preserved.
    async fn delete(&self, id: &str, labels: &Labels) -> Result<(), RuntimeError> {
        let docker = self.engine.client().await?.docker;
        let options = RemoveContainerOptionsBuilder::new()
            .v(labels.contains_key(VOLUMES_LABEL))
            .force(true)
            .build();
        let removed = docker.remove_container(id, Some(options));
        match ignore_not_found(self.engine.within(LONG_TIMEOUT, removed).await) {
            Err(failure) if failure.is_removal_in_progress() => Ok(()),
            outcome => Ok(outcome?),
        }
    }

    async fn inspect(&self, id: &str) -> Result<Option<ContainerInspectResponse>, DockerFailure> {
        let docker = self.engine.client().await?.docker;
        let inspection = docker.inspect_container(id, None::<InspectContainerOptions>);
        match self.engine.within(SHORT_TIMEOUT, inspection).await {
            Ok(container) => Ok(Some(container)),
            Err(failure) if failure.is_not_found() => Ok(None),
            Err(failure) => Err(failure),
        }
    }
}

fn is_running(container: &ContainerInspectResponse) -> bool {
    let state = container.state.as_ref();
    state.is_some_and(|state| state.running == Some(true))
}

fn has_addresses(container: &ContainerInspectResponse, request: &ContainerRequest) -> bool {
    let ContainerNetwork::Endpoints(endpoints) = &request.network else {
        return true;
    };
    let address = |network: &str| {
        let networks = container.network_settings.as_ref()?.networks.as_ref()?;
        networks
            .get(network)?
            .ipam_config
            .as_ref()?
            .ipv4_address
            .as_ref()?
            .parse()
            .ok()
    };

    endpoints
        .iter()
        .all(|endpoint| address(&endpoint.network) == Some(endpoint.address))
}

fn matches(request: &ContainerRequest, labels: &Labels, key: &str) -> bool {
    labels.contains_key(key) && labels.get(key) == request.labels.get(key)
}

#[cfg(test)]
mod tests;
