//! Access to this host's limits, environment and disk.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use anyhow::Context;
use async_trait::async_trait;
use jaco_adapters::api::server::MANIFEST_PERMITS;
use jaco_adapters::ingress::FdStore;
use jaco_adapters::{netlink, system};
use jaco_cli::failed_upgrade;
use jaco_core::cluster::node::FailedUpgrade;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ingress::listeners::ConnectionLimits;
use jaco_core::manifest::spec::Protocol;
use jaco_core::network::advertise::Interface;
use jaco_core::node::health::host::HostLimits;
use jaco_core::ports::container_runtime::Disk;
use jaco_daemon::config::{Config, HostEnvironment};
use jaco_daemon::ports::{Compute, LocalHost};
use tokio::net::{TcpListener, TcpStream, lookup_host};

pub(in crate::daemon) struct LinuxHost {
    data_dir: PathBuf,
    /// The path of `jacod`, recorded at startup because an upgrade may replace the file.
    program: PathBuf,
}

impl LinuxHost {
    pub(in crate::daemon) fn new(config: &Config) -> Self {
        Self {
            data_dir: config.data_dir.clone(),
            program: std::env::current_exe().unwrap_or_default(),
        }
    }
}

#[async_trait]
impl LocalHost for LinuxHost {
    fn user(&self) -> u32 {
        system::user()
    }

    async fn interfaces(&self) -> Result<Vec<Interface>, Error> {
        let interfaces = netlink::interfaces().await;
        interfaces.map_err(Error::internal)
    }

    fn limits(&self, engine: Option<Disk>) -> HostLimits {
        HostLimits {
            data: system::disk(&self.data_dir).ok(),
            engine,
            files: system::file_limit().ok(),
            inotify: system::inotify_instances(),
            lacks_docker: !system::has_program("docker"),
            is_iptables_locked: netlink::is_iptables_locked(),
            ..HostLimits::default()
        }
    }

    fn check_disk(&self) -> Result<(), Error> {
        let path = self.data_dir.display();
        system::require_room(&self.data_dir, 0).map_err(|error| {
            let message = format!("cannot write to {path}: {error}");
            Error::new(ErrorCode::StorageFailed, message)
                .with("path", path)
                .with("reason", error)
        })
    }

    async fn resolve(&self, host: &str) -> Vec<IpAddr> {
        let found = lookup_host((host, 0)).await.into_iter().flatten();
        found.map(|address| address.ip()).collect()
    }

    async fn connect(&self, address: &str) -> io::Result<()> {
        TcpStream::connect(address).await.map(drop)
    }

    async fn mesh_mtu(&self) -> Option<u16> {
        netlink::mesh_mtu().await
    }

    fn has_bridge_netfilter(&self) -> bool {
        netlink::has_bridge_netfilter()
    }

    async fn listening_ports(&self) -> io::Result<BTreeSet<(u16, Protocol)>> {
        tokio::task::spawn_blocking(system::listening_ports).await?
    }

    fn has_program(&self, name: &str) -> bool {
        system::has_program(name)
    }

    fn failed_upgrade(&self) -> Option<FailedUpgrade> {
        self.program.parent().and_then(failed_upgrade::read)
    }
}

/// Blocking threads, within the limit that also applies to the API server's own work on manifests.
pub(super) struct ManifestThreads;

#[async_trait]
impl Compute for ManifestThreads {
    async fn execute(&self, work: Box<dyn FnOnce() + Send>) -> Result<(), Error> {
        let work = move || {
            work();
            Ok(())
        };
        MANIFEST_PERMITS.run(work).await
    }
}

/// Disables core dumps, which could contain keys, and raises the open-file limit.
pub(in crate::daemon) fn apply_process_limits() {
    if let Err(error) = system::forbid_core_dumps() {
        tracing::warn!(subsystem = "cluster", %error, "failed to disable core dumps");
    }
    match system::raise_file_limit() {
        Ok(files) => tracing::info!(subsystem = "cluster", files, "raised the open-file limit"),
        Err(error) => {
            tracing::warn!(subsystem = "cluster", %error, "failed to raise the open-file limit");
        }
    }
}

/// Reads the environment variables and files that the configuration depends on.
pub fn environment() -> HostEnvironment {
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
        hostname: system::hostname(),
        resolv_conf: system::resolv_conf(),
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
    let files = system::file_limit().unwrap_or_default();
    ConnectionLimits::of(usize::try_from(files).unwrap_or(usize::MAX))
}

pub(super) async fn listen(address: std::net::SocketAddr) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address)
        .await
        .with_context(|| format!("listen on {address}"))
}
