//! The planner's view of one service: which replicas count, which must be replaced, and which can
//! be removed now.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::cluster::deployment::{Deployment, Phase, Replica, ReplicaState};
use crate::cluster::lineage::LineageRecord;
use crate::cluster::queries::kept_data;
use crate::cluster::queries::lost_volumes::has_lost_output;
use crate::cluster::queries::relocate::has_network_followers;
use crate::cluster::queries::restart::is_exhausted;
use crate::cluster::queries::stranded::{has_slow_engine, runs_behind_slow_engine};
use crate::cluster::state::ClusterState;
use crate::id::{NodeName, ServiceName};
use crate::manifest::spec::{Placement, ServiceKind, ServiceSpec};
use crate::placement::is_misplaced;
use crate::scheduler::deployment_plan::{DeploymentPlan, is_gone};
use crate::scheduler::rollout::Update;
use crate::scheduler::turns::awaited_service;
use crate::scheduler::{converged, ties};

/// Maximum number of steps that overlap, which bounds the additional containers of a rollout.
const OVERLAPPING_STEPS: usize = 3;

/// The replicas of one service, classified for planning.
pub(crate) struct ServiceView<'a> {
    state: &'a ClusterState,
    pub(super) name: &'a ServiceName,
    pub(super) spec: &'a ServiceSpec,
    /// The rules for replacing replicas.
    pub(super) update: Update<'a>,
    /// The service whose rollout goes first.
    pub(super) awaited_service: Option<&'a ServiceName>,
    /// The running migration that uses the service, or that is an older version of this job.
    pub(super) migration: Option<&'a Arc<Replica>>,
    /// True if the replicas have data on their nodes.
    pub(super) keeps_data: bool,
    /// True if sidecars share the network of a misplaced replica. They may be what listens there.
    has_sidecars: bool,

    /// The identities of the replicas, if several have data.
    lineage: LineageRecord,
    /// The replica with the oldest data, if it has siblings.
    original: Option<&'a Arc<Replica>>,
    /// The desired number of replicas.
    pub(super) wanted: usize,
    /// The number of new replicas at which the rollout holds until it is promoted.
    pub(super) canaries: Option<usize>,
    /// Active replicas with the current spec, on eligible nodes.
    pub(super) current: Vec<&'a Arc<Replica>>,
    /// Active replicas with an older spec.
    stale: Vec<&'a Arc<Replica>>,
    /// Active replicas on nodes that are no longer eligible, and duplicates of a global service on
    /// one node.
    misplaced: Vec<&'a Arc<Replica>>,
    /// Active replicas on nodes that are removed or down.
    pub(super) lost: Vec<&'a Arc<Replica>>,
    /// Draining and stopping replicas, and outdated jobs that are allowed to finish.
    pub(super) leaving: Vec<&'a Arc<Replica>>,
    /// Replicas that have finished stopping.
    pub(super) gone: Vec<&'a Arc<Replica>>,
}

