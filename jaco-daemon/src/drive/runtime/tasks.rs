//! Per-replica tasks: starting a container, prefetching its next image and removing it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jaco_core::cluster::addresses::Scope;
use jaco_core::cluster::command::Observed;
use jaco_core::cluster::deployment::{Phase, Replica};
use jaco_core::cluster::queries::images::ClusterImage;
use jaco_core::cluster::sync_pair::{StandbyData, SyncPair};
use jaco_core::cluster::volume_copies::{CopyEvent, CopyFinding};
use jaco_core::id::ReplicaId;
use jaco_core::images::Digest;
use jaco_core::manifest::host_access::{self, RESERVED_PATHS};
use jaco_core::manifest::spec::ServiceSpec;
use jaco_core::network::bridges;
use jaco_core::node::containers::gates::{is_still_wanted, is_unannounced_migration};
use jaco_core::node::containers::paused_checks::PausedChecks;
use jaco_core::node::containers::pulls::{Fetch, ImageNeed};
use jaco_core::node::containers::report::{self, LocalReportInputs, ReplicaActivity};
use jaco_core::node::containers::restarts::RestartedContainers;
use jaco_core::node::containers::{self, DesiredReplica};
use jaco_core::node::health::intervals::{ENGINE_RETRY_AFTER, LOCK_INTERVAL, REPORT_RETRY_AFTER};
use jaco_core::ports::container_runtime::{ContainerNetwork, ContainerRequest, PullProgress};
use jaco_core::ports::volume_guard::VolumeGuard;
use jaco_core::ports::{
    ContainerLogs, ContainerRuntime, Measured, Meter, RuntimeError, Sealer, SystemProbe,
};
use jaco_core::volumes::{OwnedVolume, host_disks, presence};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tracing::{Instrument, Span};

use super::last_lines;
use crate::config::Config;
use crate::member::LocalMember;
use crate::ports::{LocalHost, Tracer};
use crate::services::blobs::BlobService;
use crate::services::bridges::BridgeService;
use crate::services::durable_file::DurableFile;
use crate::services::image_copies::ImageCopies;
use crate::services::images::ImageService;
use crate::services::log_archiver::LogArchiver;
use crate::services::postgres;
use crate::services::unnamed_volumes::NodeUnnamedVolumes;
use crate::services::volume_locks::VolumeLocks;
use crate::services::volumes::VolumeService;
use crate::signals::Signals;
use crate::supervisor::{Supervisor, report_progress, without_deadline};

/// Maximum number of concurrent container starts. The engine serializes them anyway, so more would
/// only queue inside it.
const MAX_STARTS: usize = 8;

/// The state that the runtime loop shares with its tasks.
pub(crate) struct RuntimeState {
    pub(super) local: Mutex<LocalReportInputs>,
    pub(super) paused_checks: Mutex<PausedChecks>,
    /// Notified when a task finishes, the engine reports an event or a pull makes progress.
    pub(super) wake: Notify,
    slots: Semaphore,
    /// A lock per image, held during a pull. It guards the newest revision that the image was
    /// pulled for.
    pulls: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<u64>>>>,
    /// Images that are being prefetched for future replicas.
    prefetching: Mutex<BTreeSet<String>>,
}

impl Default for RuntimeState {
    fn default() -> Self {
        Self {
            local: Mutex::default(),
            paused_checks: Mutex::default(),
            wake: Notify::new(),
            slots: Semaphore::new(MAX_STARTS),
            pulls: Mutex::default(),
            prefetching: Mutex::default(),
        }
    }
}

