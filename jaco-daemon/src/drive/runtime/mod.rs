//! Runtime driver: starts and removes this node's containers to match the state, and reports their
//! status.

mod alone;
mod early_checks;
mod last_lines;
mod paused_checks;
mod probes;
mod tasks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::cluster::command::Observed;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::id::{ClusterId, ReplicaId};
use jaco_core::node::containers::readiness::OPEN_PORT_PROBE_INTERVAL;
use jaco_core::node::containers::report::{self, ReplicaActivity};
use jaco_core::node::containers::{self, ContainerAction, DesiredReplica, kept, restarts};
use jaco_core::node::health::intervals::{
    CONTAINERS_INTERVAL, ENGINE_RETRY_AFTER, RESYNC_INTERVAL,
};
use jaco_core::node::health::supervision::TASK_DEADLINE;
use jaco_core::ports::container_runtime::{ObservedContainer, RuntimeEvents};
use jaco_core::ports::{ContainerRuntime, RuntimeError};
use jaco_core::time::Timestamp;
use jaco_core::volumes::standby::explain_expiry;
use tokio::time::Instant;

use crate::member::LocalMember;
use crate::supervisor::{LoopSpec, Reads, Reconciler, Wake, without_deadline};

pub(super) use alone::AloneLoop;
pub(super) use tasks::{ReplicaTasks, RuntimeState};

pub(super) struct RuntimeLoop {
    pub(super) tasks: Arc<ReplicaTasks>,
    /// The term of the last leader that received a full report.
    pub(super) reported_term: u64,
    pub(super) booted_at: Timestamp,
    pub(super) open_ports_probed_at: Instant,
}

#[async_trait]
impl Reconciler for RuntimeLoop {
    const SPEC: LoopSpec = LoopSpec {
        reads: Reads::CurrentState,
        min_interval: CONTAINERS_INTERVAL,
        retry_after: ENGINE_RETRY_AFTER,
        // A pass may inspect every container.
        deadline: TASK_DEADLINE,
        ..LoopSpec::new("runtime", "runtime")
    };
    type Error = RuntimeError;

    async fn woken(&mut self) {
        self.tasks.shared.wake.notified().await;
    }

    async fn reconcile(&mut self, _: &Arc<ClusterState>) -> Result<Duration, RuntimeError> {
        let tasks = &self.tasks;
        let member = &tasks.member;
        let shared = &*tasks.shared;
        if member.consensus.fork().is_some() {
            return Ok(RESYNC_INTERVAL);
        }
        let cluster = tasks.unnamed.recover(member).await?;

        // Read the state again, because the first recovery can take a long time.
        let state = &member.state();
        shared.local.lock().pulls.set_credentials(&state.registries);
        let desired = Arc::new(containers::desired(state, &member.name));

        // Record busy replicas first: a task that finishes during the listing makes its result
        // stale.
        let mut busy: BTreeSet<ReplicaId> = shared.local.lock().work.keys().cloned().collect();
        let paused = tasks.volumes.paused();
        let restarted = tasks.restarted.read(Clone::clone);
        let mut observed = tasks.runtime.observe(&cluster).await?;
        restarted.correct(&mut observed);
        tasks
            .restarted
            .update_best_effort(|record| record.retain(&observed));
        let existing = observed.iter().map(|container| container.replica.clone());
        let existing: BTreeSet<ReplicaId> = existing.collect();
        observed.retain(|container| !kept::is_at_rest(state, &member.name, container));

        let is_recheck = self.open_ports_probed_at.elapsed() >= OPEN_PORT_PROBE_INTERVAL;
        if is_recheck {
            self.open_ports_probed_at = Instant::now();
        }

        paused_checks::dispatch(tasks, &desired, &mut observed);
        probes::run(tasks, state, &desired, &observed, is_recheck).await;
        let detached = detached_sidecars(tasks, &desired, &observed).await;
        dispatch(tasks, state, &desired, &observed, &busy, &detached);
        stop_overdue_runs(tasks, &desired, &observed);
        busy.extend(shared.local.lock().work.keys().cloned());
        sweep_binds(tasks, existing);
        early_checks::dispatch(tasks, &desired, &observed);
        tasks.prefetch(&desired);

        if let Some(index) =
            containers::cleanup_report_index(state, &member.name, &desired, &observed)
        {
            let node = member.name.clone();
            member.write(Command::Swept { node, index }).await;
        }

        let mut changes = {
            let mut local = shared.local.lock();
            local.containers = by_replica(observed);
            local.unnamed = tasks.unnamed.record().by_replica();
            local.paused = paused;
            // A container may have been paused when it was listed and resumed since, so combine
            // both sets.
            local.paused.extend(tasks.volumes.paused());
            local
                .refused
                .retain(|replica, _| desired.contains_key(replica));

            // The listing may lack a container that has just started. Its task has woken this loop.
            busy.retain(|replica| !local.work.contains_key(replica));
            report::changes_since_boot(&desired, &local, self.booted_at, member.clock.now())
        };
        changes.retain(|change| !busy.contains(&change.replica));
        explain_kills(tasks, &desired, &mut changes);
        last_lines::add(tasks.line_sources(), &desired, &mut changes).await;

        // A new leader also gets the observations that have not changed.
        if state.led_term != self.reported_term {
            self.reported_term = state.led_term;
            let is_new =
                |seen: &Observed| changes.iter().all(|other| other.replica != seen.replica);
            let repeated = report::repeated(&desired).into_iter().filter(is_new);
            changes.extend(repeated.collect::<Vec<_>>());
        }

        if !changes.is_empty() {
            let node = member.name.clone();
            member
                .write(Command::Observe {
                    node,
                    observations: changes,
                })
                .await;
        }

        Ok(report::next_check(
            &desired,
            &shared.local.lock(),
            member.clock.now(),
        ))
    }
}

