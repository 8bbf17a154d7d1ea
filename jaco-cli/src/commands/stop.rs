//! `jaco stop` and `jaco start`: scale services to zero and back, all or none.

use jaco_client::{GetQuery, messages};
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::deployments::view::deployment::DeploymentDetail;
use jaco_core::deployments::view::stopping;
use jaco_core::id::ServiceName;
use jaco_core::notice::Notice;
use jaco_core::status::overview::Status;
use serde::Serialize;

use super::confirm::confirm;
use super::preview::named;
use super::target::CommandTarget;
use super::waiting::{
    self, for_deployment, for_revision, for_stop, known_revision, require_revision_on_all_nodes,
};
use super::{history, revisions};
use crate::args::WaitArgs;
use crate::connection::{client, with_retries};
use crate::{Context, Failure};

/// The output of both commands.
#[derive(Serialize)]
struct ScaledServices {
    deployment: String,
    services: Vec<ScaledService>,
}

#[derive(Serialize)]
struct ScaledService {
    service: ServiceName,
    replicas: u32,
    revision: u64,
}

pub(crate) async fn stop(
    context: &Context,
    target: Option<&str>,
    yes: bool,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let target = CommandTarget::resolve_exactly(context, target).await?;
    let services = services_to_stop(context, &target).await?;

    if !services.is_empty() {
        let names: Vec<&str> = services.iter().map(ServiceName::as_str).collect();
        let consequence = format!("This stops {} in {}.", names.join(", "), target.deployment);
        confirm(context, &consequence, yes)?;
    }

    let changes = services.into_iter().map(|service| (service, 0)).collect();
    scale(context, &target, changes, waiting, "Nothing to stop").await?;
    if waiting.is_declined() {
        return Ok(());
    }

    require_revision_on_all_nodes(&waiting::read(context, &target.deployment).await?)
}

pub(crate) async fn start(
    context: &Context,
    target: Option<&str>,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let target = CommandTarget::resolve_exactly(context, target).await?;
    // The status of the entire deployment shows which dependencies are stopped.
    let (deployment, own) = read(context, &target).await?;
    let (_, status) = read(context, &CommandTarget::split(&target.deployment)).await?;

    let history = history::read(context, &target.deployment).await?;

    let mut changes = Vec::new();
    for service in stopping::services_to_start(&deployment, &status, service_of(&target).as_ref()) {
        let before = history.stopped.get(service).copied();
        let replicas = before.unwrap_or_else(|| declared_replicas(context, &deployment, service));
        if replicas > 0 {
            changes.push((service.clone(), replicas));
        }
    }

    if service_of(&target).is_some_and(|service| stopping::has_completed(&own, &service)) {
        scale_all(context, &target.deployment, &changes).await?;
        return revisions::restart(context, &[target.to_string()], false, waiting).await;
    }
    scale(context, &target, changes, waiting, "Nothing to start").await
}

/// Stops all services as a step of another command, and adds their sizes to `stopped`.
pub(super) async fn suspend(
    context: &Context,
    name: &str,
    stopped: &mut Vec<(ServiceName, u32)>,
) -> Result<(), Failure> {
    let target = CommandTarget::resolve_exactly(context, Some(name)).await?;

    for service in services_to_stop(context, &target).await? {
        context.printer.note(&format!("Stopping {name}/{service}"));
        let applied = scale_service(context, name, &service, 0).await?;
        let sizes = applied.changes.iter().find_map(|change| change.replicas);
        stopped.extend(sizes.map(|[before, _]| (service, before as u32)));
    }
    for (service, _) in stopped.iter() {
        for_stop(context, name, service.as_str(), WaitArgs::FOR_STEP).await?;
    }
    for_deployment(context, name, WaitArgs::FOR_STEP).await
}

/// Starts the services that [`suspend`] has stopped.
pub(super) async fn resume(
    context: &Context,
    name: &str,
    stopped: Vec<(ServiceName, u32)>,
) -> Result<(), Failure> {
    for (service, replicas) in stopped {
        scale_service(context, name, &service, replicas).await?;
    }
    for_deployment(context, name, WaitArgs::FOR_STEP).await
}

/// Returns the services of the target that run, in the order in which they stop.
async fn services_to_stop(
    context: &Context,
    target: &CommandTarget,
) -> Result<Vec<ServiceName>, Failure> {
    let (deployment, status) = read(context, target).await?;
    let only = service_of(target);

    let client = client(&context.global)?;
    let update = with_retries(|| client.rollout(named(&deployment.row.name))).await?;
    Ok(stopping::services_to_stop(
        &deployment,
        &status,
        &update,
        only.as_ref(),
    )?)
}

