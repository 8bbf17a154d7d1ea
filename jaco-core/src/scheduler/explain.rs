//! Explains the scheduler's decisions, using the same functions that make them.

use std::collections::BTreeMap;

use super::deployment_plan::is_gone;
use crate::cluster;
use crate::cluster::deployment::{Cause, Deployment, Phase, Replica};
use crate::cluster::queries::kept_data::keeps_data;
use crate::cluster::queries::stranded::is_stranded;
use crate::cluster::state::ClusterState;
use crate::error::ErrorCode;
use crate::id::{NodeName, ServiceName};
use crate::manifest::spec::{NetworkMode, Placement, ServiceSpec};
use crate::placement::{Occupancy, PlacementRequest, Rejection, verdicts};

/// Returns each node with the reason, if any, why it would reject another replica of the service.
pub fn placement(
    state: &ClusterState,
    deployment: &Deployment,
    name: &ServiceName,
    service: &ServiceSpec,
) -> Vec<(NodeName, Option<Rejection>)> {
    let mut occupancy = Occupancy::of(state);
    occupancy.select_deployment(state, deployment);
    verdicts(
        &PlacementRequest {
            deployment,
            name,
            service,
            count: 1,
            avoid: None,
        },
        &mut occupancy,
    )
}

/// Returns the reason why a service has too few replicas, or `None` if it has enough.
pub fn pending(
    state: &ClusterState,
    deployment: &Deployment,
    name: &ServiceName,
    service: &ServiceSpec,
) -> Option<Cause> {
    if service.placement == Placement::Global || !is_short(state, deployment, name, service) {
        return None;
    }

    // The room that a stopping replica still takes up is about to be free for its replacement.
    let mut replicas = deployment.replicas_of(name);
    let is_leaving = |replica: &Replica| replica.phase != Phase::Active && !is_gone(state, replica);
    if replicas.any(|replica| is_leaving(replica)) {
        return None;
    }

    if let Some(message) =
        cluster::queries::lost_volumes::obstacle(state, deployment, (name, service))
            .or_else(|| cluster::queries::host_data::obstacle(state, deployment.spec(), service))
    {
        return Some(Cause {
            code: None,
            message,
            details: BTreeMap::new(),
            kind: None,
        });
    }
    if let NetworkMode::Service(with) = &service.network_mode
        && let Some(other) = deployment.spec().services.get(with)
        && is_short(state, deployment, with, other)
        && pending(state, deployment, with, other).is_none()
    {
        // The service whose network it shares is about to be placed, and this one follows.
        return None;
    }
    let verdicts = placement(state, deployment, name, service);
    match &service.placement {
        Placement::Hosts(_) => unsatisfied_hosts(&verdicts, service),
        _ => rejected_everywhere(&verdicts, name),
    }
}

/// Describes why the planner has found no node for another replica of a service.
pub(crate) fn no_node(
    state: &ClusterState,
    deployment: &Deployment,
    name: &ServiceName,
    service: &ServiceSpec,
) -> String {
    let mut verdicts = placement(state, deployment, name, service);

    // The record of a stopped replica with data ties its replacement to the same node.
    let stopped = deployment
        .replicas_of(name)
        .find(|replica| replica.phase != Phase::Active);
    if let Some(replica) = stopped.filter(|_| keeps_data(state, &deployment.name, service)) {
        verdicts.retain(|(node, _)| *node == replica.node);
    }

    for (volume, _) in deployment.spec().host_mounts(service) {
        for node in
            cluster::queries::host_data::without_owners_data(state, &deployment.name, &volume)
        {
            if let Some((_, rejection)) = verdicts.iter_mut().find(|(own, _)| own == node) {
                rejection.get_or_insert_with(|| Rejection::LacksVolume(volume.clone()));
            }
        }
    }

    let cause = pending(state, deployment, name, service);
    cause
        .or_else(|| rejected_everywhere(&verdicts, name))
        .map_or_else(
            || format!("no node has room for \"{name}\" next to the other services"),
            |cause| cause.message,
        )
}

/// Lists the reason of each node. Returns `None` if one of them accepts the replica.
fn rejected_everywhere(
    verdicts: &[(NodeName, Option<Rejection>)],
    name: &ServiceName,
) -> Option<Cause> {
    if verdicts.iter().any(|(_, verdict)| verdict.is_none()) {
        return None;
    }
    let shortage = |verdict: &Option<Rejection>| {
        matches!(
            verdict,
            Some(Rejection::Cpu { .. } | Rejection::Memory { .. })
        )
    };
    let code = verdicts
        .iter()
        .any(|(_, v)| shortage(v))
        .then_some(ErrorCode::InsufficientCapacity);
    let reasons: Vec<String> = verdicts
        .iter()
        .filter_map(|(node, verdict)| verdict.as_ref().map(|why| format!("{node}: {why}")))
        .collect();
    let message = if reasons.is_empty() {
        "the cluster has no nodes".to_owned()
    } else {
        format!(
            "no node can run a replica of \"{}\" ({})",
            name.base(),
            reasons.join("; ")
        )
    };
    Some(Cause {
        code,
        message,
        details: BTreeMap::new(),
        kind: None,
    })
}

fn is_short(
    state: &ClusterState,
    deployment: &Deployment,
    name: &ServiceName,
    service: &ServiceSpec,
) -> bool {
    let replicas = deployment.replicas_of(name);
    let active = replicas.filter(|replica| replica.phase == Phase::Active);
    let present = active.filter(|replica| !is_stranded(state, deployment, replica));
    present.count() < service.replicas as usize
}

/// Explains why a `hosts` placement cannot be satisfied. Returns `None` if the next plan can
/// satisfy it.
fn unsatisfied_hosts(
    verdicts: &[(NodeName, Option<Rejection>)],
    service: &ServiceSpec,
) -> Option<Cause> {
    let Placement::Hosts(hosts) = &service.placement else {
        unreachable!("called for host placement only")
    };
    let usable = |host: &NodeName| {
        use Rejection::{DataElsewhere, HostTaken};
        let is_usable = |why: &_| matches!(why, None | Some(HostTaken | DataElsewhere(_)));
        verdicts
            .iter()
            .any(|(node, why)| node == host && is_usable(why))
    };
    let missing: Vec<&str> = hosts
        .iter()
        .filter(|host| !usable(host))
        .map(NodeName::as_str)
        .collect();
    let message = match missing.first() {
        Some(host) => format!("cannot satisfy host placement: {host} unreachable"),
        None if hosts.len() >= service.replicas as usize => return None,
        None => "cannot satisfy host placement: fewer hosts than replicas".to_owned(),
    };
    let details = BTreeMap::from([
        (
            "reason".to_owned(),
            "cannot_satisfy_host_placement".to_owned(),
        ),
        ("missing".to_owned(), missing.join(", ")),
    ]);
    Some(Cause {
        code: None,
        message,
        details,
        kind: None,
    })
}
