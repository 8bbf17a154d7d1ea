//! `jaco rollout` and `jaco rollback --data`.

use jaco_client::messages;
use jaco_core::view::rollout::{RolloutReport, SavedData};

use super::confirm::confirm;
use super::revisions::finish;
use super::target::deployment_or_local;
use super::volume_copies::{age, await_transfers};
use crate::args::{RollbackArgs, RolloutCommand};
use crate::connection::{client, with_retries};
use crate::printer::{row, table};
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, command: RolloutCommand) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let request = |deployment| {
        deployment_or_local(context, deployment).map(|name| messages::NameRequest {
            name,
            consistent: context.global.consistent,
        })
    };

    match command {
        RolloutCommand::Status { deployment } => {
            let request = request(deployment)?;
            let report = with_retries(|| client.rollout(request.clone())).await?;
            context.printer.document(&report, render)
        }
        RolloutCommand::Promote {
            deployment,
            if_revision,
            waiting,
        } => {
            let request = request(deployment)?;
            let applied = match if_revision {
                Some(revision) => {
                    let mut checked = messages::PromoteRequest::default();
                    checked.deployment = request.name;
                    checked.revision = revision;
                    with_retries(|| client.promote_revision(checked.clone())).await?
                }
                None => with_retries(|| client.promote_rollout(request.clone())).await?,
            };

            let line = format!("Promoted revision: {}\n", applied.revision);
            finish(context, applied, waiting.by_default(), line).await
        }
        RolloutCommand::Abort {
            deployment,
            waiting,
        } => {
            let request = request(deployment)?;
            let applied = with_retries(|| client.abort_rollout(request.clone())).await?;
            super::source::note_pause(context, &client, &request.name).await;

            let revision = applied.revision;
            let line = if applied.changed {
                format!("Aborted; rolling back as revision {revision}\n")
            } else {
                format!("Aborted; revision {revision} stays current: see `jaco status`\n")
            };
            finish(context, applied, waiting, line).await
        }
    }
}

pub(crate) async fn rollback_data(context: &Context, args: RollbackArgs) -> Result<(), Failure> {
    let deployment = deployment_or_local(context, args.deployment)?;
    let client = client(&context.global)?;
    let query = messages::NameRequest {
        name: deployment.clone(),
        consistent: true,
    };
    let report = with_retries(|| client.rollout(query.clone())).await?;

    // Without such data, the request fails with the reason.
    let saved = report
        .saved_data
        .iter()
        .find(|saved| args.to.map_or(saved.is_default, |to| to == saved.revision));
    if let Some(saved) = saved {
        context
            .printer
            .note(&loss(&deployment, saved, args.risks.no_save));
        confirm(
            context,
            "Its services stop while the data is replaced.",
            args.yes,
        )?;
    }

    let request = messages::RollbackDataRequest {
        deployment,
        to: saved.map(|saved| saved.revision).or(args.to),
        no_save: args.risks.no_save,
        overwrite: args.risks.overwrite,
    };
    let applied = with_retries(|| client.rollback_data(request.clone())).await?;
    super::source::note_pause(context, &client, &request.deployment).await;

    let line = format!("Applied revision: {}\n", applied.revision);
    if args.waiting.is_declined() {
        return finish(context, applied, args.waiting, line).await;
    }

    context
        .printer
        .note("The restore continues if you interrupt this command; `jaco volume cancel` ends it.");
    if let Err(failure) = await_transfers(context, &request.deployment).await {
        // The error is that of one volume, and others may have been restored.
        let report = with_retries(|| client.rollout(query.clone())).await?;
        return Err(report.partial_restore.map_or(failure, Failure::from));
    }

    // The data stays restored even if the revision does not converge.
    context.printer.note("Restored the data.");
    finish(context, applied, args.waiting.by_default(), line).await
}

fn loss(deployment: &str, saved: &SavedData, no_save: bool) -> String {
    let fate = if no_save {
        "not saved"
    } else {
        "saved as a snapshot first"
    };
    let volumes = Vec::from_iter(saved.snapshots.keys().map(String::as_str)).join(", ");
    let mut text = format!(
        "{deployment} returns to revision {}. The writes of the last {} (since {}) are removed \
         from: {volumes}. The current data is {fate}.",
        saved.revision,
        age(saved.at),
        saved.at
    );
    if !saved.unsaved_volumes.is_empty() {
        text += &format!(
            " These have no snapshot and stay as they are: {}.",
            saved.unsaved_volumes.join(", ")
        );
    }

    text
}

fn render(report: &RolloutReport) -> String {
    let mut text = format!("Revision: {}\n", report.revision);

    if !report.services.is_empty() {
        let rows = report.services.iter().map(|service| {
            let status = serde_json::json!(service.status);
            row![
                service.service,
                status.as_str().unwrap_or_default(),
                service.detail.as_deref().unwrap_or_default()
            ]
        });
        text += &format!("\n{}", table(&["SERVICE", "ROLLOUT", "DETAIL"], rows));
    }

    if !report.saved_data.is_empty() {
        let rows = report.saved_data.iter().map(|saved| {
            let snapshots = saved
                .snapshots
                .iter()
                .map(|(volume, id)| format!("{volume}={id:.8}"));
            row![
                saved.revision,
                saved.at,
                Vec::from_iter(snapshots).join(", ")
            ]
        });
        text += &format!(
            "\n{}",
            table(&["DATA OF REVISION", "SAVED", "SNAPSHOTS"], rows)
        );
    }

    text
}