impl<'a> ServiceView<'a> {
    pub(crate) fn of(
        plan: &DeploymentPlan<'a, '_>,
        name: &'a ServiceName,
        spec: &'a ServiceSpec,
        replicas: Vec<&'a Arc<Replica>>,
    ) -> Self {
        let keeps_data = kept_data::keeps_data(plan.state, &plan.deployment.name, spec);
        // Whether the image declares a volume is unknown until the first container exists.
        let has_container = |replica: &&Arc<Replica>| replica.observed.container_id.is_some();
        let is_unknown = !replicas.is_empty() && !replicas.iter().any(has_container);
        // A service that is down has nothing to lose, and another member may be waiting for it.
        let awaited_service = awaited_service(plan.state, plan.deployment, name, plan.now)
            .filter(|_| replicas.iter().any(|replica| replica.is_serving()));
        let is_superseded = |job: &&Arc<Replica>| {
            !plan.deployment.is_up_to_date(job) && plan.deployment.is_migrating(job)
        };
        let migration = plan
            .migrations
            .get(name)
            .copied()
            .filter(|_| replicas.iter().any(|replica| replica.is_started()))
            .or_else(|| replicas.iter().copied().find(is_superseded));
        let update = Update::of(plan.deployment, name, spec, plan.now)
            .awaiting_turn(awaited_service.is_some() || migration.is_some());
        let mut lineage = LineageRecord::default();
        let mut original = None;
        if keeps_data && replicas.len() > 1 {
            lineage = LineageRecord::of(plan.state, &plan.deployment.name);
            original = ties::original(
                plan.state,
                plan.deployment.spec(),
                spec,
                &lineage,
                &replicas,
            );
        }

        let mut view = Self {
            state: plan.state,
            name,
            spec,
            update: update.with_data(keeps_data || is_unknown),
            awaited_service,
            migration,
            keeps_data,
            has_sidecars: false,

            lineage,
            original: None,
            wanted: converged::wanted(plan.state, spec),
            canaries: plan
                .deployment
                .canary_share(name)
                .map(|share| (spec.replicas as usize * usize::from(share)).div_ceil(100)),
            current: Vec::new(),
            stale: Vec::new(),
            misplaced: Vec::new(),
            lost: Vec::new(),
            leaving: Vec::new(),
            gone: Vec::new(),
        };
        let demand = plan.demand(name, spec, 1);
        let global = spec.placement == Placement::Global;
        let mut taken = BTreeSet::new();
        for replica in replicas {
            let active = replica.phase == Phase::Active;
            let second = global && active && !taken.insert(&replica.node);
            let is_tied = view.is_tied(plan.deployment, replica);
            let is_away = view.is_away(plan.deployment, replica);
            let unsuited =
                || is_away || !is_tied && is_misplaced(&demand, &replica.node, plan.occupancy);
            let keeps_slot = global && view.outlasts_drain(plan, replica);
            let done =
                view.is_final(replica) && !has_lost_output(plan.state, plan.deployment, replica);
            let ends = (view.update.replaces(replica)
                || spec.replicas == 0 && plan.deployment.is_migrating(replica))
                && is_allowed_to_finish(plan.deployment, spec, replica);
            let list = match replica.phase {
                // A completed job counts wherever it ran, even on a removed node.
                Phase::Active if done && !global => &mut view.current,
                Phase::Draining { .. } | Phase::Stopping if is_gone(plan.state, replica) => {
                    &mut view.gone
                }
                Phase::Draining { .. } | Phase::Stopping => &mut view.leaving,
                Phase::Active if plan.state.is_lost(&replica.node) => &mut view.lost,
                // A job that is allowed to finish holds its slot until it does.
                Phase::Active if ends => &mut view.leaving,
                Phase::Active if second || replica.move_to.is_some() => &mut view.misplaced,
                Phase::Active if global && unsuited() => &mut view.misplaced,
                Phase::Active if view.update.replaces(replica) => &mut view.stale,
                Phase::Active if unsuited() => &mut view.misplaced,
                Phase::Active => &mut view.current,
            };
            list.push(replica);
            view.wanted += usize::from(keeps_slot);
        }

        view.original = original.filter(|original| {
            original.phase == Phase::Active || view.is_tied(plan.deployment, original)
        });
        for list in [&mut view.lost, &mut view.gone] {
            list.sort_by_key(|replica| original.is_none_or(|original| original.id != replica.id));
        }
        view.has_sidecars =
            !view.misplaced.is_empty() && has_network_followers(plan.deployment.spec(), name);
        view
    }

    pub(super) fn is_original(&self, replica: &Replica) -> bool {
        self.original
            .is_some_and(|original| original.id == replica.id)
    }

    /// Returns true while the original is leaving, and its replacement has yet to be placed.
    pub(super) fn awaits_original(&self) -> bool {
        let is_leaving = |original: &Arc<Replica>| original.phase != Phase::Active;

        self.original.is_some_and(is_leaving) && (!self.update.starts_first() || self.active() == 0)
    }

