//! A simulated container engine that is slow and sometimes fails. It outlives the daemon.

use std::collections::{BTreeMap, BTreeSet};

use jaco_core::cluster::deployment::Phase;
use jaco_core::cluster::{ClusterState, volumes};
use jaco_core::id::ReplicaId;
use jaco_core::manifest::spec::ServiceKind;
use jaco_core::node::containers::report::{self, LocalReportInputs, ReplicaActivity};
use jaco_core::node::containers::unnamed_volumes::{self, UnnamedVolumes};
use jaco_core::node::containers::{ContainerAction, DesiredReplica};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::{ContainerStatus, ObservedContainer, PullProgress};
use jaco_core::time::Timestamp;

use crate::soak::Random;

/// Marks the name of an image that no registry has.
pub const BROKEN: &str = "broken";
/// Marks the name of an image that declares a volume.
pub const WITH_VOLUME: &str = "ledger";

/// The containers, images and pending operations of one engine.
#[derive(Clone, Debug)]
pub struct Engine {
    /// The containers by engine ID.
    pub containers: BTreeMap<String, ObservedContainer>,
    /// The factor by which this engine is slower than others.
    pub slowness: u64,
    images: BTreeSet<String>,
    /// The volumes of each container, by the engine's id.
    mounted: BTreeMap<String, BTreeSet<String>>,
    tasks: BTreeMap<ReplicaId, Task>,
    /// The step at which each job container exits.
    ends: BTreeMap<String, u64>,
    made: u64,
}

/// An operation that completes at a later step.
#[derive(Clone, Debug)]
struct Task {
    until: u64,
    job: Job,
}

#[derive(Clone, Debug)]
enum Job {
    Pull(Box<DesiredReplica>),
    Start(Box<DesiredReplica>, BTreeSet<String>),
    Remove(String),
}

/// Failure rates, in thousandths.
#[derive(Clone, Copy, Debug)]
pub struct FailureRates {
    pub pull: usize,
    pub start: usize,
    pub exit: usize,
    /// The rate at which jobs fail.
    pub job: usize,
}

/// Failure rates of an engine that never fails.
pub const CALM_ENGINE: FailureRates = FailureRates {
    pull: 0,
    start: 0,
    exit: 0,
    job: 0,
};

/// Failure rates of an engine that fails occasionally.
pub const ROUGH_ENGINE: FailureRates = FailureRates {
    pull: 200,
    start: 60,
    exit: 2,
    job: 300,
};

/// An upper bound on the steps of most jobs. It exceeds the time after which a failure count
/// resets.
const LONG_JOB: usize = 80;

/// The daemon's state that engine operations read and update.
pub struct Host<'a> {
    pub state: &'a ClusterState,
    pub local: &'a mut LocalReportInputs,
    pub unnamed: &'a mut UnnamedVolumes,
}

/// The current step and the random generator.
pub struct StepContext<'a> {
    pub step: u64,
    pub now: Timestamp,
    pub troubles: FailureRates,
    pub random: &'a mut Random,
}

impl StepContext<'_> {
    fn strikes(&mut self, thousandths: usize) -> bool {
        self.random.below(1_000) < thousandths
    }

    fn later(&mut self, most: usize, slowness: u64) -> u64 {
        self.step + (1 + self.random.below(most) as u64) * slowness
    }
}

impl Default for Engine {
    fn default() -> Self {
        Self {
            containers: BTreeMap::new(),
            slowness: 1,
            images: BTreeSet::new(),
            mounted: BTreeMap::new(),
            tasks: BTreeMap::new(),
            ends: BTreeMap::new(),
            made: 0,
        }
    }
}

impl Engine {
    /// Returns the number of containers created so far.
    pub fn made(&self) -> u64 {
        self.made
    }

    /// Returns the ID of the container with this serial number.
    pub fn id(number: u64) -> String {
        format!("c{number}")
    }

