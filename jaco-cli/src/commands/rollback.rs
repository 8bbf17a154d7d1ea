//! `jaco rollback` and `jaco backup restore`: show a plan, and then carry out exactly that plan.

use jaco_client::messages;
use jaco_core::deployments::way_back::plan::{KeptValue, NewerData, RollbackPlan, VolumeSwap};
use jaco_core::error::Error;

use super::change_line::describe;
use super::confirm::confirm;
use super::revisions::revision;
use super::target::{deployment_or_local, volumes_exactly};
use super::volume_copies::{self, age, await_transfers, size, time_argument};
use super::waiting::conclude;
use crate::args::{RestoreBackupArgs, RollbackArgs, WaitArgs};
use crate::connection::{client, with_retries};
use crate::printer::notice_line;
use crate::{Context, Failure, go_output};

pub(crate) async fn run(context: &Context, args: RollbackArgs) -> Result<(), Failure> {
    let deployment = deployment_or_local(context, args.deployment).await?;
    let client = client(&context.global)?;
    let mut request = messages::RollbackRequest {
        deployment: deployment.clone(),
        to: args.to,
        release: args.to.is_none() && !args.data,
        data: args.data,
        no_save: args.risks.no_save,
        overwrite: args.risks.overwrite,
        old_values: args.old_values,
        accept_loss: args.accept_loss,
        ..messages::RollbackRequest::default()
    };

    let plan = with_retries(|| client.plan_rollback(request.clone())).await?;
    if args.dry_run {
        return print(context, &plan);
    }
    approve(context, &plan, args.yes)?;

    request.if_plan = plan.id;
    let mut applied = with_retries(|| client.rollback(request.clone())).await?;
    super::source::note_pause(context, &client, &deployment).await;

    if args.data {
        await_data(context, &deployment, args.waiting).await?;
    }

    let go = format!("Rolled back to revision: {}\n", applied.revision);
    let line = go_output::either(revision(&applied), go);
    conclude(context, &mut applied, args.waiting, line)
        .await
        .map(drop)
}

pub(super) async fn restore(context: &Context, args: RestoreBackupArgs) -> Result<(), Failure> {
    let (deployment, volume) = volumes_exactly(context, &args.target).await?;
    let snapshot = args.backup.snapshot.filter(|id| id != "latest");
    if volume.is_empty() && (snapshot.is_some() || args.node.is_some()) {
        let message = format!(
            "--snapshot and --node apply to one volume; write {deployment}/<volume>, or choose \
             the backups with --at"
        );
        return Err(Error::invalid("volume", message).into());
    }

    let has_release = volume.is_empty() && args.into.is_none();
    let mut request = messages::SnapshotRequest {
        deployment,
        volume,
        node: args.node.unwrap_or_default(),
        snapshot: snapshot.unwrap_or_default(),
        at: time_argument(args.backup.at.as_deref())?,
        no_save: args.risks.no_save,
        overwrite: args.risks.overwrite,
        old_values: args.old_values,
        accept_loss: args.accept_loss,
        into: args.into.unwrap_or_default(),
        if_plan: String::new(),
    };

    let client = client(&context.global)?;
    let plan = with_retries(|| client.preview_restore(request.clone())).await?;
    if args.dry_run {
        return print(context, &plan);
    }
    approve(context, &plan, args.yes)?;

    request.if_plan = plan.id;
    let mut status = if has_release {
        with_retries(|| client.restore_deployment(request.clone())).await?
    } else {
        with_retries(|| client.restore_snapshot(request.clone())).await?
    };

    let shown = Vec::from_iter(plan.notices.iter().map(ToString::to_string));
    status
        .notices
        .retain(|notice| !shown.contains(&notice.to_string()));
    if has_release {
        super::source::note_pause(context, &client, &request.deployment).await;
    }
    volume_copies::finish(context, status, args.waiting).await
}

fn print(context: &Context, plan: &RollbackPlan) -> Result<(), Failure> {
    context
        .printer
        .document(plan, |plan| lines(plan).join("\n") + "\n")
}

fn approve(context: &Context, plan: &RollbackPlan, yes: bool) -> Result<(), Failure> {
    for line in lines(plan) {
        context.printer.note(&line);
    }

    let consequence = if plan.volumes.is_empty() {
        "The data in volumes stays as it is."
    } else {
        "The services of these volumes stop while the data is replaced."
    };
    confirm(context, consequence, yes)
}

fn lines(plan: &RollbackPlan) -> Vec<String> {
    let mut lines = vec![headline(plan)];

    lines.extend(plan.changes.iter().map(describe));
    for swap in &plan.images {
        lines.push(format!("  {}: {} -> {}", swap.service, swap.from, swap.to));
    }
    lines.extend(plan.volumes.iter().map(volume_line));

    let list =
        |values: &[KeptValue]| Vec::from_iter(values.iter().map(ToString::to_string)).join(", ");
    if !plan.kept.is_empty() {
        lines.push(format!("  keeps {}", list(&plan.kept)));
    }
    if !plan.reverted.is_empty() {
        lines.push(format!("  takes back {}", list(&plan.reverted)));
    }

    lines.extend(plan.notices.iter().map(notice_line));
    lines
}

fn headline(plan: &RollbackPlan) -> String {
    let name = &plan.deployment;
    if plan.to == 0 && plan.changes.is_empty() {
        return format!("{name} keeps its release, and gets older data");
    }

    let commit = plan
        .commit
        .as_ref()
        .map(|commit| format!(", commit {commit}"));
    let commit = commit.unwrap_or_default();
    let age = age(plan.applied_at);

    match plan.to {
        0 => format!("{name} gets the release of its backup ({age} old{commit})"),
        to => format!(
            "{name} goes from release {} to release {} (revision {to}, applied {age} ago{commit})",
            plan.from_release, plan.to_release
        ),
    }
}

fn volume_line(swap: &VolumeSwap) -> String {
    let data = match (swap.data_at, &swap.origin) {
        (None, _) => "starts empty".to_owned(),
        (Some(at), Some(origin)) => format!("gets the data that {origin} had at {at}"),
        (Some(at), None) => format!(
            "goes back to {at}, without the writes of the last {}",
            age(at)
        ),
    };

    let bytes = swap.bytes.map(|bytes| format!(" (about {})", size(bytes)));
    let current = format!("; its current data{}", bytes.unwrap_or_default());
    let fate = match &swap.newer_data {
        NewerData::Saved => format!("{current} is saved as a snapshot first"),
        NewerData::Deleted => format!("{current} is not saved"),
        NewerData::SetAside(node) => format!("{current} is set aside on {node}"),
        NewerData::Absent => String::new(),
    };
    format!("  volume {} on {} {data}{fate}", swap.volume, swap.node)
}

async fn await_data(context: &Context, deployment: &str, waiting: WaitArgs) -> Result<(), Failure> {
    if waiting.is_declined() {
        return Ok(());
    }
    context
        .printer
        .note("The restore continues if you interrupt this command; `jaco volume cancel` ends it.");

    if let Err(failure) = await_transfers(context, deployment).await {
        // The error is that of one volume, and others may have been restored.
        let client = client(&context.global)?;
        let query = messages::NameRequest {
            name: deployment.to_owned(),
            consistent: true,
        };
        let report = with_retries(|| client.rollout(query.clone())).await?;
        return Err(report.partial_restore.map_or(failure, Failure::from));
    }

    // The data stays restored even if the revision does not converge.
    context.printer.note("Restored the data.");
    Ok(())
}
