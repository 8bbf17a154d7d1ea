//! The status of deployments, replicas, routes and certificates (`jaco status`).

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::cert::{self, CertRow};
use super::replica::{self, ReplicaRow};
use super::route::{self, RouteRow};
use super::{failing_routes, rollbacks, source_problems, stages};
use crate::cluster::deployment::{Deployment, Phase, ReplicaState};
use crate::cluster::rollout::{Rollout, RolloutStatus};
use crate::cluster::state::ClusterState;
use crate::cluster::stranded::is_stranded;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentKind, DeploymentName, ServiceName};
use crate::manifest::spec::Placement;
use crate::scheduler::{explain, turns};
use crate::time::Timestamp;

/// The beginning of the detail of a service whose update was reverted.
const ROLLED_BACK: &str = "rolled back: ";
/// The beginning of the detail of a service whose update has stopped.
const PAUSED: &str = "rollout paused: ";

/// The beginning of the detail of a service that is replaced after another.
const AWAITS_TURN: &str = "its rollout waits for ";

/// The output of `jaco status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    pub deployments: Vec<DeploymentRow>,
    pub replicas: Vec<ReplicaRow>,
    pub routes: Vec<RouteRow>,
    pub certs: Vec<CertRow>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schedules: Vec<ScheduledJobRow>,
    /// The volumes that have backups or a standby copy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<super::volume_copies::CopyRow>,
}

/// A scheduled service in the output of `jaco status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScheduledJobRow {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub cron: String,
    pub timezone: String,
    /// The time at which the next run is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_run_at: Option<Timestamp>,
}

/// The output of `jaco get deployments`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentList {
    pub deployments: Vec<DeploymentRow>,
}

/// The output of `jaco get replicas`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaList {
    pub replicas: Vec<ReplicaRow>,
}

/// The output of `jaco get routes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteList {
    pub routes: Vec<RouteRow>,
}

/// A deployment in the output of `jaco status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentRow {
    pub name: DeploymentName,
    pub applied_revision: u64,
    /// The newest kept revision before the applied one. `jaco rollback` skips it if it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_revision: Option<u64>,
    pub status: DeploymentStatus,
    /// The reason why each unconverged service is not in its desired state, and the errors of each
    /// failing route under `route <domain><path>`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub status_details: BTreeMap<String, String>,
    /// The latest rollout of each service that had one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rollouts: BTreeMap<ServiceName, RolloutStatus>,
}

impl DeploymentRow {
    /// Returns true if lists for people have this row. They omit that of the exposed API.
    pub fn is_listed(&self) -> bool {
        self.name.kind() != DeploymentKind::Api
    }

    /// Returns the details as sentences. Current problems come before an earlier rollback.
    #[doc(hidden)]
    pub fn reasons(&self) -> Vec<String> {
        let mut details: Vec<_> = self.status_details.iter().collect();
        details.sort_by_key(|(subject, why)| {
            let is_route = subject.starts_with(failing_routes::LABEL_PREFIX);
            (
                *subject == source_problems::LABEL,
                why.starts_with(ROLLED_BACK),
                is_route,
                why.starts_with("waiting for"),
            )
        });

        details
            .into_iter()
            .map(|(subject, why)| format!("{subject}: {why}"))
            .collect()
    }

    /// Returns the reason why the latest rollout was reverted or paused, or else the first reason.
    #[doc(hidden)]
    pub fn rollout_failure(&self) -> Option<String> {
        self.rollback_or_pause()
            .or_else(|| self.reasons().into_iter().next())
    }

    /// Returns the reason why a rollout was rolled back or paused, if one was.
    pub fn rollback_or_pause(&self) -> Option<String> {
        self.status_details
            .iter()
            .find(|(_, why)| why.starts_with(ROLLED_BACK) || why.starts_with(PAUSED))
            .map(|(service, why)| format!("{service}: {why}"))
    }