/// The services needed to start and remove containers.
pub(crate) struct ReplicaTasks {
    pub(crate) member: LocalMember,
    pub(crate) config: Arc<Config>,
    pub(crate) shared: Arc<RuntimeState>,
    /// Losing this file only costs another restart, so restarts also work on a full disk.
    pub(crate) restarted: DurableFile<RestartedContainers>,
    pub(crate) supervisor: Arc<Supervisor>,
    pub(crate) signals: Arc<Signals>,
    pub(crate) runtime: Arc<dyn ContainerRuntime>,
    pub(crate) logs: Arc<dyn ContainerLogs>,
    pub(crate) archiver: Arc<LogArchiver>,
    pub(crate) system: Arc<dyn SystemProbe>,
    pub(crate) meter: Arc<dyn Meter>,
    pub(crate) facts: Arc<dyn LocalHost>,
    pub(crate) tracer: Arc<dyn Tracer>,
    pub(crate) images: Arc<ImageService>,
    pub(crate) copies: ImageCopies,
    pub(crate) blobs: Arc<BlobService>,
    pub(crate) bridges: Arc<BridgeService>,
    pub(crate) volumes: Arc<VolumeService>,
    pub(crate) unnamed: Arc<NodeUnnamedVolumes>,
    pub(crate) locks: Arc<VolumeLocks>,
    pub(crate) guard: Arc<dyn VolumeGuard>,
    pub(crate) sealer: Arc<dyn Sealer>,
}

