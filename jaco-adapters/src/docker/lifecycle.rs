//! The sequences that start and remove one container.

use std::sync::Arc;
use std::time::Duration;

use bollard::models::{ContainerInspectResponse, NetworkConnectRequest};
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, InspectContainerOptions, KillContainerOptions,
    RemoveContainerOptionsBuilder, StartContainerOptions, StopContainerOptions,
};
use jaco_core::id::ReplicaId;
use jaco_core::manifest::spec::Hook;
use jaco_core::node::labels::{
    CLUSTER_LABEL, GENERATION_LABEL, REPLICA_LABEL, SPEC_HASH_LABEL, VOLUMES_LABEL,
};
use jaco_core::node::stop_timing::StopTiming;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::{ContainerNetwork, ContainerRequest};

use super::attached::{AttachTarget, Attached};
use super::convert::{create_body, endpoint};
use super::engine::{DockerEngine, LONG, SHORT};
use super::error::{DockerFailure, gone_is_fine};
use super::files::FileStore;
use super::mounts::mounts;
use super::observe::Labels;
use super::{copies, hooks, volumes};

/// How long a hook after the start may take.
const POST_START_TIMEOUT: Duration = Duration::from_secs(300);

/// One engine and the place for its containers' files.
#[derive(Debug)]
pub(super) struct Lifecycle {
    pub(super) engine: Arc<DockerEngine>,
    pub(super) files: FileStore,
    pub(super) attached: Attached,
}

impl Lifecycle {
    /// Makes and starts a container; returns its id. One that this very request has already
    /// started is left alone.
    pub(super) async fn start(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        if let Some(running) = self.clear_the_way(request).await? {
            return Ok(running);
        }
        for volume in request.volumes.values() {
            volumes::ensure(&self.engine, volume, request.granted).await?;
        }
        let id = match self.lay_and_create(request).await {
            Err(failure) => {
                self.files.remove(request.name.as_str()).await?;
                return Err(failure);
            }
            Ok(id) => id,
        };
        copies::copy_into(&self.engine, &id, request).await?;
        self.connect(request, &id).await?;
        if request.is_attached {
            self.attached.connect(&self.engine, &request.name).await?;
        }
        let docker = self.engine.client().await?.docker;
        let started = docker.start_container(&id, None::<StartContainerOptions>);
        self.engine.within(LONG, started).await?;
        if let Some(size) = request.terminal {
            AttachTarget::Container(id.clone())
                .resize(&self.engine, size)
                .await;
        }
        self.after_start(&id, &request.spec.post_start).await?;
        Ok(id)
    }

    /// Stops a container with its own signal and grace period and removes it, with its files and
    /// the volumes that are of no use without it.
    pub(super) async fn remove(&self, id: &str) -> Result<(), RuntimeError> {
        let Some(container) = self.inspect(id).await? else {
            return Ok(());
        };
        let config = container.config.unwrap_or_default();
        let labels = config.labels.unwrap_or_default();
        if !labels.contains_key(CLUSTER_LABEL) {
            let reason = format!("container {id} is not the cluster's");
            return Err(RuntimeError::Refused(reason));
        }
        let replica = labels.get(REPLICA_LABEL).map_or("", String::as_str);
        let ending = StopTiming::of(config.stop_timeout);
        if container
            .state
            .is_some_and(|state| state.running == Some(true))
        {
            self.before_stop(id, replica, ending.grace).await;
            self.stop(id, ending).await?;
        }
        self.delete(id, &labels).await?;
        if !replica.is_empty() {
            drop(self.attached.take(&ReplicaId::new(replica)));
            self.files.remove(replica).await?;
        }
        Ok(())
    }

    /// Handles an existing container with the same name: returns it if it is the requested one and
    /// runs, removes it if it is left from an earlier attempt, and otherwise fails before any files
    /// are touched.
    async fn clear_the_way(
        &self,
        request: &ContainerRequest,
    ) -> Result<Option<String>, RuntimeError> {
        let Some(there) = self.inspect(request.name.as_str()).await? else {
            return Ok(None);
        };
        let labels = there.config.and_then(|config| config.labels);
        let labels = labels.unwrap_or_default();
        let same = |keys: &[&str]| keys.iter().all(|key| matches(request, &labels, key));
        let ours = same(&[CLUSTER_LABEL, REPLICA_LABEL]);
        let runs = there.state.is_some_and(|state| state.running == Some(true));
        let id = there.id.unwrap_or_default();
        if ours && runs && same(&[SPEC_HASH_LABEL, GENERATION_LABEL]) {
            return Ok(Some(id));
        }
        if ours && !runs {
            self.delete(&id, &labels).await?;
            return Ok(None);
        }
        Err(RuntimeError::Refused(format!(
            "the name \"{}\" is in use by container {id}",
            request.name
        )))
    }

