//! Describes the stage of an update that each service is in.

use std::collections::BTreeMap;

use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::cluster::stranded::runs_behind_slow_engine;
use crate::cluster::update::OpenStage;
use crate::id::ServiceName;
use crate::scheduler::canary;

/// The end of the detail of a canary that only an operator promotes.
pub(super) const UNTIL_PROMOTED: &str = "until `jaco rollout promote` or `jaco rollout abort`";

/// The reason why the update of a service has not ended.
pub(super) struct StageDetail {
    pub(super) text: String,
    /// True if the stage does not end by itself.
    pub(super) is_stuck: bool,
}

/// Returns a detail for each service that is in a stage, and for the data under `volumes`.
pub(super) fn details(
    state: &ClusterState,
    deployment: &Deployment,
) -> BTreeMap<String, StageDetail> {
    if let Err(error) = deployment.revision().check_records() {
        let detail = StageDetail {
            text: format!("held until the next apply: {error}"),
            is_stuck: true,
        };
        return [(format!("revision {}", deployment.current), detail)].into();
    }

    let record = deployment.update();
    let mut details = BTreeMap::new();
    let lost_step = deployment
        .running_steps()
        .find(|step| state.is_lost(&step.node) && !runs_behind_slow_engine(state, step));

    // A failure is about to end the rollouts that wait for it, whose outcome is more useful.
    let ends_rollout = deployment.rollouts.keys().any(|name| {
        let stage = record
            .open_data_stage()
            .or_else(|| record.before_end(deployment, name));
        deployment.is_rolling_out(name) && matches!(stage, Some(OpenStage::Failed(_)))
    });
    let describe = |stage| match (stage, lost_step) {
        (OpenStage::Failed(text), _) => StageDetail {
            text,
            is_stuck: !ends_rollout,
        },
        (OpenStage::Awaited(name), None) => StageDetail {
            text: format!("waiting for {name}"),
            is_stuck: false,
        },
        (OpenStage::Awaited(_), Some(step)) => StageDetail {
            text: format!(
                "the outcome of {} is unknown while {} is down; the update continues when it \
                 returns, unless you run `jaco rollout abort`",
                step.id, step.node
            ),
            is_stuck: true,
        },
    };

    if let Some(stage) = record.open_data_stage() {
        details.insert("volumes".to_owned(), describe(stage));
        return details;
    }

    for name in deployment.spec().services.keys() {
        let stage = record.before_start(deployment, name).map(describe);
        let detail = stage
            .or_else(|| canary(deployment, name))
            .or_else(|| record.before_end(deployment, name).map(describe));
        details.extend(detail.map(|detail| (name.to_string(), detail)));
    }
    details
}

fn canary(deployment: &Deployment, name: &ServiceName) -> Option<StageDetail> {
    let share = deployment.canary_share(name)?;
    let mut new = deployment
        .replicas_of(name)
        .filter(|replica| deployment.is_up_to_date(replica))
        .peekable();

    let text = if new.peek().is_none() {
        "waiting for a node with room for its canary".to_owned()
    } else if !new.all(|replica| replica.is_healthy()) {
        "its canary is starting".to_owned()
    } else if let Some(at) = canary::promoted_at(deployment, name) {
        format!("its canary gets {share} % of the clients until {at}")
    } else {
        format!("its canary gets {share} % of the clients {UNTIL_PROMOTED}")
    };
    Some(StageDetail {
        text,
        is_stuck: false,
    })
}
