//! The rows of a plan.

use std::fmt::Display;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::ClusterState;
use crate::deployments::view::changes::{Change, ChangeAction, changes};
use crate::deployments::way_back::plan::{NewerData, RollbackPlan, VolumeSwap};
use crate::id::DeploymentName;

/// One effect of an action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ActionStep {
    pub verb: StepVerb,
    /// The object of the verb, such as `service web`.
    pub subject: String,
    pub detail: String,
}

/// The kinds of effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StepVerb {
    Add,
    Change,
    Remove,
    Build,
    Deploy,
    Start,
    Stop,
    Restart,
    Move,
    Keep,
    Copy,
    Restore,
    Store,
    Open,
    Close,
    Pause,
    Resume,
}

impl StepVerb {
    pub(super) fn on(self, subject: impl Display, detail: impl Display) -> ActionStep {
        ActionStep {
            verb: self,
            subject: subject.to_string(),
            detail: detail.to_string(),
        }
    }
}

pub(super) fn of_changes(changes: &[Change]) -> Vec<ActionStep> {
    let step = |change: &Change| {
        let verb = match change.action {
            ChangeAction::Added => StepVerb::Add,
            ChangeAction::Changed => StepVerb::Change,
            ChangeAction::Removed => StepVerb::Remove,
        };
        let keys = change.keys.iter().map(|key| match change.replicas {
            Some([old, new]) if key == "replicas" => format!("from {old} to {new} replicas"),
            _ => key.clone(),
        });

        let subject = format!("{} {}", change.kind, change.name);
        verb.on(subject, Vec::from_iter(keys).join(", "))
    };
    changes.iter().map(step).collect()
}

/// Returns the differences in a deployment's services, maintenance and source.
pub(super) fn between(
    before: &ClusterState,
    after: &ClusterState,
    name: &DeploymentName,
) -> Vec<ActionStep> {
    let mut steps = Vec::new();

    if let Some((old, new)) = before
        .deployments
        .get(name)
        .zip(after.deployments.get(name))
    {
        steps = of_changes(&changes(Some(old.spec()), new.spec()));

        let (verb, detail) = match new.maintenance {
            Some(_) => (StepVerb::Close, "clients get the maintenance page"),
            None => (StepVerb::Open, ""),
        };
        for route in &new.spec().routes {
            if old.maintenance != new.maintenance {
                steps.push(verb.on(format_args!("{}{}", route.domain, route.path), detail));
            }
        }
    }

    if let Some((old, new)) = before.sources.get(name).zip(after.sources.get(name)) {
        let subject = format!("deploys of {}", new.source.branch);
        let waited = old.is_paused || old.hold(before, name).is_some();

        match new.hold(after, name) {
            _ if new.is_forced && !old.is_forced => {}
            _ if new.is_paused && !old.is_paused => {
                steps.push(StepVerb::Pause.on(subject, "new commits wait until you resume"));
            }
            Some(hold) if !waited => steps.push(StepVerb::Pause.on(subject, hold)),
            Some(hold) if old.is_paused && !new.is_paused => {
                steps.push(StepVerb::Resume.on(subject, format_args!("but for now, {hold}")));
            }
            None if waited && !new.is_paused => {
                steps.push(StepVerb::Resume.on(subject, "a commit that has waited deploys now"));
            }
            _ => {}
        }
    }
    steps
}

/// Returns the effects of going back, except for the changes of the services.
pub(super) fn of_way_back(plan: &RollbackPlan) -> Vec<ActionStep> {
    let images = plan.images.iter().map(|swap| {
        let subject = format!("image of {}", swap.service);
        StepVerb::Change.on(subject, format_args!("from {} to {}", swap.from, swap.to))
    });
    let kept = plan.kept.iter().map(|value| StepVerb::Keep.on(value, ""));

    images
        .chain(plan.volumes.iter().map(of_volume))
        .chain(kept)
        .collect()
}

fn of_volume(swap: &VolumeSwap) -> ActionStep {
    let data = match swap.data_at {
        Some(at) => format!("goes back to {at}, and loses all later writes"),
        None => "starts empty".to_owned(),
    };
    let fate = match &swap.newer_data {
        NewerData::Saved => "; its current data is saved first".to_owned(),
        NewerData::Deleted => "; its current data is not saved".to_owned(),
        NewerData::SetAside(node) => format!("; its current data is set aside on {node}"),
        NewerData::Absent => String::new(),
    };

    let subject = format!("volume {} on {}", swap.volume, swap.node);
    StepVerb::Restore.on(subject, data + &fate)
}