    async fn lay_and_create(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        let client = self.engine.client().await?;
        let laid = self.files.lay(request).await?;
        let body = create_body(request, mounts(request, &laid, client.version)?)?;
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
        let outcome = match self.engine.within(LONG, create()).await {
            Err(failure) if failure.is_conflict() => {
                if let Some(running) = self.clear_the_way(request).await? {
                    return Ok(running);
                }
                self.engine.within(LONG, create()).await
            }
            outcome => outcome,
        };
        Ok(outcome?.id)
    }

    /// Attaches the endpoints after the first, in order.
    async fn connect(&self, request: &ContainerRequest, id: &str) -> Result<(), RuntimeError> {
        let ContainerNetwork::Endpoints(endpoints) = &request.network else {
            return Ok(());
        };
        let docker = self.engine.client().await?.docker;
        for further in endpoints.iter().skip(1) {
            let config = NetworkConnectRequest {
                container: id.to_owned(),
                endpoint_config: Some(endpoint(further, &request.spec)),
            };
            let connected = docker.connect_network(&further.network, config);
            self.engine.within(SHORT, connected).await?;
        }
        Ok(())
    }

    /// A container whose hook failed is killed, so that it ends as a failure and is not taken
    /// for a running one.
    async fn after_start(&self, id: &str, post_start: &[Hook]) -> Result<(), RuntimeError> {
        for hook in post_start {
            if let Err(error) = hooks::run(&self.engine, id, hook, POST_START_TIMEOUT).await {
                let docker = self.engine.client().await?.docker;
                let killed = docker.kill_container(id, None::<KillContainerOptions>);
                drop(self.engine.within(SHORT, killed).await);
                return Err(error);
            }
        }
        Ok(())
    }

    /// A hook that fails does not keep its container alive.
    async fn before_stop(&self, id: &str, replica: &str, grace: Duration) {
        for hook in self.files.pre_stop(replica).await {
            if let Err(error) = hooks::run(&self.engine, id, &hook, grace).await {
                tracing::warn!(replica, %error, "pre_stop");
            }
        }
    }

    /// A stop that the engine refuses or never ends does not keep its container: the forced
    /// removal comes next. After a broken connection the container may still have its grace, so
    /// that is an error, and the stop is asked for again.
    async fn stop(&self, id: &str, ending: StopTiming) -> Result<(), RuntimeError> {
        let docker = self.engine.client().await?.docker;
        let stopped = docker.stop_container(id, None::<StopContainerOptions>);
        let stopped = self.engine.within(ending.limit + LONG, stopped);
        match tokio::time::timeout(ending.limit, stopped).await {
            Ok(Err(failure @ DockerFailure::Unreachable(_))) => Err(failure.into()),
            Ok(Err(failure)) if !failure.is_not_found() => {
                tracing::warn!(container = id, ?failure, "stop");
                Ok(())
            }
            Ok(_) => Ok(()),
            Err(_) => {
                tracing::warn!(container = id, "the engine did not stop it in time");
                Ok(())
            }
        }
    }

    /// Data is in volumes with names of ours, which stay; what the engine named goes. Containers
    /// of earlier versions have their data in such volumes.
    async fn delete(&self, id: &str, labels: &Labels) -> Result<(), RuntimeError> {
        let docker = self.engine.client().await?.docker;
        let options = RemoveContainerOptionsBuilder::new()
            .v(labels.contains_key(VOLUMES_LABEL))
            .force(true)
            .build();
        let removed = docker.remove_container(id, Some(options));
        match gone_is_fine(self.engine.within(LONG, removed).await) {
            Err(failure) if failure.is_removal_in_progress() => Ok(()),
            outcome => Ok(outcome?),
        }
    }

    async fn inspect(&self, id: &str) -> Result<Option<ContainerInspectResponse>, DockerFailure> {
        let docker = self.engine.client().await?.docker;
        let inspection = docker.inspect_container(id, None::<InspectContainerOptions>);
        match self.engine.within(SHORT, inspection).await {
            Ok(container) => Ok(Some(container)),
            Err(failure) if failure.is_not_found() => Ok(None),
            Err(failure) => Err(failure),
        }
    }
}

fn matches(request: &ContainerRequest, labels: &Labels, key: &str) -> bool {
    labels.contains_key(key) && labels.get(key) == request.labels.get(key)
}

#[cfg(test)]
mod tests;