    /// Returns true if a canary waits for an operator, and no other rollout can proceed.
    pub fn awaits_promotion(&self) -> bool {
        let is_held = |detail: &String| detail.ends_with(stages::UNTIL_PROMOTED);
        let is_idle = |(service, status): (&ServiceName, &RolloutStatus)| {
            let detail = self.status_details.get(service.as_str());
            *status != RolloutStatus::InProgress
                || detail.is_some_and(|detail| is_held(detail) || detail.starts_with(AWAITS_TURN))
        };

        self.status_details.values().any(is_held) && self.rollouts.iter().all(is_idle)
    }

    /// Returns true if a rollout is paused until the next apply.
    fn is_paused(&self) -> bool {
        let mut rollouts = self.rollouts.values();
        rollouts.any(|status| *status == RolloutStatus::Paused)
    }
}

/// The status of a deployment. See `docs/reference/states.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DeploymentStatus {
    Pending,
    Progressing,
    Active,
    RollingBack,
    Deleting,
}

/// The progress of one service toward its desired state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceProgress {
    pub service: ServiceName,
    pub wanted: usize,
    /// Replicas with the current spec that are running or, for a job, completed.
    pub ready: usize,
    /// Replicas with the current spec, in any state.
    pub current: usize,
    /// Old or surplus replicas that still exist.
    pub leaving: usize,
    /// Replicas with the current spec that have failed.
    pub failed: usize,
    /// True if each additional replica starts with its own empty volumes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub data_per_replica: bool,
}

impl ServiceProgress {
    /// Returns true if the service is in its desired state.
    pub fn is_converged(&self) -> bool {
        self.ready == self.wanted && self.leaving == 0 && self.current == self.wanted
    }
}

/// Returns the status of everything, of one deployment, or of one of its services.
///
/// # Errors
///
/// `deployment_not_found`, `service_not_found`.
pub fn status(
    state: &ClusterState,
    deployment: Option<&DeploymentName>,
    service: Option<&ServiceName>,
) -> Result<Status, Error> {
    let mut status = Status::default();
    let one;
    let chosen: Vec<&Deployment> = match deployment {
        Some(name) => {
            one = state.deployment(name)?;
            vec![one]
        }
        None => state.deployments.values().map(AsRef::as_ref).collect(),
    };
    if let (Some(service), Some(deployment)) = (service, chosen.first())
        && !deployment.spec().services.contains_key(service)
    {
        return Err(crate::cluster::apply::service_not_found(
            deployment.spec(),
            service,
        ));
    }
    let shown = |name: &ServiceName| service.is_none_or(|wanted| wanted == name);
    for deployment in chosen {
        status.deployments.push(row(state, deployment));
        let replicas = deployment
            .replicas
            .values()
            .filter(|r| shown(&r.service.base()));
        status
            .replicas
            .extend(replicas.map(|r| replica::row(state, deployment, r)));
        let routes = route::rows(deployment)
            .into_iter()
            .filter(|r| shown(&r.service));
        status.routes.extend(routes);
        let schedules = schedules(deployment).filter(|row| shown(&row.service));
        status.schedules.extend(schedules);
        if service.is_none() {
            status.certs.extend(cert::rows(state, &deployment.name));
            let volumes = super::volume_copies::rows(state, deployment).into_iter();
            status.volumes.extend(volumes.filter(|it| it.is_notable()));
        }
    }
    status.replicas.sort_by(|a, b| {
        (&a.deployment, &a.service, a.id.as_str().len(), &a.id).cmp(&(
            &b.deployment,
            &b.service,
            b.id.as_str().len(),
            &b.id,
        ))
    });
    Ok(status)
}

fn schedules(deployment: &Deployment) -> impl Iterator<Item = ScheduledJobRow> {
    let scheduled = deployment.scheduled.iter().filter(|_| !deployment.deleting);
    scheduled.filter_map(|(service, begun)| {
        let schedule = deployment.spec().services.get(service)?.schedule.as_ref()?;
        Some(ScheduledJobRow {
            deployment: deployment.name.clone(),
            service: service.clone(),
            cron: schedule.cron.clone(),
            timezone: schedule.timezone.clone(),
            next_run_at: schedule.next(*begun),
        })
    })
}

