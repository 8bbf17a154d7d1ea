//! The latest update of a deployment, and the data that can be restored (`jaco rollout status`).

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::updates;
use crate::cluster::deployment::Deployment;
use crate::cluster::rollout::RolloutStatus;
use crate::cluster::state::ClusterState;
use crate::cluster::update::DataStage;
use crate::deployments::rules;
use crate::error::Error;
use crate::id::{DeploymentName, HookKind, ServiceName};
use crate::manifest::spec::ServiceKind;
use crate::notice::Notice;
use crate::status::verdict::model::ChangeEffect;
use crate::status::verdict::{ConditionKind, change};
use crate::time::Timestamp;
use crate::volumes::undo;

/// The output of `jaco rollout status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutReport {
    pub deployment: DeploymentName,
    pub revision: u64,
    pub services: Vec<RolloutRow>,
    /// The revisions that `jaco rollback --data` can restore, newest first.
    pub saved_data: Vec<SavedData>,
    /// The error with which an apply is refused, while the data is half restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partial_restore: Option<Error>,
    /// The steps of `pre_start` that have ended in this revision, or in the update that it undoes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepRow>,
    /// The jobs that have not completed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unfinished_jobs: Vec<ServiceName>,
    /// The services that cannot restart now, each with the error that a restart would get.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub restart_refusals: BTreeMap<ServiceName, Error>,
}

/// A step of `pre_start` that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StepRow {
    pub service: ServiceName,
    /// The position among the steps of its service, from 1.
    pub number: usize,
    pub passed: bool,
    /// The time for which its container ran, if it started.
    pub millis: Option<u64>,
}

/// A service that the current revision changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutRow {
    pub service: ServiceName,
    pub status: RolloutStatus,
    /// The stage that it is in, the reason why it failed, or the summary of its responses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// The percentage of clients for its canary, until that is promoted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<u8>,
}

/// The data of a revision, as it was when an update replaced that revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SavedData {
    pub revision: u64,
    /// The time of the oldest snapshot. A restore loses the writes since then.
    pub at: Timestamp,
    /// The ID of each volume's snapshot, by compose key.
    pub snapshots: BTreeMap<String, String>,
    /// The volumes without a snapshot, which keep their current data.
    pub unsaved_volumes: Vec<String>,
    /// True if a rollback without `--to` restores it.
    pub is_default: bool,
}

/// Describes the latest update of a deployment.
///
/// # Errors
///
/// `deployment_not_found`.
pub fn report(state: &ClusterState, name: &DeploymentName) -> Result<RolloutReport, Error> {
    let deployment = state.deployment(name)?;
    let mut open = change::conditions(state, deployment);
    open.retain(|condition| condition.kind.effect() != ChangeEffect::None);
    let record = deployment.update();

    let services = deployment.spec().services.keys().filter_map(|service| {
        let rollout = deployment.rollouts.get(service);
        let stage = open.iter().find(|condition| match &condition.service {
            Some(owner) => owner == service,
            None => condition.kind != ConditionKind::PortClosed,
        });
        let status = match rollout {
            Some(rollout) => rollout.status,
            None if record.before_end(deployment, service)?.has_failed() => RolloutStatus::Paused,
            None => RolloutStatus::InProgress,
        };
        let cause = rollout.and_then(|rollout| Some(&rollout.cause.as_ref()?.message));

        Some(RolloutRow {
            service: service.clone(),
            status,
            detail: cause.or(stage.map(|stage| &stage.message)).cloned(),
            canary: deployment.canary_share(service),
        })
    });

    let default = undo::target(deployment, None).ok();
    Ok(RolloutReport {
        deployment: name.clone(),
        revision: deployment.current,
        services: services.collect(),
        saved_data: deployment
            .undo_points()
            .map(|point| saved_data(deployment, &point.data, default.as_ref()))
            .collect(),
        partial_restore: deployment.partial_restore().map(|data| data.refusal(name)),
        steps: steps(deployment),
        unfinished_jobs: unfinished_jobs(deployment),
        restart_refusals: restart_refusals(state, deployment),
    })
}

fn restart_refusals(state: &ClusterState, deployment: &Deployment) -> BTreeMap<ServiceName, Error> {
    let mut refusals = BTreeMap::new();

    for (name, service) in &deployment.spec().services {
        let mut checked = rules::check_restart(state, &deployment.name, name);
        if service.kind == ServiceKind::Service {
            checked = checked.and_then(|()| updates::require_restartable(deployment, name));
        }
        if let Err(error) = checked {
            refusals.insert(name.clone(), error);
        }
    }
    refusals
}

/// Returns a warning for each step of `pre_start` that an abort cannot stop.
pub fn unstoppable_steps(state: &ClusterState, deployment: &Deployment) -> Vec<Notice> {
    deployment
        .running_steps()
        .filter(|step| state.is_lost(&step.node))
        .map(|step| Notice::StepMayRun {
            step: step.id.to_string(),
            node: step.node.clone(),
        })
        .collect()
}

/// Returns a notice for each migration job that an abort lets finish.
pub(crate) fn finishing_jobs(deployment: &Deployment) -> impl Iterator<Item = Notice> {
    deployment
        .replicas
        .values()
        .filter(|job| deployment.is_migrating(job))
        .map(|job| Notice::MigrationFinishes {
            job: job.id.to_string(),
        })
}

/// Returns the warning for an abort that accepts half-restored data.
pub(crate) fn mixed_data(deployment: &Deployment) -> Option<Notice> {
    let replaced = Vec::from_iter(deployment.partial_restore()?.overwritten).join(", ");

    Some(Notice::MixedData {
        replaced: replaced.to_string(),
    })
}

fn saved_data(deployment: &Deployment, data: &DataStage, default: Option<&DataStage>) -> SavedData {
    let mut saved = SavedData {
        revision: data.base,
        at: data
            .snapshots
            .values()
            .map(|snapshot| snapshot.at)
            .min()
            .unwrap_or_default(),
        snapshots: BTreeMap::new(),
        unsaved_volumes: Vec::new(),
        is_default: default == Some(data),
    };

    for (key, volume) in &deployment.revisions[&data.base].spec.volumes {
        match data.snapshots.get(&volume.engine_name) {
            Some(snapshot) => drop(saved.snapshots.insert(key.clone(), snapshot.id.clone())),
            None => saved.unsaved_volumes.push(key.clone()),
        }
    }
    saved
}

fn steps(deployment: &Deployment) -> Vec<StepRow> {
    let first = deployment.current - u64::from(deployment.is_rolled_back());
    let runs = (first..=deployment.current)
        .filter_map(|number| deployment.revisions.get(&number))
        .flat_map(|revision| &revision.update.hooks);

    let rows = runs.filter_map(|run| {
        // A step that an earlier revision has made unnecessary has no container.
        let is_own = run.number > 0;
        let outcome = run
            .outcome
            .clone()
            .filter(|_| is_own && run.kind == HookKind::PreStart)?;

        Some(StepRow {
            service: run.service.clone(),
            number: run.step + 1,
            passed: outcome.is_ok(),
            millis: run.millis,
        })
    });

    rows.collect()
}

fn unfinished_jobs(deployment: &Deployment) -> Vec<ServiceName> {
    let services = deployment.spec().services.iter();

    services
        .filter(|(_, service)| service.kind == ServiceKind::Job)
        .map(|(name, _)| name.clone())
        .filter(|name| {
            deployment
                .replicas_of(name)
                .any(|replica| !replica.has_completed())
        })
        .collect()
}
