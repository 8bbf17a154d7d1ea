//! `jaco volume`: lists, backs up, restores, imports and removes volumes.

use std::path::Path;

use futures::StreamExt;
use jaco_client::messages;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::members::keys::state_keys_in;
use jaco_core::notice::Notice;
use jaco_core::volumes::view::volume::{VolumeList, VolumeRow};
use serde_json::json;
use zeroize::Zeroizing;

use super::confirm::confirm;
use super::moving::import;
use super::target::{deployment_or_local, list_filter};
use super::volume_copies as copies;
use super::waiting::for_deployment;
use crate::args::{ExportVolumeArgs, VolumeCommand, VolumeName, WaitArgs};
use crate::connection::{client, with_retries};
use crate::input::read_text;
use crate::printer::{row, table};
use crate::{Context, Failure, archive};

pub(crate) async fn run(context: &Context, mut command: VolumeCommand) -> Result<(), Failure> {
    if let VolumeCommand::Move { name, .. }
    | VolumeCommand::Promote { name, .. }
    | VolumeCommand::Cancel { name }
    | VolumeCommand::Forget { name }
    | VolumeCommand::Adopt {
        volume: VolumeName { name, .. },
        ..
    }
    | VolumeCommand::Import {
        volume: VolumeName { name, .. },
        ..
    }
    | VolumeCommand::Remove {
        volume: VolumeName { name, .. },
        ..
    } = &mut command
    {
        complete_deployment(context, &mut name.0).await?;
    }

    match command {
        VolumeCommand::List { deployment } => {
            list(context, list_filter(context, deployment)?.as_deref()).await
        }
        VolumeCommand::Status { deployment } => copies::status(context, deployment).await,
        VolumeCommand::Move { name, to, waiting } => {
            let request = request(&VolumeName { name, node: to });
            copies::move_volume(context, request, waiting).await
        }
        VolumeCommand::Promote { name, yes, waiting } => {
            let request = request(&VolumeName { name, node: None });
            copies::promote(context, request, yes, waiting).await
        }
        VolumeCommand::Cancel { name } => {
            copies::cancel(context, request(&VolumeName { name, node: None })).await
        }
        VolumeCommand::Adopt {
            volume,
            yes,
            waiting,
        } => adopt(context, &volume, yes, waiting).await,
        VolumeCommand::Forget { name } => forget(context, &VolumeName { name, node: None }).await,
        VolumeCommand::Import {
            volume,
            path,
            state_key,
        } if !path.is_dir() || state_key.is_some() => {
            import_archive(context, &volume, &path, state_key.as_deref()).await
        }
        VolumeCommand::Import { volume, path, .. } => {
            let upcoming = import::upcoming_key(context, &volume).await?;
            let archive = import::archive(context, &volume, &path).await?;
            let Some(key) = upcoming else {
                return fill(context, &volume, archive).await;
            };

            let request = messages::VolumeRequest {
                volume: key,
                ..request(&volume)
            };
            let client = client(&context.global)?;
            print_filled(
                context,
                &volume,
                &client.prepare_volume(request, archive).await?,
            )
        }
        VolumeCommand::Remove { volume, yes } => {
            let consequence = format!("This deletes {} and its data.", full_name(&volume));
            confirm(context, &consequence, yes)?;
            let client = client(&context.global)?;
            let request = request(&volume);
            let removed = with_retries(|| client.remove_volume(request.clone())).await?;
            context.printer.document(&removed, |removed| {
                let node = &removed.node;
                format!("Removed {} from {node}\n", full_name(&volume))
            })
        }
    }
}

/// Replaces an empty deployment with that of the current folder.
async fn complete_deployment(context: &Context, deployment: &mut String) -> Result<(), Failure> {
    let named = Some(deployment.clone()).filter(|name| !name.is_empty());

    *deployment = deployment_or_local(context, named).await?;
    Ok(())
}

fn request(volume: &VolumeName) -> messages::VolumeRequest {
    let (deployment, key) = volume.name.clone();
    messages::VolumeRequest {
        deployment,
        volume: key,
        node: volume.node.clone().unwrap_or_default(),
        ..messages::VolumeRequest::default()
    }
}

fn full_name(volume: &VolumeName) -> String {
    format!("{}/{}", volume.name.0, volume.name.1)
}

async fn adopt(
    context: &Context,
    volume: &VolumeName,
    yes: bool,
    waiting: WaitArgs,
) -> Result<(), Failure> {
    let name = full_name(volume);
    let consequence = format!(
        "This starts the services of {name} on the data that its node has. That data then \
         replaces any standby copy, even a newer one."
    );
    confirm(context, &consequence, yes)?;

    let client = client(&context.global)?;
    let row = with_retries(|| client.adopt_volume(request(volume))).await?;
    context
        .printer
        .document(&row, |row| format!("{name} is on {}\n", row.node))?;
    for_deployment(context, row.deployment.as_str(), waiting).await
}

