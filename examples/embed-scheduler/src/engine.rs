//! An in-memory container engine that implements the core's `ContainerRuntime` port.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use async_trait::async_trait;
use jaco_core::cluster::node::Engine;
use jaco_core::id::ClusterId;
use jaco_core::images::LocalImage;
use jaco_core::manifest::spec::Resources;
use jaco_core::node::usage::Counters;
use jaco_core::ports::container_runtime::{
    Archive, ContainerRequest, ContainerStatus, Disk, HealthStatus, ObservedContainer,
    PullProgress, RegistryLogin, RuntimeEvents,
};
use jaco_core::ports::{ContainerRuntime, RuntimeError};

/// The containers of one machine, by ID.
#[derive(Default)]
pub(crate) struct MemoryEngine {
    containers: Mutex<BTreeMap<String, ObservedContainer>>,
}

impl MemoryEngine {
    fn containers(&self) -> MutexGuard<'_, BTreeMap<String, ObservedContainer>> {
        self.containers
            .lock()
            .expect("no holder of this lock panics")
    }
}

#[async_trait]
impl ContainerRuntime for MemoryEngine {
    async fn describe(&self) -> Result<Engine, RuntimeError> {
        Ok(Engine {
            version: "paper".to_owned(),
            api_version: "1.41".to_owned(),
            arch: "amd64".to_owned(),
            capacity: Resources {
                cpu_millis: 2_000,
                memory_bytes: 4 << 30,
            },
        })
    }

    async fn observe(&self, _cluster: &ClusterId) -> Result<Vec<ObservedContainer>, RuntimeError> {
        Ok(self.containers().values().cloned().collect())
    }

    async fn has_image(&self, _image: &str) -> Result<bool, RuntimeError> {
        Ok(true)
    }

    async fn registry_digest(
        &self,
        _image: &str,
        _login: Option<&RegistryLogin>,
    ) -> Result<String, RuntimeError> {
        Err(RuntimeError::Pull(
            "the in-memory engine has no registry".to_owned(),
        ))
    }

    async fn check_login(&self, _login: &RegistryLogin) -> Result<(), RuntimeError> {
        Err(RuntimeError::Pull(
            "the in-memory engine has no registry".to_owned(),
        ))
    }

    async fn images(&self) -> Result<Vec<LocalImage>, RuntimeError> {
        Ok(Vec::new())
    }

    async fn remove_image(&self, _name: &str) -> Result<(), RuntimeError> {
        Ok(())
    }

    async fn disk(&self) -> Result<Disk, RuntimeError> {
        Ok(Disk::default())
    }

    async fn pull(
        &self,
        _image: &str,
        _platform: Option<&str>,
        _login: Option<&RegistryLogin>,
        _progress: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError> {
        Ok(())
    }

    async fn load(&self, _: Box<dyn Archive>) -> Result<(), RuntimeError> {
        Err(RuntimeError::Refused(
            "the in-memory engine already has every image".to_owned(),
        ))
    }

    async fn start(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        let label = |key: &str| request.labels.get(key).cloned().unwrap_or_default();
        let id = format!("paper-{}", request.name);
        let container = ObservedContainer {
            id: id.clone(),
            replica: request.name.clone(),
            spec_hash: label("jaco.spec_hash"),
            generation: label("jaco.generation").parse().unwrap_or_default(),
            status: ContainerStatus::Running,
            health: Some(HealthStatus::Healthy),
            started_at: None,
            finished_at: None,
            exit_code: 0,
            oom_killed: false,
            error: String::new(),
        };
        self.containers().insert(id.clone(), container);
        Ok(id)
    }

    async fn usage(&self, _container_id: &str) -> Result<Counters, RuntimeError> {
        Ok(Counters {
            cpu_micros: 0,
            memory_bytes: 0,
        })
    }

    async fn remove(&self, container_id: &str) -> Result<(), RuntimeError> {
        self.containers().remove(container_id);
        Ok(())
    }

    /// Never reports an event: containers change only through `start` and `remove`.
    async fn watch(&self, _cluster: &ClusterId) -> Result<Box<dyn RuntimeEvents>, RuntimeError> {
        Ok(Box::new(NoEvents))
    }
}

struct NoEvents;

#[async_trait]
impl RuntimeEvents for NoEvents {
    async fn changed(&mut self) -> Result<(), RuntimeError> {
        std::future::pending().await
    }
}
