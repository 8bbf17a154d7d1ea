//! A container engine in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use futures::StreamExt;
use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use jaco_core::cluster::node::Engine;
use jaco_core::hash::sha256_hex;
use jaco_core::id::{ClusterId, ReplicaId};
use jaco_core::images::LocalImage;
use jaco_core::images::layers::LayeredImage;
use jaco_core::manifest::labels::CLUSTER_LABEL;
use jaco_core::manifest::spec::{Healthcheck, Resources};
use jaco_core::node::health::usage::Counters;
use jaco_core::ports::container_runtime::{
    Archive, ContainerNetwork, ContainerRequest, ContainerStatus, Disk, ExportedImage,
    HealthStatus, ImageDefaults, LastRead, ObservedContainer, PullProgress, RegistryLogin,
    RuntimeEvents,
};
use jaco_core::ports::{Clock, ContainerRuntime, RuntimeError};
use jaco_core::time::Timestamp;
use parking_lot::{Mutex, MutexGuard};

use super::images::{Behaviour, Images};
use super::volumes::FakeVolumes;

/// The small, constant usage that every container reports.
const IDLE: Counters = Counters {
    cpu_micros: 1_000,
    memory_bytes: 1 << 20,
};

/// The engine of one node. The test triggers all container events and supplies the clock.
pub struct FakeRuntime {
    pub volumes: Arc<FakeVolumes>,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    unreachable: bool,
    capacity: Resources,
    images: Images,
    containers: BTreeMap<String, Container>,
    watchers: Vec<(ClusterId, UnboundedSender<()>)>,
    made: u64,
}

struct Container {
    request: Arc<ContainerRequest>,
    status: ContainerStatus,
    health: Option<HealthStatus>,
    started_at: Option<Timestamp>,
    finished_at: Option<Timestamp>,
    exit_code: i64,
    oom_killed: bool,
    error: String,
}

