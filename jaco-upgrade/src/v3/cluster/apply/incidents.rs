use std::collections::{BTreeMap, BTreeSet};

use crate::v3::cluster::command::{Applied, OpenedIncident, Outcome};
use crate::v3::cluster::deploy_news::DeploySubscribers;
use crate::v3::cluster::incidents::{
    Incident, MAX_RECEIVERS, NotifiedState, Receiver, ReceiverKind,
};
use crate::v3::cluster::state::ClusterState;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::{DeploymentName, Identity, ReceiverName};
use crate::v3::time::Timestamp;

pub(super) fn set_receiver(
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
        failure: None,
    };
    receivers.insert(name.clone(), receiver);
    Ok(Outcome::Done)
}

pub(super) fn remove_receiver(state: &mut ClusterState, name: &ReceiverName) -> Applied {
    DeploySubscribers::change(state, |subscribers| drop(subscribers.remove(name)));

    let notifications = &mut state.notifications;
    if notifications.receivers.remove(name).is_some() {
        let incidents = std::mem::take(&mut notifications.incidents).into_iter();
        let without = incidents.map(|(number, mut incident)| {
            incident.told.remove(name);
            (number, incident)
        });
        notifications.incidents = without.collect();
        notifications.prune();
    }
    Ok(Outcome::Done)
}

pub(super) fn update(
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

pub(super) fn record_delivery(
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
        && state.enter_format_3()
        && let Some(receiver) = state.notifications.receivers.get_mut(name)
    {
        receiver.paced_until = limit;
    }
    Ok(Outcome::Done)
}

pub(super) fn subscribe_to_deploys(state: &mut ClusterState, name: ReceiverName) -> Applied {
    if !state.notifications.receivers.contains_key(&name) {
        let message = format!("no receiver is named \"{name:.80}\"; see `jaco notify list`");
        return Err(Error::invalid("name", message));
    }

    let deployments = state
        .deployments
        .values()
        .filter(|found| found.name.is_ordinary());
    let known = deployments
        .map(|found| (found.name.clone(), found.release().release))
        .collect();
    DeploySubscribers::change(state, |subscribers| {
        subscribers.entry(name).or_insert(known);
    });
    Ok(Outcome::Done)
}

pub(super) fn record_deploys(
    state: &mut ClusterState,
    name: &ReceiverName,
    releases: Vec<(DeploymentName, u64)>,
) -> Applied {
    DeploySubscribers::change(state, |subscribers| {
        if let Some(known) = subscribers.get_mut(name) {
            known.extend(releases);
        }
    });
    if let Some(receiver) = state.notifications.receivers.get_mut(name) {
        receiver.failure = None;
    }
    Ok(Outcome::Done)
}

pub(super) fn after_delete(state: &mut ClusterState, name: &DeploymentName) {
    DeploySubscribers::change(state, |subscribers| {
        for known in subscribers.values_mut() {
            known.remove(name);
        }
    });
}
