//! The incremental planner, which skips converged deployments until something changes. The cost of
//! a plan therefore grows with the change, not with the cluster.
//!
//! Invariant (`tests/scheduler/plan_props.rs`): a planner that has seen earlier states plans the
//! same as a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

use super::converged::{self, Nodes};
use super::deployment_plan::MAX_STEPS;
use super::plan::plan_deployment;
use super::timetable::Timetable;
use super::{drain, pressure, rebalance, wake};
use crate::cluster::command::Step;
use crate::cluster::deployment::Deployment;
use crate::cluster::node::Node;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentName, NodeName};
use crate::manifest::bounds;
use crate::placement::{Occupancy, is_equally_eligible};
use crate::time::Timestamp;

/// A planner that caches its analysis between successive states.
#[derive(Clone, Debug, Default)]
pub struct Planner {
    /// The input of the last plan, which shares structure with the state.
    nodes: OrdMap<NodeName, Arc<Node>>,
    deployments: OrdMap<DeploymentName, Arc<Deployment>>,
    /// The deployments that have not converged.
    unconverged: BTreeSet<DeploymentName>,
    /// The deployments with scheduled services.
    scheduled: BTreeMap<DeploymentName, Timetable>,
    /// The deployments that are not known to be balanced.
    unbalanced: BTreeSet<DeploymentName>,
    /// The load of all nodes, computed on first use.
    load: Option<Occupancy>,
}

/// Returns the next steps, using a fresh [`Planner`]. Empty if there is nothing to do at `now`.
pub fn plan(state: &ClusterState, now: Timestamp) -> Vec<Step> {
    Planner::default().plan(state, now)
}

impl Planner {
    /// Returns the next steps. Empty if there is nothing to do until the state changes or time
    /// passes.
    pub fn plan(&mut self, state: &ClusterState, now: Timestamp) -> Vec<Step> {
        self.refresh(state);
        let mut steps = drain::timeouts(state, now);
        let runs = self.scheduled.iter();
        let runs = runs.flat_map(|(name, timetable)| timetable.plan(name, now));
        steps.extend(runs.take(MAX_STEPS));
        if !self.unconverged.is_empty() {
            let mut occupancy = self.load(state).clone();
            for deployment in self.unconverged().filter(|it| is_bounded(it)) {
                plan_deployment(state, deployment, now, &mut occupancy, &mut steps);
            }
        } else if steps.is_empty() {
            steps = self.rebalance(state);
        }
        // A deployment that cannot converge must not keep others from leaving a node under
        // pressure.
        if steps.is_empty() && pressure::is_under_pressure(state, now) {
            let mut occupancy = self.load(state).clone();
            steps = pressure::plan(state, &self.unconverged, now, &mut occupancy);
        }
        steps
    }

    /// Returns the next time after `now` at which the plan can change without a state change.
    pub fn due(&self, now: Timestamp) -> Option<Timestamp> {
        // Converged deployments wait only for their schedules.
        let run = self.scheduled.values().filter_map(|it| it.next(now));
        let due = wake::next(self.nodes.values(), self.unconverged(), now);
        run.chain(due).min()
    }

    fn unconverged(&self) -> impl Iterator<Item = &Arc<Deployment>> {
        let found = |name| self.deployments.get(name);
        self.unconverged.iter().filter_map(found)
    }

    /// Updates the caches with the changes since the last plan.
    fn refresh(&mut self, state: &ClusterState) {
        let mut changed = BTreeSet::new();
        for item in self.deployments.diff(&state.deployments) {
            let (before, after) = match item {
                DiffItem::Add(_, new) => (None, Some(new)),
                DiffItem::Update { old, new } => (Some(old.1), Some(new.1)),
                DiffItem::Remove(_, old) => (Some(old), None),
            };
            if let Some(load) = &mut self.load {
                load.update_deployment(before.map(AsRef::as_ref), after.map(AsRef::as_ref));
            }
            changed.extend(before.or(after).map(|deployment| deployment.name.clone()));
        }
        if self.refresh_nodes(state) {
            changed.extend(state.deployments.keys().cloned());
        }
        self.nodes = state.nodes.clone();
        self.deployments = state.deployments.clone();
        let nodes = Nodes::of(state);
        for name in changed {
            let deployment = state.deployments.get(&name);
            let unconverged = deployment.is_some_and(|it| !converged::is_converged(&nodes, it));
            put(&mut self.unconverged, &name, unconverged);
            put(&mut self.unbalanced, &name, deployment.is_some());
            let is_scheduled = |found: &&Arc<Deployment>| {
                !found.deleting && !found.scheduled.is_empty() && !state.is_drill()
            };
            match deployment.filter(is_scheduled) {
                Some(deployment) => self
                    .scheduled
                    .entry(name)
                    .or_default()
                    .follow(state, deployment),
                None => drop(self.scheduled.remove(&name)),
            }
        }
    }

    /// Updates the cached nodes. Returns true if any node's eligibility changed.
    fn refresh_nodes(&mut self, state: &ClusterState) -> bool {
        let mut other = false;
        for item in self.nodes.diff(&state.nodes) {
            match (item, &mut self.load) {
                (DiffItem::Update { old, new }, load) => {
                    other |= !is_equally_eligible(old.1, new.1);
                    if let Some(load) = load {
                        load.renew(new.1);
                    }
                }
                (DiffItem::Add(..) | DiffItem::Remove(..), load) => {
                    other = true;
                    *load = None;
                }
            }
        }
        other
    }

    fn load(&mut self, state: &ClusterState) -> &Occupancy {
        self.load.get_or_insert_with(|| Occupancy::of(state))
    }

    /// Returns the next move for the first unbalanced service that can be rebalanced.
    fn rebalance(&mut self, state: &ClusterState) -> Vec<Step> {
        let names: Vec<_> = self.unbalanced.iter().cloned().collect();
        for name in names {
            let Some(deployment) = state.deployments.get(&name) else {
                continue;
            };
            let unbalanced = rebalance::unbalanced(state, deployment);
            if unbalanced.is_empty() {
                self.unbalanced.remove(&name);
                continue;
            }
            let mut occupancy = self.load(state).clone();
            let steps = rebalance::plan(state, deployment, &unbalanced, &mut occupancy);
            if !steps.is_empty() {
                return steps;
            }
        }
        Vec::new()
    }
}

/// Returns false for a deployment that an older version accepted but that exceeds a current limit.
/// Planning it could crash every leader, so it is skipped until it is scaled down or deleted.
pub(super) fn is_bounded(deployment: &Deployment) -> bool {
    deployment.deleting || bounds::check(deployment.spec()).is_ok()
}

/// Inserts `name` into the set or removes it, depending on `is_in`.
fn put(names: &mut BTreeSet<DeploymentName>, name: &DeploymentName, is_in: bool) {
    if is_in {
        names.insert(name.clone());
    } else {
        names.remove(name);
    }
}