    /// Starts an action unless its replica is already busy, as the daemon's driver does.
    pub fn begin(
        &mut self,
        action: ContainerAction,
        desired: &BTreeMap<ReplicaId, DesiredReplica>,
        local: &mut LocalReportInputs,
        context: &mut StepContext<'_>,
    ) {
        if local.work.contains_key(action.replica()) || self.tasks.contains_key(action.replica()) {
            return;
        }
        match action {
            ContainerAction::Remove {
                replica,
                container_id,
            } => {
                let until = context.later(6, self.slowness);
                let job = Job::Remove(container_id);
                local
                    .work
                    .insert(replica.clone(), ReplicaActivity::Removing);
                self.tasks.insert(replica, Task { until, job });
            }
            ContainerAction::Start { replica } => {
                let wanted = &desired[&replica];
                if report::may_start(wanted, local, context.now) {
                    let (until, job) = (
                        context.later(10, self.slowness),
                        Job::Pull(Box::new(wanted.clone())),
                    );
                    let pulling = ReplicaActivity::Pulling(PullProgress::default());
                    local.work.insert(replica.clone(), pulling);
                    self.tasks.insert(replica, Task { until, job });
                }
            }
        }
    }

    /// Returns true if the engine has the image.
    pub fn has_image(&self, image: &str) -> bool {
        self.images.contains(image)
    }

    /// Returns the volumes of a container.
    pub fn volumes_of(&self, container: &str) -> &BTreeSet<String> {
        static NONE: BTreeSet<String> = BTreeSet::new();
        self.mounted.get(container).unwrap_or(&NONE)
    }

    /// Pulls images for upcoming replicas, after a random delay.
    pub fn fetch_ahead(
        &mut self,
        desired: &BTreeMap<ReplicaId, DesiredReplica>,
        local: &mut LocalReportInputs,
        context: &mut StepContext<'_>,
    ) {
        for (image, (service, revision)) in report::to_fetch(desired, local, context.now) {
            let name = service.container.image.clone();
            if context.later(3, self.slowness) > context.step + 1 {
                continue;
            }
            match self.pull(&name, context) {
                Ok(()) => drop(local.fetched.insert(image, revision)),
                Err(reason) => local.pulls.failed(&image, revision, reason, context.now),
            }
        }
    }

