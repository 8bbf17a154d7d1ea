//! `jaco rollback`: shows its target and its changes, and then returns to it.

use jaco_client::messages;
use jaco_core::deployments::rollouts::report::SavedData;
use jaco_core::deployments::rollouts::rollback_plan::RollbackPlan;
use jaco_core::notice::Notice;

use super::change_line::describe;
use super::confirm::confirm;
use super::preview::named;
use super::revisions::revision;
use super::target::deployment_or_local;
use super::volume_copies::{age, await_transfers};
use super::waiting::conclude;
use crate::args::RollbackArgs;
use crate::connection::{client, with_retries};
use crate::printer::notice_line;
use crate::{Context, Failure, go_output};

pub(crate) async fn run(context: &Context, mut args: RollbackArgs) -> Result<(), Failure> {
    let deployment = deployment_or_local(context, args.deployment.take()).await?;
    let client = client(&context.global)?;

    let query = messages::RollbackRequest {
        deployment: deployment.clone(),
        to: args.to,
        release: args.to.is_none() && !args.data,
        data: args.data,
        accept_loss: args.accept_loss.clone(),
        ..messages::RollbackRequest::default()
    };

    let mut plan = with_retries(|| client.plan_rollback(query.clone())).await?;
    if args.dry_run {
        let report = with_retries(|| client.rollout(named(&plan.deployment))).await?;
        let saved = report
            .saved_data
            .iter()
            .find(|saved| args.data && saved.revision == plan.to);
        plan.notices.extend(saved.map(|saved| Notice::DataGoesBack {
            loss: loss(&deployment, saved, args.risks.no_save),
        }));

        return context
            .printer
            .document(&plan, |plan| lines(plan).join("\n") + "\n");
    }
    for line in lines(&plan) {
        context.printer.note(&line);
    }

    args.to = Some(plan.to);
    if args.data {
        return with_data(context, deployment, &args).await;
    }
    confirm(context, "The data in volumes stays as it is.", args.yes)?;

    let request = messages::RollbackRequest {
        to: args.to,
        if_revision: query.release.then_some(plan.from),
        ..query
    };
    let mut applied = with_retries(|| client.rollback(request.clone())).await?;
    super::source::note_pause(context, &client, &deployment).await;

    let go = format!("Rolled back to revision: {}\n", applied.revision);
    let line = go_output::either(revision(&applied), go);
    conclude(context, &mut applied, args.waiting, line)
        .await
        .map(drop)
}

pub(super) fn lines(plan: &RollbackPlan) -> Vec<String> {
    let commit = plan
        .commit
        .as_ref()
        .map(|commit| format!(", commit {commit}"));
    let mut lines = vec![format!(
        "{} goes from release {} to release {} (revision {}, applied {} ago{})",
        plan.deployment,
        plan.from_release,
        plan.to_release,
        plan.to,
        age(plan.applied_at),
        commit.unwrap_or_default()
    )];

    lines.extend(plan.changes.iter().map(describe));
    for swap in &plan.images {
        lines.push(format!("  {}: {} -> {}", swap.service, swap.from, swap.to));
    }
    if let Some(route) = &plan.weakened_route {
        lines.push(format!("  {route} loses access rules"));
    }
    lines.extend(plan.notices.iter().map(notice_line));
    lines
}

async fn with_data(
    context: &Context,
    deployment: String,
    args: &RollbackArgs,
) -> Result<(), Failure> {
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

    let request = messages::RollbackRequest {
        deployment,
        data: true,
        to: saved.map(|saved| saved.revision).or(args.to),
        no_save: args.risks.no_save,
        overwrite: args.risks.overwrite,
        accept_loss: args.accept_loss.clone(),
        ..messages::RollbackRequest::default()
    };
    let mut applied = with_retries(|| client.rollback(request.clone())).await?;
    super::source::note_pause(context, &client, &request.deployment).await;

    let line = format!("Applied revision: {}\n", applied.revision);
    if args.waiting.is_declined() {
        return conclude(context, &mut applied, args.waiting, line)
            .await
            .map(drop);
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
    conclude(context, &mut applied, args.waiting, line)
        .await
        .map(drop)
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
