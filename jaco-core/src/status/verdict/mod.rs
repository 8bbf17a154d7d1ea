//! The one judgement of a deployment: is it serving, what holds up its change, and is its data
//! protected. Status, doctor, notifications, metrics, sources and waiting clients only render it.
//!
//! | module | conditions |
//! |---|---|
//! | `change` | all that holds up a revision, from `blockers`, `ports`, `replicas` and `rollouts` |
//! | `serving` | outages, stops and maintenance, and from `certificates` the routes without one |
//! | `pages` | the front pages that fail after going back |
//! | `failing` | crash loops and failed runs, which can hide behind a complete change |
//! | `data` | backups and standby copies |
//! | `copies` | the stops, pauses and waits for a copy |
//! | `old_writers` | a stack of docker compose that runs again after it has moved in |
//! | `unreached` | the unreachable nodes that have missed a stop or a closed address |
//! | `probation` | none: it returns the time for which a complete change must last |
//! | `incidents` | none: it assigns a topic to trouble, unless that is reported already |
//!
//! # Invariant
//!
//! An outage, a blocked change and a change without progress each have a finding of `jaco doctor`
//! (`tests/view/verdicts.rs`).
//!
//! # Example
//!
//! No node has room for `web`. The planner returns `Blocker::NoNode`, which becomes the condition
//! `no_node`. That blocks the change, so `jaco deploy` exits with 4. No replica serves, so
//! there is also the outage `service_down`, whose incident quotes the same reason.

mod blockers;
mod certificates;
pub(crate) mod change;
mod copies;
mod data;
mod failing;
mod incidents;
pub(crate) mod model;
mod old_writers;
mod pages;
mod ports;
mod probation;
mod replicas;
mod rollouts;
mod serving;
mod unreached;

pub use model::{
    ChangeState, ConditionKind, DataProtection, DeploymentCondition, Headline, ServingState,
    Severity, Verdict,
};
pub use unreached::unreached_reason;

use super::{image_updates, source_problems, variables};
use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;

/// Judges a deployment at the time of the state's last entry.
pub fn verdict(state: &ClusterState, deployment: &Deployment) -> Verdict {
    let mut conditions = Vec::new();

    if !deployment.deleting {
        conditions = change::conditions(state, deployment);
        conditions.extend(failing::conditions(state, deployment));
        conditions.extend(data::conditions(state, deployment));
        conditions.extend(copies::pauses(state, deployment));
        conditions.extend(old_writers::conditions(state, deployment));
        conditions.extend(unreached::condition(state, deployment));
        conditions.extend(of_automation(state, deployment));
        conditions.extend(pages::conditions(state, deployment, &conditions));
        conditions.extend(serving::conditions(state, deployment, &conditions));

        conditions.sort_by_key(|condition| (condition.severity, condition.kind));
        incidents::complete(deployment, &mut conditions);
    }

    let serving = serving::summarize(state, deployment, &conditions);
    let change = change::summarize(deployment, &conditions);
    Verdict {
        deployment: deployment.name.clone(),
        revision: deployment.current,
        includes: change::included_revisions(deployment),
        headline: Headline::of(serving, change, deployment.is_rolling_back()),
        serving,
        change,
        probation_millis: probation::remaining(state, deployment).as_millis() as u64,
        data: data::summarize(state, deployment, &conditions),
        conditions,
    }
}

/// Returns the conditions of watched tags, stored variables and the git source.
fn of_automation(state: &ClusterState, deployment: &Deployment) -> Vec<DeploymentCondition> {
    let mut conditions = Vec::new();
    for (topic, problem, advice) in image_updates::problems(state, deployment) {
        let kind = ConditionKind::ImageOutdated;
        conditions.push(DeploymentCondition::of_problem(
            kind, topic, problem, advice,
        ));
    }

    if let Some(message) = variables::pending_advice(state, deployment) {
        conditions.push(DeploymentCondition::new(
            ConditionKind::VariablesPending,
            "variables",
            message,
        ));
    }

    // A source can fail before its deployment exists, so `doctor` reports it by itself.
    if let Some(record) = state.sources.get(deployment.name.as_str())
        && let Some(message) = source_problems::describe(state, &deployment.name, record)
    {
        let mut condition =
            DeploymentCondition::new(ConditionKind::Source, source_problems::LABEL, message);
        if record.failure.is_some() {
            condition.severity = Severity::Warning;
        }
        conditions.push(condition);
    }
    conditions
}