impl FakeRuntime {
    /// Creates an empty engine on a host with 4 cores and 8 GiB.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let state = State {
            capacity: Resources {
                cpu_millis: 4000,
                memory_bytes: 8 << 30,
            },
            ..State::default()
        };
        Self {
            volumes: Arc::new(FakeVolumes::new(Arc::clone(&clock))),
            clock,
            state: Mutex::new(state),
        }
    }

    /// Puts an image into the registry.
    pub fn publish(&self, image: &str, behaviour: Behaviour) {
        self.state.lock().images.publish(image, behaviour);
    }

    /// Puts an image into the engine.
    pub fn load(&self, image: &str, behaviour: Behaviour) {
        self.state.lock().images.load(image, behaviour);
    }

    /// Returns true if the engine has an image, even during an outage.
    #[cfg(feature = "simulation")]
    pub(crate) fn holds(&self, image: &str) -> bool {
        self.state.lock().images.has(image)
    }

    /// Fails pulls of an image with `reason` until it is published again.
    pub fn fail_pulls(&self, image: &str, reason: &str) {
        self.state.lock().images.fail_pulls(image, reason);
    }

    /// Simulates an engine outage, which breaks subscriptions, or ends it with all containers
    /// intact.
    pub fn set_reachable(&self, reachable: bool) {
        let mut state = self.state.lock();
        state.unreachable = !reachable;
        if !reachable {
            state.watchers.clear();
        }
    }

    /// Exits the replica's running container with a status.
    pub fn exit(&self, replica: &str, status: i64) {
        let now = self.clock.now();
        self.change(replica, |container| container.end(status, now));
    }

    /// Kills the replica's container as the kernel's OOM killer would.
    pub fn run_out_of_memory(&self, replica: &str) {
        let now = self.clock.now();
        self.change(replica, |container| {
            container.end(137, now);
            container.oom_killed = true;
        });
    }

    /// Sets the result of the container's health check.
    pub fn set_health(&self, replica: &str, health: HealthStatus) {
        self.change(replica, |container| container.health = Some(health));
    }

    /// Removes the container without going through JACO.
    pub fn vanish(&self, replica: &str) {
        let mut state = self.state.lock();
        if let Some(id) = state.id_of(replica) {
            state.drop_container(&id);
        }
    }

    /// Returns all pull attempts in order, including failed ones.
    pub fn pulls(&self) -> Vec<String> {
        self.state.lock().images.pulls.clone()
    }

    /// Returns the names of all images that were loaded from an archive.
    pub fn loads(&self) -> Vec<String> {
        self.state.lock().images.loads.clone()
    }

    /// Creates a container without starting it, unless it already runs. Returns its ID.
    pub fn create(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        let origin = format!(
            "{} {} {}",
            request.name,
            self.next_number(),
            self.clock.now()
        );
        let id = sha256_hex(origin.as_bytes());
        let mut state = self.engine()?;
        if let Some(running) = state.remove_stale_container(request)? {
            return Ok(running);
        }

        for volume in request.volumes.values() {
            self.volumes.ensure(volume, request.granted)?;
        }
        state.images.behaviour(&request.spec.image)?;
        state.check_network(&request.network)?;

        state
            .containers
            .insert(id.clone(), Container::created(request));
        Ok(id)
    }

    /// Starts a container that was created. Returns false if it had been started before.
    pub fn launch(&self, id: &str) -> Result<bool, RuntimeError> {
        let state = &mut *self.engine()?;
        let missing = || RuntimeError::Refused(format!("No such container: {id}"));
        let container = state.containers.get_mut(id).ok_or_else(missing)?;
        if container.status != ContainerStatus::Created {
            return Ok(false);
        }

        let behaviour = state.images.behaviour(&container.request.spec.image)?;
        let outcome = container.start(&behaviour, self.clock.now());
        state.wake(id);
        outcome.map(|()| true)
    }

    /// Returns the status of a container, even during an outage.
    pub fn status(&self, id: &str) -> Option<ContainerStatus> {
        Some(self.state.lock().containers.get(id)?.status)
    }

    /// Returns the containers that are running or paused, by ID, even during an outage.
    pub fn processes(&self) -> BTreeMap<String, Arc<ContainerRequest>> {
        let state = self.state.lock();
        state
            .containers
            .iter()
            .filter(|(_, container)| has_process(container.status))
            .map(|(id, container)| (id.clone(), Arc::clone(&container.request)))
            .collect()
    }

    /// Pauses or resumes a replica's container, if it has a process.
    pub fn set_paused(&self, replica: &str, is_paused: bool) {
        let id = self.state.lock().id_of(replica);
        if id.and_then(|id| self.status(&id)).is_some_and(has_process) {
            let status = if is_paused {
                ContainerStatus::Paused
            } else {
                ContainerStatus::Running
            };
            self.change(replica, |container| container.status = status);
        }
    }

    pub(super) fn reachable_volumes(&self) -> Result<&Arc<FakeVolumes>, RuntimeError> {
        self.engine().map(|_| &self.volumes)
    }

    /// Returns the statuses of the containers that mount a volume.
    pub(super) fn statuses_on(&self, name: &str) -> Result<Vec<ContainerStatus>, RuntimeError> {
        let state = self.engine()?;
        let users = state.containers.values().filter(|container| {
            container
                .request
                .volumes
                .values()
                .any(|volume| volume.engine_name == name)
        });
        Ok(users.map(|container| container.status).collect())
    }

    pub(super) fn next_number(&self) -> u64 {
        let mut state = self.state.lock();
        state.made += 1;
        state.made
    }

    fn change(&self, replica: &str, change: impl FnOnce(&mut Container)) {
        let mut state = self.state.lock();
        let Some(id) = state.id_of(replica) else {
            panic!("the fake engine has no container {replica}");
        };
        if let Some(container) = state.containers.get_mut(&id) {
            change(container);
        }
        state.wake(&id);
    }

    fn engine(&self) -> Result<MutexGuard<'_, State>, RuntimeError> {
        let state = self.state.lock();
        if state.unreachable {
            return Err(RuntimeError::Unreachable("connection refused".to_owned()));
        }
        Ok(state)
    }
}

#[async_trait]
impl ContainerRuntime for FakeRuntime {
    async fn describe(&self) -> Result<Engine, RuntimeError> {
        let state = self.engine()?;
        Ok(Engine {
            version: "20.10.24".to_owned(),
            api_version: "1.41".to_owned(),
            arch: "amd64".to_owned(),
            capacity: state.capacity,
        })
    }

    async fn observe(&self, cluster: &ClusterId) -> Result<Vec<ObservedContainer>, RuntimeError> {
        let state = self.engine()?;
        let mut seen: Vec<_> = state
            .containers
            .iter()
            .filter(|(_, container)| container.label(CLUSTER_LABEL) == cluster.as_str())
            .map(|(id, container)| container.observed(id))
            .collect();
        seen.sort_by(|a, b| a.replica.cmp(&b.replica));
        Ok(seen)
    }

