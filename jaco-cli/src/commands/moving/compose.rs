//! Finds, stops and starts the containers of docker compose on this machine.

use std::collections::BTreeSet;
use std::env;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::Bundle;
use jaco_core::moving::inbound::{ComposeContainer, ComposeStack};
use serde_json::Value;
use tokio::process::Command;

use crate::Failure;

const PROJECT_LABEL: &str = "com.docker.compose.project";
const FOLDER_LABEL: &str = "com.docker.compose.project.working_dir";
const SERVICE_LABEL: &str = "com.docker.compose.service";
const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";
const VOLUME_LABEL: &str = "com.docker.compose.volume";

/// Returns the stack of the project in the current folder.
pub(super) async fn find(deployment: &str, bundle: &Bundle) -> Result<ComposeStack, Failure> {
    let folder = env::current_dir()
        .and_then(|folder| folder.canonicalize())
        .map_err(Error::internal)?;
    let label = |container: &Value, key: &str| text(&container["Config"]["Labels"][key]);

    let mut containers = inspect(
        "container",
        &["--all", "--filter", &format!("label={PROJECT_LABEL}")],
    )
    .await?;
    containers.retain(|container| {
        Path::new(&label(container, FOLDER_LABEL))
            .canonicalize()
            .is_ok_and(|own| own == folder)
            && label(container, ONE_OFF_LABEL) != "True"
    });

    let mut projects = BTreeSet::from_iter(
        containers
            .iter()
            .map(|container| label(container, PROJECT_LABEL)),
    );
    if projects.is_empty() {
        projects = usual_names(&folder, deployment, bundle);
    }

    let mut stack = ComposeStack::default();
    stack.containers = containers.iter().map(describe).collect();
    for project in projects {
        for volume in inspect(
            "volume",
            &["--filter", &format!("label={PROJECT_LABEL}={project}")],
        )
        .await?
        {
            stack
                .volumes
                .insert(text(&volume["Labels"][VOLUME_LABEL]), text(&volume["Name"]));
        }
    }
    Ok(stack)
}

/// Returns the names that the project may have had before `docker compose down`.
fn usual_names(folder: &Path, deployment: &str, bundle: &Bundle) -> BTreeSet<String> {
    let document: Value = serde_json::from_str(&bundle.compose).unwrap_or_default();
    let dotenv = std::fs::read_to_string(".env").unwrap_or_default();

    let chosen = env::var("COMPOSE_PROJECT_NAME").ok().or_else(|| {
        let in_dotenv = dotenv
            .lines()
            .find_map(|line| line.strip_prefix("COMPOSE_PROJECT_NAME="));
        Some(
            in_dotenv
                .or(document["name"].as_str())?
                .trim_matches(['"', '\'', ' '])
                .to_owned(),
        )
    });
    let of_folder = folder.file_name().unwrap_or_default().to_string_lossy();

    match chosen {
        Some(name) => [name].into(),
        None => [
            of_folder.to_lowercase().replace(['.', ' '], ""),
            deployment.to_owned(),
        ]
        .into(),
    }
}

fn describe(inspected: &Value) -> ComposeContainer {
    let policy = &inspected["HostConfig"]["RestartPolicy"];

    let mut container = ComposeContainer::default();
    container.id = text(&inspected["Id"]);
    container.service = text(&inspected["Config"]["Labels"][SERVICE_LABEL]);
    container.hostname = text(&inspected["Config"]["Hostname"]);
    container.is_running = inspected["State"]["Running"] == true;
    container.always_restarts = policy["Name"] == "always";
    container.volumes = mounts(inspected)
        .filter(|mount| mount["Type"] == "volume")
        .map(|mount| (text(&mount["Destination"]), text(&mount["Name"])))
        .collect();
    container
}

/// Returns the name of a running container that can write to a source. Each is a Docker volume if
/// it has a name, and otherwise the folder.
pub(super) async fn writer_of(
    mut sources: Vec<(PathBuf, Option<String>)>,
) -> Result<Option<String>, Failure> {
    for (folder, _) in &mut sources {
        *folder = folder.canonicalize().unwrap_or_else(|_| folder.clone());
    }
    let is_source = |mount: &Value| {
        sources.iter().any(|(folder, volume)| match volume {
            Some(name) => mount["Name"] == *name,
            None => Path::new(&text(&mount["Source"])).starts_with(folder),
        })
    };

    let containers = inspect("container", &[]).await?;
    let writer = containers
        .iter()
        .find(|container| mounts(container).any(|mount| mount["RW"] == true && is_source(mount)));
    Ok(writer.map(|container| text(&container["Name"]).replace('/', "")))
}

/// Runs a command of `docker` on these containers, if there are any.
pub(super) async fn control(
    command: &[&str],
    ids: impl IntoIterator<Item = &String>,
) -> Result<(), Failure> {
    let ids = Vec::from_iter(ids.into_iter().map(String::as_str));
    if !ids.is_empty() {
        docker(&[command, &ids].concat()).await?;
    }
    Ok(())
}

/// Runs `docker`, and returns its output.
pub(super) async fn docker(arguments: &[impl AsRef<OsStr>]) -> Result<String, Failure> {
    let reason = match Command::new("docker").args(arguments).output().await {
        Ok(output) if output.status.success() => {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };

    Err(Error::new(
        ErrorCode::DockerError,
        format!("`docker` failed on this machine: {reason}"),
    )
    .into())
}

/// Inspects the containers or volumes that a listing with these flags has.
async fn inspect(kind: &str, flags: &[&str]) -> Result<Vec<Value>, Failure> {
    let attempt = async || {
        let listed = docker(&[&[kind, "ls", "--quiet"], flags].concat()).await?;
        if listed.is_empty() {
            return Ok(Vec::new());
        }

        let arguments = Vec::from_iter([kind, "inspect"].into_iter().chain(listed.lines()));
        Ok(serde_json::from_str(&docker(&arguments).await?).map_err(Error::internal)?)
    };

    // One of them may be removed between the two commands.
    match attempt().await {
        Err(_) => attempt().await,
        found => found,
    }
}

fn mounts(container: &Value) -> impl Iterator<Item = &Value> {
    container["Mounts"].as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