fn row(state: &ClusterState, deployment: &Deployment) -> DeploymentRow {
    let (status, mut status_details) = condition(state, deployment);
    status_details.extend(source_problems::status_detail(state, &deployment.name));

    let rollouts = deployment.rollouts.iter();
    DeploymentRow {
        name: deployment.name.clone(),
        applied_revision: deployment.current,
        previous_revision: deployment.previous(),
        status,
        status_details,
        rollouts: rollouts
            .map(|(name, rollout)| (name.clone(), rollout.status))
            .collect(),
    }
}

fn condition(
    state: &ClusterState,
    deployment: &Deployment,
) -> (DeploymentStatus, BTreeMap<String, String>) {
    if deployment.deleting {
        return (DeploymentStatus::Deleting, BTreeMap::new());
    }
    let mut details = rollout_details(deployment);
    let moving = |rollout: &&Rollout| rollout.is_moving();
    let mut rollouts = deployment.rollouts.values().filter(moving).peekable();
    let mut steady = rollouts.peek().is_none();
    let rolls_back = rollouts.any(|rollout| rollout.is_rollback);
    let mut pending = false;
    for progress in progress(state, deployment) {
        // Before a restart has begun, its service looks converged.
        let awaited = turns::awaited_service(state, deployment, &progress.service, state.clock);
        if progress.is_converged() && awaited.is_none() {
            continue;
        }
        steady = false;
        let spec = &deployment.spec().services[&progress.service];
        if let Some(cause) = explain::pending(state, deployment, &progress.service, spec) {
            pending = true;
            details.insert(progress.service.to_string(), cause.message);
        } else if let Some(reason) = waiting(state, deployment, &progress.service) {
            pending = true;
            details.insert(progress.service.to_string(), reason);
        } else if let Some(reason) = stranded(state, deployment, &progress) {
            pending = true;
            details.insert(progress.service.to_string(), reason);
        } else if progress.failed > 0 {
            // Keep the reason for a rollback, which is more useful than the old revision failing
            // too.
            let service = details.entry(progress.service.to_string());
            service.or_insert_with(|| failures(state, deployment, &progress));
        } else if let Some(other) = awaited {
            let mut reason = format!("{AWAITS_TURN}{other}");
            if deployment.is_stopped(other) {
                reason += &format!(
                    ", which is stopped: run `jaco start {}/{other}`",
                    deployment.name
                );
            }
            details
                .entry(progress.service.to_string())
                .or_insert(reason);
        }
    }
    for (subject, stage) in stages::details(state, deployment) {
        steady = false;
        pending |= stage.is_stuck;
        details.entry(subject).or_insert(stage.text);
    }
    for (name, one_off) in deployment.one_offs.iter().filter(|(_, it)| !it.is_placed) {
        if let Some(cause) = explain::pending(state, deployment, name, &one_off.spec) {
            details.insert(one_off.replica.to_string(), cause.message);
        }
    }
    for failing in failing_routes::of(state, deployment) {
        details.insert(failing.label(), failing.reason());
    }
    if steady {
        for service in stopped_behind_routes(deployment) {
            let detail = details.entry(service.to_string());
            detail.or_insert_with(|| "stopped, so its routes answer 502".to_owned());
        }
        let services = deployment.spec().services.keys();
        for service in services.filter(|service| deployment.is_stopped(service)) {
            let detail = details.entry(service.to_string());
            let detail = detail.or_insert_with(|| "stopped".to_owned());
            if detail.starts_with(ROLLED_BACK) {
                *detail += "; it is stopped again, as in the last healthy revision";
            }
        }
        for service in global_without_node(deployment) {
            let detail = details.entry(service.to_string());
            detail.or_insert_with(|| "no node is eligible, so it has no replica".to_owned());
        }
    }
    let status = match (steady, pending) {
        _ if rolls_back => DeploymentStatus::RollingBack,
        (true, _) => DeploymentStatus::Active,
        (false, true) => DeploymentStatus::Pending,
        (false, false) => DeploymentStatus::Progressing,
    };
    (status, details)
}

