//! All ports of a daemon, made of fakes: a cluster of one node that opens no socket.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::cluster::node::FailedUpgrade;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::NodeName;
use jaco_core::network::advertise::Interface;
use jaco_core::node::health::host::HostLimits;
use jaco_core::ports::container_runtime::Disk;
use jaco_core::ports::control_plane::{Admission, AdmissionRequest};
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::{
    BlobStore, Clock, Consensus, ConsensusError, DataDisk, Keyring, NodeApi, NodeError,
};
use jaco_core::time::Timestamp;
use jaco_daemon::config::{self, Config, HostEnvironment};
use jaco_daemon::ports::{
    BlobStores, Compute, ContainerPorts, DaemonPorts, HealthPorts, IngressPorts, LocalHost,
    MemberAdapters, MemberApis, MemberServer, NetworkPorts, NodeAdapters, NodePorts, StoragePorts,
    VolumePorts,
};
use jaco_daemon::{Identity, Supervisor};
use parking_lot::Mutex;

use super::absent::{Absent, UNSUPPORTED};
use super::cryptography::FakeCryptography;
use super::log_archive::FakeLogArchive;
use super::{
    FakeAuthority, FakeBlobStore, FakeBridges, FakeConsensus, FakeDisk, FakeDns, FakeHost, FakeIds,
    FakeIngress, FakeLogs, FakeLookup, FakePki, FakeRuntime, FakeWeb, TokioClock,
};

/// A host whose containers, network and log are in memory and outlive its daemons. Clones share
/// them. It has no peers, guard, backups, `exec` or notifications.
#[derive(Clone)]
pub struct FakeMachine {
    pub runtime: Arc<FakeRuntime>,
    pub logs: Arc<FakeLogs>,
    pub log_archive: Arc<FakeLogArchive>,
    pub bridges: Arc<FakeBridges>,
    pub network: Arc<FakeHost>,
    pub dns: Arc<FakeDns>,
    pub ingress: Arc<FakeIngress>,
    pub disk: Arc<FakeDisk>,
    clock: Arc<dyn Clock>,
    ids: Arc<FakeIds>,
    blobs: Arc<FakeBlobStore>,
    /// The log of the latest daemon.
    log: Arc<Mutex<Option<Arc<FakeConsensus>>>>,
}

impl Default for FakeMachine {
    fn default() -> Self {
        let start = Timestamp::parse("2026-01-01T00:00:00Z").expect("the time is valid");
        Self::new(Arc::new(TokioClock::starting_at(start)), 1)
    }
}

impl FakeMachine {
    /// The only port on which no container listens.
    pub(crate) const CLOSED_PORT: u16 = 9;

    /// Creates a machine whose random values derive from `seed`.
    pub fn new(clock: Arc<dyn Clock>, seed: u64) -> Self {
        Self {
            runtime: Arc::new(FakeRuntime::new(Arc::clone(&clock))),
            logs: Arc::new(FakeLogs::new(Arc::clone(&clock))),
            log_archive: Arc::default(),
            bridges: Arc::default(),
            network: Arc::default(),
            dns: Arc::default(),
            ingress: Arc::default(),
            disk: Arc::default(),
            clock,
            ids: Arc::new(FakeIds::seeded(seed)),
            blobs: Arc::default(),
            log: Arc::default(),
        }
    }

    /// Returns the configuration of `node-1`, with all its files below `directory`.
    pub fn config(directory: &Path) -> Config {
        let environment = HostEnvironment {
            data_dir: Some(directory.join("data")),
            state_key: Some(directory.join("state.key")),
            hostname: "node-1".to_owned(),
            ..HostEnvironment::default()
        };

        let mut config = config::parse("", &environment).expect("the defaults are valid");
        config.listen.set_ip(Ipv4Addr::LOCALHOST.into());
        config.runtime_dir = directory.join("run");
        config
    }

    /// Returns the ports for a daemon on this machine.
    pub fn ports(&self) -> DaemonPorts {
        DaemonPorts::new(
            Arc::clone(&self.clock),
            Arc::clone(&self.ids) as _,
            Arc::new(self.clone()),
            Arc::clone(&self.disk) as _,
            Arc::new(self.clone()),
            Arc::new(FakeCryptography),
            Arc::new(self.clone()),
        )
    }

    /// Returns the state that the latest daemon has committed.
    pub fn state(&self) -> Arc<ClusterState> {
        let log = self.log.lock();
        log.as_ref().map(|log| log.snapshot()).unwrap_or_default()
    }
}

#[async_trait]
impl LocalHost for FakeMachine {
    fn user(&self) -> u32 {
        0
    }

    async fn interfaces(&self) -> Result<Vec<Interface>, Error> {
        Ok(Vec::new())
    }

