//! `jaco rollout`: shows, promotes or aborts an update.

use jaco_client::messages;
use jaco_core::deployments::rollouts::report::RolloutReport;

use super::revisions::finish;
use super::target::deployment_or_local;
use crate::args::RolloutCommand;
use crate::connection::{client, with_retries};
use crate::printer::{row, table};
use crate::{Context, Failure};

pub(crate) async fn run(context: &Context, command: RolloutCommand) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let request = async |deployment| {
        let name = deployment_or_local(context, deployment).await;
        name.map(|name| messages::NameRequest {
            name,
            consistent: context.global.consistent,
        })
    };

    match command {
        RolloutCommand::Status { deployment } => {
            let request = request(deployment).await?;
            let report = with_retries(|| client.rollout(request.clone())).await?;
            context.printer.document(&report, render)
        }
        RolloutCommand::Promote {
            deployment,
            if_revision,
            waiting,
        } => {
            let request = messages::PromoteRequest {
                name: request(deployment).await?.name,
                if_revision,
            };
            let applied = with_retries(|| client.promote_rollout(request.clone())).await?;

            let line = format!("Promoted revision: {}\n", applied.revision);
            finish(context, applied, waiting, line).await
        }
        RolloutCommand::Abort {
            deployment,
            waiting,
        } => {
            let request = request(deployment).await?;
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
