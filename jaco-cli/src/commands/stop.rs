//! `jaco stop` and `jaco start`: scale services to zero and back, with one revision each.

use jaco_client::{GetQuery, messages};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::ServiceName;
use jaco_core::view::changes::AppliedRevision;
use jaco_core::view::deployment::{DeploymentDetail, History};
use jaco_core::view::status::{ServiceProgress, Status};
use jaco_core::view::stopping;
use serde::Serialize;

use super::confirm::confirm;
use super::target::CommandTarget;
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
) -> Result<(), Failure> {
    let target = CommandTarget::resolve_exactly(context, target).await?;
    let (deployment, status) = read(context, &target).await?;

    let mut changes = Vec::new();
    for row in selected(&deployment, &target).into_iter().rev() {
        let service = &row.service;
        // The cluster rejects a scheduled service that was named explicitly, with the reason.
        let is_scheduled = is_scheduled(&status, service);

        if is_scheduled && target.service.is_empty() {
            context
                .printer
                .note(&format!("notice: {service} keeps running on its schedule"));
        } else if is_scheduled || row.wanted > 0 && !stopping::has_completed(&status, service) {
            changes.push((service.clone(), 0));
        }
    }

    if !changes.is_empty() {
        let names: Vec<&str> = changes
            .iter()
            .map(|(service, _)| service.as_str())
            .collect();
        let consequence = format!(
            "This removes the containers of {} in {}. Named volumes are kept.",
            names.join(", "),
            target.deployment
        );
        confirm(context, &consequence, yes)?;
    }

    scale(context, &target, changes, "Nothing to stop").await
}

pub(crate) async fn start(context: &Context, target: Option<&str>) -> Result<(), Failure> {
    let target = CommandTarget::resolve_exactly(context, target).await?;
    let (deployment, status) = read(context, &target).await?;

    let client = client(&context.global)?;
    let request = messages::NameRequest {
        name: target.deployment.clone(),
        consistent: true,
    };
    let history: History = with_retries(|| client.history(request.clone()))
        .await?
        .history;

    // Read all counts first, because each new revision can displace an old one.
    let mut changes = Vec::new();
    for row in selected(&deployment, &target) {
        let service = &row.service;
        if row.wanted > 0 || is_scheduled(&status, service) {
            continue;
        }

        let replicas = match replicas_before_stop(context, &history, service).await? {
            Some(replicas) => replicas,
            None => declared_replicas(context, &deployment, service),
        };
        if replicas > 0 {
            changes.push((service.clone(), replicas));
        }
    }

    scale(context, &target, changes, "Nothing to start").await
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

/// Returns the target's services in the order in which they start.
fn selected<'a>(
    deployment: &'a DeploymentDetail,
    target: &CommandTarget,
) -> Vec<&'a ServiceProgress> {
    let mut services = stopping::start_order(deployment);
    services.retain(|row| target.service.is_empty() || row.service.as_str() == target.service);
    services
}

fn is_scheduled(status: &Status, service: &ServiceName) -> bool {
    status.schedules.iter().any(|job| job.service == *service)
}

/// Returns the number of replicas before the service was stopped, if those revisions are kept.
async fn replicas_before_stop(
    context: &Context,
    history: &History,
    service: &ServiceName,
) -> Result<Option<u32>, Failure> {
    let Some(revision) = stopping::stopped_in(history, service) else {
        return Ok(None);
    };

    let client = client(&context.global)?;
    let request = messages::DiffRequest {
        deployment: history.deployment.to_string(),
        from: Some(revision - 1),
        to: Some(revision),
        show_secrets: false,
        consistent: true,
    };
    match with_retries(|| client.diff(request.clone())).await {
        Ok(diff) => Ok(stopping::replicas_before(&diff, service)),
        Err(Failure::Error(error)) if error.code == ErrorCode::NoPreviousRevision => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Returns the number of replicas in the applied files, with a notice that it is used.
fn declared_replicas(
    context: &Context,
    deployment: &DeploymentDetail,
    service: &ServiceName,
) -> u32 {
    let jaco = serde_saphyr::from_str(&deployment.jaco).unwrap_or_default();
    let replicas = stopping::declared_replicas(&jaco, &deployment.compose, service);

    context.printer.note(&format!(
        "notice: no kept revision shows a stop of {service}; its files set the number of replicas \
         to {replicas}"
    ));
    replicas
}

/// Scales each service. A service that cannot be scaled, such as a global one, does not hold up the
/// others, but fails the command.
async fn scale(
    context: &Context,
    target: &CommandTarget,
    changes: Vec<(ServiceName, u32)>,
    if_unchanged: &str,
) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let deployment = target.deployment.clone();
    let mut services = Vec::new();
    let mut refusals = Vec::new();

    for (service, replicas) in changes {
        let request = messages::ScaleRequest {
            deployment: deployment.clone(),
            service: service.to_string(),
            replicas,
        };
        let applied: AppliedRevision = match with_retries(|| client.scale(request.clone())).await {
            Ok(applied) => applied,
            Err(Failure::Error(error)) if error.code == ErrorCode::ValidationFailed => {
                refusals.push(error.message);
                continue;
            }
            Err(failure) => return Err(failure),
        };

        context.printer.note(&match replicas {
            0 => format!("Stopping {deployment}/{service}"),
            _ => format!("Starting {deployment}/{service} (replicas: {replicas})"),
        });
        services.push(ScaledService {
            service,
            replicas,
            revision: applied.revision,
        });
    }

    if !refusals.is_empty() {
        if !services.is_empty() {
            refusals.push("the other services were scaled".to_owned());
        }
        return Err(Error::new(ErrorCode::ValidationFailed, refusals.join("; ")).into());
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
        })
}
