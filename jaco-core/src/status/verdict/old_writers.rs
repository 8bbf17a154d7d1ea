//! The condition of a stack that takes writes again after its data has moved in.

use super::{ConditionKind, DeploymentCondition, Severity};
use crate::cluster::deployment::Deployment;
use crate::cluster::incidents::{ProblemKind, Topic};
use crate::cluster::state::ClusterState;

pub(super) fn conditions(
    state: &ClusterState,
    deployment: &Deployment,
) -> impl Iterator<Item = DeploymentCondition> {
    let name = &deployment.name;
    let reported = deployment.old_writers.iter();

    reported
        .filter(|(node, _)| state.nodes.contains_key(*node))
        .map(move |(node, containers)| {
            let containers = Vec::from_iter(containers.iter().cloned()).join(" ");
            let problem = format!(
                "the old stack of {name} runs on {node}, and {name} misses what it writes: \
                 {containers}"
            );
            let advice = format!(
                "run `docker stop {containers}` there, and change what has started it, such as a \
                 `docker compose run` in a crontab"
            );
            let topic = Topic::on(node, ProblemKind::OldStackRuns, name.as_str());

            DeploymentCondition {
                severity: Severity::Failure,
                ..DeploymentCondition::of_problem(ConditionKind::DataAtRisk, topic, problem, advice)
            }
        })
}
