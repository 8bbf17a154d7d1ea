//! The ports for the machine that a daemon runs on.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use async_trait::async_trait;
use jaco_core::cluster::node::FailedUpgrade;
use jaco_core::error::Error;
use jaco_core::manifest::spec::Protocol;
use jaco_core::network::advertise::Interface;
use jaco_core::node::health::host::HostLimits;
use jaco_core::ports::container_runtime::Disk;
use tokio::sync::oneshot;

/// Facts about the host and what it can reach.
#[async_trait]
pub trait LocalHost: Send + Sync + 'static {
    /// Returns the ID of the user that the daemon runs as.
    fn user(&self) -> u32;

    /// Lists the network interfaces.
    async fn interfaces(&self) -> Result<Vec<Interface>, Error>;

    /// Returns the addresses of a host name, or none if the lookup fails.
    async fn resolve(&self, host: &str) -> Vec<IpAddr>;

    /// Opens a TCP connection to `host:port` and closes it.
    async fn connect(&self, address: &str) -> io::Result<()>;

    /// Returns the MTU of the mesh's interface, if that exists.
    async fn mesh_mtu(&self) -> Option<u16>;

    /// Returns true if packets that cross a bridge pass the firewall.
    fn has_bridge_netfilter(&self) -> bool;

    /// Returns the ports on which any program of the host listens.
    async fn listening_ports(&self) -> io::Result<BTreeSet<(u16, Protocol)>> {
        Ok(BTreeSet::new())
    }

    /// Returns true if a program is installed.
    fn has_program(&self, _name: &str) -> bool {
        true
    }

    /// Returns free disk space and resource limits. `engine` is the disk of the container engine.
    fn limits(&self, engine: Option<Disk>) -> HostLimits;

    /// Returns `storage_failed` if the data directory lacks the space for a member's writes.
    fn check_disk(&self) -> Result<(), Error>;

    /// Returns the reason why the last upgrade of this host failed, if it did.
    fn failed_upgrade(&self) -> Option<FailedUpgrade>;
}

/// Threads for long computations, which would otherwise delay the heartbeats of consensus.
#[async_trait]
pub trait Compute: Send + Sync + 'static {
    /// Runs `work` to its end. Returns `internal` if it panics.
    async fn execute(&self, work: Box<dyn FnOnce() + Send>) -> Result<(), Error>;
}

impl dyn Compute {
    /// Runs `work` and returns its result.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let (sender, result) = oneshot::channel();
        self.execute(Box::new(move || drop(sender.send(work()))))
            .await?;

        result.await.map_err(Error::internal)?
    }
}