async fn scale_service(
    context: &Context,
    deployment: &str,
    service: &ServiceName,
    replicas: u32,
) -> Result<AppliedRevision, Failure> {
    let client = client(&context.global)?;
    let request = messages::ScaleRequest {
        deployment: deployment.to_owned(),
        service: service.to_string(),
        replicas,
        others: Vec::new(),
    };

    with_retries(|| client.scale(request.clone())).await
}

/// Reads the target's deployment and status. Fails if the service does not exist.
async fn read(
    context: &Context,
    target: &CommandTarget,
) -> Result<(DeploymentDetail, Status), Failure> {
    let client = client(&context.global)?;
    let query = GetQuery {
        consistent: true,
        ..GetQuery::named(&target.deployment)
    };
    let request = messages::StatusRequest {
        deployment: target.deployment.clone(),
        service: target.service.clone(),
        consistent: true,
    };

    let deployment = with_retries(|| client.get_deployment(query.clone())).await?;
    let status = with_retries(|| client.status(request.clone())).await?;
    Ok((deployment, status))
}

fn service_of(target: &CommandTarget) -> Option<ServiceName> {
    (!target.service.is_empty()).then(|| target.service.as_str().into())
}

/// Returns the number of replicas in the applied files, with a notice that it is used.
fn declared_replicas(
    context: &Context,
    deployment: &DeploymentDetail,
    service: &ServiceName,
) -> u32 {
    let jaco = serde_saphyr::from_str(&deployment.jaco).unwrap_or_default();
    let replicas = stopping::declared_replicas(&jaco, &deployment.compose, service);

    context.printer.notice(&Notice::DeclaredReplicas {
        service: service.to_string(),
        replicas,
    });
    replicas
}

/// Scales services in one step. Returns the last revision.
async fn scale_all(
    context: &Context,
    name: &str,
    sizes: &[(ServiceName, u32)],
) -> Result<u64, Failure> {
    let mut sizes = sizes
        .iter()
        .map(|(service, replicas)| messages::ServiceReplicas {
            service: service.to_string(),
            replicas: *replicas,
        });
    let Some(first) = sizes.next() else {
        return Ok(history::read(context, name).await?.current_revision());
    };
    let request = messages::ScaleRequest {
        deployment: name.to_owned(),
        service: first.service,
        replicas: first.replicas,
        others: sizes.collect(),
    };

    let client = client(&context.global)?;
    Ok(with_retries(|| client.scale(request.clone()))
        .await?
        .revision)
}

async fn scale(
    context: &Context,
    target: &CommandTarget,
    changes: Vec<(ServiceName, u32)>,
    waiting: WaitArgs,
    if_unchanged: &str,
) -> Result<(), Failure> {
    let deployment = target.deployment.clone();
    let last = scale_all(context, &deployment, &changes).await?;
    let first = (last + 1).saturating_sub(changes.len() as u64);

    let mut services = Vec::new();
    for (revision, (service, replicas)) in (first..).zip(changes) {
        context.printer.note(&match replicas {
            0 => format!("Stopping {deployment}/{service}"),
            _ => format!("Starting {deployment}/{service} (replicas: {replicas})"),
        });
        services.push(ScaledService {
            service,
            replicas,
            revision,
        });
    }

    let scaled = ScaledServices {
        deployment,
        services,
    };
    context
        .printer
        .document(&scaled, |scaled| match scaled.services.last() {
            Some(last) => format!("Applied revision: {}\n", last.revision),
            None => format!("{if_unchanged}\n"),
        })?;

    match scaled.services.last() {
        Some(last) if last.replicas == 0 && !target.service.is_empty() => {
            for_stop(context, &scaled.deployment, &target.service, waiting).await
        }
        Some(last) => {
            let last = known_revision(&scaled.deployment, last.revision);
            for_revision(context, &last, waiting).await?;

            // A revision is complete before the runs of its stopped schedules have ended.
            for stopped in scaled.services.iter().filter(|row| row.replicas == 0) {
                for_stop(
                    context,
                    &scaled.deployment,
                    stopped.service.as_str(),
                    waiting,
                )
                .await?;
            }
            Ok(())
        }
        None => for_deployment(context, &scaled.deployment, waiting).await,
    }
}
