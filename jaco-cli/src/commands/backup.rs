//! `jaco backup`, and the export of the cluster state.

use std::path::Path;

use futures::StreamExt;
use jaco_core::error::Error;
use serde_json::json;

#[cfg(target_os = "linux")]
pub(crate) use super::offline::restore as import_state;
use super::target::{list_filter, volumes};
use super::volume_store::{self};
use super::{restore, rollback, volume, volume_copies};
use crate::archive::{ArchiveWriter, size};
use crate::args::{self, BackupCommand};
use crate::connection::client;
use crate::{Context, Failure, go_output};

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
        BackupCommand::Restore(args) => rollback::restore(context, args).await,
        BackupCommand::RestoreCluster(args) => restore::run(context, args).await,
        BackupCommand::Export(args) => volume::export(context, args).await,
    }
}

pub(super) async fn export_to_new_file(context: &Context, file: &Path) -> Result<(), Failure> {
    if file != Path::new("-") && file.is_file() {
        let message = format!("{} exists; name a new file", file.display());
        return Err(Error::invalid("file", message).into());
    }
    export_state(context, file).await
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

#[cfg(not(target_os = "linux"))]
pub(crate) async fn import_state(_: &Context, _: &args::ImportStateArgs) -> Result<(), Failure> {
    Err(crate::exit::needs_node())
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