    async fn has_image(&self, image: &str) -> Result<bool, RuntimeError> {
        Ok(self.engine()?.images.has(image))
    }

    async fn registry_digest(
        &self,
        image: &str,
        _login: Option<&RegistryLogin>,
    ) -> Result<String, RuntimeError> {
        self.engine()?.images.digest(image)
    }

    async fn check_login(&self, _login: &RegistryLogin) -> Result<(), RuntimeError> {
        self.engine().map(drop)
    }

    async fn images(&self) -> Result<Vec<LocalImage>, RuntimeError> {
        let state = self.engine()?;
        Ok(state.images.list(&state.users()))
    }

    async fn remove_image(&self, name: &str) -> Result<(), RuntimeError> {
        let mut state = self.engine()?;
        let users = state.users();
        state.images.remove(name, &users)
    }

    async fn disk(&self) -> Result<Disk, RuntimeError> {
        drop(self.engine()?);
        Ok(Disk {
            used: 1 << 30,
            size: 8 << 30,
        })
    }

    async fn pull(
        &self,
        image: &str,
        _platform: Option<&str>,
        _login: Option<&RegistryLogin>,
        progress: &(dyn Fn(PullProgress) + Send + Sync),
    ) -> Result<(), RuntimeError> {
        self.engine()?.images.pull(image)?;
        for layers_done in 0..=1 {
            progress(PullProgress {
                layers_done,
                layers: 1,
                bytes_done: u64::from(layers_done) * 1024,
                bytes: 1024,
            });
        }
        Ok(())
    }

    async fn load(&self, mut archive: Box<dyn Archive>) -> Result<(), RuntimeError> {
        let mut bytes = Vec::new();
        while let Some(chunk) = archive.next().await {
            bytes.extend(chunk.map_err(RuntimeError::Refused)?);
        }
        self.engine()?.images.load_archive(&bytes)
    }

    async fn image_layers(&self, prefix: &str) -> Result<Option<Vec<LayeredImage>>, RuntimeError> {
        Ok(Some(self.engine()?.images.layers.list(prefix)))
    }

    async fn export_image(
        &self,
        name: &str,
        skipped: usize,
    ) -> Result<ExportedImage, RuntimeError> {
        self.engine()?.images.export(name, skipped)
    }

    async fn start(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        let id = self.create(request)?;
        self.launch(&id)?;
        Ok(id)
    }

    async fn network_owner(&self, container_id: &str) -> Result<Option<String>, RuntimeError> {
        let state = self.engine()?;
        let container = state.containers.get(container_id);

        Ok(
            match container.map(|container| &container.request.network) {
                Some(ContainerNetwork::SharedWith(owner)) => Some(owner.clone()),
                _ => None,
            },
        )
    }

    async fn usage(&self, container_id: &str) -> Result<Counters, RuntimeError> {
        let state = self.engine()?;
        let running = |one: &&Container| one.status == ContainerStatus::Running;
        let container = state.containers.get(container_id).filter(running);
        let gone = || RuntimeError::Refused(format!("container {container_id} is not running"));
        container.map(|_| IDLE).ok_or_else(gone)
    }

    async fn remove(&self, container_id: &str) -> Result<(), RuntimeError> {
        self.engine()?.drop_container(container_id);
        Ok(())
    }

    async fn watch(&self, cluster: &ClusterId) -> Result<Box<dyn RuntimeEvents>, RuntimeError> {
        let (sender, wakes) = mpsc::unbounded();
        self.engine()?.watchers.push((cluster.clone(), sender));
        Ok(Box::new(FakeEvents(wakes)))
    }

    async fn image_defaults(&self, image: &str) -> Result<ImageDefaults, RuntimeError> {
        let _ = image;
        Ok(ImageDefaults::default())
    }

    async fn remove_after(
        &self,
        container_id: &str,
        last_read: LastRead<'_>,
    ) -> Result<(), RuntimeError> {
        last_read.await;
        self.remove(container_id).await
    }
}

struct FakeEvents(UnboundedReceiver<()>);

#[async_trait]
impl RuntimeEvents for FakeEvents {
    async fn changed(&mut self) -> Result<(), RuntimeError> {
        let broken = || RuntimeError::Unreachable("the event stream ended".to_owned());
        self.0.next().await.ok_or_else(broken)
    }
}

