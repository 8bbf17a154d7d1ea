//! Access to this host's limits, environment and disk.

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

/// Disables core dumps, which could contain keys, and raises the open-file limit.
pub(in crate::daemon) fn apply_process_limits() {
    if let Err(error) = jaco_adapters::system::forbid_core_dumps() {
        tracing::warn!(subsystem = "cluster", %error, "failed to disable core dumps");
    }
    match jaco_adapters::system::raise_file_limit() {
        Ok(files) => tracing::info!(subsystem = "cluster", files, "raised the open-file limit"),
        Err(error) => {
            tracing::warn!(subsystem = "cluster", %error, "failed to raise the open-file limit");
        }
    }
}

/// Returns the user ID of this process.
pub(in crate::daemon) fn user() -> u32 {
    jaco_adapters::system::user()
}

/// Lists the network interfaces of this host.
pub(in crate::daemon) async fn interfaces() -> Result<Vec<Interface>, Error> {
    let interfaces = jaco_adapters::netlink::interfaces().await;
    interfaces.map_err(Error::internal)
}

/// Creates a sealer that encrypts with the newest state key and decrypts with any of them.
/// `state_keys` must not be empty.
pub(in crate::daemon) fn sealer(state_keys: &[[u8; 32]]) -> AesSealer {
    let sealer = AesSealer::new(&state_keys[0]);
    sealer.use_keys(&state_keys[0], &state_keys[1..]);
    sealer
}

/// Reads the environment variables and files that the configuration depends on.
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

/// Subdirectory of the data directory for test restores of backups.
pub(super) const TEST_RESTORE_DIR: &str = "rehearsal";

/// Removes the files of an interrupted test restore, since a full disk may need the space.
fn remove_stale_test_restore(config: &Config) {
    if let Err(reason) = clear(&config.data_dir.join(TEST_RESTORE_DIR)) {
        tracing::warn!(subsystem = "cluster", %reason, "failed to remove the test restore");
    }
}

/// Removes a directory if it exists.
pub(super) fn clear(directory: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io::Error::new(
            error.kind(),
            format!("{}: {error}", directory.display()),
        )),
        _ => Ok(()),
    }
}

/// Checks that the data directory has enough space for a member's writes.
///
/// # Errors
///
/// Returns `storage_failed` if it does not.
pub(in crate::daemon) fn check_disk(config: &Config) -> Result<(), Error> {
    remove_stale_test_restore(config);
    let path = config.data_dir.display();
    jaco_adapters::system::require_room(&config.data_dir, 0).map_err(|error| {
        let message = format!("cannot write to {path}: {error}");
        Error::new(ErrorCode::StorageFailed, message)
            .with("path", path)
            .with("reason", error)
    })
}

/// Collects this host's free disk space and resource limits.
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

/// Takes ownership of the stored sockets. Must be called before any other thread starts.
pub(in crate::daemon) fn take_inherited_sockets() {
    LazyLock::force(&FD_STORE);
}

/// Returns true if the service manager owns the API socket, so that only it can restart the daemon.
pub(in crate::daemon) fn is_managed() -> bool {
    FD_STORE.holds_local()
}

/// Returns connection limits derived from the open-file limit of this process.
pub(super) fn connection_limits() -> ConnectionLimits {
    let files = jaco_adapters::system::file_limit().unwrap_or_default();
    ConnectionLimits::of(usize::try_from(files).unwrap_or(usize::MAX))
}
