//! Detects routes that answer most requests with a server error, from the traffic that the nodes
//! last reported. Such a route can lead to replicas that all look healthy.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::cluster::deployment::{Deployment, RevisionCause};
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::state::ClusterState;
use crate::cluster::traffic::Responses;
use crate::id::NodeName;
use crate::manifest::spec::{Placement, RouteSpec, ServiceSpec};
use crate::time::Timestamp;

/// Minimum number of errors, so that a few requests to a quiet site raise no alarm.
const MIN_ERRORS: u64 = 5;

/// A client that waits watches a route for longer if one in this many requests has failed.
const SUSPECT_ONE_IN: u64 = 20;

/// The time after a change during which nodes report errors early, for a client that waits.
const URGENT_FOR: Duration = Duration::from_secs(30);

/// The prefix of a route's label. Names of deployments and services contain no space.
pub(crate) const LABEL_PREFIX: &str = "route ";

/// A route that answers most requests with a status of 500 or above.
pub(crate) struct FailingRoute<'a> {
    pub(crate) route: &'a RouteSpec,
    responses: Responses,
}

impl FailingRoute<'_> {
    pub(crate) fn reason(&self) -> String {
        let errors = self.responses.errors;
        let requests = self.responses.count();

        format!("{errors} of the last {requests} requests failed with 5xx")
    }

    pub(crate) fn topic(&self) -> Topic {
        Topic::of(ProblemKind::RouteFailing, &name(self.route))
    }
}

/// Returns the failing routes of a deployment. Requests from before its latest change do not count,
/// since that may have been the fix.
pub(crate) fn of<'a>(state: &ClusterState, deployment: &'a Deployment) -> Vec<FailingRoute<'a>> {
    let changed_at = changed_at(deployment);

    open_routes(deployment)
        .map(|route| FailingRoute {
            route,
            responses: responses_since(state, route, changed_at),
        })
        .filter(|failing| failing.responses.errors >= MIN_ERRORS)
        .filter(|failing| is_mostly_errors(&failing.responses))
        .collect()
}

/// Returns true if a route's last requests have failed, also those from before the latest change.
/// Its first errors count too, although earlier requests outnumber them in the reports.
pub(crate) fn has_failed_last(state: &ClusterState, deployment: &Deployment) -> bool {
    open_routes(deployment)
        .map(|route| responses(state, route))
        .any(|responses| {
            is_mostly_errors(&responses)
                || responses.errors >= MIN_ERRORS.max(responses.count() / SUSPECT_ONE_IN)
        })
}

/// Returns true if most requests for a route have succeeded since the latest change.
pub(crate) fn serves_clients(
    state: &ClusterState,
    deployment: &Deployment,
    route: &RouteSpec,
) -> bool {
    let responses = responses_since(state, route, changed_at(deployment));

    responses.count() >= MIN_ERRORS && !is_mostly_errors(&responses)
}

fn changed_at(deployment: &Deployment) -> Timestamp {
    deployment
        .replicas
        .values()
        .filter(|replica| replica.is_serving() && replica.restarts.total == 0)
        .filter(|replica| !replica.service.is_one_off())
        .map(|replica| replica.seen_at)
        .fold(deployment.revision().at, Timestamp::max)
}

/// Returns true if the responses that a node has served since its last report may change the
/// verdict on a recent change.
pub(crate) fn are_urgent(
    state: &ClusterState,
    node: &NodeName,
    served: &BTreeMap<String, Responses>,
    period: Range<Timestamp>,
) -> bool {
    let reported = state.nodes.get(node).and_then(|node| node.traffic.as_ref());

    state.deployments.values().any(|deployment| {
        open_routes(deployment).map(name).any(|name| {
            let new = served.get(&name).copied().unwrap_or_default();
            let was_failing = reported
                .and_then(|traffic| traffic.routes.get(&name))
                .is_some_and(is_mostly_errors);
            if new.errors == 0 && !was_failing {
                return false;
            }

            // A report that began before the change does not count, so end it at once.
            let changed_at = changed_at(deployment);
            period.end.since(changed_at) < URGENT_FOR
                && (period.contains(&changed_at) || new.count() >= MIN_ERRORS)
        })
    })
}

/// Returns the routes whose incident stays open. A lack of requests proves nothing, unless another
/// version runs by now.
pub(crate) fn unconfirmed<'a>(
    state: &ClusterState,
    deployment: &'a Deployment,
) -> Vec<&'a RouteSpec> {
    let is_unconfirmed = |route: &&RouteSpec| {
        let topic = Topic::of(ProblemKind::RouteFailing, &name(route));
        let mut incidents = state.notifications.incidents.values();
        let Some(incident) =
            incidents.find(|incident| incident.over_at.is_none() && incident.topic == topic)
        else {
            return false;
        };

        let responses = responses(state, route);
        let is_replaced = deployment.revisions.values().any(|revision| {
            revision.at > incident.began_at
                && !matches!(revision.cause, RevisionCause::Scale { .. })
        });
        is_mostly_errors(&responses) || responses.count() == 0 && !is_replaced
    };

    open_routes(deployment).filter(is_unconfirmed).collect()
}

/// Returns the routes that should answer. Errors during maintenance or a stop are intended.
pub(crate) fn open_routes(deployment: &Deployment) -> impl Iterator<Item = &RouteSpec> {
    running_routes(deployment).filter(|_| deployment.maintenance.is_none())
}

/// Returns the routes whose replicas should answer, also behind a page for maintenance.
pub(crate) fn running_routes(deployment: &Deployment) -> impl Iterator<Item = &RouteSpec> {
    let spec = deployment.spec();

    spec.routes.iter().filter(move |route| {
        let service = spec.services.get(&route.service);
        !deployment.deleting && !service.is_some_and(is_stopped)
    })
}

/// Sums a route's responses over the nodes with a recent report.
pub(crate) fn responses(state: &ClusterState, route: &RouteSpec) -> Responses {
    responses_since(state, route, Timestamp::default())
}

fn responses_since(state: &ClusterState, route: &RouteSpec, since: Timestamp) -> Responses {
    let name = name(route);
    let reports = state.nodes.values().filter_map(|node| {
        let usage = node.usage.filter(|usage| usage.counts(state.clock))?;
        let traffic = node.traffic.as_ref()?;
        traffic
            .routes
            .get(&name)
            .filter(|_| since + traffic.span <= usage.at)
    });

    let mut sum = Responses::default();
    for report in reports {
        sum.add(report);
    }
    sum
}

fn is_stopped(service: &ServiceSpec) -> bool {
    service.replicas == 0 && service.placement != Placement::Global
}

fn is_mostly_errors(responses: &Responses) -> bool {
    responses.errors > responses.count() / 2
}

/// Returns the name under which nodes report the route's traffic.
pub(crate) fn name(route: &RouteSpec) -> String {
    format!("{}{}", route.domain, route.path)
}

/// Returns a label such as `route shop.example.com/api`.
pub(crate) fn label(route: &RouteSpec) -> String {
    format!("{LABEL_PREFIX}{}", name(route))
}