impl State {
    fn id_of(&self, replica: &str) -> Option<String> {
        let named = |container: &Container| container.request.name.as_str() == replica;
        let mut all = self.containers.iter();
        all.find(|(_, container)| named(container))
            .map(|(id, _)| id.clone())
    }

    fn remove_stale_container(
        &mut self,
        request: &ContainerRequest,
    ) -> Result<Option<String>, RuntimeError> {
        let Some(id) = self.id_of(request.name.as_str()) else {
            return Ok(None);
        };
        let there = &self.containers[&id];
        let same = |key: &str| request.labels.get(key) == there.request.labels.get(key);
        let ours = same(CLUSTER_LABEL) && same("jaco.replica_id");
        match (ours, there.status) {
            (true, ContainerStatus::Running | ContainerStatus::Paused)
                if same("jaco.spec_hash") && same("jaco.generation") =>
            {
                Ok(Some(id))
            }
            (true, status) if !has_process(status) => {
                self.drop_container(&id);
                Ok(None)
            }
            _ => Err(RuntimeError::Refused(format!(
                "the container name {} is already in use",
                request.name
            ))),
        }
    }

    /// Returns pairs of an image name and the name of a container that uses it.
    fn users(&self) -> Vec<(String, String)> {
        let containers = self.containers.values();
        let requests = containers.map(|container| &container.request);
        let users = requests.map(|request| (request.spec.image.clone(), request.name.to_string()));
        users.collect()
    }

    fn check_network(&self, network: &ContainerNetwork) -> Result<(), RuntimeError> {
        let ContainerNetwork::SharedWith(other) = network else {
            return Ok(());
        };
        let id = self.id_of(other).unwrap_or_else(|| other.clone());
        let there = self.containers.get(&id);
        if there.is_some_and(|container| container.status == ContainerStatus::Running) {
            return Ok(());
        }
        Err(RuntimeError::Refused(format!("No such container: {other}")))
    }

    fn drop_container(&mut self, id: &str) {
        self.wake(id);
        self.containers.remove(id);
    }

    fn wake(&mut self, id: &str) {
        let Some(container) = self.containers.get(id) else {
            return;
        };
        let cluster = container.label(CLUSTER_LABEL);
        self.watchers.retain(|(watched, sender)| {
            watched.as_str() != cluster || sender.unbounded_send(()).is_ok()
        });
    }
}

pub(super) fn has_process(status: ContainerStatus) -> bool {
    matches!(status, ContainerStatus::Running | ContainerStatus::Paused)
}

impl Container {
    fn created(request: &ContainerRequest) -> Self {
        Self {
            request: Arc::new(request.clone()),
            status: ContainerStatus::Created,
            health: None,
            started_at: None,
            finished_at: None,
            exit_code: 0,
            oom_killed: false,
            error: String::new(),
        }
    }

    fn start(&mut self, behaviour: &Behaviour, now: Timestamp) -> Result<(), RuntimeError> {
        if let Behaviour::CannotStart(reason) = behaviour {
            self.exit_code = 127;
            self.error.clone_from(reason);
            return Err(RuntimeError::Refused(reason.clone()));
        }

        let is_checked = matches!(
            self.request.spec.healthcheck,
            Some(Healthcheck::Test { .. })
        );
        self.health = is_checked.then_some(HealthStatus::Starting);
        self.status = ContainerStatus::Running;
        self.started_at = Some(now);

        if let Behaviour::Ends(status) = behaviour {
            self.end(*status, now);
        }
        Ok(())
    }

    fn end(&mut self, status: i64, now: Timestamp) {
        if has_process(self.status) {
            self.status = ContainerStatus::Exited;
            self.finished_at = Some(now);
            self.exit_code = status;
        }
    }

    fn label(&self, key: &str) -> &str {
        self.request.labels.get(key).map_or("", String::as_str)
    }

    fn observed(&self, id: &str) -> ObservedContainer {
        ObservedContainer {
            id: id.to_owned(),
            replica: ReplicaId::from(self.label("jaco.replica_id")),
            spec_hash: self.label("jaco.spec_hash").to_owned(),
            generation: self.label("jaco.generation").parse().unwrap_or_default(),
            status: self.status,
            health: self.health,
            started_at: self.started_at,
            finished_at: self.finished_at,
            exit_code: self.exit_code,
            oom_killed: self.oom_killed,
            error: self.error.clone(),
        }
    }
}
