//! Applies changes to incidents, receivers and their delivery state.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::command::{Applied, OpenedIncident, Outcome};
use crate::cluster::incidents::{Incident, MAX_RECEIVERS, NotifiedState, Receiver, ReceiverKind};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, Identity, ReceiverName};
use crate::time::Timestamp;

/// Adds or updates a receiver. Changing the address preserves the delivery state.
///
/// # Errors
///
/// `validation_failed` if there are too many receivers.
pub(crate) fn set_receiver(
    state: &mut ClusterState,
    identity: &Identity,
    name: &ReceiverName,
    kind: ReceiverKind,
    address_sealed: &str,
) -> Applied {
    let now = state.clock;
    let receivers = &mut state.notifications.receivers;
    let old = receivers.get(name);
    if old.is_none() && receivers.len() >= MAX_RECEIVERS {
        let message = format!("the cluster already has {MAX_RECEIVERS} receivers, the maximum");
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "name"));
    }
    let receiver = Receiver {
        kind,
        address_sealed: address_sealed.to_owned(),
        added_at: old.map_or(now, |old| old.added_at),
        updated_at: now,
        by: identity.clone(),
        told_at: old.and_then(|old| old.told_at),
        paced_until: old.map(|old| old.paced_until).unwrap_or_default(),
        deploys: old.and_then(|old| old.deploys.clone()),
        failure: None,
    };
    receivers.insert(name.clone(), receiver);
    Ok(Outcome::Done)
}

/// Returns the error for an unknown receiver.
fn no_receiver(name: &ReceiverName) -> Error {
    Error::invalid(
        "name",
        format!("no receiver \"{name:.80}\"; see `jaco notify list`"),
    )
}

pub(crate) fn remove_receiver(state: &mut ClusterState, name: &ReceiverName) -> Applied {
    let notifications = &mut state.notifications;
    notifications
        .receivers
        .remove(name)
        .ok_or_else(|| no_receiver(name))?;

    let incidents = std::mem::take(&mut notifications.incidents).into_iter();
    let without = incidents.map(|(number, mut incident)| {
        incident.told.remove(name);
        (number, incident)
    });
    notifications.incidents = without.collect();
    notifications.prune();
    Ok(Outcome::Done)
}

/// Opens and resolves incidents. Duplicates are ignored.
pub(crate) fn update(
    state: &mut ClusterState,
    begun: &[OpenedIncident],
    over: &BTreeSet<u64>,
) -> Applied {
    let now = state.clock;
    let notifications = &mut state.notifications;
    for number in over {
        if let Some(incident) = notifications.incidents.get_mut(number) {
            incident.over_at.get_or_insert(now);
        }
    }
    for new in begun {
        let mut incidents = notifications.incidents.values();
        if incidents.any(|it| it.over_at.is_none() && it.topic == new.topic) {
            continue;
        }
        notifications.last_incident += 1;
        let incident = Incident {
            topic: new.topic.clone(),
            problem: new.problem.clone(),
            advice: new.advice.clone(),
            began_at: new.at,
            over_at: None,
            told: BTreeMap::new(),
        };
        let number = notifications.last_incident;
        notifications.incidents.insert(number, incident);
    }
    notifications.prune();
    Ok(Outcome::Done)
}

/// Records a delivery or its failure. `of` identifies the version of the address that was used;
/// results for an older address are ignored.
pub(crate) fn record_delivery(
    state: &mut ClusterState,
    name: &ReceiverName,
    of: Timestamp,
    told: &BTreeMap<u64, NotifiedState>,
    refusal: Option<&str>,
) -> Applied {
    let now = state.clock;
    let notifications = &mut state.notifications;
    let receiver = notifications.receivers.get_mut(name);
    let Some(receiver) = receiver.filter(|receiver| receiver.updated_at == of) else {
        return Ok(Outcome::Done);
    };
    receiver.record_delivery(refusal, now);
    if refusal.is_none() {
        for (number, told) in told {
            if let Some(incident) = notifications.incidents.get_mut(number) {
                // Two successive leaders may both have notified the receiver.
                let known = incident.told.entry(name.clone()).or_insert(*told);
                *known = (*known).max(*told);
            }
        }
        notifications.prune();
    }

    // A message about an outage can exceed the burst, and must not begin a new one.
    let limit = Receiver::max_paced_until(now);
    if notifications.receivers[name].paced_until > limit
        && let Some(receiver) = state.notifications.receivers.get_mut(name)
    {
        receiver.paced_until = limit;
    }
    Ok(Outcome::Done)
}

/// Subscribes a receiver to each release that serves from now on.
pub(crate) fn subscribe_to_deploys(state: &mut ClusterState, name: &ReceiverName) -> Applied {
    let receivers = &mut state.notifications.receivers;
    let receiver = receivers.get_mut(name).ok_or_else(|| no_receiver(name))?;

    let deployments = state
        .deployments
        .values()
        .filter(|found| found.name.is_ordinary());
    let known = deployments
        .map(|found| (found.name.clone(), found.release().release))
        .collect();
    receiver.deploys.get_or_insert(known);
    Ok(Outcome::Done)
}

/// Records a message about deploys. It leaves the receiver's burst to incidents.
pub(crate) fn record_deploys(
    state: &mut ClusterState,
    name: &ReceiverName,
    releases: Vec<(DeploymentName, u64)>,
) -> Applied {
    if let Some(receiver) = state.notifications.receivers.get_mut(name) {
        receiver.failure = None;
        if let Some(known) = &mut receiver.deploys {
            known.extend(releases);
        }
    }
    Ok(Outcome::Done)
}

/// Drops a deleted deployment, whose successor counts its releases from 1 again.
pub(crate) fn after_delete(state: &mut ClusterState, name: &DeploymentName) {
    let receivers = &mut state.notifications.receivers;
    for (key, mut receiver) in receivers.clone() {
        if receiver
            .deploys
            .as_mut()
            .and_then(|known| known.remove(name))
            .is_some()
        {
            receivers.insert(key, receiver);
        }
    }
}