/// Returns the services that have a route, but are scaled to zero.
fn stopped_behind_routes(deployment: &Deployment) -> impl Iterator<Item = &ServiceName> {
    let spec = deployment.spec();
    let routed = spec.routes.iter().map(|route| &route.service);

    routed.filter(|name| {
        let service = spec.services.get(*name);
        service.is_some_and(|service| service.replicas == 0)
    })
}

/// Returns the global services of a steady deployment that run nowhere.
fn global_without_node(deployment: &Deployment) -> impl Iterator<Item = &ServiceName> {
    let services = deployment.spec().services.iter();

    services
        .filter(|(_, service)| service.placement == Placement::Global)
        .map(|(name, _)| name)
        .filter(|name| deployment.replicas_of(name).next().is_none())
}

/// Returns a message for the first replica of a service that is waiting for its node, if any.
fn waiting(state: &ClusterState, deployment: &Deployment, service: &ServiceName) -> Option<String> {
    let mut replicas = deployment.replicas_of(service);
    replicas.find_map(|replica| {
        let reason = replica::waits_for_node(state, deployment, replica)?;
        Some(format!("{}: {reason}", replica.id))
    })
}

/// Returns a message for a global service whose replicas are all on lost nodes.
fn stranded(
    state: &ClusterState,
    deployment: &Deployment,
    progress: &ServiceProgress,
) -> Option<String> {
    let is_global = deployment.spec().services[&progress.service].placement == Placement::Global;
    if !is_global || progress.current + progress.leaving > 0 {
        return None;
    }

    let first = deployment.replicas_of(&progress.service).next()?;
    let message = replica::row(state, deployment, first).message?;
    Some(format!("{}: {message}", first.id))
}

/// Describes how many replicas of a service failed, with the reason for the first.
fn failures(state: &ClusterState, deployment: &Deployment, progress: &ServiceProgress) -> String {
    let replicas = deployment.replicas_of(&progress.service);
    let rows = replicas.map(|replica| replica::row(state, deployment, replica));
    let failed = rows.filter(|row| row.state == ReplicaState::Failed && !row.outgoing);
    let reason = failed.filter_map(|row| Some(format!(": {}: {}", row.id, row.message?)));
    let reason = reason.into_iter().next().unwrap_or_default();
    let ServiceProgress { failed, wanted, .. } = progress;
    format!("{failed} of {wanted} replicas failed{reason}")
}

/// Returns the reason for each paused rollout, and that for a rollback under the service that
/// failed.
fn rollout_details(deployment: &Deployment) -> BTreeMap<String, String> {
    let mut details = BTreeMap::new();

    for (service, rollout) in &deployment.rollouts {
        let Some(cause) = &rollout.cause else {
            continue;
        };

        // The cause of a completed rollout is the summary of its responses.
        if rollout.status == RolloutStatus::Completed {
            continue;
        }
        if rollout.status == RolloutStatus::Paused {
            details.insert(service.to_string(), format!("{PAUSED}{}", cause.message));
            continue;
        }

        let failed = rollbacks::failed_service(deployment, cause).unwrap_or(service);
        let reason = format!("{ROLLED_BACK}{}", cause.message);
        if !details.values().any(|known| *known == reason) {
            details.entry(failed.to_string()).or_insert(reason);
        }
    }

    details
}

/// Returns the progress of each service, sorted by name.
pub fn progress(state: &ClusterState, deployment: &Deployment) -> Vec<ServiceProgress> {
    let spec = deployment.spec();
    let count = |name: &ServiceName| {
        let service = &spec.services[name];
        let mut progress = ServiceProgress {
            service: name.clone(),
            wanted: match service.placement {
                Placement::Global => state
                    .nodes
                    .keys()
                    .filter(|node| {
                        explain::placement(state, deployment, name, service)
                            .iter()
                            .any(|(other, why)| {
                                other == *node
                                    && matches!(
                                        why,
                                        None | Some(
                                            crate::scheduler::placement::Rejection::HostTaken
                                        )
                                    )
                            })
                    })
                    .count(),
                _ => service.replicas as usize,
            },
            ready: 0,
            current: 0,
            leaving: 0,
            failed: 0,
            data_per_replica: spec.has_data_per_replica(service),
        };
        for replica in deployment.replicas_of(name) {
            if is_stranded(state, deployment, replica) {
                // A global service wants no replica on a lost node, but is down without any.
                if service.placement == Placement::Global {
                    progress.wanted = progress.wanted.max(1);
                }
                continue;
            }
            if replica.phase != Phase::Active || replica.spec_hash != service.spec_hash {
                progress.leaving += 1;
                continue;
            }
            progress.current += 1;
            match replica::visible_state(state, replica) {
                ReplicaState::Running => progress.ready += 1,
                ReplicaState::Failed => progress.failed += 1,
                _ => progress.ready += usize::from(replica.is_done(service)),
            }
        }
        progress
    };
    spec.services.keys().map(count).collect()
}