    async fn resolve(&self, _: &str) -> Vec<IpAddr> {
        Vec::new()
    }

    async fn connect(&self, address: &str) -> io::Result<()> {
        if address.ends_with(&format!(":{}", Self::CLOSED_PORT)) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        Ok(())
    }

    async fn mesh_mtu(&self) -> Option<u16> {
        None
    }

    fn has_bridge_netfilter(&self) -> bool {
        true
    }

    fn limits(&self, engine: Option<Disk>) -> HostLimits {
        HostLimits {
            data: self.disk.usage(),
            engine,
            ..HostLimits::default()
        }
    }

    fn check_disk(&self) -> Result<(), Error> {
        self.disk
            .require_room(0)
            .map_err(|error| Error::new(ErrorCode::StorageFailed, error.to_string()))
    }

    fn failed_upgrade(&self) -> Option<FailedUpgrade> {
        None
    }
}

#[async_trait]
impl Compute for FakeMachine {
    async fn execute(&self, work: Box<dyn FnOnce() + Send>) -> Result<(), Error> {
        work();
        Ok(())
    }
}

#[async_trait]
impl MemberAdapters for FakeMachine {
    async fn present_join_token(
        &self,
        _: &str,
        _: &str,
        _: AdmissionRequest,
    ) -> Result<Admission, Error> {
        Err(Error::internal(UNSUPPORTED))
    }

    async fn open(&self, _: &Identity, _: Arc<dyn Keyring>) -> anyhow::Result<StoragePorts> {
        let state = ClusterState::clone(&self.state());
        let log = Arc::new(FakeConsensus::leading(state, Arc::clone(&self.clock)));
        *self.log.lock() = Some(Arc::clone(&log));

        let blobs = BlobStores::new(
            Arc::clone(&self.blobs) as _,
            Arc::new(FakeBlobStore::default()),
            Arc::new(FakeBlobStore::default()),
        );
        Ok(StoragePorts::new(
            log,
            Arc::new(FakePki::default()),
            blobs,
            Arc::new(Absent),
            no_peers(),
            Arc::new(self.clone()),
            Arc::new(self.clone()),
        ))
    }

    async fn saved_state(&self, _: Arc<dyn Keyring>) -> anyhow::Result<ClusterState> {
        Ok(ClusterState::clone(&self.state()))
    }

    fn saved_blobs(&self, _: Arc<dyn Keyring>) -> io::Result<Arc<dyn BlobStore>> {
        Ok(Arc::clone(&self.blobs) as _)
    }

    fn without_log(
        &self,
        _: &Identity,
        _: Arc<dyn Keyring>,
    ) -> anyhow::Result<Arc<dyn NodeAdapters>> {
        Ok(Arc::new(self.clone()))
    }
}

/// The fake log leads from the start, and callers use the control plane directly.
#[async_trait]
impl MemberServer for FakeMachine {
    async fn initialize(&self, _: &NodeName, _: &str) -> Result<(), ConsensusError> {
        Ok(())
    }

    async fn serve(&self, _: &Arc<Supervisor>, _: MemberApis) -> anyhow::Result<()> {
        Ok(())
    }
}

impl NodeAdapters for FakeMachine {
    fn dial(&self) -> Dial<dyn NodeApi> {
        no_peers()
    }

    fn start(&self, _: &[u8; 32]) -> anyhow::Result<NodePorts> {
        let absent = || Arc::new(Absent);
        let host = || Arc::clone(&self.network);
        let authority = FakeAuthority::new("https://ca.invalid", Arc::clone(&self.clock));

        Ok(NodePorts::new(
            ContainerPorts::new(
                Arc::clone(&self.runtime) as _,
                absent(),
                Arc::clone(&self.logs) as _,
                Arc::clone(&self.log_archive) as _,
            ),
            VolumePorts::new(
                Arc::clone(&self.runtime) as _,
                Arc::clone(&self.runtime) as _,
                absent(),
                absent(),
            ),
            NetworkPorts::new(
                Arc::clone(&self.bridges) as _,
                host(),
                host(),
                host(),
                Arc::clone(&self.dns) as _,
                absent(),
            ),
            IngressPorts::new(
                Arc::clone(&self.ingress) as _,
                Arc::new(authority),
                BTreeMap::new(),
                Arc::new(FakeLookup::default()),
                Arc::new(FakeWeb::default()),
            ),
            HealthPorts::new(absent(), absent(), absent(), absent(), absent()),
        ))
    }
}

fn no_peers<T: ?Sized + 'static>() -> Dial<T> {
    Arc::new(|_| Err(NodeError::Failed(UNSUPPORTED.to_owned())))
}
