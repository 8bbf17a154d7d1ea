//! This host: its limits, its environment, its disk.

use std::io;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use jaco_adapters::ingress::FdStore;
use jaco_adapters::seal::AesSealer;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::node::advertise::Interface;
use jaco_core::node::host::HostLimits;
use jaco_core::node::listeners::ConnectionLimits;
use jaco_core::ports::Keyring;
use jaco_core::ports::container_runtime::Disk;

use crate::daemon::config::{Config, HostEnvironment};

/// Keeps keys out of core dumps, and raises the limit of open files.
pub(in crate::daemon) fn harden() {
    if let Err(error) = jaco_adapters::system::forbid_core_dumps() {
        tracing::warn!(subsystem = "cluster", %error, "core dumps stay possible");
    }
    match jaco_adapters::system::raise_file_limit() {
        Ok(files) => tracing::info!(subsystem = "cluster", files, "limit of open files"),
        Err(error) => {
            tracing::warn!(subsystem = "cluster", %error, "raise the limit of open files");
        }
    }
}

/// The number of the user that this process runs as.
pub(in crate::daemon) fn user() -> u32 {
    jaco_adapters::system::user()
}

/// The interfaces of this host.
pub(in crate::daemon) async fn interfaces() -> Result<Vec<Interface>, Error> {
    let interfaces = jaco_adapters::netlink::interfaces().await;
    interfaces.map_err(Error::internal)
}

/// Seals with the newest state key, and opens with all. There must be at least one.
pub(in crate::daemon) fn sealer(state_keys: &[[u8; 32]]) -> AesSealer {
    let sealer = AesSealer::new(&state_keys[0]);
    sealer.use_keys(&state_keys[0], &state_keys[1..]);
    sealer
}

/// The environment variables and files that the configuration depends on.
pub(in crate::daemon) fn environment() -> HostEnvironment {
    let path = |name: &str| {
        std::env::var_os(name)
            .filter(|v| !v.is_empty())
            .map(Into::into)
    };
    let credential = std::env::var_os("CREDENTIALS_DIRECTORY")
        .map(|dir| Path::new(&dir).join("state.key"))
        .filter(|file| file.exists());
    let text = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    HostEnvironment {
        data_dir: path("JACO_DATA_DIR"),
        log_level: text("JACO_LOG"),
        collector: text("JACO_OTLP_ENDPOINT"),
        state_key: path("JACO_STATE_KEY").or(credential),
        hostname: jaco_adapters::system::hostname(),
        resolv_conf: jaco_adapters::system::resolv_conf(),
    }
}

/// Where backups are restored for a test, below the data directory.
pub(super) const REHEARSAL_DIR: &str = "rehearsal";

/// Removes what a test of a backup has left that was cut off: a full disk may need the room.
fn clear_rehearsal(config: &Config) {
    if let Err(reason) = clear(&config.data_dir.join(REHEARSAL_DIR)) {
        tracing::warn!(subsystem = "cluster", %reason, "remove a restored backup");
    }
}

/// Removes a directory, if it is there.
pub(super) fn clear(directory: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io::Error::new(
            error.kind(),
            format!("{}: {error}", directory.display()),
        )),
        _ => Ok(()),
    }
}

/// Whether the data directory has room for what a member writes.
///
/// # Errors
/// `storage_failed`.
pub(in crate::daemon) fn check_disk(config: &Config) -> Result<(), Error> {
    clear_rehearsal(config);
    let path = config.data_dir.display();
    jaco_adapters::system::require_room(&config.data_dir, 0).map_err(|error| {
        let message = format!("{path} cannot be written: {error}");
        Error::new(ErrorCode::StorageFailed, message)
            .with("path", path)
            .with("reason", error)
    })
}

/// What this host still gives.
pub(in crate::daemon) fn host_limits(config: &Config, engine: Option<Disk>) -> HostLimits {
    HostLimits {
        data: jaco_adapters::system::disk(&config.data_dir).ok(),
        engine,
        files: jaco_adapters::system::file_limit().ok(),
        inotify: jaco_adapters::system::inotify_instances(),
        lacks_docker: !jaco_adapters::system::has_program("docker"),
        is_iptables_locked: jaco_adapters::netlink::is_iptables_locked(),
        ..HostLimits::default()
    }
}

/// The listening sockets that the service manager has stored.
pub(super) static FD_STORE: LazyLock<Arc<FdStore>> =
    LazyLock::new(|| Arc::new(FdStore::from_environment()));

/// Takes the stored sockets. Must be called before there is a second thread.
pub(in crate::daemon) fn take_inherited_sockets() {
    LazyLock::force(&FD_STORE);
}

/// Whether only the service manager can start this daemon again.
pub(in crate::daemon) fn is_managed() -> bool {
    FD_STORE.holds_local()
}

/// How many connections there may be, by the files that this process may open.
pub(super) fn room() -> ConnectionLimits {
    let files = jaco_adapters::system::file_limit().unwrap_or_default();
    ConnectionLimits::of(usize::try_from(files).unwrap_or(usize::MAX))
}
