//! `jaco cluster recover`: makes a stopped member the only member after its peers are permanently
//! lost. The change is made offline and takes effect on the daemon's next start. See
//! `docs/operations/recovery.md`.

use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, lchown};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use jaco_adapters::raft::StoppedMember;
use jaco_adapters::system::{SystemClock, user};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::NodeName;
use jaco_core::members::recover::Recovery;
use jaco_core::ports::Clock;
use jaco_daemon::config::{self, Config};
use jaco_daemon::identity::{self, Identity};
use jaco_daemon::ports::HostFileSystem;
use tokio::net::TcpStream;

use super::wiring;

/// A member that accepts a connection within this time is not considered lost.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// A stopped member that is eligible for recovery.
pub struct Stopped {
    config: Config,
    identity: Identity,
    stopped: StoppedMember,
    /// The effects that the recovery would have.
    pub recovery: Recovery,
}

/// Inspects the data of this host's stopped daemon without changing it.
///
/// # Errors
///
/// - `config_invalid` if the configuration, the state key or the log cannot be read.
/// - `cluster_uninitialized` if this host is not a member of a cluster.
/// - `validation_failed` if the daemon is running, other members still respond or there are no
///   other members.
pub async fn examine(config: Option<&Path>) -> Result<Stopped, Error> {
    let config = stopped_config(config)?;
    if !identity::exists(&HostFileSystem::default(), &config) {
        let message = format!(
            "{} contains no cluster membership",
            config.data_dir.display()
        );
        return Err(Error::new(ErrorCode::ClusterUninitialized, message));
    }

    let path = config.state_key.display();
    let keys = identity::load_state_keys(&HostFileSystem::default(), &config, user())
        .map_err(|error| unreadable("state_key", &error))?;
    if keys.is_empty() {
        return Err(unreadable("state_key", &format!("{path} is missing")));
    }

    let identity = identity::load(&HostFileSystem::default(), &config, &wiring::sealer(&keys))
        .map_err(|error| unreadable("data_dir", &error))?;
    let stopped = wiring::open_stopped_member(&config, Arc::new(wiring::sealer(&keys)))
        .await
        .map_err(|error| unreadable("data_dir", &error))?;

    let recovery = Recovery::of(stopped.state(), identity.member)?;
    require_unreachable(&recovery.lost).await?;
    Ok(Stopped {
        config,
        identity,
        stopped,
        recovery,
    })
}

/// Loads the daemon's configuration, and checks that the daemon is stopped and that the user may
/// modify its data.
pub(super) fn stopped_config(file: Option<&Path>) -> Result<Config, Error> {
    let environment = wiring::environment();
    let config = config::load(file, &environment).map_err(|report| {
        let error = report.to_error();
        error.unwrap_or_else(|| Error::internal("empty violation report"))
    })?;

    let owner = std::fs::metadata(&config.data_dir).map_or(0, |directory| directory.uid());
    if ![0, owner].contains(&user()) {
        return Err(refused("user", "this command requires root: use sudo"));
    }

    if UnixStream::connect(&config.unix_socket).is_ok() {
        let message =
            "jacod is running on this node; stop it first: `systemctl stop jaco.socket jaco`";
        return Err(refused("daemon", message).with("socket", config.unix_socket.display()));
    }
    Ok(config)
}

impl Stopped {
    /// Makes this the only member, effective on its next start. Returns the new last index of its
    /// state.
    ///
    /// # Errors
    ///
    /// Returns `internal` on a disk error, which leaves the member unchanged.
    pub async fn make_only_member(self) -> Result<u64, Error> {
        let commands = self.recovery.commands();
        let node = &self.recovery.node;
        let member = self.identity.member;
        let address = self.stopped.state().node(node)?.cluster_address.clone();
        let alone =
            self.stopped
                .make_only_member(member, node, &address, commands, SystemClock.now());
        let index = alone.await.map_err(Error::internal)?;
        chown_to_daemon(&self.config).map_err(Error::internal)?;
        Ok(index)
    }
}

/// Changes the owner of the membership files to the owner of the data directory, since root may
/// have written them.
pub(super) fn chown_to_daemon(config: &Config) -> std::io::Result<()> {
    let owner = std::fs::metadata(&config.data_dir)?;
    for path in identity::written(config)? {
        // Do not follow symlinks: the daemon's user could point one at any file.
        match lchown(path, Some(owner.uid()), Some(owner.gid())) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Fails if any supposedly lost member still accepts connections to its API.
pub(super) async fn require_unreachable(lost: &[(NodeName, String)]) -> Result<(), Error> {
    let tries = lost.iter().map(|(name, address)| async move {
        let dialled = tokio::time::timeout(PEER_TIMEOUT, TcpStream::connect(address)).await;
        matches!(dialled, Ok(Ok(_))).then(|| name.to_string())
    });
    let names: Vec<String> = join_all(tries).await.into_iter().flatten().collect();
    if names.is_empty() {
        return Ok(());
    }

    let names = names.join(", ");
    let message = format!("these members still respond: {names}");
    Err(refused("members", &message))
}

pub(super) fn refused(field: &str, message: &str) -> Error {
    Error::new(ErrorCode::ValidationFailed, message).with("field", field)
}

pub(super) fn unreadable(field: &str, error: &impl std::fmt::Display) -> Error {
    Error::new(ErrorCode::ConfigInvalid, error.to_string()).with("field", field)
}
