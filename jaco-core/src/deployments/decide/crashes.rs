//! Records crashes in their replicas and in the audit log.

use std::fmt::Display;
use std::time::Duration;

use crate::access::decide::events;
use crate::cluster::audit::{Event, EventType};
use crate::cluster::crash::{KEPT_CRASHES, ReplicaCrash};
use crate::cluster::deployment::{EXIT_CODE, Replica};
use crate::cluster::state::ClusterState;
use crate::id::{Identity, short_id};
use crate::volumes::decide::records::change_replica;

/// Window in which a replica gets one audit event, and a service [`MAX_SERVICE_EVENTS`].
const EVENT_WINDOW: Duration = Duration::from_secs(600);
const MAX_SERVICE_EVENTS: usize = 5;
/// Crashes can fill at most one in this many entries of the audit log.
const CRASH_SHARE_DIVISOR: usize = 10;

/// Records the crash that a replica's observation describes, once for each run of a container.
pub(crate) fn record(state: &mut ClusterState, replica: &Replica) {
    let seen = &replica.observed;
    let (Some(container), Some(cause)) = (&seen.container_id, &seen.cause) else {
        return;
    };
    let container = short_id(container);
    if let Some(last) = replica
        .crashes
        .last()
        .filter(|last| last.container == container)
    {
        let has_run_again =
            seen.generation == replica.generation && replica.restarts.last_at >= Some(last.at);
        if !has_run_again {
            return;
        }
    }

    let ran = seen.since.zip(seen.started_at);
    let crash = ReplicaCrash {
        at: state.clock,
        container: container.to_owned(),
        reason: cause.message.clone(),
        exit_code: cause.details.get(EXIT_CODE).and_then(|it| it.parse().ok()),
        ran_seconds: ran.map_or(0, |(end, start)| end.since(start).as_secs()),
    };
    if is_event_due(state, replica) {
        record_event(state, replica, &crash);
    }
    change_replica(state, &replica.deployment, &replica.id, |replica| {
        if replica.crashes.len() == KEPT_CRASHES {
            replica.crashes.remove(0);
        }
        replica.crashes.push(crash);
    });
}

fn is_crash(event: &Event) -> bool {
    event.kind == EventType::ReplicaCrashed
}

fn is_event_due(state: &ClusterState, replica: &Replica) -> bool {
    let has = |event: &Event, key: &str, value: &str| {
        event.payload.get(key).is_some_and(|it| it == value)
    };
    let service = replica.service.base();
    let newest_first = state.audit.iter().rev();
    let of_service: Vec<&Event> = newest_first
        .take_while(|event| state.clock.since(event.at) < EVENT_WINDOW)
        .filter(|event| is_crash(event) && has(event, "service", service.as_str()))
        .filter(|event| has(event, "deployment", replica.deployment.as_str()))
        .collect();
    of_service.len() < MAX_SERVICE_EVENTS
        && !(of_service.iter()).any(|event| has(event, "replica", replica.id.as_str()))
}

fn record_event(state: &mut ClusterState, replica: &Replica, crash: &ReplicaCrash) {
    // Replace the oldest crash, so that a crash loop does not push out what operators did.
    let crashes = state.audit.iter().filter(|event| is_crash(event)).count();
    let oldest = state.audit.iter().position(is_crash);
    if let Some(oldest) = oldest.filter(|_| crashes >= state.audit_retention / CRASH_SHARE_DIVISOR)
    {
        state.audit.remove(oldest);
    }
    let service = replica.service.base();
    let mut payload: Vec<(&str, &dyn Display)> = vec![
        ("deployment", &replica.deployment),
        ("service", &service),
        ("replica", &replica.id),
        ("node", &replica.node),
        ("reason", &crash.reason),
    ];
    if let Some(code) = &crash.exit_code {
        payload.push((EXIT_CODE, code));
    }
    let kind = EventType::ReplicaCrashed;
    events::record(state, &Identity::system(), kind, &payload);
}
