//! Wires the ports of a member, as `jaco-bin` does for the real adapters.

use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use jaco_core::cluster::ClusterState;
use jaco_core::error::Error;
use jaco_core::id::NodeName;
use jaco_core::ports::control_plane::{Admission, AdmissionRequest};
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::{BlobStore, ConsensusError, Keyring, NodeApi, NodeError};
use jaco_daemon::identity::STANDBY_DIR;
use jaco_daemon::ports::{
    BlobStores, MemberAdapters, MemberApis, MemberServer, NodeAdapters, NodePorts, StoragePorts,
    VolumePorts,
};
use jaco_daemon::{Identity, Supervisor};

use super::access::HostAccess;
use super::disk::SealedBlobs;
use super::log::SimLog;
use crate::fakes::{
    FakeBlobStore, FakePki, FakeRemoteNode, FakeRepositories, NodeLink, ServedNode,
};
use crate::sim::checks::records::ZONES;
use crate::sim::world::host::SimHost;

#[async_trait]
impl MemberAdapters for HostAccess {
    async fn present_join_token(
        &self,
        peer: &str,
        _: &str,
        mut request: AdmissionRequest,
    ) -> Result<Admission, Error> {
        let peer = self.cluster.host_at(peer);
        let api = peer.state.lock().served.api.clone();
        request.from = Some(self.host.address.into());

        let answer = self
            .cluster
            .network
            .call(&self.host, &peer, async { Some(api?.admit(request).await) });
        answer.await.map_err(|_| ConsensusError::Unknown)?
    }

    async fn open(
        &self,
        identity: &Identity,
        keyring: Arc<dyn Keyring>,
    ) -> anyhow::Result<StoragePorts> {
        self.wait_for_disk().await;
        let log = Arc::new(SimLog::open(self, identity.member));
        let unused = || Arc::new(FakeBlobStore::default());
        let this = self.clone();

        Ok(StoragePorts::new(
            Arc::clone(&log) as _,
            Arc::new(FakePki::default()),
            BlobStores::new(self.saved_blobs(keyring)?, unused(), unused()),
            Arc::new(self.clone()),
            Arc::new(move |address| Ok(this.connect(address))),
            log,
            Arc::new(self.clone()),
        ))
    }

    async fn saved_state(&self, _: Arc<dyn Keyring>) -> anyhow::Result<ClusterState> {
        let group = self.cluster.group.lock();
        let saved = group
            .member_on(&self.host)
            .map(|id| &group.members[&id].checkpoint.state);
        Ok(saved
            .map(|state| ClusterState::clone(state))
            .unwrap_or_default())
    }

    fn saved_blobs(&self, keyring: Arc<dyn Keyring>) -> io::Result<Arc<dyn BlobStore>> {
        Ok(Arc::new(SealedBlobs {
            access: self.clone(),
            keyring,
        }))
    }

    fn without_log(
        &self,
        _: &Identity,
        _: Arc<dyn Keyring>,
    ) -> anyhow::Result<Arc<dyn NodeAdapters>> {
        Ok(Arc::new(self.clone()))
    }
}

#[async_trait]
impl MemberServer for SimLog {
    async fn initialize(&self, _: &NodeName, _: &str) -> Result<(), ConsensusError> {
        let mut group = self.group();
        Arc::make_mut(&mut group.committed.roles)
            .voters
            .insert(self.me);
        group.elect(self.me, |_, _| true);
        Ok(())
    }

    async fn serve(&self, _: &Arc<Supervisor>, apis: MemberApis) -> anyhow::Result<()> {
        self.access.host.state.lock().served.members = Some(ServedNode {
            node: apis.node,
            storage: apis.storage,
        });
        Ok(())
    }
}

impl NodeAdapters for HostAccess {
    fn dial(&self) -> Dial<dyn NodeApi> {
        let this = self.clone();
        Arc::new(move |address| Ok(this.connect(address)))
    }

    fn start(&self, mesh_key: &[u8; 32]) -> anyhow::Result<NodePorts> {
        let this = || Arc::new(self.clone());
        let standby = FakeRepositories::new(this(), SimHost::data_path(STANDBY_DIR));

        let mut ports = self.host.machine.start(mesh_key)?;
        ports.containers.runtime = this();
        ports.containers.logs = this();
        ports.volumes = VolumePorts::new(this(), this(), this(), Arc::new(standby));
        ports.network.bridges = this();
        ports.network.firewall = this();
        ports.network.dns = this();
        ports.ingress.proxy = this();
        for zone in ZONES {
            ports.ingress.dns_providers.insert(zone.into(), this());
        }
        ports.health.system = this();
        if let Some(guest) = &self.cluster.guest {
            ports.health.webhook = Arc::clone(guest) as _;
        }
        Ok(ports)
    }
}

impl HostAccess {
    fn connect(&self, address: &str) -> Arc<FakeRemoteNode<MemberLink>> {
        Arc::new(FakeRemoteNode(MemberLink {
            from: self.clone(),
            to: self.cluster.host_at(address),
        }))
    }
}

#[derive(Clone)]
struct MemberLink {
    from: HostAccess,
    to: Arc<SimHost>,
}

impl NodeLink for MemberLink {
    async fn carry<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        handle: impl FnOnce(ServedNode) -> F + Send + 'static,
    ) -> Result<T, NodeError> {
        let Self { from, to } = self.clone();
        let answer = self
            .from
            .cluster
            .network
            .call(&self.from.host, &self.to, async move {
                let served = to.state.lock().served.members.clone()?;
                if from.cluster.group.lock().is_rejected(&from.host, &to) {
                    return None;
                }
                Some(handle(served).await)
            });
        answer
            .await
            .map_err(|failure| NodeError::Failed(format!("{failure:?}")))
    }
}
