//! The guard: a container that kills the replicas on a volume when its lease expires. It is
//! separate from the daemon, because a daemon that has stopped or hangs must lose its leases too.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::Duration;

use bollard::query_parameters::{InspectContainerOptions, KillContainerOptions};
use jaco_core::node::labels::REPLICA_LABEL;
use jaco_core::ports::RuntimeError;

use super::engine::{DockerEngine, SHORT_TIMEOUT};
use super::error::DockerFailure;
use super::launch::{DockerHelpers, bind, containers_on, local_error};
use super::volume_store::remove;

/// The argument with which `jaco` runs as the guard.
pub const GUARD_COMMAND: &str = "volume-guard";
const CONTAINER: &str = "jaco-guard";
/// The folder with [`DEADLINES`], below the helpers' directory and the guard's root.
const FOLDER: &str = "leases";
/// A JSON file with the uptime at which the lease of each volume expires.
const DEADLINES: &str = "deadlines";
const ENGINE_SOCKET: &str = "/docker.sock";
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The time after the last lease at which the guard exits. No container starts without a lease.
const EXIT_AFTER: Duration = Duration::from_secs(600);

pub(super) fn uptime() -> io::Result<Duration> {
    let text = fs::read_to_string("/proc/uptime")?;
    let seconds = text.split(' ').next().and_then(|it| it.parse().ok());
    let uptime = seconds.and_then(|it| Duration::try_from_secs_f64(it).ok());
    uptime.ok_or(io::ErrorKind::InvalidData.into())
}

pub(super) fn private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Stores the deadlines, and starts the guard unless it runs. Without deadlines, removes it.
pub(super) async fn update(
    helpers: &DockerHelpers,
    deadlines: &BTreeMap<String, Duration>,
) -> Result<(), RuntimeError> {
    let (engine, folder) = (helpers.engine(), helpers.directory.join(FOLDER));
    if deadlines.is_empty() {
        if folder.exists() {
            remove(engine, CONTAINER).await?;
            fs::remove_dir_all(folder).map_err(|error| local_error(&error))?;
        }
        return Ok(());
    }
    // A guard from before the folder was created again would still read the old one.
    let has_folder = folder.exists();
    let store = || {
        private_directory(&folder)?;
        fs::write(folder.join("new"), serde_json::to_vec(deadlines)?)?;
        fs::rename(folder.join("new"), folder.join(DEADLINES))
    };
    store().map_err(|error| local_error(&error))?;
    let docker = engine.client().await?.docker;
    let found = docker.inspect_container(CONTAINER, None::<InspectContainerOptions>);
    let found = engine.within(SHORT_TIMEOUT, found).await;
    if has_folder && found.is_ok_and(|it| it.state.and_then(|it| it.running) == Some(true)) {
        return Ok(());
    }
    remove(engine, CONTAINER).await?;
    let mounts = vec![
        bind(&folder, &format!("/{FOLDER}")),
        bind(&helpers.engine_socket, ENGINE_SOCKET),
    ];
    let (body, mut host) = helpers.body(GUARD_COMMAND, mounts).await?;
    host.auto_remove = Some(true);
    Ok(helpers.start(CONTAINER, body, host).await?)
}

/// Runs the guard, inside its container.
///
/// # Errors
///
/// Fails if the deadlines cannot be read.
pub async fn run_guard() -> io::Result<()> {
    let engine = DockerEngine::new(&format!("unix://{ENGINE_SOCKET}"));
    loop {
        // Read in this order, a lease that is renewed in between does not appear expired.
        let now = uptime()?;
        let deadlines = fs::read(format!("/{FOLDER}/{DEADLINES}"))?;
        let deadlines: BTreeMap<String, Duration> = serde_json::from_slice(&deadlines)?;
        let mut is_done = true;
        for (volume, deadline) in &deadlines {
            let is_clear = *deadline <= now && kill_users(&engine, volume).await.is_ok();
            is_done &= is_clear && now > *deadline + EXIT_AFTER;
        }
        if is_done {
            return Ok(());
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

async fn kill_users(engine: &DockerEngine, volume: &str) -> Result<(), DockerFailure> {
    let docker = engine.client().await?.docker;
    let users = containers_on(engine, volume, REPLICA_LABEL, false).await?;
    let killed = users.iter().map(|id| {
        eprintln!("killing container {id:.12}: the lease of volume {volume} has expired");
        let killed = docker.kill_container(id, None::<KillContainerOptions>);
        engine.within(SHORT_TIMEOUT, killed)
    });
    futures::future::join_all(killed)
        .await
        .into_iter()
        .collect()
}
