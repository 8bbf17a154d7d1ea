//! A container engine that takes its time and sometimes fails. It outlives the daemon.

use std::collections::{BTreeMap, BTreeSet};

use jaco_core::cluster::deployment::Phase;
use jaco_core::cluster::{ClusterState, volumes};
use jaco_core::id::ReplicaId;
use jaco_core::manifest::spec::ServiceKind;
use jaco_core::node::containers::{ContainerAction, Desired};
use jaco_core::node::report::{self, LocalReportInputs, Work};
use jaco_core::node::unnamed_volumes::{self, UnnamedVolumes};
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::{ContainerStatus, ObservedContainer, PullProgress};
use jaco_core::time::Timestamp;

use crate::soak::Random;

/// In the name of an image that no registry has.
pub const BROKEN: &str = "broken";
/// In the name of an image that declares a volume.
pub const WITH_VOLUME: &str = "ledger";

/// Containers, images, and what is under way.
#[derive(Clone, Debug)]
pub struct Engine {
    /// By the engine's id.
    pub containers: BTreeMap<String, ObservedContainer>,
    /// How many times longer everything takes here.
    pub slowness: u64,
    images: BTreeSet<String>,
    /// The volumes of each container, by the engine's id.
    mounted: BTreeMap<String, BTreeSet<String>>,
    tasks: BTreeMap<ReplicaId, Task>,
    /// When the containers that do not run for ever end.
    ends: BTreeMap<String, u64>,
    made: u64,
}

/// One thing that takes until a step.
#[derive(Clone, Debug)]
struct Task {
    until: u64,
    job: Job,
}

#[derive(Clone, Debug)]
enum Job {
    Pull(Box<Desired>),
    Start(Box<Desired>, BTreeSet<String>),
    Remove(String),
}

/// How often things go wrong, in thousandths.
#[derive(Clone, Copy, Debug)]
pub struct Troubles {
    pub pull: usize,
    pub start: usize,
    pub exit: usize,
    /// A job ends with a failure.
    pub job: usize,
}

/// Nothing goes wrong.
pub const CALM_ENGINE: Troubles = Troubles {
    pull: 0,
    start: 0,
    exit: 0,
    job: 0,
};

/// Now and then something does.
pub const ROUGH_ENGINE: Troubles = Troubles {
    pull: 200,
    start: 60,
    exit: 2,
    job: 300,
};

/// Most jobs take less than this many steps, which is longer than what forgives failures.
const LONG_JOB: usize = 80;

/// What the daemon of a node knows and keeps when its engine works for it.
pub struct Host<'a> {
    pub state: &'a ClusterState,
    pub local: &'a mut LocalReportInputs,
    pub unnamed: &'a mut UnnamedVolumes,
}

/// The moment, and luck.
pub struct Moment<'a> {
    pub step: u64,
    pub now: Timestamp,
    pub troubles: Troubles,
    pub random: &'a mut Random,
}