    /// Returns the number of slots that the siblings of a leaving original may fill.
    pub(super) fn available_slots(&self) -> usize {
        self.wanted
            .saturating_sub(usize::from(self.awaits_original()))
    }

    /// Returns true if a replica's replacement can take over its container.
    pub(super) fn is_kept(&self, replica: &Replica) -> bool {
        let deployment = self.state.deployments.get(&replica.deployment);

        deployment.is_some_and(|deployment| deployment.kept_containers.contains_key(&replica.id))
    }

    /// Returns true if a replica and its replacement must stay on their node.
    pub(super) fn is_tied(&self, deployment: &Deployment, replica: &Replica) -> bool {
        self.keeps_data
            && !self.is_away(deployment, replica)
            && !ties::may_leave(self.state, deployment, self.spec, replica)
    }

    /// Returns true for a replica on a draining node that stays: for its data, or because no other
    /// node is eligible.
    pub(super) fn outlasts_drain(&self, plan: &DeploymentPlan<'a, '_>, replica: &Replica) -> bool {
        let demand = plan.demand(self.name, self.spec, 1);

        self.state.is_draining(&replica.node)
            && (self.is_tied(plan.deployment, replica)
                || !is_misplaced(&demand, &replica.node, plan.occupancy))
    }

    /// Returns true if the volumes of a replica's replacement are on another node.
    pub(super) fn is_away(&self, deployment: &Deployment, replica: &Replica) -> bool {
        ties::has_data_elsewhere(self.state, deployment.spec(), self.spec, replica)
    }

    /// Returns the number of active replicas on reachable nodes.
    pub(super) fn active(&self) -> usize {
        self.current.len() + self.stale.len() + self.misplaced.len()
    }

