//! Decides whether a deployment is available to its clients.

use super::model::{ConditionKind, DeploymentCondition, ServingState, Severity};
use super::{blockers, certificates};
use crate::cluster::deployment::{Deployment, Phase, ReplicaState};
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::queries::stranded::runs_behind_slow_engine;
use crate::cluster::releases::ReleaseEntry;
use crate::cluster::state::ClusterState;
use crate::id::{DeploymentKind, NodeName, ServiceName};
use crate::ingress::login_servers;
use crate::ingress::view::failing_routes;
use crate::manifest::spec::{Placement, ServiceKind};

/// Returns the outages and the intended absences. `known` has the other conditions.
pub(super) fn conditions(
    state: &ClusterState,
    deployment: &Deployment,
    known: &[DeploymentCondition],
) -> Vec<DeploymentCondition> {
    let mut conditions = failing_routes(state, deployment);
    conditions.retain(|route| known.iter().all(|other| other.subject != route.subject));
    conditions.extend(login_server(state, deployment));
    conditions.extend(certificates::conditions(state, deployment));

    if let Some(lock) = &deployment.lock {
        conditions.push(DeploymentCondition::new(
            ConditionKind::Locked,
            "",
            lock.to_string(),
        ));
    }
    if deployment.maintenance.is_some() {
        let message = "under maintenance until `jaco maintenance off`";
        conditions.push(DeploymentCondition::new(
            ConditionKind::Maintenance,
            "",
            message,
        ));
    }

    for (name, service) in &deployment.spec().services {
        let mut add = |kind, message| {
            conditions.push(DeploymentCondition::of_service(kind, name, message));
        };
        let mut own = known
            .iter()
            .filter(|other| other.service.as_ref() == Some(name));

        if service.replicas == 0 && deployment.is_routed(name) {
            add(ConditionKind::Stopped, "stopped, so its routes answer 502");
        } else if deployment.is_stopped(name) {
            add(ConditionKind::Stopped, "stopped");
        } else if service.placement == Placement::Global
            && deployment.replicas_of(name).next().is_none()
            && own.clone().next().is_none()
        {
            add(
                ConditionKind::Unplaced,
                "no node is eligible, so it has no replica",
            );
            if deployment.is_routed(name) {
                add(ConditionKind::ServiceDown, "no replica is serving");
            }
        } else if is_absent(state, deployment, name)
            && (has_served(deployment, name) || own.any(|other| other.severity < Severity::Warning))
        {
            let message = if blockers::node_without_docker(state, deployment, name).is_some() {
                "no replica is known to serve"
            } else {
                "no replica is serving"
            };
            add(ConditionKind::ServiceDown, message);
        }
    }
    conditions
}

pub(super) fn summarize(
    state: &ClusterState,
    deployment: &Deployment,
    conditions: &[DeploymentCondition],
) -> ServingState {
    let services = &deployment.spec().services;
    let stopped: Vec<&ServiceName> = conditions
        .iter()
        .filter(|condition| condition.kind == ConditionKind::Stopped)
        .filter_map(|condition| condition.service.as_ref())
        .collect();
    let runs_nothing = services
        .values()
        .all(|service| service.replicas == 0 || service.kind != ServiceKind::Service);

    let is_starting = |condition: &DeploymentCondition| {
        let service = condition.service.as_ref();
        condition.kind == ConditionKind::AwaitsCertificate
            || condition.severity == Severity::Progress
                && service.is_some_and(|name| is_absent(state, deployment, name))
    };

    if conditions
        .iter()
        .any(|condition| condition.severity == Severity::Outage)
    {
        ServingState::Down
    } else if deployment.maintenance.is_some() {
        ServingState::Maintenance
    } else if deployment.deleting
        || stopped
            .iter()
            .any(|name| runs_nothing || deployment.is_routed(name))
    {
        ServingState::Stopped
    } else if conditions.iter().any(is_starting) {
        ServingState::Starting
    } else {
        ServingState::Up
    }
}