impl ReplicaTasks {
    pub(super) fn line_sources(&self) -> last_lines::LineSources<'_> {
        last_lines::LineSources {
            member: &self.member,
            logs: &*self.logs,
            blobs: &self.blobs,
        }
    }

    /// Removes a container and archives its log. If it never became healthy, also reports the end
    /// of its log.
    pub(super) async fn remove(
        self: Arc<Self>,
        replica: ReplicaId,
        container_id: String,
        unhealthy: Option<Observed>,
    ) {
        if let Some(seen) = unhealthy {
            last_lines::save(self.line_sources(), seen).await;
        }

        tracing::info!(subsystem = "runtime", %replica, "removing container");
        let archive = Box::pin(self.archiver.save_last_lines(&replica, &container_id));
        let removal = self.runtime.remove_after(&container_id, archive);
        // No deadline: the service sets its own grace period, and the adapter enforces it.
        if let Err(error) = without_deadline(removal).await {
            tracing::warn!(subsystem = "runtime", %replica, %error, "failed to remove container");
            tokio::time::sleep(ENGINE_RETRY_AFTER).await;
        }

        self.shared.local.lock().work.remove(&replica);
        self.shared.wake.notify_one();
    }

    /// Stops a container that is kept, and archives its log. Removes one that does not stop.
    pub(super) async fn stop(self: Arc<Self>, replica: ReplicaId, container_id: String) {
        tracing::info!(subsystem = "runtime", %replica, "stopping container");
        let volumes = presence::mounted_by(&self.member.state(), &replica);
        match without_deadline(self.runtime.stop(&container_id)).await {
            Ok(()) => {
                self.volumes.presence.record_stop(&replica, volumes).await;
                if let Ok(stopped) = self.member.state().replica(&replica) {
                    self.archiver.save_run(stopped, &container_id).await;
                }
            }
            Err(RuntimeError::Refused(_)) => return self.remove(replica, container_id, None).await,
            Err(error) => {
                tracing::warn!(subsystem = "runtime", %replica, %error, "failed to stop container");
                tokio::time::sleep(ENGINE_RETRY_AFTER).await;
            }
        }

        self.shared.local.lock().work.remove(&replica);
        self.shared.wake.notify_one();
    }

    /// Starts a new container for a replica, or its `existing` one again, and records the result.
    pub(super) async fn start(
        self: Arc<Self>,
        desired: Arc<BTreeMap<ReplicaId, DesiredReplica>>,
        replica: ReplicaId,
        existing: Option<String>,
    ) {
        let wanted = &desired[&replica];
        let span = match wanted.trace(self.member.clock.now()) {
            Some(trace) => self.tracer.start_span(&replica, trace),
            None => Span::none(),
        };
        let started = self.try_start(&desired, &replica, existing.as_deref());
        let outcome = match started.instrument(span).await {
            Ok(()) => Ok(()),
            Err(error) => Err(self.blobs.redact(&wanted.deployment, error).await),
        };

        let mut local = self.shared.local.lock();
        local.work.remove(&replica);
        match outcome {
            Ok(()) | Err(RuntimeError::Pull(_)) => {
                local.refused.remove(&replica);
            }
            Err(error) => {
                tracing::warn!(subsystem = "runtime", %replica, %error, "failed to start \
                    container");
                local.note_refusal(&desired[&replica].replica, error);
            }
        }
        drop(local);
        self.shared.wake.notify_one();
    }

    async fn try_start(
        &self,
        desired: &BTreeMap<ReplicaId, DesiredReplica>,
        replica: &ReplicaId,
        existing: Option<&str>,
    ) -> Result<(), RuntimeError> {
        let wanted = &desired[replica];
        let Some(service) = wanted.service() else {
            return Ok(());
        };

        let show = |progress: Option<PullProgress>| {
            let work = progress.map_or(ReplicaActivity::Starting, ReplicaActivity::Pulling);
            self.shared.local.lock().work.insert(replica.clone(), work);
            self.shared.wake.notify_one();
        };
        let image = match existing {
            None => {
                self.ensure_image(service, wanted.replica.revision, &show)
                    .await?
            }
            Some(_) => self.images.find(&service.container.reference()).await?,
        };

        let member = &self.member;
        let Some(mut request) =
            containers::request(&member.cluster(), desired, replica, &self.config.workloads)
        else {
            // The container whose network it shares no longer exists. Leave it to the next pass.
            return Ok(());
        };
        request.spec.image = image.unwrap_or(request.spec.image);
        self.check_host_access(&request)?;
        postgres::add_script(&*self.runtime, &*self.sealer, wanted, &mut request).await?;

        let loaded = self.blobs.load_files(&mut request).await;
        let _trees = loaded.map_err(|reason| {
            RuntimeError::Refused(format!("cannot fetch a file of the service: {reason}"))
        })?;

        let state = member.state();
        self.unnamed
            .mount(&member.cluster(), &state, wanted, &mut request)
            .await?;

        self.volumes.binds.resolve(wanted, &mut request).await?;

        let owner = &wanted.replica.deployment;
        let named: Vec<OwnedVolume> = request
            .volumes
            .values()
            .filter(|volume| volume.is_plain())
            .map(|volume| (owner.clone(), volume.engine_name.clone()))
            .collect();
        self.await_volumes(wanted, &request, &named).await?;
        if !without_deadline(self.announce(&wanted.replica, existing.is_none())).await {
            return Ok(());
        }

        for id in &named {
            if let Some((_, pair)) = wanted.as_standby() {
                self.claim_for_standby(id, pair).await?;
            } else if let Err(refusal) =
                containers::data::check_new_volume(&member.state(), wanted, &id.1)
                && self.volumes.presence.is_absent(id).await?
            {
                return Err(refusal);
            }
        }
        containers::data::prepare(&member.state(), wanted, &mut request)?;
        self.check_disks(wanted)?;
        self.volumes.presence.record_start(&named);
        if existing.is_none() {
            let volumes = &self.volumes;
            without_deadline(
                volumes
                    .binds
                    .mount(wanted, &mut request, volumes.cleaned_up()),
            )
            .await?;
        }
        without_deadline(self.volumes.binds.require_no_links(&request)).await?;

        let _slot = without_deadline(self.shared.slots.acquire())
            .await
            .expect("the semaphore is never closed");
        let _in_use = self.bridges.reserve().await;
        let wanted = bridges::desired(&member.consensus.snapshot(), &member.name);
        for network in desired[replica].replica.addresses.keys() {
            let scope = Scope::new(&desired[replica].replica.deployment, network);
            if let Some(bridge) = wanted.values().find(|bridge| bridge.scope == scope) {
                self.bridges.ensure(bridge).await?;
            }
        }

        self.signals.isolation_ready(member.state().index).await?;
        self.signals.dns_ready(member.state().index).await;
        let placed = &desired[replica].replica;
        self.signals.addresses_released(placed).await;

        if member.consensus.fork().is_some() {
            return Ok(());
        }

        // Check again: a path may have been replaced by a symlink during the waits above.
        self.check_host_access(&request)?;
        tracing::info!(subsystem = "runtime", %replica, "starting container");
        match existing {
            Some(container) => self.restart(&desired[replica], container, &request).await?,
            None => {
                let started = self.runtime.start(&request).await;
                started.inspect_err(|_| self.volumes.presence.suspect(&named))?;
            }
        }
        self.meter.record(Measured::ContainerStarted);
        self.unnamed.note_created(replica);

        // This enters new volumes into the ledger. After a failure, the periodic check does.
        let _ = self.volumes.presence.first_lost(&named).await;
        Ok(())
    }

    /// Checks that a standby may overwrite a volume. One that it has not created is set aside.
    async fn claim_for_standby(
        &self,
        id: &OwnedVolume,
        pair: &SyncPair,
    ) -> Result<(), RuntimeError> {
        let presence = &self.volumes.presence;
        let is_new = pair
            .standby
            .as_ref()
            .is_some_and(|standby| standby.data == StandbyData::Absent);

        if is_new && !presence.is_absent(id).await? {
            let event = CopyEvent::Found {
                volume: id.1.clone(),
                finding: CopyFinding::VolumeReturned,
            };
            self.member
                .write_with_retry(self.member.copy_report(&id.0, event))
                .await;
            return Err(RuntimeError::Refused(format!(
                "this node has another volume {}",
                id.1
            )));
        }
        presence.mark_replaced(id)
    }

    /// Starts a container again. One that Docker cannot start is removed, for the next pass to
    /// replace it.
    async fn restart(
        &self,
        wanted: &DesiredReplica,
        container: &str,
        request: &ContainerRequest,
    ) -> Result<(), RuntimeError> {
        let replica = &wanted.replica;
        self.archiver.save_run(replica, container).await;

        // No deadline: the container may have to stop first.
        match without_deadline(self.runtime.restart(container, request)).await {
            Err(RuntimeError::Refused(error)) => {
                let error = RuntimeError::Refused(error);
                let error = self.blobs.redact(&wanted.deployment, error).await;
                tracing::warn!(subsystem = "runtime", container, %error, "failed to restart");
                return without_deadline(self.runtime.remove(container)).await;
            }
            outcome => outcome?,
        }

        self.restarted
            .update_best_effort(|record| record.record(container, replica.generation));
        let mut local = self.shared.local.lock();
        local.probes.remove(container);
        local.early_checks.remove(container);
        Ok(())
    }

    /// Waits until the container's volumes may be used, or the replica is no longer active.
    async fn await_volumes(
        &self,
        wanted: &DesiredReplica,
        request: &ContainerRequest,
        named: &[OwnedVolume],
    ) -> Result<(), RuntimeError> {
        let replica = &wanted.replica.id;
        let names: BTreeSet<String> = request
            .volumes
            .values()
            .map(|volume| volume.engine_name.clone())
            .collect();
        let show = |work| {
            self.shared.local.lock().work.insert(replica.clone(), work);
            self.shared.wake.notify_one();
        };

        // The clean-up would remove the helpers that check the volumes.
        if !named.is_empty() {
            without_deadline(self.volumes.cleaned_up()).await;
        }
        self.volumes.presence.distrust(named);

        let mut has_waited = false;
        loop {
            let state = self.member.state();
            let here = state.replica(replica).ok();
            let Some(here) = here.filter(|here| here.phase == Phase::Active) else {
                break;
            };

            let is_locked = |name: &&String| {
                self.locks
                    .is_locked(&state, &(here.deployment.clone(), (*name).clone()))
            };
            let locked = self.volumes.first_unfinished(&names);
            let (volume, interval) = match locked.or_else(|| names.iter().find(is_locked).cloned())
            {
                Some(volume) => (volume, LOCK_INTERVAL),
                None => match self.volumes.presence.first_lost(named).await? {
                    Some(volume) => (volume, ENGINE_RETRY_AFTER),
                    None => break,
                },
            };

            if !std::mem::replace(&mut has_waited, true) {
                show(ReplicaActivity::AwaitingVolume(volume));
            }
            without_deadline(self.member.changed_after(state.index, interval)).await;
        }

        if has_waited {
            show(ReplicaActivity::Starting);
        }
        Ok(())
    }

    /// Waits until the state records that this node holds the service's data, so that the scheduler
    /// does not start the service elsewhere without it, and that a new migration is starting.
    /// Returns false if the replica is no longer wanted.
    async fn announce(&self, placed: &Replica, is_new: bool) -> bool {
        let replica = &placed.id;
        let member = &self.member;
        let paths = self.unnamed.record().paths_of(replica);
        loop {
            let state = member.state();
            let here = state
                .replicas_and_standbys()
                .find(|known| known.id == *replica);
            let Some(here) = here.filter(|_| is_still_wanted(&state, placed)) else {
                return false;
            };
            let is_unannounced =
                is_new && is_unannounced_migration(&state.deployments[&here.deployment], here);
            if here.observed.volumes.is_superset(&paths) && !is_unannounced {
                return true;
            }

            self.shared.wake.notify_one();
            member.changed_after(state.index, REPORT_RETRY_AFTER).await;
        }
    }

    /// Prefetches the images of replicas that will replace replicas on this node.
    pub(super) fn prefetch(self: &Arc<Self>, desired: &BTreeMap<ReplicaId, DesiredReplica>) {
        let now = self.member.clock.now();
        let local = self.shared.local.lock();
        for (image, (service, revision)) in report::to_fetch(desired, &local, now) {
            if self.shared.prefetching.lock().insert(image.clone()) {
                let tasks = Arc::clone(self);
                let service = service.clone();
                self.supervisor
                    .spawn_task("image_fetch", &image.clone(), async move {
                        let fetched = tasks.ensure_image(&service, revision, &|_| {}).await;
                        match fetched {
                            Ok(_) => {
                                let mut local = tasks.shared.local.lock();
                                local.fetched.insert(image.clone(), revision);
                            }
                            Err(error) => {
                                tracing::debug!(subsystem = "runtime", image, %error, "failed to \
                                prefetch image");
                                tokio::time::sleep(ENGINE_RETRY_AFTER).await;
                            }
                        }

                        tasks.shared.prefetching.lock().remove(&image);
                        tasks.shared.wake.notify_one();
                    });
            }
        }
    }

    fn check_disks(&self, wanted: &DesiredReplica) -> Result<(), RuntimeError> {
        let state = self.member.state();

        for directory in host_disks::directories(&state, &wanted.deployment, &wanted.replica) {
            if let Some(mount_point) = self.system.mount_point(&directory.path) {
                self.volumes.presence.check_disk(&directory, &mount_point)?;
            }
        }
        Ok(())
    }

    /// Checks host access locally. Only this node can resolve its symlinks, and it does not trust
    /// another node's decision.
    fn check_host_access(&self, request: &ContainerRequest) -> Result<(), RuntimeError> {
        let config = &self.config;
        let own = [&config.data_dir, &config.state_key, &config.unix_socket];
        let own = own.map(|path| path.display().to_string());
        let engine = config.docker_host.trim_start_matches("unix://");
        let mut reserved: Vec<&str> = RESERVED_PATHS.to_vec();
        reserved.extend(own.iter().map(String::as_str).chain([engine]));

        let is_on_host = request.network == ContainerNetwork::Host;
        let asked = (&request.spec, &request.volumes);
        let granted = request.granted;
        let real = |path: &str| self.system.real_path(path);
        let allowed = config.workloads.allowed();
        let verdict =
            host_access::may_start(asked, is_on_host, granted, &allowed, &reserved, &real);

        verdict.map_err(|demands| {
            let demands: Vec<String> = demands
                .iter()
                .map(|demand| format!("{}: {}", demand.key, demand.value))
                .collect();
            RuntimeError::Denied(format!(
                "the service requires host access that was not granted: {}",
                demands.join(", ")
            ))
        })
    }

    /// Ensures that the engine has the image of a service. Calls `show` with the progress of a
    /// pull, and with `None` when the pull ends. Returns its name in the engine.
    async fn ensure_image(
        &self,
        service: &ServiceSpec,
        revision: u64,
        show: &(dyn Fn(Option<PullProgress>) + Send + Sync),
    ) -> Result<Option<String>, RuntimeError> {
        let image = &service.container.reference();
        let turn = {
            let mut images = self.shared.pulls.lock();
            Arc::clone(images.entry(image.clone()).or_default())
        };
        let mut pulled_for = without_deadline(turn.lock()).await;

        let found = self.images.find(image).await?;
        let need = ImageNeed {
            image,
            policy: service.fetch_policy(),
            revision,
            pulled_for: *pulled_for,
            is_here: found.is_some(),
        };
        let now = self.member.clock.now();
        let fetch = self.shared.local.lock().pulls.fetch(need, now);
        match fetch {
            Fetch::Nothing => return Ok(found),
            Fetch::Wait(reason) => return Err(RuntimeError::Pull(reason)),
            Fetch::Refuse => {
                let reason =
                    "image is not present on this node: use `jaco image push` or `jaco deploy`";
                self.copy(service, RuntimeError::Refused(reason.to_owned()))
                    .await?;
            }
            Fetch::Pull => self.pull(service, image, revision, show).await?,
        }

        *pulled_for = revision;
        self.images.find(image).await
    }

    /// Gets an image from another node or the store, after `failure` to get it from a registry.
    async fn copy(&self, service: &ServiceSpec, failure: RuntimeError) -> Result<(), RuntimeError> {
        let Some(image) = ClusterImage::of(service) else {
            return Err(failure);
        };

        // No deadline: each chunk has its own.
        without_deadline(self.copies.copy(&image))
            .await
            .map_err(|error| match failure {
                RuntimeError::Pull(reason) => RuntimeError::Pull(format!("{reason}; {error}")),
                RuntimeError::Refused(reason) => {
                    RuntimeError::Refused(format!("{reason}; {error}"))
                }
                other => other,
            })
    }

    async fn pull(
        &self,
        service: &ServiceSpec,
        image: &str,
        revision: u64,
        show: &(dyn Fn(Option<PullProgress>) + Send + Sync),
    ) -> Result<(), RuntimeError> {
        show(Some(PullProgress::default()));
        tracing::info!(subsystem = "runtime", image, "pulling");

        let images = &self.images;
        let progress = |progress| {
            report_progress();
            show(Some(progress));
        };
        let pulled = match service.container.digest {
            Some(Digest::Loaded(_)) => Err(RuntimeError::Pull(
                "no registry has this image, which `jaco image push` sends to the nodes".to_owned(),
            )),
            _ => {
                let platform = service.container.platform.as_deref();
                images.pull(image, platform, &progress).await
            }
        };
        let pulled = match pulled {
            Err(failure @ RuntimeError::Pull(_)) => self.copy(service, failure).await,
            outcome => outcome,
        };

        let now = self.member.clock.now();
        {
            let mut local = self.shared.local.lock();
            match &pulled {
                Ok(()) => local.pulls.succeeded(image),
                // The scheduler retries, possibly on another node.
                Err(RuntimeError::Refused(_)) => {}
                Err(error) => {
                    tracing::warn!(subsystem = "runtime", image, %error, "failed to pull image");
                    let reason = error.to_string();
                    local.pulls.failed(image, revision, &reason, now);
                }
            }
        }

        show(None);
        pulled
    }
}
