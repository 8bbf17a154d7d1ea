//! Ends every command that changes what runs in the same way. See `docs/reference/states.md`.

use std::time::Duration;

use jaco_client::messages;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::error::ErrorCode;
use jaco_core::id::{ReplicaId, ServiceName};
use jaco_core::status::overview::{Status, StatusReport};
use jaco_core::status::verdict::{ChangeState, ConditionKind, unreached_reason};
use tokio::time::{sleep, timeout};

use super::follow::require_converged;
use crate::args::WaitArgs;
use crate::connection::{client, with_retries};
use crate::{Context, Failure};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Prints a new revision, and returns its last status if the command waits.
///
/// A table gets `line` at once. Other formats get the revision at the end, with its outcome.
pub(super) async fn conclude(
    context: &Context,
    applied: &mut AppliedRevision,
    args: WaitArgs,
    line: String,
) -> Result<Option<StatusReport>, Failure> {
    let printer = context.printer;
    if printer.is_table() {
        printer.document(applied, |_| line)?;
    }

    let outcome = for_revision(context, applied, args).await;
    applied.converged = match &outcome {
        Ok(report) => report.as_ref().map(is_complete),
        Err(Failure::NotConverged(_)) => Some(false),
        Err(_) => return outcome,
    };

    if !printer.is_table() {
        printer.document(applied, |_| String::new())?;
    }
    outcome
}

pub(super) async fn for_revision(
    context: &Context,
    applied: &AppliedRevision,
    args: WaitArgs,
) -> Result<Option<StatusReport>, Failure> {
    if args.is_declined() {
        return Ok(None);
    }

    let report = require_converged(context, applied, args.timeout).await?;
    require_revision_on_all_nodes(&report)?;
    Ok(Some(report))
}

/// Fails if the current revision stops or closes something that a node may still serve.
pub(super) fn require_revision_on_all_nodes(report: &StatusReport) -> Result<(), Failure> {
    let unreached = report
        .verdicts
        .iter()
        .find_map(|verdict| verdict.condition(ConditionKind::NodeUnreached));

    unreached.map_or(Ok(()), |unreached| {
        Err(Failure::NotConverged(unreached.sentence()))
    })
}

/// Fails if a node is unreachable, after a command that closes something without a revision.
pub(super) fn require_all_nodes(report: &StatusReport) -> Result<(), Failure> {
    unreached_reason(&report.unreachable_nodes)
        .map_or(Ok(()), |reason| Err(Failure::NotConverged(reason)))
}

/// Waits for the current revision, after a command that creates none.
pub(super) async fn for_deployment(
    context: &Context,
    deployment: &str,
    args: WaitArgs,
) -> Result<(), Failure> {
    if args.is_declined() {
        return Ok(());
    }

    for verdict in read(context, deployment).await?.verdicts {
        let current = known_revision(deployment, verdict.revision);
        require_converged(context, &current, args.timeout).await?;
    }
    Ok(())
}