impl Moment<'_> {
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
    /// How many containers it has made.
    pub fn made(&self) -> u64 {
        self.made
    }

    /// The id of the container that was made so many-th.
    pub fn id(number: u64) -> String {
        format!("c{number}")
    }

    /// Begins an action unless its replica has work already, as the daemon's driver does.
    pub fn begin(
        &mut self,
        action: ContainerAction,
        desired: &BTreeMap<ReplicaId, Desired>,
        local: &mut LocalReportInputs,
        moment: &mut Moment<'_>,
    ) {
        if local.work.contains_key(action.replica()) || self.tasks.contains_key(action.replica()) {
            return;
        }
        match action {
            ContainerAction::Remove {
                replica,
                container_id,
            } => {
                let until = moment.later(6, self.slowness);
                let job = Job::Remove(container_id);
                local.work.insert(replica.clone(), Work::Removing);
                self.tasks.insert(replica, Task { until, job });
            }
            ContainerAction::Start { replica } => {
                let wanted = &desired[&replica];
                if report::may_start(wanted, local, moment.now) {
                    let (until, job) = (
                        moment.later(10, self.slowness),
                        Job::Pull(Box::new(wanted.clone())),
                    );
                    let pulling = Work::Pulling(PullProgress::default());
                    local.work.insert(replica.clone(), pulling);
                    self.tasks.insert(replica, Task { until, job });
                }
            }
        }
    }

    /// Whether it has the image.
    pub fn has_image(&self, image: &str) -> bool {
        self.images.contains(image)
    }

    /// The volumes of a container.
    pub fn volumes_of(&self, container: &str) -> &BTreeSet<String> {
        static NONE: BTreeSet<String> = BTreeSet::new();
        self.mounted.get(container).unwrap_or(&NONE)
    }

    /// Fetches images for replicas to come, sooner or later.
    pub fn fetch_ahead(
        &mut self,
        desired: &BTreeMap<ReplicaId, Desired>,
        local: &mut LocalReportInputs,
        moment: &mut Moment<'_>,
    ) {
        for (image, (service, revision)) in report::to_fetch(desired, local, moment.now) {
            let name = service.container.image.clone();
            if moment.later(3, self.slowness) > moment.step + 1 {
                continue;
            }
            match self.pull(&name, moment) {
                Ok(()) => drop(local.fetched.insert(image, revision)),
                Err(reason) => local.pulls.failed(&image, revision, reason, moment.now),
            }
        }
    }

    fn pull(&mut self, image: &str, moment: &mut Moment<'_>) -> Result<(), &'static str> {
        if image.contains(BROKEN) {
            return Err("no such image");
        }
        if !self.images.contains(image) && moment.strikes(moment.troubles.pull) {
            return Err("no route");
        }
        self.images.insert(image.to_owned());
        Ok(())
    }

    /// Ends what is due.
    pub fn advance(&mut self, host: &mut Host<'_>, moment: &mut Moment<'_>) {
        let due = |task: &Task| task.until <= moment.step;
        let (done, rest): (Vec<_>, Vec<_>) = std::mem::take(&mut self.tasks)
            .into_iter()
            .partition(|(_, task)| due(task));
        self.tasks = rest.into_iter().collect();
        for (replica, task) in done {
            host.local.work.remove(&replica);
            match task.job {
                Job::Pull(wanted) => self.pulled(replica, wanted, host, moment),
                Job::Start(wanted, volumes) => {
                    self.started(replica, wanted, volumes, host, moment);
                }
                Job::Remove(id) => drop(self.containers.remove(&id)),
            }
        }
        self.end_some(moment);
    }

    /// Jobs end when they are done, others when they are out of luck.
    fn end_some(&mut self, moment: &mut Moment<'_>) {
        let running = |c: &&mut ObservedContainer| c.status == ContainerStatus::Running;
        for container in self.containers.values_mut().filter(running) {
            let failed = match self.ends.get(&container.id) {
                Some(end) if *end > moment.step => continue,
                Some(_) => moment.strikes(moment.troubles.job),
                None if moment.strikes(moment.troubles.exit) => true,
                None => continue,
            };
            container.status = ContainerStatus::Exited;
            container.finished_at = Some(moment.now);
            container.exit_code = i64::from(failed);
        }
    }

    fn pulled(
        &mut self,
        replica: ReplicaId,
        wanted: Box<Desired>,
        host: &mut Host<'_>,
        moment: &mut Moment<'_>,
    ) {
        let revision = wanted.replica.revision;
        let spec = wanted.deployment.revisions.get(&revision);
        let (Some(service), Some(spec)) = (wanted.service(), spec) else {
            return;
        };
        let image = service.container.image.clone();
        let pulls = &mut host.local.pulls;
        if let Err(reason) = self.pull(&image, moment) {
            pulls.failed(&image, revision, reason, moment.now);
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
        let (until, job) = (moment.later(4, self.slowness), Job::Start(wanted, mounted));
        host.local.work.insert(replica.clone(), Work::Starting);
        self.tasks.insert(replica, Task { until, job });
    }

    fn started(
        &mut self,
        replica: ReplicaId,
        wanted: Box<Desired>,
        volumes: BTreeSet<String>,
        host: &mut Host<'_>,
        moment: &mut Moment<'_>,
    ) {
        let paths = host.unnamed.paths_of(&replica);
        let here = host.state.replica(&replica);
        let Some(here) = here.ok().filter(|it| it.phase == Phase::Active) else {
            return;
        };
        if !here.observed.volumes.is_superset(&paths) {
            // The cluster has to know first that this node has data of the service.
            host.local.work.insert(replica.clone(), Work::Starting);
            let (until, job) = (moment.step + 1, Job::Start(wanted, volumes));
            self.tasks.insert(replica, Task { until, job });
            return;
        }
        let local = &mut *host.local;
        let generation = wanted.replica.generation;
        if moment.strikes(moment.troubles.start) {
            let error = RuntimeError::Refused("out of luck".to_owned());
            local.note_refusal(&wanted.replica, error);
            return;
        }
        local.refused.remove(&replica);
        self.made += 1;
        let id = Self::id(self.made);
        if wanted.service().map(|service| service.kind) == Some(ServiceKind::Job) {
            // Some take longer than a step of a rollout may.
            let factor = if moment.random.below(8) == 0 { 10 } else { 1 };
            let end = moment.later(LONG_JOB, factor);
            self.ends.insert(id.clone(), end);
        }
        let container = ObservedContainer {
            id: id.clone(),
            replica,
            spec_hash: wanted.replica.spec_hash.to_string(),
            generation,
            status: ContainerStatus::Running,
            health: None,
            started_at: Some(moment.now),
            finished_at: None,
            exit_code: 0,
            oom_killed: false,
            error: String::new(),
        };
        self.mounted.insert(id.clone(), volumes);
        self.containers.insert(id, container);
    }

    /// The engine dies, and its containers with it unless it leaves them running.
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

    /// The daemon died: the engine ends some of what it was told, and forgets the rest.
    pub fn abandoned(&mut self, random: &mut Random) {
        self.tasks.retain(|_, task| match task.job {
            Job::Pull(_) => false,
            Job::Start(..) | Job::Remove(_) => random.below(2) == 0,
        });
    }
}
