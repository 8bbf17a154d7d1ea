//! Reports the check of front pages after going back.

use super::model::{ConditionKind, DeploymentCondition, Severity};
use crate::cluster::deployment::Deployment;
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::page_check::PageCheck;
use crate::cluster::state::ClusterState;
use crate::id::ServiceName;
use crate::ingress::view::failing_routes;
use crate::manifest::spec::RouteSpec;

/// Returns the pages that fail, or the wait for their check. `known` has the other conditions.
pub(super) fn conditions(
    state: &ClusterState,
    deployment: &Deployment,
    known: &[DeploymentCondition],
) -> Vec<DeploymentCondition> {
    let Some(check) = deployment.open_page_check() else {
        return Vec::new();
    };

    if !check.failures.is_empty() {
        return failing_routes::running_routes(deployment)
            .filter_map(|route| failure(deployment, check, route))
            .collect();
    }

    let is_running = !state.volume_copies.has_transfer(&deployment.name)
        && !known.iter().any(DeploymentCondition::is_obstacle);
    let message = "waiting for the front pages to answer";
    Vec::from_iter(
        is_running.then(|| DeploymentCondition::new(ConditionKind::AwaitsPages, "", message)),
    )
}

fn failure(
    deployment: &Deployment,
    check: &PageCheck,
    route: &RouteSpec,
) -> Option<DeploymentCondition> {
    let name = &deployment.name;
    let address = failing_routes::name(route);
    let status = check.failures.get(&address)?;

    let logs = format!("see `jaco logs {name}/{} --tail 50`", route.service);
    let rotated = Vec::from_iter(check.rotated.iter().map(ServiceName::as_str)).join(", ");
    let advice = if rotated.is_empty() {
        format!("{logs}; `jaco history {name}` lists the other releases")
    } else {
        format!(
            "the secrets or variables of {rotated} differ from those of the restored data; set the \
             current password in that data with `jaco exec`, or {logs}"
        )
    };

    let message = format!("its front page answers {status}");
    let label = failing_routes::label(route);
    let mut condition = DeploymentCondition::new(ConditionKind::PageFailing, &label, message);
    let topic = Topic::of(ProblemKind::RouteFailing, &address);
    if deployment.maintenance.is_some() {
        condition.severity = Severity::Failure;
    }

    condition.report_as(topic, condition.sentence(), advice);
    Some(condition)
}
