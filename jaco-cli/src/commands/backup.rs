//! `jaco backup`: exports the cluster state, and dispatches the other subcommands.

use std::path::Path;
use std::time::Duration;

use futures::StreamExt;
use jaco_client::messages;
use jaco_core::error::Error;
use jaco_core::time::{Timestamp, format_duration};
use jaco_core::volumes::view::backup::ScheduledBackups;
use serde_json::json;

#[cfg(target_os = "linux")]
pub(crate) use super::offline::restore as import_state;
use super::target::{list_filter, volumes, volumes_exactly};
use super::volume_store::{self, store_request};
use super::{restore, volume, volume_copies};
use crate::archive::{ArchiveWriter, size};
use crate::args::{self, BackupCommand, BackupScheduleArgs, BackupScheduleCommand};
use crate::connection::{client, with_retries};
use crate::printer::{plain, row, table};
use crate::{Context, Failure, go_output};

/// The interval of a new schedule of state backups.
const DEFAULT_INTERVAL_SECONDS: u64 = 24 * 3_600;
/// The number of backups that a new schedule keeps.
const DEFAULT_KEEP: u32 = 7;

pub(crate) async fn run(context: &Context, args: args::BackupArgs) -> Result<(), Failure> {
    if args.output.is_some() && args.command.is_some() {
        let message = "--output cannot be combined with a subcommand";
        return Err(Error::invalid("--output", message).into());
    }

    // clap requires `--output` without a subcommand. Scripts rely on it to replace the file.
    let Some(command) = args.command else {
        return export_state(context, &args.output.unwrap_or_default()).await;
    };

    match command {
        BackupCommand::Store(args) => volume_store::set(context, args).await,
        BackupCommand::Create(args) => volume_copies::snapshot(context, args).await,
        BackupCommand::Status { deployment } => {
            let deployment = listed_deployment(context, deployment.as_deref()).await?;
            volume_copies::status(context, deployment).await
        }
        BackupCommand::List(args) => list(context, args).await,
        BackupCommand::Restore(args) => restore_data(context, args).await,
        BackupCommand::RestoreCluster(args) => restore::run(context, args).await,
        BackupCommand::Export(args) => volume::export(context, args).await,
        BackupCommand::Import {
            volume,
            file,
            state_key,
        } => volume::import_archive(context, volume, &file, state_key.as_deref()).await,
        BackupCommand::ExportState { file } if file != Path::new("-") && file.is_file() => {
            let message = format!("{} exists; name a new file", file.display());
            Err(Error::invalid("file", message).into())
        }
        BackupCommand::ExportState { file } => export_state(context, &file).await,
        BackupCommand::ImportState(args) => import_state(context, &args).await,
        BackupCommand::Schedule(args) => schedule(context, args).await,
    }
}

async fn list(context: &Context, args: args::StoreAccessArgs) -> Result<(), Failure> {
    if args.password_file.is_some() {
        return restore::list(context, args).await;
    }

    let name = args.destination.as_deref();
    if let Some(store) = name.filter(|name| name.starts_with('/') || name.contains("://")) {
        let message = format!("to read the store {store}, pass --password-file");
        return Err(Error::invalid("--password-file", message).into());
    }

    match listed_deployment(context, name).await? {
        Some(name) => volume_store::snapshots(context, name).await,
        None => {
            restore::list(context, args).await?;
            context
                .printer
                .note("`jaco backup list <deployment>` shows each backup with its ID.");
            Ok(())
        }
    }
}

/// Returns the deployment to list, which the name of one of its volumes also selects.
async fn listed_deployment(
    context: &Context,
    name: Option<&str>,
) -> Result<Option<String>, Failure> {
    match name {
        Some(_) => Ok(Some(volumes(context, name).await?.0)),
        None => list_filter(context, None),
    }
}

async fn restore_data(context: &Context, args: args::RestoreBackupArgs) -> Result<(), Failure> {
    let (deployment, volume) = volumes_exactly(context, &args.target).await?;
    if volume.is_empty() && (args.snapshot.is_some() || args.node.is_some()) {
        let message = format!(
            "--snapshot and --node apply to one volume; write {deployment}/<volume>, or choose \
             the backups with --at"
        );
        return Err(Error::invalid("volume", message).into());
    }

    let is_newest = !volume.is_empty() && args.at.is_none();
    let snapshot = args.snapshot.or(is_newest.then(|| "latest".to_owned()));
    let request = messages::SnapshotRequest {
        deployment,
        volume,
        node: args.node.unwrap_or_default(),
        snapshot: snapshot.unwrap_or_default(),
        at: volume_copies::time_argument(args.at.as_deref())?,
        no_save: args.risks.no_save,
        overwrite: args.risks.overwrite,
        accept_loss: args.accept_loss,
    };
    volume_copies::restore(context, request, args.yes, args.waiting).await
}

#[cfg(not(target_os = "linux"))]
pub(crate) async fn import_state(_: &Context, _: &args::ImportStateArgs) -> Result<(), Failure> {
    Err(crate::exit::needs_node())
}

async fn schedule(context: &Context, args: BackupScheduleArgs) -> Result<(), Failure> {
    let client = client(&context.global)?;
    if let Some(BackupScheduleCommand::Remove) = args.command {
        let done = with_retries(|| client.end_backup_schedule(messages::Empty::default())).await?;
        let line = "Removed the backup schedule; existing backups are kept\n";
        return context.printer.document(&done, |_| line.to_owned());
    }

    let consistent = context.global.consistent || args.destination.is_some();
    let request = messages::ReadRequest { consistent };
    let shown: ScheduledBackups = with_retries(|| client.backup_schedule(request)).await?;
    let Some(destination) = args.destination else {
        return context.printer.document(&shown, render);
    };

    let current = shown.schedule.as_ref();
    let (every, cron) = match current {
        Some(row) if args.every.is_none() && args.cron.is_none() => {
            (row.every_seconds, row.cron.clone())
        }
        _ => (args.every, args.cron),
    };
    let keep = args.keep.or(current.map(|row| row.keep));

    let request = messages::ScheduleBackupsRequest {
        every_seconds: every.unwrap_or(DEFAULT_INTERVAL_SECONDS),
        cron: cron.unwrap_or_default(),
        keep: keep.unwrap_or(DEFAULT_KEEP),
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
        return "No exports of the cluster state are scheduled: run `jaco backup schedule \
                <directory>`\nVolumes follow `backup:` in jaco.yaml: see `jaco backup status`\n"
            .to_owned();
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

async fn export_state(context: &Context, output: &Path) -> Result<(), Failure> {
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
         machine. Volumes are not included: use `jaco backup export`.",
    );
    Ok(())
}
