//! The points in a rollout at which the leader is killed, and how to recognise each.

use std::collections::BTreeSet;
use std::fmt;

use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::id::ReplicaId;
use jaco_core::status::overview::{DeploymentStatus, Status};
use jaco_core::status::replica::ReplicaRow;

/// The update order of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    StartFirst,
    StopFirst,
}

/// A phase within a rollout step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RolloutPhase {
    /// A new replica is recorded and has no container yet.
    Placed,
    /// The new container exists but does not serve yet.
    Started,
    /// An old replica is out of routing, but not every node has confirmed that.
    Barrier,
    /// The old container has received its stop signal but has not exited.
    Stopping,
    /// The new replica serves, but its monitor time has not passed.
    Monitor,
    /// The new revision has failed and the rollback is in progress.
    RollingBack,
}

/// One leader kill: the update order, the phase and the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Case {
    pub order: Order,
    pub phase: RolloutPhase,
    /// The index of the replica in the rollout, starting at 0.
    pub replica: usize,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (order, phase) = (self.order, self.phase);
        write!(f, "{order:?}/{phase:?}/{}", self.replica)
    }
}

impl Order {
    /// Returns the value for `update_config.order`.
    pub(super) fn word(self) -> &'static str {
        match self {
            Order::StartFirst => "start-first",
            Order::StopFirst => "stop-first",
        }
    }
}

impl Case {
    /// Cycles through all cases endlessly, with a different replica in each cycle.
    pub fn all() -> impl Iterator<Item = Case> {
        use RolloutPhase::{Barrier, Monitor, Placed, RollingBack, Started, Stopping};
        let moments = [Placed, Started, Barrier, Stopping, Monitor, RollingBack];
        let orders = [Order::StartFirst, Order::StopFirst];
        (0..).flat_map(move |round| {
            let of_moment = move |phase| {
                orders.map(|order| Case {
                    order,
                    phase,
                    // A failing rollout fails at its first replica.
                    replica: if phase == RollingBack { 0 } else { round % 3 },
                })
            };
            moments.into_iter().flat_map(of_moment)
        })
    }

    /// Returns true if the new revision is meant to fail.
    pub(super) fn fails(self) -> bool {
        self.phase == RolloutPhase::RollingBack
    }

    /// Returns true if the phase is so short that a frozen node must prolong it.
    pub(super) fn needs_silence(self) -> bool {
        matches!(self.phase, RolloutPhase::Barrier | RolloutPhase::Stopping)
    }
}

/// The observed progress of one rollout.
pub(super) struct Progress {
    case: Case,
    /// The revision before the rollout.
    before: u64,
    drained: BTreeSet<ReplicaId>,
}

impl Progress {
    pub(super) fn new(case: Case, before: u64) -> Self {
        Self {
            case,
            before,
            drained: BTreeSet::new(),
        }
    }

    /// Records the next status.
    pub(super) fn see(&mut self, status: &Status) {
        let drained = status.replicas.iter().filter(|row| is_draining(row));
        let began = self.has_begun(status);
        let drained = drained.filter(|_| began).map(|row| row.id.clone());
        self.drained.extend(drained);
    }

    fn has_begun(&self, status: &Status) -> bool {
        let row = status.deployments.first();
        row.is_some_and(|row| row.applied_revision > self.before)
    }

    fn new_row<'a>(&self, status: &'a Status, number: usize) -> Option<&'a ReplicaRow> {
        let new = status.replicas.iter().filter(|row| !row.outgoing);
        new.filter(|_| self.has_begun(status)).nth(number)
    }

    /// Returns true if it is time to freeze the follower.
    pub(super) fn wants_silence(&self, status: &Status) -> bool {
        let runs = |number| {
            let row = self.new_row(status, number);
            row.is_some_and(|row| row.state == ReplicaState::Running)
        };
        let before = match (self.case.order, self.case.replica) {
            (Order::StartFirst, number) => Some(number),
            (Order::StopFirst, number) => number.checked_sub(1),
        };
        self.case.needs_silence() && before.is_none_or(runs)
    }

    /// Returns the replica once it has reached the phase for the kill. For
    /// [`RolloutPhase::Stopping`], this is the replica that is about to receive its signal.
    pub(super) fn reached<'a>(&self, status: &'a Status) -> Option<&'a ReplicaRow> {
        let new = self.new_row(status, self.case.replica);
        match self.case.phase {
            RolloutPhase::Placed => new.filter(|row| row.container_id.is_none()),
            RolloutPhase::Started => {
                new.filter(|row| row.container_id.is_some() && row.state == ReplicaState::Starting)
            }
            RolloutPhase::Monitor => new.filter(|row| row.state == ReplicaState::Running),
            RolloutPhase::Barrier | RolloutPhase::Stopping => {
                let enough = self.drained.len() > self.case.replica;
                let mut draining = status.replicas.iter().filter(|row| is_draining(row));
                draining.next().filter(|_| enough)
            }
            RolloutPhase::RollingBack => {
                let row = status.deployments.first()?;
                let back = row.status == DeploymentStatus::RollingBack;
                status.replicas.first().filter(|_| back)
            }
        }
    }
}

fn is_draining(row: &ReplicaRow) -> bool {
    row.state == ReplicaState::Draining
}
