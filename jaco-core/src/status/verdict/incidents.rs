//! Gives each outage and each stuck change an incident, unless its cause has one. A lost node or a
//! crash loop then sends one notification, and not one for each consequence.

use super::model::{ConditionKind, DeploymentCondition, obstacle};
use super::rollouts::retry_advice;
use crate::cluster::deployment::Deployment;
use crate::cluster::incidents::{ProblemKind, Topic};

/// Adds the missing incidents. Outages must come first, so that they cover their causes.
pub(super) fn complete(deployment: &Deployment, conditions: &mut [DeploymentCondition]) {
    let name = &deployment.name;
    let mut is_stuck_reported = false;

    for index in 0..conditions.len() {
        let condition = &conditions[index];
        let related = || {
            conditions.iter().filter(|other| match &condition.service {
                Some(_) => other.service == condition.service,
                None => *other == condition || other.kind == ConditionKind::RolloutPaused,
            })
        };
        if related().any(is_reported) {
            continue;
        }

        let cause = obstacle(related()).unwrap_or(condition);
        let (topic, problem) = if condition.kind == ConditionKind::ServiceDown {
            let target = format!("{name}/{}", condition.subject);
            let problem = format!("{target} is down: {}", cause.message);
            (Topic::of(ProblemKind::ServiceDown, &target), problem)
        } else if condition.is_stuck() && !is_stuck_reported {
            is_stuck_reported = true;
            let problem = format!("{name} is stuck: {}", condition.sentence());
            (Topic::of(ProblemKind::ChangeStuck, name.as_str()), problem)
        } else {
            continue;
        };

        let advice = cause
            .advice
            .clone()
            .unwrap_or_else(|| advice(deployment, cause));
        conditions[index].report_as(topic, problem, advice);
    }
}

fn is_reported(condition: &DeploymentCondition) -> bool {
    use ConditionKind::{NodeLost, OutOfMemory, PortTaken, RolledBack, RolloutPaused, VolumeLost};

    match condition.kind {
        // The finding is that of the node, the record, the volume, or the first paused rollout.
        NodeLost | PortTaken | VolumeLost | RolloutPaused => true,
        // An earlier rollback or kill does not explain what is wrong now.
        RolledBack | OutOfMemory => false,
        _ => condition.incident.is_some(),
    }
}

fn advice(deployment: &Deployment, cause: &DeploymentCondition) -> String {
    let name = &deployment.name;

    match (cause.kind, &cause.service) {
        (ConditionKind::NoNode, _) => {
            "bring back or add a node for it, or change its reservations or placement".to_owned()
        }
        (ConditionKind::StageFailed, _) => retry_advice(deployment),
        (ConditionKind::AwaitsStage, Some(_)) => format!(
            "see `jaco logs {name}`; only if it hangs, run `jaco rollout abort {name}`, which \
             interrupts a migration; `hook_timeout` in jaco.yaml sets a limit"
        ),
        (_, Some(service)) => {
            format!("see `jaco why {name}/{service}` and `jaco logs {name}/{service} --tail 50`")
        }
        (_, None) => format!("see `jaco volume status {name}`"),
    }
}
