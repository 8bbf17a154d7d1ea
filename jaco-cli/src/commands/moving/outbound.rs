//! `jaco move-out`: writes a folder in which docker compose runs a deployment with its data.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use futures::StreamExt;
use jaco_client::messages::{NameRequest, ReadRequest, VolumeRequest};
use jaco_client::project::{self, JACO};
use jaco_client::{Client, platform};
use jaco_core::error::Error;
use jaco_core::manifest::data_volumes::SINGLE_FILE;
use jaco_core::manifest::project_files::{COMPOSE_NAMES, OVERRIDE_NAMES};
use jaco_core::manifest::{Builds, without_folder};
use jaco_core::moving::outbound::{self, PlannedExport};
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::dry_run;
use super::journal::MoveJournal;
use crate::args::{ComposeFiles, InputArgs, MoveOutArgs, WaitArgs};
use crate::commands::build::{ImageReuse, current_images};
use crate::commands::confirm::confirm;
use crate::commands::inputs::{BundlePurpose, LoadedProject};
use crate::commands::{stop, waiting};
use crate::connection::{client, with_retries};
use crate::signals::cancellation;
use crate::{Context, Failure, diagnostics, exit};

const CONSISTENT: ReadRequest = ReadRequest { consistent: true };
/// The directory in the new folder into which each volume is unpacked first.
const UNPACKED: &str = ".jaco-unpacked";

pub(crate) async fn run(context: &Context, args: &MoveOutArgs) -> Result<(), Failure> {
    let files = ComposeFiles {
        profiles: args.profiles.clone(),
        ..ComposeFiles::default()
    };
    let manifests = project::read(Path::new(JACO), &[])?;
    let project = LoadedProject::load(
        context,
        manifests,
        &files,
        &InputArgs::default(),
        BundlePurpose::Apply,
    )
    .await?;

    let resolved = project
        .manifests
        .resolve(&files.profiles, false, Builds::Assumed);
    let (Some(bundle), Some(spec), Some(document)) =
        (resolved.bundle, resolved.spec, resolved.document)
    else {
        return Err(diagnostics::refused(
            context,
            &project.manifests,
            resolved.report,
        ));
    };
    let name = spec.name.as_str();

    let client = client(&context.global)?;
    let report = waiting::read(context, name).await?;
    let running = with_retries(|| client.volumes(CONSISTENT)).await?;
    let images = current_images(
        context,
        &project.manifests,
        &files.profiles,
        ImageReuse::Plan { pull: false },
    )
    .await?;
    let changes = dry_run(&client, project.resolve(false, &images)?.0)
        .await?
        .changes;
    outbound::check(&spec, &changes)?;
    let mounted = report.parts.clone().unwrap_or_default().volumes;
    let known = outbound::exports(&bundle, &spec, &mounted, &running, &running)?;

    let folder = &args.folder;
    let cannot_write = |error| exit::file("write", folder, &error);
    let consequence = format!(
        "This stops {name}, copies its data to {}, and then deletes it with its \
         logs. Its named volumes also stay in the cluster.",
        folder.display()
    );
    confirm(context, &consequence, args.yes)?;

    let cluster = with_retries(|| client.cluster_status(CONSISTENT)).await?;
    let id = cluster.cluster_id.as_ref().map_or("", |id| id.as_str());
    MoveJournal::open(id, name)?.mark_moved()?;
    fs::create_dir(folder).map_err(cannot_write)?;

    let mut stopped = Vec::new();
    let write = async {
        let folder = folder.canonicalize().map_err(cannot_write)?;
        let here = Path::new(".").canonicalize().map_err(cannot_write)?;

        let mut omitted = Vec::from_iter(known.iter().map(|export| here.join(&export.path)));
        omitted.push(folder.clone());
        omitted.extend(
            COMPOSE_NAMES
                .iter()
                .chain(&OVERRIDE_NAMES)
                .map(|file| here.join(file)),
        );
        context.printer.note("Copying the project's files");
        copy_project(&here, &folder, &omitted)
            .await
            .map_err(cannot_write)?;

        // Unlike other copies, this one takes the place of the project.
        let settings = without_folder(&bundle.jaco);
        if settings != bundle.jaco {
            std::fs::write(folder.join(JACO), settings).map_err(cannot_write)?;
        }

        stop::suspend(context, name, &mut stopped).await?;

        let list = with_retries(|| client.volumes(CONSISTENT)).await?;
        let exports = outbound::exports(&bundle, &spec, &mounted, &list, &running)?;
        let at_rest = waiting::read(context, name).await?;
        outbound::require_unused(&exports, &at_rest.status)?;

        for export in exports
            .iter()
            .filter(|export| !omitted.contains(&here.join(&export.path)))
        {
            remove_copied(&folder.join(&export.path)).map_err(cannot_write)?;
        }
        for export in &exports {
            context
                .printer
                .note(&format!("Copying {} to {}", export.row.volume, export.path));
            download(&client, export, &folder).await?;
        }

        let mut document = document.printed();
        outbound::keep_sizes(&mut document, &changes);
        outbound::adapt(
            &mut document,
            &spec,
            &exports,
            &report,
            &here.to_string_lossy(),
        );
        let yaml = serde_saphyr::to_string(&document).map_err(Error::internal)?;
        write_compose_file(&folder, &yaml)
            .await
            .map_err(cannot_write)
    };

    let outcome = tokio::select! {
        outcome = write => outcome,
        () = cancellation() => Err(Failure::Silent(exit::INTERRUPTED)),
    };
    if let Err(failure) = outcome {
        stop::resume(context, name, stopped).await?;
        context.printer.note(&format!(
            "{name} runs as before. Remove {} before you try again.",
            folder.display()
        ));
        return Err(failure);
    }

    // A stopped deployment would keep its ports.
    let request = NameRequest {
        name: name.to_owned(),
        consistent: false,
    };
    with_retries(|| client.delete(request.clone())).await?;
    waiting::for_deletion(context, name, WaitArgs::FOR_STEP).await?;

    context.printer.notices(&outbound::notices(&spec));
    context
        .printer
        .document(&json!({"deployment": name, "folder": folder}), |_| {
            format!(
                "Moved {name} out. Run `docker compose up` in {}\n",
                folder.display()
            )
        })
}

