//! The reasons for which the planner holds a service back.

use crate::cluster::update::OpenStage;
use crate::id::{ReplicaId, ServiceName};

/// The reason why the planner takes a service no further.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Blocker<'a> {
    /// Placement found no node for a missing replica or a canary.
    NoNode,
    /// A network of the service has no free address.
    NoAddress,
    /// A replica can run only on a node that is down.
    LostNode,
    /// The rollout of this service goes first.
    Turn(&'a ServiceName),
    /// This migration is running, and must end first.
    Migration(&'a ReplicaId),
    /// A snapshot or a hook has not passed.
    Stage(OpenStage),
    /// The condition on this service in `depends_on` is not met.
    Dependency(ServiceName),
    /// The rollout holds at a canary with this share of the clients, in percent.
    Canary(u8),
}