    pub(super) fn all_active(&self) -> impl Iterator<Item = &&'a Arc<Replica>> {
        self.current
            .iter()
            .chain(&self.stale)
            .chain(&self.misplaced)
    }

    /// Returns true if only another replica can take the service further. Other rollouts make room
    /// by stopping an old one.
    pub(super) fn needs_node(&self, have: usize) -> bool {
        let lacks_canary = self.canaries.is_some() && self.current.is_empty();

        self.spec.placement != Placement::Global && (have < self.wanted || lacks_canary)
    }

    /// Returns true if the service is incomplete until a node returns. `waiting` is the number of
    /// lost replicas that hold a slot.
    pub(super) fn needs_lost_node(&self, waiting: usize) -> bool {
        let is_interrupted = self.lost.iter().any(|replica| !replica.has_completed());

        match self.spec.placement {
            Placement::Global => is_interrupted && self.wanted == 0,
            _ => is_interrupted && self.keeps_data && waiting > 0 && self.wanted > 0,
        }
    }

    /// Returns true for a current, stateless replica outside a rollout. Rollouts handle failures
    /// themselves.
    pub(super) fn may_relocate(&self, replica: &Replica) -> bool {
        !self.keeps_data
            && !self.update.is_moving()
            && !self.update.is_paused()
            && self.current.iter().any(|here| here.id == replica.id)
    }

    /// Returns the number of current replicas that are stable.
    fn stable(&self) -> usize {
        let stable = |replica: &&&Arc<Replica>| self.update.is_stable(replica);
        self.current.iter().filter(stable).count()
    }

    /// Returns the number of replicas that carry the service and will not be replaced.
    fn remaining_replicas(&self) -> usize {
        let kept = if self.update.is_paused() {
            self.stale.len()
        } else {
            0
        };
        self.stable() + kept
    }

    /// Returns the stale and misplaced replicas, in the order in which to replace them.
    pub(super) fn outdated(&self) -> Vec<&'a Arc<Replica>> {
        let stale = if self.update.is_paused() {
            &[]
        } else {
            self.stale.as_slice()
        };
        let outdated: Vec<_> = self.misplaced.iter().chain(stale).copied().collect();
        self.in_order(&outdated)
    }

    /// Returns the number of replicas that are starting or stopping.
    pub(super) fn in_flight(&self) -> usize {
        self.current.len() - self.stable() + self.leaving.len()
    }

    /// For stop-first updates, returns how many replicas can be stopped in addition to `retired`.
    fn max_stoppable(&self, retired: usize) -> usize {
        if !self.update.may_step(&self.current) {
            return 0;
        }
        let here = self.active() + self.leaving.len();
        let open = self.wanted.saturating_sub(here) + self.in_flight() + retired;
        let parallelism = self.update.parallelism(self.wanted);
        parallelism.saturating_sub(open)
    }

    /// Returns the number of missing replicas, counting outdated ones as present. In a stop-first
    /// update, or if it has data or keeps its container, a leaving replica holds its slot.
    pub(super) fn missing(&self, have: usize) -> usize {
        let held = if self.update.starts_first() && !self.keeps_data {
            let leaving = self.leaving.iter();
            leaving.filter(|replica| self.is_kept(replica)).count()
        } else {
            self.leaving.len()
        };
        self.wanted.saturating_sub(have + held)
    }

    /// For start-first updates, returns the number of replacements to place next to outdated
    /// replicas.
    pub(super) fn substitutes(&self, have: usize) -> usize {
        let outdated = self.outdated().len();
        if !self.update.starts_first() || outdated == 0 || !self.update.may_step(&self.current) {
            return 0;
        }
        if let Some(canaries) = self.canaries {
            return canaries.saturating_sub(self.current.len());
        }

        let parallelism = self.update.parallelism(self.wanted);
        let (steps, started) = if self.update.overlaps_steps() {
            let listening = self
                .current
                .iter()
                .filter(|replica| self.update.lacks_only_time(replica));
            (OVERLAPPING_STEPS, listening.count())
        } else {
            (1, self.stable())
        };

        let grown = self.update.grown_batch(self.stable(), self.wanted);
        let most = self.wanted + grown.max(steps * parallelism);
        let unstable = self.current.len() - started;
        most.saturating_sub(have + self.leaving.len())
            .min(self.wanted.saturating_sub(self.current.len()))
            .min(grown.max(parallelism).saturating_sub(unstable))
    }

    /// Returns the outdated replicas, first those with the fewest replacements on their node.
    pub(super) fn without_substitute(&self) -> Vec<&'a Arc<Replica>> {
        let mut outdated = self.outdated();
        outdated.sort_by_key(|replica| self.current_on(&replica.node).count());
        outdated
    }

    /// Returns true if an outdated replica's node has data or a port for its replacement.
    pub(super) fn passes_node_on(&self, deployment: &Deployment, replica: &Replica) -> bool {
        if self.keeps_data {
            return !ties::has_data_elsewhere(self.state, deployment.spec(), self.spec, replica);
        }

        self.update.replaces(replica)
            && !self.is_away(deployment, replica)
            && self.current_on(&replica.node).next().is_none()
    }

    /// Returns the number of stable replacements that do not yet listen on a port on which the
    /// misplaced replicas do. In a rollout, such replicas are not stable.
    fn silent_replacements(&self) -> usize {
        let old = || self.misplaced.iter().filter(|replica| replica.is_serving());
        if self.update.is_moving() || self.has_sidecars || old().next().is_none() {
            return 0;
        }
        let unused: BTreeSet<u16> = old()
            .flat_map(|replica| replica.observed.silent_ports())
            .collect();

        let mut newest = self.current.clone();
        newest.sort_by_key(|replica| Reverse(replica.number));
        newest
            .into_iter()
            .take(self.active().saturating_sub(self.wanted))
            .filter(|replica| self.update.is_stable(replica))
            .filter(|replica| !replica.observed.silent_ports().is_subset(&unused))
            .count()
    }

    fn current_on(&self, node: &NodeName) -> impl Iterator<Item = &&'a Arc<Replica>> {
        self.current
            .iter()
            .filter(move |replica| replica.node == *node)
    }

    /// Returns the replicas to retire now: surplus ones, then outdated ones that have a replacement
    /// or can stop first. `have` is the number of replicas that hold a slot.
    pub(super) fn outgoing(&self, have: usize) -> Vec<&'a Arc<Replica>> {
        if self.spec.placement == Placement::Global {
            return self.outgoing_of_global();
        }

        if self.wanted == 0 && self.update.is_paused() {
            // A pause keeps both versions, but not against a stop.
            self.all_active().copied().collect()
        } else if self.update.starts_first() {
            self.outgoing_start_first()
        } else {
            self.outgoing_stop_first(have.saturating_sub(self.available_slots()))
        }
    }

    fn outgoing_of_global(&self) -> Vec<&'a Arc<Replica>> {
        if !self.misplaced.is_empty() {
            return self.misplaced.clone();
        }
        let room = self.max_stoppable(0);
        let ready = self.outdated().into_iter().filter(|it| self.may_stop(it));
        ready.take(room).collect()
    }

    /// Returns the replicas to retire in a start-first update, where a replacement must be stable
    /// first.
    fn outgoing_start_first(&self) -> Vec<&'a Arc<Replica>> {
        let mut outdated = self.outdated();
        if self.keeps_data {
            // A replacement takes over only the data on its own node.
            outdated.sort_by_key(|old| {
                let mut new = self.current_on(&old.node);
                !new.any(|replica| self.update.is_stable(replica))
            });
        }
        let replaced = (self.remaining_replicas() + outdated.len())
            .saturating_sub(self.wanted + self.silent_replacements());
        let surplus = if self.update.is_paused() {
            // Keep failed replicas so that the operator can inspect them.
            0
        } else {
            self.current.len().saturating_sub(self.wanted)
        };
        let mut gone: Vec<_> = outdated.into_iter().take(replaced).collect();
        if surplus > 0 {
            gone.extend(self.surplus_order().into_iter().take(surplus));
        }
        gone
    }

    fn outgoing_stop_first(&self, surplus: usize) -> Vec<&'a Arc<Replica>> {
        let outdated = self.outdated();
        let mut gone = outdated.clone();
        gone.extend(self.surplus_order());
        gone.sort_by_key(|replica| {
            (
                self.is_original(replica),
                self.counts_toward_target(replica),
            )
        });
        gone.truncate(surplus);
        // Replicas that are not stable yet already count as in flight.
        let in_flight = gone
            .iter()
            .filter(|replica| self.blocks_next_step(replica))
            .count();
        let room = self.max_stoppable(gone.len() - in_flight);
        let stays = |replica: &&Arc<Replica>| gone.iter().all(|out| out.id != replica.id);
        let left = outdated.into_iter().filter(stays);
        let left: Vec<_> = left.filter(|replica| self.may_stop(replica)).collect();
        // An unfillable slot must not block the rollout. Replicas that serve no traffic can be
        // replaced at any time.
        let useless = match self.in_flight() {
            0 => left
                .iter()
                .filter(|replica| !self.counts_toward_target(replica))
                .count(),
            _ => 0,
        };
        let room = room.max(useless.min(self.update.parallelism(self.wanted)));
        gone.extend(left.into_iter().take(room));
        gone
    }

    /// Returns the current replicas in scale-down order: non-serving ones first, then those on the
    /// fullest node, which saves a later move. Stateful replicas are ordered by age instead of
    /// node.
    fn surplus_order(&self) -> Vec<&'a Arc<Replica>> {
        let mut order = self.in_order(&self.current);
        if self.spec.placement != Placement::Spread || self.keeps_data {
            order.sort_by_key(|replica| self.is_original(replica));
            return order;
        }
        // Rank each replica by the older ones serving on its node, so the fullest node ranks
        // highest.
        let mut held: BTreeMap<&NodeName, u32> = BTreeMap::new();
        let mut places = BTreeMap::new();
        for replica in order.iter().rev().filter(|replica| replica.is_serving()) {
            let place = held.entry(&replica.node).or_default();
            places.insert(&replica.id, *place);
            *place += 1;
        }
        order.sort_by_key(|replica| {
            let place = places.get(&replica.id).copied();
            (
                self.counts_toward_target(replica),
                Reverse((place, replica.number)),
            )
        });
        order
    }

    /// Returns true for a current replica that is not stable yet.
    fn blocks_next_step(&self, replica: &Replica) -> bool {
        let is_current = self.current.iter().any(|here| here.id == replica.id);
        is_current && !self.update.is_stable(replica)
    }

    /// Returns true if there are enough replicas, and all are stable and current.
    pub(super) fn is_done(&self) -> bool {
        let others = self.stale.len() + self.misplaced.len() + self.leaving.len();
        let current = self.current.len();
        self.canaries.is_none() && others == 0 && current >= self.wanted && self.stable() == current
    }

    /// Returns true if a replica survives the loss of its node: it has data there, or it is a
    /// finished job.
    pub(super) fn survives_node_loss(&self, replica: &Replica) -> bool {
        self.keeps_data || self.is_final(replica)
    }

    /// Returns true for a job that still runs behind a slow engine, and for a current replica that
    /// has failed without restarts left.
    pub(super) fn must_not_run_again(&self, replica: &Replica) -> bool {
        if replica.state() == ReplicaState::Failed {
            return is_exhausted(replica, self.spec) && !self.update.replaces(replica);
        }
        self.spec.kind == ServiceKind::Job && runs_behind_slow_engine(self.state, replica)
    }

    /// Returns true for a finished job that does not need to run again.
    fn is_final(&self, replica: &Replica) -> bool {
        replica.is_done(self.spec) && !self.update.replaces(replica)
    }

    /// Returns true while a rollout stops each replica before its replacement starts.
    pub(super) fn is_replaced_in_place(&self) -> bool {
        self.update.is_moving() && !self.update.starts_first()
    }

    /// Returns true if an outdated replica can stop before its replacement starts. A replica that
    /// is not serving can always stop. A slow engine could not start the replacement.
    pub(super) fn may_stop(&self, replica: &Replica) -> bool {
        !self.counts_toward_target(replica)
            || self.update.may_stop(replica) && !has_slow_engine(self.state, &replica.node)
    }

    /// Returns true for a serving replica, and for a finished job, which would run again if
    /// removed.
    pub(super) fn counts_toward_target(&self, replica: &Replica) -> bool {
        replica.is_serving() || replica.is_done(self.spec)
    }

    /// Sorts replicas for removal: non-serving ones first, then the newest.
    fn in_order(&self, replicas: &[&'a Arc<Replica>]) -> Vec<&'a Arc<Replica>> {
        let mut order = replicas.to_vec();
        order.sort_by_key(|replica| {
            let seniority = self.lineage.seniority(replica);
            (self.counts_toward_target(replica), Reverse(seniority))
        });
        order
    }
}

/// Returns true for a running migration, and for any job that a rollback would replace. An
/// interruption would leave the data half changed.
fn is_allowed_to_finish(deployment: &Deployment, spec: &ServiceSpec, replica: &Replica) -> bool {
    let runs = matches!(
        replica.state(),
        ReplicaState::Starting | ReplicaState::Running
    );
    // A version that was a long-running service would never finish.
    let is_job = |version: &ServiceSpec| version.kind == ServiceKind::Job;

    is_job(spec)
        && deployment.service_of(replica).is_some_and(is_job)
        && runs
        && (deployment.skips_job(&replica.service) || deployment.is_migrating(replica))
}