/// Waits until the replicas of some services are ready, whatever state the others are in.
pub(super) async fn for_services(
    context: &Context,
    deployment: &str,
    services: &[&ServiceName],
    args: WaitArgs,
) -> Result<(), Failure> {
    let is_behind = |report: StatusReport| {
        let mut conditions = report
            .verdicts
            .into_iter()
            .flat_map(|verdict| verdict.conditions);
        conditions.any(|condition| {
            condition.is_obstacle()
                && services
                    .iter()
                    .any(|name| condition.service.as_ref() == Some(name))
        })
    };

    let poll = async {
        while is_behind(read(context, deployment).await?) {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    let pending = format!("the services on this data do not run; see `jaco status {deployment}`");
    within(args, &pending, poll).await
}

/// Waits until a deployment and its containers are gone.
pub(super) async fn for_deletion(
    context: &Context,
    deployment: &str,
    args: WaitArgs,
) -> Result<(), Failure> {
    let poll = async {
        loop {
            let verdicts = match read(context, deployment).await {
                Err(Failure::Error(error)) if error.code == ErrorCode::DeploymentNotFound => break,
                report => report?.verdicts,
            };
            if verdicts
                .iter()
                .any(|verdict| verdict.change != ChangeState::Deleting)
            {
                return Err(Failure::NotConverged(format!(
                    "{deployment} was applied again"
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };

    within(args, &format!("{deployment} is still stopping"), poll).await
}

/// Works like [`for_deletion`], and fails if an unreachable node may still serve the deployment.
pub(super) async fn for_deletion_on_all_nodes(
    context: &Context,
    deployment: &str,
    args: WaitArgs,
) -> Result<(), Failure> {
    if args.is_declined() {
        return Ok(());
    }

    for_deletion(context, deployment, args).await?;
    require_all_nodes(&read(context, "").await?)
}

/// Waits until the containers of a stopped service are gone, whatever state the others are in.
pub(super) async fn for_stop(
    context: &Context,
    deployment: &str,
    service: &str,
    args: WaitArgs,
) -> Result<(), Failure> {
    let is_running = |status: &Status| {
        let is_scheduled = status
            .schedules
            .iter()
            .any(|job| job.service.as_str() == service);

        status.replicas.iter().any(|row| {
            let has_ended = matches!(row.state, ReplicaState::Completed | ReplicaState::Failed);
            row.service.as_str() == service && (!row.one_off || is_scheduled && !has_ended)
        })
    };
    let poll = async {
        while is_running(&read(context, deployment).await?.status) {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };

    within(args, &format!("{service} is still stopping"), poll).await
}

/// Waits until a run of a scheduled service has completed.
pub(super) async fn for_run(
    context: &Context,
    deployment: &str,
    run: &ReplicaId,
    args: WaitArgs,
) -> Result<(), Failure> {
    let poll = async {
        // A run is listed once it has a node.
        let mut was_listed = false;
        loop {
            let replicas = read(context, deployment).await?.status.replicas;
            let reason = match replicas.into_iter().find(|row| row.id == *run) {
                Some(row) if row.state == ReplicaState::Completed => return Ok(()),
                Some(row) if row.state == ReplicaState::Failed => row.message.unwrap_or_default(),
                None if was_listed => "it was removed before its end".to_owned(),
                row => {
                    was_listed = row.is_some();
                    sleep(POLL_INTERVAL).await;
                    continue;
                }
            };
            let reason = format!("{run} has failed: {reason}; see `jaco logs {run}`");
            return Err(Failure::NotConverged(reason));
        }
    };

    within(args, &format!("{run} has not ended"), poll).await
}

/// Awaits `poll`, unless the command does not wait. `pending` describes a timeout.
pub(super) async fn within(
    args: WaitArgs,
    pending: &str,
    poll: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    if args.is_declined() {
        return Ok(());
    }

    let seconds = args.timeout;
    timeout(Duration::from_secs(seconds), poll)
        .await
        .unwrap_or_else(|_| {
            let reason = format!("timed out after {seconds} s: {pending}");
            Err(Failure::NotConverged(reason))
        })
}

/// Returns a revision to wait for, which the cluster has created without returning it.
pub(super) fn known_revision(deployment: &str, revision: u64) -> AppliedRevision {
    AppliedRevision {
        deployment: deployment.into(),
        revision,
        changed: false,
        changes: Vec::new(),
        notices: Vec::new(),
        converged: None,
    }
}

pub(super) async fn read(context: &Context, deployment: &str) -> Result<StatusReport, Failure> {
    read_report(context, deployment, true).await
}

pub(super) async fn read_report(
    context: &Context,
    deployment: &str,
    consistent: bool,
) -> Result<StatusReport, Failure> {
    let client = client(&context.global)?;
    let request = messages::StatusRequest {
        deployment: deployment.to_owned(),
        service: String::new(),
        consistent,
    };

    with_retries(|| client.report(request.clone())).await
}

pub(super) fn is_complete(report: &StatusReport) -> bool {
    report
        .verdicts
        .iter()
        .all(|verdict| verdict.change == ChangeState::Complete)
}