/// Copies a folder's entries, except for `omitted`.
async fn copy_project(from: &Path, to: &Path, omitted: &[PathBuf]) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let path = entry.path();
        if omitted.contains(&path) {
            continue;
        }

        let target = to.join(entry.file_name());
        if omitted.iter().any(|inner| inner.starts_with(&path)) {
            fs::create_dir(&target)?;
            Box::pin(copy_project(&path, &target, omitted)).await?;
            copy_access(&path, &target)?;
        } else {
            require_success(
                Command::new("cp")
                    .kill_on_drop(true)
                    .arg("-a")
                    .args([path, target])
                    .status()
                    .await?,
            )?;
        }
    }
    Ok(())
}

/// Removes the project's version of a bind from the new folder. A link could lead out of it.
fn remove_copied(path: &Path) -> io::Result<()> {
    if path.ancestors().any(Path::is_symlink) || !path.exists() {
        Ok(())
    } else if path.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    }
}

fn copy_access(from: &Path, to: &Path) -> io::Result<()> {
    let metadata = fs::metadata(from)?;

    #[cfg(unix)]
    {
        use std::os::unix::fs::{MetadataExt, chown};
        chown(to, Some(metadata.uid()), Some(metadata.gid()))?;
    }
    fs::set_permissions(to, metadata.permissions())
}

async fn download(client: &Client, export: &PlannedExport, folder: &Path) -> Result<(), Failure> {
    let target = folder.join(&export.path);
    let cannot_write = |error| exit::file("write", &target, &error);
    let unpacked = folder.join(UNPACKED);
    fs::create_dir(&unpacked).map_err(cannot_write)?;

    let mut tar = Command::new("tar")
        .args([
            "-xpf",
            "-",
            "--same-owner",
            "--numeric-owner",
            "--ignore-zeros",
        ])
        .current_dir(&unpacked)
        .stdin(Stdio::piped())
        .spawn()
        .map_err(cannot_write)?;
    let mut input = tar.stdin.take().expect("it is piped");

    let request = VolumeRequest {
        deployment: export.row.deployment.to_string(),
        volume: export.row.volume.clone(),
        node: export.row.node.to_string(),
        ..VolumeRequest::default()
    };
    let mut chunks = Box::pin(client.backup_volume(request).await?);
    while let Some(chunk) = chunks.next().await {
        input.write_all(&chunk?).await.map_err(cannot_write)?;
    }
    drop(input);
    tar.wait()
        .await
        .and_then(require_success)
        .map_err(cannot_write)?;

    let mut source = unpacked.join("volume");
    if export.is_file {
        source.push(SINGLE_FILE);
    }
    place(&source, &target, folder)
        .and_then(|()| fs::remove_dir_all(unpacked))
        .map_err(cannot_write)
}

/// Moves data to `target`, whose parents may come from another volume.
fn place(source: &Path, target: &Path, folder: &Path) -> io::Result<()> {
    if target.ancestors().any(Path::is_symlink) {
        return Err(io::Error::other("its path has a symbolic link"));
    }
    fs::create_dir_all(target.parent().unwrap_or(folder))?;

    // The outer volume can have its own files here.
    if target.exists() && fs::remove_dir(target).is_err() {
        fs::rename(target, target.with_added_extension("outer"))?;
    }
    fs::rename(source, target)
}

/// Writes the last file, so that an incomplete folder cannot be started. It has the values of all
/// variables, so only its owner can read it.
async fn write_compose_file(folder: &Path, yaml: &str) -> io::Result<()> {
    // The project's own list of files would take precedence.
    if let Ok(text) = fs::read_to_string(folder.join(".env"))
        && text.contains("COMPOSE_FILE")
    {
        fs::remove_file(folder.join(".env"))?;
    }

    let mut file = platform::private_file()
        .create_new(true)
        .open(folder.join(COMPOSE_NAMES[0]))?;
    io::Write::write_all(&mut file, yaml.as_bytes())?;

    require_success(Command::new("sync").arg("-f").arg(folder).status().await?)
}

fn require_success(status: std::process::ExitStatus) -> io::Result<()> {
    if status.success() {
        return Ok(());
    }
    Err(io::Error::other(
        "see above; only root can copy the files of other users",
    ))
}
