//! The operations on volumes that an operator has just allowed. A node trusts the log, not the
//! member that makes the request.

use std::time::Duration;

use crate::cluster::audit::EventType;
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::{VolumeAccess, VolumeId};

/// Validity of a grant in the log.
const GRANT_TTL: Duration = Duration::from_secs(60);

/// Returns true if the audit log contains a recent grant for this access.
pub fn is_granted(state: &ClusterState, id: &VolumeId, access: VolumeAccess) -> bool {
    has_recent_event(state, id, access.event())
}

/// Returns true if an operator has just chosen to continue with the data that a node has.
pub(crate) fn is_just_adopted(state: &ClusterState, id: &VolumeId) -> bool {
    has_recent_event(state, id, EventType::VolumeAdopt)
}

fn has_recent_event(state: &ClusterState, id: &VolumeId, kind: EventType) -> bool {
    let events = state.audit.iter().rev();
    let mut recent = events.take_while(|event| state.clock.since(event.at) < GRANT_TTL);

    recent.any(|event| {
        let has = |key: &str, value: &str| event.payload.get(key).is_some_and(|own| own == value);

        event.kind == kind
            && has("deployment", id.deployment.as_str())
            && has("volume", &id.volume)
            && has("node", id.node.as_str())
    })
}
