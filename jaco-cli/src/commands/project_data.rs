//! Finds the data that a project has on this machine, before its first deploy.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::process::Stdio;
use std::{env, fs};

use jaco_client::messages;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::volumes::left_behind::{self, ProjectData};
use tokio::process::Command;

use crate::connection::{client, with_retries};
use crate::program::{self, ProgramFailure};
use crate::{Context, Failure};

const PROJECT_LABEL: &str = "com.docker.compose.project";
const CONTAINER_COLUMNS: &str = r#"{{.Label "com.docker.compose.service"}} {{.State}} {{.Mounts}}"#;
const VOLUME_COLUMNS: &str = r#"{{.Label "com.docker.compose.volume"}} {{.Mountpoint}}"#;

/// The length of the generated name of an anonymous volume.
const ID_DIGITS: usize = 64;

/// Fails if the project in the current folder has data that the cluster lacks.
pub(super) async fn require_imported(
    context: &Context,
    spec: &DeploymentSpec,
) -> Result<(), Failure> {
    let mut data = ProjectData::default();
    data.folders = spec
        .volumes
        .keys()
        .filter(|key| has_files(key))
        .map(|key| (key.clone(), key.clone()))
        .collect();

    match add_compose_data(&mut data, spec.name.as_str()).await {
        // This machine has no Docker.
        Ok(()) | Err(ProgramFailure::Io(_)) => {}
        Err(failure) => context.printer.note(&format!(
            "notice: cannot look for volumes of docker compose: `docker` {failure}"
        )),
    }

    let client = client(&context.global)?;
    let imported =
        with_retries(|| client.volumes(messages::ReadRequest { consistent: true })).await?;
    Ok(left_behind::check(spec, &data, &imported)?)
}

/// Returns true for a bind whose folder has files. That of a database is often unreadable.
fn has_files(key: &str) -> bool {
    let folder = match key.strip_prefix("~/").zip(env::home_dir()) {
        Some((rest, home)) => home.join(rest),
        None if key.starts_with(['.', '/']) => Path::new(key).to_owned(),
        None => return false,
    };

    match fs::read_dir(folder) {
        Ok(entries) => entries.flatten().any(|entry| {
            !matches!(
                entry.file_name().to_str(),
                Some(".gitkeep" | ".keep" | ".gitignore")
            )
        }),
        Err(error) => error.kind() == ErrorKind::PermissionDenied,
    }
}

async fn add_compose_data(data: &mut ProjectData, deployment: &str) -> Result<(), ProgramFailure> {
    let folder = env::current_dir()?;
    let here = format!("{PROJECT_LABEL}.working_dir={}", folder.display());

    for line in list("ps --all --no-trunc", &here, CONTAINER_COLUMNS)
        .await?
        .lines()
    {
        let mut words = line.split([' ', ',']);
        let service = words.next().unwrap_or_default();
        data.is_running |= matches!(words.next(), Some("running" | "paused" | "restarting"));

        if words.any(|mount| {
            mount.len() == ID_DIGITS && mount.bytes().all(|byte| byte.is_ascii_hexdigit())
        }) {
            data.with_unnamed_volume.insert(service.to_owned());
        }
    }

    // After `docker compose down`, only the project's usual names lead to its volumes.
    let named = list(
        "ps --all",
        &here,
        &format!("{{{{.Label {PROJECT_LABEL:?}}}}}"),
    )
    .await?;
    let mut projects: BTreeSet<String> = named.lines().map(str::to_owned).collect();
    if projects.is_empty() {
        let name = folder.file_name().unwrap_or_default().to_string_lossy();
        projects.extend([
            name.to_lowercase().replace(['.', ' '], ""),
            deployment.to_owned(),
        ]);
    }

    for project in projects {
        let volumes = list(
            "volume ls",
            &format!("{PROJECT_LABEL}={project}"),
            VOLUME_COLUMNS,
        )
        .await?;
        for (key, path) in volumes.lines().filter_map(|line| line.split_once(' ')) {
            data.folders.insert(key.to_owned(), path.to_owned());
        }
    }
    Ok(())
}

/// Lists the containers or volumes of the local Docker that have a label.
async fn list(command: &str, label: &str, columns: &str) -> Result<String, ProgramFailure> {
    let mut docker = Command::new("docker");
    docker
        .args(command.split(' '))
        .args(["--filter", &format!("label={label}"), "--format", columns])
        .stderr(Stdio::null());

    match program::output(&mut docker).await {
        Err(ProgramFailure::Empty) => Ok(String::new()),
        output => output,
    }
}
