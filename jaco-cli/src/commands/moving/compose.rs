//! Finds, stops and starts the containers of docker compose on this machine.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::ffi::OsStr;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use jaco_core::error::{Error, ErrorCode};
use jaco_core::moving::stack::{ComposeContainer, ComposeMount, ComposeStack};
use jaco_core::node::containers::labels::{ContainerRole, DEPLOYMENT_LABEL, HELPER_IMAGE};
use serde_json::Value;
use tokio::process::Command;

use crate::Failure;

const PROJECT_VARIABLE: &str = "COMPOSE_PROJECT_NAME";

const PROJECT_LABEL: &str = "com.docker.compose.project";
const FOLDER_LABEL: &str = "com.docker.compose.project.working_dir";
const SERVICE_LABEL: &str = "com.docker.compose.service";
const NUMBER_LABEL: &str = "com.docker.compose.container-number";
const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";
const VOLUME_LABEL: &str = "com.docker.compose.volume";

/// Returns true if this machine runs a Docker Engine, whether or not the user may call it.
pub(super) fn has_engine() -> bool {
    env::var_os("DOCKER_HOST").is_none() && Path::new("/var/run/docker.sock").exists()
}

/// Returns the stack of the project in the current folder. `name` is the name that its files give
/// it, which counts if neither the shell nor a container has another.
pub(super) async fn find(name: String) -> Result<ComposeStack, Failure> {
    let chosen = env::var(PROJECT_VARIABLE)
        .ok()
        .filter(|name| !name.is_empty());
    let folder = env::current_dir()
        .and_then(|folder| folder.canonicalize())
        .map_err(Error::internal)?;
    let label = |container: &Value, key: &str| text(&container["Config"]["Labels"][key]);

    let (mut containers, others): (Vec<_>, Vec<_>) = inspect("container", &["--all"])
        .await?
        .into_iter()
        .partition(|container| {
            let project = label(container, PROJECT_LABEL);
            is_of_folder(container, &folder) && chosen.as_ref().is_none_or(|name| *name == project)
        });
    containers.retain(|container| label(container, ONE_OFF_LABEL) != "True");

    let mut projects = BTreeSet::from_iter(
        containers
            .iter()
            .map(|container| label(container, PROJECT_LABEL)),
    );
    if projects.is_empty() {
        projects.insert(chosen.unwrap_or(name));
    }

    let mut stack = ComposeStack::default();
    stack.home = env::home_dir().unwrap_or_default().display().to_string();
    stack.folder = containers.first().map_or_else(
        || folder.display().to_string(),
        |container| label(container, FOLDER_LABEL),
    );

    // The helper of a move that was killed may still be there.
    stack.others = others
        .iter()
        .map(describe)
        .filter(|other| other.image.split_once(':') != Some(HELPER_IMAGE))
        .collect();
    for inspected in &containers {
        let mut container = describe(inspected);
        add_image(&mut container, &text(&inspected["Image"])).await?;
        container.changes = docker(&["diff", &container.id]).await?;
        stack.containers.push(container);
    }

    let filter = format!("label={PROJECT_LABEL}");
    for volume in inspect("volume", &["--filter", &filter]).await? {
        let project = text(&volume["Labels"][PROJECT_LABEL]);
        let Some((key, name)) = key_and_name(&volume) else {
            continue;
        };

        if projects.contains(&project) {
            stack.volumes.insert(key, name);
        } else {
            stack.other_projects.entry(key).or_default().insert(project);
        }
    }
    for project in projects.iter().filter(|_| !containers.is_empty()) {
        let filter = format!("label={PROJECT_LABEL}={project}");
        for network in inspect("network", &["--filter", &filter]).await? {
            stack.networks.insert(text(&network["Name"]));
        }
    }
    Ok(stack)
}

/// Returns a path of this machine with its symbolic links resolved.
pub(super) fn real_path(path: &str) -> Option<String> {
    Some(Path::new(path).canonicalize().ok()?.display().to_string())
}

/// Returns true for a container that docker compose has created from this folder. Any deployment
/// can give the same labels to its replicas.
fn is_of_folder(container: &Value, folder: &Path) -> bool {
    let labels = &container["Config"]["Labels"];
    let name = text(&container["Name"]).replace('/', "");
    let image = text(&container["Config"]["Image"]);

    ContainerRole::of(&name, &image, |key| labels[key].as_str()).is_none()
        && Path::new(&text(&labels[FOLDER_LABEL]))
            .canonicalize()
            .is_ok_and(|own| own == folder)
}

/// Returns a volume's key in the compose file and its name in Docker, unless it is a deployment's.
fn key_and_name(volume: &Value) -> Option<(String, String)> {
    let labels = &volume["Labels"];

    labels[DEPLOYMENT_LABEL]
        .is_null()
        .then(|| (text(&labels[VOLUME_LABEL]), text(&volume["Name"])))
}