/// The outcome of checking a deployment's status while waiting for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitOutcome {
    /// The deployment has converged.
    Steady,
    /// The deployment is still converging.
    Moving,
    /// The deployment cannot converge without a change, for this reason.
    Stuck(String),
}

/// Returns the message of the first replica that is not running.
pub fn first_failure_reason(status: &Status) -> Option<String> {
    let present = status.replicas.iter().filter(|row| row.counts());
    let idle = present.filter(|row| row.state != ReplicaState::Running);
    let mut reasons = idle.filter_map(|row| Some(format!("{}: {}", row.id, row.message.as_ref()?)));
    reasons.next()
}

/// The former name of [`first_failure_reason`].
pub use first_failure_reason as first_obstacle;

/// Number of failed pull attempts after which a waiting client treats the image as missing.
const MAX_PULL_ATTEMPTS: u64 = 3;

/// Number of restarts in a row, about a minute of them, after which a client stops waiting.
const MAX_RESTARTS: u64 = 7;

/// Decides whether a client should keep waiting for a deployment.
pub fn wait_outcome(status: &Status) -> WaitOutcome {
    let present = status.replicas.iter().filter(|row| row.counts());
    let applied = status.deployments.first().map(|row| row.applied_revision);
    // A failed job is about to fail the rollouts that wait for it, whose outcome is more useful.
    let is_overtaken = |service: &ServiceName| {
        let rollouts = status.deployments.iter().flat_map(|row| &row.rollouts);
        let moving = rollouts.filter(|(_, status)| **status == RolloutStatus::InProgress);
        let moving: Vec<&ServiceName> = moving.map(|(name, _)| name).collect();
        !moving.is_empty() && !moving.contains(&service)
    };

    let stuck = present.into_iter().find_map(|row| {
        let message = row.message.as_deref().unwrap_or_default();
        let number = |key| row.details.get(key)?.parse::<u64>().ok();
        // Ignore pull failures of older revisions, since a new revision retries immediately.
        let is_of_old = number("revision").is_some_and(|revision| Some(revision) < applied);
        if let Some(restarts @ MAX_RESTARTS..) = number(replica::RESTARTS_IN_A_ROW) {
            let id = &row.id;
            return Some(format!(
                "{id}: still failing after {restarts} restarts, which continue: {message}"
            ));
        }
        let is_stuck = match row.code? {
            ErrorCode::RestartExhausted => !is_overtaken(&row.service),
            ErrorCode::ImagePullFailed => {
                !is_of_old && number("attempt") >= Some(MAX_PULL_ATTEMPTS)
            }
            _ => false,
        };
        is_stuck.then(|| format!("{}: {message}", row.id))
    });
    if let Some(reason) = stuck {
        return WaitOutcome::Stuck(reason);
    }
    match status.deployments.first() {
        Some(row) if row.status == DeploymentStatus::Active => WaitOutcome::Steady,
        Some(row) if row.status == DeploymentStatus::Pending => {
            WaitOutcome::Stuck(row.reasons().into_iter().next().unwrap_or_default())
        }
        Some(row) if row.status == DeploymentStatus::RollingBack || row.is_paused() => {
            WaitOutcome::Stuck(row.rollout_failure().unwrap_or_default())
        }
        Some(_) => WaitOutcome::Moving,
        None => WaitOutcome::Stuck("the deployment was deleted".to_owned()),
    }
}

/// The former name of [`wait_outcome`].
pub use wait_outcome as verdict;