async fn forget(context: &Context, volume: &VolumeName) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let forgotten = with_retries(|| client.forget_host_data(request(volume))).await?;

    context.printer.document(&forgotten, |_| {
        format!(
            "Forgot the node of {}; its services now start on any node that their constraints \
             allow, with or without the data\n",
            full_name(volume)
        )
    })
}

async fn list(context: &Context, deployment: Option<&str>) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let consistent = context.global.consistent;
    let read = || client.volumes(messages::ReadRequest { consistent });
    let mut list: VolumeList = with_retries(read).await?;
    let is_wanted = |row: &VolumeRow| deployment.is_none_or(|name| row.deployment.as_str() == name);
    list.volumes.retain(is_wanted);

    for (node, reason) in &list.silent {
        context.printer.notice(&Notice::NodeSilent {
            node: node.to_string(),
            reason: reason.to_string(),
        });
    }
    context.printer.document(&list, |list| {
        let rows = list.volumes.iter().map(|volume| {
            let users: Vec<&str> = volume.used_by.iter().map(|id| id.as_str()).collect();
            let name = format!("{}/{}", volume.deployment, volume.volume);
            row![name, volume.node, users.join(", ")]
        });
        table(&["VOLUME", "NODE", "USED BY"], rows)
    })
}

pub(super) async fn export(context: &Context, mut args: ExportVolumeArgs) -> Result<(), Failure> {
    complete_deployment(context, &mut args.volume.name.0).await?;
    let volume = &args.volume;
    let file = args.file.as_path();
    let request = messages::VolumeRequest {
        live: args.live,
        sealed: args.sealed,
        snapshot: args.backup.snapshot.clone().unwrap_or_default(),
        at: copies::time_argument(args.backup.at.as_deref())?,
        ..request(volume)
    };

    let client = client(&context.global)?;
    let is_compressed = request.sealed;
    let mut chunks = Box::pin(client.backup_volume(request).await?);
    let mut saved = archive::ArchiveWriter::new(file, is_compressed)?;

    let mut bytes = 0;
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk?;
        if is_compressed && bytes == 0 && !context.ports.is_sealed(&chunk) {
            let message = "this node is too old to encrypt archives: upgrade it first";
            return Err(Error::new(ErrorCode::ValidationFailed, message).into());
        }
        saved.add(&chunk)?;
        bytes += chunk.len();
    }
    saved.finish()?;

    let name = full_name(volume);
    let in_file = std::fs::metadata(file)
        .ok()
        .and_then(|file| usize::try_from(file.len()).ok())
        .filter(|_| file != Path::new("-"))
        .unwrap_or(bytes);
    let text = format!("Saved {name}: {}", archive::size(in_file));
    if file == Path::new("-") {
        context.printer.note(&text);
        return Ok(());
    }

    let (deployment, key) = &volume.name;
    let saved = json!({
        "deployment": deployment, "volume": key, "file": file,
        "bytes": bytes, "file_bytes": in_file,
    });
    let line = format!("{text} in {}\n", file.display());
    context.printer.document(&saved, |_| line)
}

async fn import_archive(
    context: &Context,
    volume: &VolumeName,
    file: &Path,
    state_key: Option<&Path>,
) -> Result<(), Failure> {
    let archive = archive::read(file)?;
    let Some(state_key) = state_key else {
        return fill(context, volume, archive).await;
    };

    // Decrypt here, since the cluster might not have this key.
    let keys = read_state_keys(state_key)?;
    let (archive, check_decryption) = context.ports.open_archive(&keys, archive);
    let filled = fill(context, volume, archive).await;
    check_decryption()?;
    filled
}

async fn fill(
    context: &Context,
    volume: &VolumeName,
    archive: Box<dyn jaco_core::ports::container_runtime::Archive>,
) -> Result<(), Failure> {
    let client = client(&context.global)?;
    let filled: VolumeRow = client.restore_volume(request(volume), archive).await?;
    print_filled(context, volume, &filled)
}

fn print_filled(context: &Context, volume: &VolumeName, filled: &VolumeRow) -> Result<(), Failure> {
    context.printer.document(filled, |row| {
        format!(
            "Copied the data into {} on {}\n",
            full_name(volume),
            row.node
        )
    })
}

fn read_state_keys(path: &Path) -> Result<Zeroizing<Vec<[u8; 32]>>, Failure> {
    let keys = state_keys_in(&Zeroizing::new(read_text(path)?)).map(Zeroizing::new);

    keys.filter(|keys| !keys.is_empty()).ok_or_else(|| {
        let path = path.display();
        let message = format!("{path} is not a state key file (expected lines of 64 hex digits)");
        let error = Error::new(ErrorCode::ValidationFailed, message);
        error.with("field", "--state-key").into()
    })
}
