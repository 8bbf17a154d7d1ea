//! `jaco backup` and `jaco backup schedule`: back up the cluster state.

use std::path::Path;
use std::time::Duration;

use futures::StreamExt;
use jaco_client::messages;
use jaco_core::time::{Timestamp, format_duration};
use jaco_core::view::backup::ScheduledBackups;
use serde_json::json;

use super::restore;
use super::volume_store::store_request;
use crate::archive::{ArchiveWriter, size};
use crate::args::{self, BackupCommand, BackupScheduleArgs, BackupScheduleCommand};
use crate::connection::{client, with_retries};
use crate::printer::{plain, row, table};
use crate::{Context, Failure, go_output};

pub(crate) async fn run(context: &Context, args: args::BackupArgs) -> Result<(), Failure> {
    match (args.command, args.output) {
        (Some(BackupCommand::Schedule(args)), _) => schedule(context, args).await,
        (Some(BackupCommand::List(store)), _) => restore::list(context, store).await,
        // clap requires `--output` when there is no subcommand.
        (None, output) => backup(context, &output.unwrap_or_default()).await,
    }
}

async fn schedule(context: &Context, args: BackupScheduleArgs) -> Result<(), Failure> {
    let client = client(&context.global)?;
    if let Some(BackupScheduleCommand::Remove) = args.command {
        let done = with_retries(|| client.end_backup_schedule(messages::Empty::default())).await?;
        let line = "Removed the backup schedule; existing backups are kept\n";
        return context.printer.document(&done, |_| line.to_owned());
    }

    let Some(destination) = args.destination else {
        let consistent = context.global.consistent;
        let request = messages::ReadRequest { consistent };
        let shown: ScheduledBackups = with_retries(|| client.backup_schedule(request)).await?;
        return context.printer.document(&shown, render);
    };

    let request = messages::ScheduleBackupsRequest {
        every_seconds: args.every,
        cron: args.cron.unwrap_or_default(),
        keep: args.keep,
        ..store_request(context, destination, args.bucket)?
    };
    let done = with_retries(|| client.schedule_backups(request.clone())).await?;

    context.printer.document(&done, |done| {
        let destination = &done.destination;
        let who = if done.shared {
            "The leader"
        } else {
            "Every node"
        };
        format!("{who} will back up the cluster to {destination}, starting now\n")
    })?;
    context.printer.note(
        "Run `jaco backup schedule` to see the result. Backups can be read only with the state \
         key: keep a copy of it on another machine.",
    );
    Ok(())
}

fn render(shown: &ScheduledBackups) -> String {
    let Some(schedule) = &shown.schedule else {
        return "No backups are scheduled: run `jaco backup schedule <directory>`\n".to_owned();
    };
    let recurrence = match (&schedule.cron, schedule.every_seconds) {
        (Some(cron), _) => format!("at \"{cron}\" (UTC)"),
        (None, seconds) => {
            let interval = Duration::from_secs(seconds.unwrap_or_default());
            format!("every {}", format_duration(interval))
        }
    };

    let head = format!(
        "{} {recurrence}, keeping the last {}; set by {} at {}\n\n",
        schedule.destination, schedule.keep, schedule.by, schedule.updated_at
    );

    let time = |at: Option<Timestamp>| at.map(|at| at.to_string()).unwrap_or_default();
    let rows = shown.members.iter().map(|member| {
        let bytes = member.bytes.and_then(|bytes| usize::try_from(bytes).ok());
        let size = bytes.map(size).unwrap_or_default();
        let taken_at = time(member.taken_at);
        let next_at = time(member.next_at);
        let error = member.last_error.as_deref().unwrap_or_default();
        row![member.node, taken_at, size, next_at, error]
    });
    plain(&head) + &table(&["NODE", "LAST BACKUP", "SIZE", "NEXT", "LAST ERROR"], rows)
}

async fn backup(context: &Context, output: &Path) -> Result<(), Failure> {
    let client = client(&context.global)?;
    // Encrypted data does not compress.
    let mut saved = ArchiveWriter::new(output, true)?;

    let mut chunks = Box::pin(client.back_up().await?);
    let mut bytes = 0;
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk?;
        saved.add(&chunk)?;
        bytes += chunk.len();
    }
    saved.finish()?;

    let text = format!("Saved the state of the cluster: {}", size(bytes));
    if output == Path::new("-") {
        context.printer.note(&text);
        return Ok(());
    }

    let line = go_output::either(
        format!("{text} in {}\n", output.display()),
        format!("Wrote {bytes} bytes to {}\n", output.display()),
    );
    let document = json!({"file": output, "bytes": bytes});
    context.printer.document(&document, |_| line)?;
    context.printer.note(
        "The backup can be read only with the state key: keep a copy of the key on another \
         machine. Volumes are not included: use `jaco volume backup`.",
    );
    Ok(())
}