/// Names the lease in the observations of containers that the guard has killed.
fn explain_kills(
    tasks: &ReplicaTasks,
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    changes: &mut Vec<Observed>,
) {
    changes.retain_mut(|change| {
        let observation = &mut change.observation;
        let id = observation.container_id.as_deref();
        if !change.is_crash || !id.is_some_and(|id| tasks.guard.has_killed(id)) {
            return true;
        }

        explain_expiry(observation);
        *observation != desired[&change.replica].replica.observed
    });
}

fn by_replica(observed: Vec<ObservedContainer>) -> BTreeMap<ReplicaId, ObservedContainer> {
    observed
        .into_iter()
        .map(|container| (container.replica.clone(), container))
        .collect()
}

/// Returns the sidecars that run in the network of a container other than their peer. After a
/// failed inspection, the next pass checks again.
async fn detached_sidecars(
    tasks: &ReplicaTasks,
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    observed: &[ObservedContainer],
) -> BTreeSet<ReplicaId> {
    let mut detached = BTreeSet::new();

    for container in observed {
        if let Some(wanted) = desired.get(&container.replica)
            && let Some(peer) = containers::running_network_peer(wanted, container, observed)
            && let Ok(Some(owner)) = tasks.runtime.network_owner(&container.id).await
            && owner != peer.id
            && owner != peer.replica.as_str()
        {
            detached.insert(container.replica.clone());
        }
    }
    detached
}

/// Spawns a task for each action, unless its replica has a task or had one when the containers were
/// listed.
fn dispatch(
    tasks: &Arc<ReplicaTasks>,
    state: &ClusterState,
    desired: &Arc<BTreeMap<ReplicaId, DesiredReplica>>,
    observed: &[ObservedContainer],
    busy: &BTreeSet<ReplicaId>,
    detached: &BTreeSet<ReplicaId>,
) {
    let now = tasks.member.clock.now();

    let removals = observed
        .iter()
        .filter(|container| detached.contains(&container.replica))
        .map(|container| ContainerAction::Remove {
            replica: container.replica.clone(),
            container_id: container.id.clone(),
        });

    for action in removals.chain(containers::diff(desired, observed)) {
        let replica = action.replica().clone();
        let mut local = tasks.shared.local.lock();
        if busy.contains(&replica) || local.work.contains_key(&replica) {
            continue;
        }

        let existing = match action {
            ContainerAction::Remove { container_id, .. } => observed
                .iter()
                .find(|container| container.id == container_id),
            ContainerAction::Start { .. } => None,
        };
        let startable = desired
            .get(&replica)
            .filter(|wanted| report::may_start(wanted, &local, now));
        let is_reusable = |container: &ObservedContainer| {
            tasks.runtime.can_restart()
                && !detached.contains(&replica)
                && startable.is_some_and(|wanted| restarts::is_reusable(wanted, container))
        };

        if let Some(container) = existing.filter(|container| !is_reusable(container)) {
            local
                .work
                .insert(replica.clone(), ReplicaActivity::Removing);
            if kept::is_kept(state, &tasks.member.name, container) {
                let task = Arc::clone(tasks).stop(replica.clone(), container.id.clone());
                tasks
                    .supervisor
                    .spawn_task("container_removal", replica.as_str(), task);
                continue;
            }

            let unhealthy = desired.get(&replica).and_then(report::never_healthy);
            let task = Arc::clone(tasks).remove(replica.clone(), container.id.clone(), unhealthy);
            tasks
                .supervisor
                .spawn_task("container_removal", replica.as_str(), task);
        } else if startable.is_some_and(restarts::is_ready) {
            local
                .work
                .insert(replica.clone(), ReplicaActivity::Starting);
            let existing = existing.map(|container| container.id.clone());
            let task = Arc::clone(tasks).start(Arc::clone(desired), replica.clone(), existing);
            tasks
                .supervisor
                .spawn_task("container_start", replica.as_str(), task);
        }
    }
}

