//! The status of deployments, replicas, routes and certificates (`jaco status`).

use std::collections::BTreeMap;

use super::replica;
use super::verdict::{self, ChangeState, ConditionKind, Verdict};
use crate::cluster::consensus::ConsensusStatus;
use crate::cluster::deployment::Deployment;
use crate::cluster::lineage::LineageRecord;
use crate::cluster::node::NodeStatus;
use crate::cluster::state::ClusterState;

use crate::error::Error;
use crate::id::{DeploymentName, ServiceName};
use crate::ingress::view::{cert, route};
use crate::manifest::spec::ServiceKind;

pub use super::service_progress::{ServiceProgress, progress};
pub use super::status_rows::{
    DeployedParts, DeploymentList, DeploymentRow, DeploymentStatus, ReplicaList, RouteList,
    ScheduledJobRow, Status, StatusReport,
};

/// Returns the [`status`] with the verdict on each deployment, as one member sees it.
///
/// # Errors
///
/// `deployment_not_found`, `service_not_found`.
pub fn report(
    state: &ClusterState,
    consensus: &ConsensusStatus,
    deployment: Option<&DeploymentName>,
    service: Option<&ServiceName>,
) -> Result<StatusReport, Error> {
    let (hostnames, replica_hostnames) = deployment
        .and_then(|name| state.deployments.get(name))
        .map(|deployment| {
            let lineage = LineageRecord::of(state, &deployment.name);
            (
                lineage.hostnames(state, deployment),
                lineage.replica_hostnames(state, deployment),
            )
        })
        .unwrap_or_default();

    let unreachable = state
        .nodes
        .values()
        .filter(|node| node.status() == NodeStatus::Unreachable);

    Ok(StatusReport {
        unreachable_nodes: unreachable.map(|node| node.name.clone()).collect(),
        parts: deployment.and_then(|name| parts(state, name)),
        dns_problems: crate::ingress::view::dns_records::problems(state)
            .into_iter()
            .map(|(_, problem, _)| problem)
            .collect(),
        hostnames,
        replica_hostnames,
        floating_addresses: crate::network::view::floating::rows(state, consensus.is_cut_off()),
        stale: consensus.is_cut_off(),
        ..collect(state, deployment, service)?
    })
}

fn parts(state: &ClusterState, name: &DeploymentName) -> Option<DeployedParts> {
    let deployment = state.deployments.get(name)?;
    let spec = deployment.spec();

    let mounted = spec
        .services
        .values()
        .flat_map(|service| service.volume_keys().map(str::to_owned));

    Some(DeployedParts {
        digests: spec
            .services
            .iter()
            .filter_map(|(name, service)| Some((name.clone(), service.container.digest.clone()?)))
            .collect(),
        jobs: spec
            .services
            .iter()
            .filter(|(_, service)| service.kind == ServiceKind::Job && service.replicas == 0)
            .map(|(name, _)| name.clone())
            .collect(),
        services: spec.services.keys().cloned().collect(),
        volumes: mounted.collect(),
    })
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
    Ok(collect(state, deployment, service)?.status)
}

fn collect(
    state: &ClusterState,
    deployment: Option<&DeploymentName>,
    service: Option<&ServiceName>,
) -> Result<StatusReport, Error> {
    let mut report = StatusReport::default();
    let status = &mut report.status;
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
        return Err(crate::cluster::deployment::service_not_found(
            deployment.spec(),
            service,
        ));
    }
    let shown = |name: &ServiceName| service.is_none_or(|wanted| wanted == name);
    for deployment in chosen {
        let verdict = verdict::verdict(state, deployment);
        status.deployments.push(row(deployment, &verdict));
        report.verdicts.push(verdict);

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
            let volumes = crate::volumes::view::volume_copies::rows(state, deployment).into_iter();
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
    Ok(report)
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
            next_run_at: schedule
                .next(*begun)
                .filter(|_| !deployment.is_stopped(service)),
        })
    })
}

fn row(deployment: &Deployment, verdict: &Verdict) -> DeploymentRow {
    let rollouts = deployment.rollouts.iter();
    DeploymentRow {
        name: deployment.name.clone(),
        applied_revision: deployment.current,
        previous_revision: deployment.previous(),
        status: summary(deployment, verdict),
        status_details: details(verdict),
        rollouts: rollouts
            .map(|(name, rollout)| (name.clone(), rollout.status))
            .collect(),
    }
}

/// Reduces a verdict to the states that the row has.
fn summary(deployment: &Deployment, verdict: &Verdict) -> DeploymentStatus {
    use ConditionKind::{NoNode, NodeLost, StageFailed, VolumeLost};

    let is_pending = [NoNode, NodeLost, StageFailed, VolumeLost]
        .into_iter()
        .any(|kind| verdict.condition(kind).is_some());

    if verdict.change == ChangeState::Deleting {
        DeploymentStatus::Deleting
    } else if deployment.is_rolling_back() {
        DeploymentStatus::RollingBack
    } else if verdict.change == ChangeState::Complete {
        DeploymentStatus::Active
    } else if is_pending {
        DeploymentStatus::Pending
    } else {
        DeploymentStatus::Progressing
    }
}

/// Returns one message for each subject. The rows of replicas already show ordinary progress.
fn details(verdict: &Verdict) -> BTreeMap<String, String> {
    use ConditionKind::{AwaitsDependency, AwaitsReplicas, RolledBack, RolloutPaused, ServiceDown};

    let mut shown = Vec::from_iter(&verdict.conditions);
    shown.retain(|condition| {
        !condition.subject.is_empty()
            && !matches!(
                condition.kind,
                ServiceDown | AwaitsReplicas | AwaitsDependency
            )
    });

    // The reason for a rollback is more useful than the old revision failing too.
    shown.sort_by_key(|condition| match condition.kind {
        RolledBack => RolloutPaused,
        kind => kind,
    });

    let mut details = BTreeMap::new();
    for condition in shown {
        details
            .entry(condition.subject.clone())
            .or_insert_with(|| condition.message.clone());
    }
    details
}