    fn pull(&mut self, image: &str, context: &mut StepContext<'_>) -> Result<(), &'static str> {
        if image.contains(BROKEN) {
            return Err("no such image");
        }
        if !self.images.contains(image) && context.strikes(context.troubles.pull) {
            return Err("no route");
        }
        self.images.insert(image.to_owned());
        Ok(())
    }

    /// Completes the operations that are due.
    pub fn advance(&mut self, host: &mut Host<'_>, context: &mut StepContext<'_>) {
        let due = |task: &Task| task.until <= context.step;
        let (done, rest): (Vec<_>, Vec<_>) = std::mem::take(&mut self.tasks)
            .into_iter()
            .partition(|(_, task)| due(task));
        self.tasks = rest.into_iter().collect();
        for (replica, task) in done {
            host.local.work.remove(&replica);
            match task.job {
                Job::Pull(wanted) => self.pulled(replica, wanted, host, context),
                Job::Start(wanted, volumes) => {
                    self.started(replica, wanted, volumes, host, context);
                }
                Job::Remove(id) => drop(self.containers.remove(&id)),
            }
        }
        self.end_some(context);
    }

    /// Exits finished jobs, and crashes other containers at random.
    fn end_some(&mut self, context: &mut StepContext<'_>) {
        let running = |c: &&mut ObservedContainer| c.status == ContainerStatus::Running;
        for container in self.containers.values_mut().filter(running) {
            let failed = match self.ends.get(&container.id) {
                Some(end) if *end > context.step => continue,
                Some(_) => context.strikes(context.troubles.job),
                None if context.strikes(context.troubles.exit) => true,
                None => continue,
            };
            container.status = ContainerStatus::Exited;
            container.finished_at = Some(context.now);
            container.exit_code = i64::from(failed);
        }
    }

    fn pulled(
        &mut self,
        replica: ReplicaId,
        wanted: Box<DesiredReplica>,
        host: &mut Host<'_>,
        context: &mut StepContext<'_>,
    ) {
        let revision = wanted.replica.revision;
        let spec = wanted.deployment.revisions.get(&revision);
        let (Some(service), Some(spec)) = (wanted.service(), spec) else {
            return;
        };
        let image = service.container.image.clone();
        let pulls = &mut host.local.pulls;
        if let Err(reason) = self.pull(&image, context) {
            pulls.failed(&image, revision, reason, context.now);
            return;
        }
        pulls.succeeded(&image);
        let of_image = if image.contains(WITH_VOLUME) {
            vec!["/var/lib/data".to_owned()]
        } else {
            Vec::new()
        };
        let paths = unnamed_volumes::paths(service, &of_image);
        host.unnamed.assign(host.state, &wanted.replica, &paths);
        let unnamed = host.unnamed.all().iter();
        let unnamed = unnamed.filter(|it| it.replica == replica);
        let unnamed = unnamed.map(|it| it.engine_name.clone());
        let named = volumes::of_service(&spec.spec, service).map(str::to_owned);
        let mounted = named.chain(unnamed).collect();
        let (until, job) = (context.later(4, self.slowness), Job::Start(wanted, mounted));
        host.local
            .work
            .insert(replica.clone(), ReplicaActivity::Starting);
        self.tasks.insert(replica, Task { until, job });
    }

    fn started(
        &mut self,
        replica: ReplicaId,
        wanted: Box<DesiredReplica>,
        volumes: BTreeSet<String>,
        host: &mut Host<'_>,
        context: &mut StepContext<'_>,
    ) {
        let paths = host.unnamed.paths_of(&replica);
        let here = host.state.replica(&replica);
        let Some(here) = here.ok().filter(|it| it.phase == Phase::Active) else {
            return;
        };
        if !here.observed.volumes.is_superset(&paths) {
            // The cluster must first record that this node has data of the service.
            host.local
                .work
                .insert(replica.clone(), ReplicaActivity::Starting);
            let (until, job) = (context.step + 1, Job::Start(wanted, volumes));
            self.tasks.insert(replica, Task { until, job });
            return;
        }
        let local = &mut *host.local;
        let generation = wanted.replica.generation;
        if context.strikes(context.troubles.start) {
            let error = RuntimeError::Refused("injected failure".to_owned());
            local.note_refusal(&wanted.replica, error);
            return;
        }
        local.refused.remove(&replica);
        self.made += 1;
        let id = Self::id(self.made);
        if wanted.service().map(|service| service.kind) == Some(ServiceKind::Job) {
            // Some jobs exceed the timeout of a rollout step.
            let factor = if context.random.below(8) == 0 { 10 } else { 1 };
            let end = context.later(LONG_JOB, factor);
            self.ends.insert(id.clone(), end);
        }
        let container = ObservedContainer {
            id: id.clone(),
            replica,
            spec_hash: wanted.replica.spec_hash.to_string(),
            generation,
            status: ContainerStatus::Running,
            health: None,
            started_at: Some(context.now),
            finished_at: None,
            exit_code: 0,
            oom_killed: false,
            error: String::new(),
        };
        self.mounted.insert(id.clone(), volumes);
        self.containers.insert(id, container);
    }

    /// Crashes the engine, and its containers unless live restore keeps them running.
    pub fn stop(&mut self, now: Timestamp, random: &mut Random) {
        self.tasks.clear();
        if random.below(2) == 0 {
            return;
        }
        let running = |c: &&mut ObservedContainer| c.status == ContainerStatus::Running;
        for container in self.containers.values_mut().filter(running) {
            container.status = ContainerStatus::Exited;
            container.finished_at = Some(now);
            container.exit_code = 137;
        }
    }

    /// Handles a daemon crash: some pending operations complete, and the rest are dropped.
    pub fn abandoned(&mut self, random: &mut Random) {
        self.tasks.retain(|_, task| match task.job {
            Job::Pull(_) => false,
            Job::Start(..) | Job::Remove(_) => random.below(2) == 0,
        });
    }
}