pub(super) fn describe(inspected: &Value) -> ComposeContainer {
    let policy = &inspected["HostConfig"]["RestartPolicy"];

    let mut container = ComposeContainer {
        id: text(&inspected["Id"]),
        service: text(&inspected["Config"]["Labels"][SERVICE_LABEL]),
        project: text(&inspected["Config"]["Labels"][PROJECT_LABEL]),
        missing_folder: inspected["Config"]["Labels"][FOLDER_LABEL]
            .as_str()
            .filter(|folder| matches!(Path::new(folder).try_exists(), Ok(false)))
            .map(str::to_owned),
        deployment: inspected["Config"]["Labels"][DEPLOYMENT_LABEL]
            .as_str()
            .map(str::to_owned),
        number: text(&inspected["Config"]["Labels"][NUMBER_LABEL])
            .parse()
            .unwrap_or_default(),
        hostname: text(&inspected["Config"]["Hostname"]),
        is_running: inspected["State"]["Running"] == true,
        is_unhealthy: inspected["State"]["Health"]["Status"] == "unhealthy",
        restart: match policy["MaximumRetryCount"].as_u64() {
            Some(count @ 1..) => format!("{}:{count}", text(&policy["Name"])),
            _ => text(&policy["Name"]),
        },
        name: text(&inspected["Name"]).replace('/', ""),
        image: text(&inspected["Config"]["Image"]),
        environment: environment(inspected),
        networks: inspected["NetworkSettings"]["Networks"]
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, _)| name.clone())
            .collect(),
        mounts: mounts(inspected)
            .filter(|mount| mount["Type"] != "tmpfs")
            .map(describe_mount)
            .collect(),
        ..ComposeContainer::default()
    };

    let public_ports = host_ports(inspected, false);
    container.loopback_ports = &host_ports(inspected, true) - &public_ports;
    container.ports = &container.loopback_ports | &public_ports;
    container
}

/// Returns the ports that a container publishes on loopback addresses, or on the others.
fn host_ports(inspected: &Value, on_loopback: bool) -> BTreeSet<u16> {
    inspected["HostConfig"]["PortBindings"]
        .as_object()
        .into_iter()
        .flatten()
        .flat_map(|(_, bindings)| items(bindings))
        .filter(|binding| {
            let address = text(&binding["HostIp"]).parse::<IpAddr>();
            address.is_ok_and(|address| address.is_loopback()) == on_loopback
        })
        .filter_map(|binding| text(&binding["HostPort"]).parse().ok())
        .collect()
}

fn describe_mount(inspected: &Value) -> ComposeMount {
    ComposeMount {
        volume: (inspected["Type"] == "volume").then(|| text(&inspected["Name"])),
        source: text(&inspected["Source"]),
        target: text(&inspected["Destination"]),
        is_writable: inspected["RW"] == true,
    }
}

async fn add_image(container: &mut ComposeContainer, id: &str) -> Result<(), Failure> {
    // With containerd's store, an image that has lost its tag can be gone while its container runs.
    let Ok(output) = docker(&["image", "inspect", id]).await else {
        container.image_environment = container.environment.clone();
        return Ok(());
    };
    let [image]: [Value; 1] = serde_json::from_str(&output).map_err(Error::internal)?;

    container.image_digests = items(&image["RepoDigests"]).map(text).collect();
    container.image_environment = environment(&image);
    container.image_volumes = image["Config"]["Volumes"]
        .as_object()
        .into_iter()
        .flatten()
        .map(|(path, _)| path.trim_end_matches('/').to_owned())
        .collect();
    Ok(())
}

fn environment(inspected: &Value) -> BTreeMap<String, String> {
    items(&inspected["Config"]["Env"])
        .filter_map(|entry| entry.as_str()?.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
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

/// Fails if a stopped container has a part of a mounted database outside its mounts.
pub(super) async fn require_complete_files(container: &ComposeContainer) -> Result<(), Failure> {
    for mount in &container.mounts {
        let source = &mount.source;
        let Some(log) = container.unmounted_log(mount) else {
            continue;
        };

        let log = format!("{}:{log}", container.name);
        if !Path::new(source).is_dir() && docker(&["cp", log.as_str(), "-"]).await.is_ok() {
            let message = format!(
                "the latest writes to {source} are in {log}, outside any mount; stop that \
                 container, run `docker cp --archive {log} {source}-wal`, and mount a folder with \
                 both files"
            );
            return Err(Error::invalid("volumes", message).into());
        }
    }
    Ok(())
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
            return Ok(String::from_utf8_lossy_owned(output.stdout));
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

/// Inspects the containers, volumes or networks that a listing with these flags has.
async fn inspect(kind: &str, flags: &[&str]) -> Result<Vec<Value>, Failure> {
    let list = async || docker(&[&[kind, "ls", "--quiet"], flags].concat()).await;
    let mut names = Vec::from_iter(list().await?.lines().map(str::to_owned));

    while !names.is_empty() {
        let arguments = Vec::from_iter(
            [kind, "inspect"]
                .into_iter()
                .chain(names.iter().map(String::as_str)),
        );
        let failure = match docker(&arguments).await {
            Ok(output) => return Ok(serde_json::from_str(&output).map_err(Error::internal)?),
            Err(failure) => failure,
        };

        // Some may have been removed between the two commands.
        let listed = list().await?;
        let count = names.len();
        names.retain(|name| listed.lines().any(|line| line == name));
        if names.len() == count {
            return Err(failure);
        }
    }
    Ok(Vec::new())
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn mounts(container: &Value) -> impl Iterator<Item = &Value> {
    items(&container["Mounts"])
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use jaco_core::node::containers::labels::REPLICA_LABEL;
    use serde_json::json;

    use super::*;

    #[test]
    fn deployment_cannot_join_a_stack_by_its_labels() {
        let mut container = json!({"Name": "/blog-x-1", "Config": {"Labels": {FOLDER_LABEL: "/"}}});
        assert!(is_of_folder(&container, Path::new("/")));
        container["Config"]["Labels"][REPLICA_LABEL] = json!("blog-x-1");
        assert!(!is_of_folder(&container, Path::new("/")));

        let mut volume = json!({"Name": "jaco_blog_data", "Labels": {VOLUME_LABEL: "data"}});
        assert!(key_and_name(&volume).is_some());
        volume["Labels"][DEPLOYMENT_LABEL] = json!("blog");
        assert!(key_and_name(&volume).is_none());
    }
}