/// Returns true for a service that should be running, and has no replica that clients can reach.
fn is_absent(state: &ClusterState, deployment: &Deployment, name: &ServiceName) -> bool {
    let service = &deployment.spec().services[name];
    let is_reachable = deployment.replicas_of(name).any(|replica| {
        let is_cut_off = state.is_lost(&replica.node) && !runs_behind_slow_engine(state, replica);
        // A worker that an update replaces may finish its task within `stop_grace_period`.
        let is_finishing = replica.phase != Phase::Active
            && replica.observed.state == ReplicaState::Running
            && deployment.is_rolling_out(name)
            && !is_cut_off;

        replica.is_serving() && !is_cut_off
            || (replica.is_done(service) || is_finishing) && !deployment.is_routed(name)
    });

    service.kind == ServiceKind::Service && service.replicas > 0 && !is_reachable
}

/// Returns true if the last healthy revision ran the service. Otherwise it is still starting.
fn has_served(deployment: &Deployment, name: &ServiceName) -> bool {
    deployment
        .ran_whole
        .and_then(|number| deployment.revisions.get(&number)?.spec.services.get(name))
        .is_some_and(|service| service.replicas > 0)
}

/// Returns the routes that answer most requests with a server error.
fn failing_routes(state: &ClusterState, deployment: &Deployment) -> Vec<DeploymentCondition> {
    let name = &deployment.name;
    let mut conditions = Vec::new();

    for failing in failing_routes::of(state, deployment) {
        let advice = match name.kind() {
            DeploymentKind::Api => "check `journalctl --unit jaco` on the nodes".to_owned(),
            _ if let Some(node) = lost_node(state, deployment) => {
                format!("{node} is down, and has a part of {name}; see `jaco status {name}`")
            }
            _ if deployment.release().entry == ReleaseEntry::RolledBack => format!(
                "see `jaco logs {name}/{} --tail 50`; the rollback has not helped, and `jaco \
                 history {name}` lists the other releases",
                failing.route.service
            ),
            _ => format!(
                "see `jaco status {name}` and `jaco logs {name}/{} --tail 50`; if an update \
                 caused it, run `jaco rollback {name}`",
                failing.route.service
            ),
        };

        let label = failing_routes::label(failing.route);
        let mut condition =
            DeploymentCondition::new(ConditionKind::RouteFailing, &label, failing.reason());
        condition.report_as(failing.topic(), condition.sentence(), advice);
        conditions.push(condition);
    }

    for route in failing_routes::unconfirmed(state, deployment) {
        let label = failing_routes::label(route);
        if conditions.iter().any(|failing| failing.subject == label) {
            continue;
        }

        let message = "it has failed, and no request since shows that it works";
        let mut condition =
            DeploymentCondition::new(ConditionKind::RouteUnconfirmed, &label, message);
        let topic = Topic::of(ProblemKind::RouteFailing, &failing_routes::name(route));
        condition.report_as(
            topic,
            condition.sentence(),
            "request one of its pages".to_owned(),
        );
        conditions.push(condition);
    }
    conditions
}

/// Returns a lost node on which a deployment still has a replica, as it does next to its data.
fn lost_node<'a>(state: &ClusterState, deployment: &'a Deployment) -> Option<&'a NodeName> {
    let replicas = deployment.replicas.values();
    let mut active =
        replicas.filter(|replica| replica.phase == Phase::Active && !replica.has_ended());

    active
        .find(|replica| state.is_lost(&replica.node))
        .map(|replica| &replica.node)
}

/// Returns the first route of a deployment that cannot reach its login server.
fn login_server(state: &ClusterState, deployment: &Deployment) -> Option<DeploymentCondition> {
    let mut routes = deployment.spec().routes.iter();
    let (route, reason) =
        routes.find_map(|route| Some((route, login_servers::problem(state, route)?)))?;

    let name = &deployment.name;
    let topic = Topic::of(ProblemKind::LoginServerMissing, name.as_str());
    let problem = format!("{}{}: {reason}", route.domain, route.path);
    let step = match name.kind() {
        DeploymentKind::Api => "run `jaco api expose`".to_owned(),
        _ => format!("apply {name}"),
    };
    let advice = format!("check which deployment should be the login server, then {step} again");
    Some(DeploymentCondition::of_problem(
        ConditionKind::LoginServerMissing,
        topic,
        problem,
        advice,
    ))
}