fn stop_overdue_runs(
    tasks: &Arc<ReplicaTasks>,
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    observed: &[ObservedContainer],
) {
    let now = tasks.member.clock.now();

    for container in observed {
        let replica = &container.replica;
        let deadline = desired
            .get(replica)
            .and_then(|wanted| containers::run_timeouts::deadline(wanted, container));

        let mut local = tasks.shared.local.lock();
        if deadline.is_some_and(|at| at <= now) && !local.work.contains_key(replica) {
            local
                .work
                .insert(replica.clone(), ReplicaActivity::Removing);

            let task = Arc::clone(tasks).stop(replica.clone(), container.id.clone());
            tasks
                .supervisor
                .spawn_task("container_removal", replica.as_str(), task);
        }
    }
}

/// Spawns the task that removes the unused copies of relative binds, if that is due.
fn sweep_binds(tasks: &ReplicaTasks, containers: BTreeSet<ReplicaId>) {
    if !tasks.volumes.binds.is_sweep_due(&containers) {
        return;
    }

    let volumes = Arc::clone(&tasks.volumes);
    let sweep = async move {
        without_deadline(volumes.cleaned_up()).await;
        without_deadline(volumes.binds.sweep(containers)).await;
    };
    tasks.supervisor.spawn_task("bind_sweep", "", sweep);
}

/// The subscription that wakes the runtime loop when a container changes.
pub(super) struct EngineEventLoop {
    pub(super) member: LocalMember,
    pub(super) runtime: Arc<dyn ContainerRuntime>,
    pub(super) shared: Arc<RuntimeState>,
    pub(super) events: Option<(ClusterId, Box<dyn RuntimeEvents>)>,
}

#[async_trait]
impl Reconciler for EngineEventLoop {
    const SPEC: LoopSpec = LoopSpec {
        wake: Wake::Timer,
        min_interval: ENGINE_RETRY_AFTER,
        retry_after: ENGINE_RETRY_AFTER,
        ..LoopSpec::new("engine_events", "runtime")
    };
    type Error = RuntimeError;

    /// Forwards events until the stream breaks, or the cluster has another ID.
    async fn woken(&mut self) {
        let Some((cluster, events)) = &mut self.events else {
            return std::future::pending().await;
        };
        let forwarding = async {
            while events.changed().await.is_ok() {
                self.shared.wake.notify_one();
            }
        };
        tokio::select! {
            biased;
            () = forwarding => {}
            () = self.member.until(|_| self.member.cluster() != *cluster) => {}
        }

        self.events = None;
        self.shared.local.lock().watched_since = None;
        self.shared.wake.notify_one();
    }

    async fn reconcile(&mut self, _: &Arc<ClusterState>) -> Result<Duration, RuntimeError> {
        if self.events.is_none() {
            let cluster = self.member.cluster();
            let events = self.runtime.watch(&cluster).await?;
            self.events = Some((cluster, events));
            self.shared.local.lock().watched_since = Some(self.member.clock.now());
            self.shared.wake.notify_one();
        }
        Ok(RESYNC_INTERVAL)
    }
}
