//! Implements the ports of `jaco-daemon` with the adapters.

mod backup;
mod cryptography;
mod exposed;
mod host;
mod listeners;
mod node;
mod storage;
mod telemetry;

use std::sync::Arc;

use jaco_adapters::floating::LinuxFloatingAddress;
use jaco_adapters::git::GitProgram;
use jaco_adapters::system::{DataDirectory, SystemClock, SystemIds};
use jaco_daemon::config::{Config, ExtendedConfig};
use jaco_daemon::ports::DaemonPorts;

pub(super) use backup::{open_backup, seed_data_dir};
pub(super) use cryptography::{SystemCryptography, sealer};
pub use host::environment;
pub(super) use host::{LinuxHost, apply_process_limits, is_managed, take_inherited_sockets};
pub(super) use listeners::serve_local;
pub(super) use node::use_json_access_log;
pub(super) use storage::open_stopped_member;
pub(super) use telemetry::spans;

/// Returns the ports that `jacod` runs on: Docker, raft, WireGuard, nftables and the ingress.
///
/// Copies of volumes need the program `jaco` in the directory of the running program.
pub fn ports(config: &Config) -> DaemonPorts {
    let tunnels = Arc::default();
    let mut ports = DaemonPorts::new(
        Arc::new(SystemClock),
        Arc::new(SystemIds),
        Arc::new(LinuxHost::new(config)),
        Arc::new(DataDirectory(config.data_dir.clone())),
        Arc::new(host::ManifestThreads),
        Arc::new(SystemCryptography),
        Arc::new(storage::RaftAdapters {
            config: Arc::new(config.clone()),
            tunnels: Arc::clone(&tunnels),
        }),
    );

    ports.git = Some(Arc::new(GitProgram::new(
        &config.data_dir,
        &config.runtime_dir,
    )));
    ports.exposed = Some(Arc::new(exposed::LoopbackServer(tunnels)));
    ports
}

/// Returns [`ports`], and those of the further settings, such as floating addresses.
pub fn extended_ports(extended: &ExtendedConfig) -> DaemonPorts {
    let mut ports = ports(&extended.config);
    for settings in &extended.floating_addresses {
        ports
            .floating
            .push(Arc::new(LinuxFloatingAddress::new(settings.clone())));
    }
    ports
}
