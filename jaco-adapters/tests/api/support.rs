//! A fake daemon for the role matrix, which holds only an in-memory cluster state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use jaco_core::access::{Caller, Role};
use jaco_core::cluster::incidents::ReceiverKind;
use jaco_core::cluster::one_off::OneOffRequest;
use jaco_core::cluster::registry_logins::RegistryName;
use jaco_core::cluster::sources::GitSource;
use jaco_core::cluster::{ClusterState, Command, Outcome, Proposal};
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::deployments::view::source_commits::CommitPlan;
use jaco_core::deployments::way_back::plan::RollbackPlan;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::health::view::receiver::ReceiverTests;
use jaco_core::health::view::usage_history::UsageHistory;
use jaco_core::id::{DeploymentName, NodeName, ReceiverName, ReplicaId, ServiceName};
use jaco_core::images::building::NodeBuild;
use jaco_core::images::layers::{ImageOffer, LayerPush};
use jaco_core::images::push::PushedImage;
use jaco_core::images::view::image::{ImageList, ImagePush};
use jaco_core::images::view::image_transfer::PushPlan;
use jaco_core::manifest::Bundle;
use jaco_core::manifest::spec::{DeploymentSpec, FileKind};
use jaco_core::members::fork::ClusterFork;
use jaco_core::network::view::check::NetworkCheck;
use jaco_core::notice::Notice;
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::ports::container_exec::{ExecInputs, ExecOutputs, ExecRequest};
use jaco_core::ports::container_logs::{LogLines, LogOptions};
use jaco_core::ports::container_runtime::{Archive, ImageEvents};
use jaco_core::ports::control_plane::{
    Admission, AdmissionRequest, BackupOptions, ClusterCalls, CreatedCluster, DeployOptions,
    DeploymentCalls, IssuedJoinToken, JoinRequest, JoinTokenRequest, NotifyCalls, Parts,
    StateCalls, VolumeCalls,
};
use jaco_core::ports::{NodeApi, NodeError, RuntimeError};
use jaco_core::secret::Secret;
use jaco_core::use_cases::receipt::CertificateImported;
use jaco_core::volumes::Wanted;
use jaco_core::volumes::cluster_restore::RestoreOrder;
use jaco_core::volumes::restores::RestoreRequest;
use jaco_core::volumes::snapshots::SnapshotChoice;
use jaco_core::volumes::store::{SnapshotHistory, StoreRequest};
use jaco_core::volumes::view::recovery::{ClusterRestore, StoreListing};
use jaco_core::volumes::view::volume::{VolumeList, VolumeRow};

/// A daemon with an in-memory cluster state, to which writes are applied immediately.
pub struct Daemon {
    pub state: Mutex<Arc<ClusterState>>,
    /// The last index at which consistent reads succeed.
    pub loses_leader_after: OnceLock<u64>,
}

fn unimplemented_call<T>() -> Result<T, Error> {
    Err(Error::new(ErrorCode::ValidationFailed, "let through"))
}

#[async_trait]
impl StateCalls for Daemon {
    fn node(&self) -> NodeName {
        NodeName::new("n1")
    }

    async fn state(&self, consistent: bool) -> Result<Arc<ClusterState>, Error> {
        let state = Arc::clone(&self.state.lock().unwrap());

        match self.loses_leader_after.get() {
            Some(&index) if consistent && state.index > index => {
                Err(Error::new(ErrorCode::NoLeader, "no leader"))
            }
            _ => Ok(state),
        }
    }

    fn consensus(&self) -> ConsensusStatus {
        ConsensusStatus::default()
    }

    async fn changed_after(&self, _: u64) {
        std::future::pending::<()>().await;
    }

    async fn contents(&self, _: BTreeSet<String>) -> BTreeMap<String, Vec<u8>> {
        BTreeMap::new()
    }

    async fn exec(
        &self,
        _: &ReplicaId,
        _: &ExecRequest,
        _: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, RuntimeError> {
        Err(RuntimeError::Unreachable("no engine".to_owned()))
    }

    async fn logs(&self, _: &ReplicaId, _: &LogOptions) -> Result<Box<dyn LogLines>, RuntimeError> {
        Err(RuntimeError::Unreachable("no engine".to_owned()))
    }

    fn fork(&self) -> Option<ClusterFork> {
        None
    }

    async fn unreachable_nodes(&self) -> BTreeSet<NodeName> {
        BTreeSet::new()
    }

    async fn fetch_blob(&self, hash: &str) -> Option<Vec<u8>> {
        self.contents([hash.to_owned()].into()).await.remove(hash)
    }

    async fn usage_history(
        &self,
        _caller: &Caller,
        _range: Duration,
    ) -> Result<UsageHistory, Error> {
        Ok(UsageHistory::default())
    }

    fn node_api(&self, _node: &NodeName) -> Result<Arc<dyn NodeApi>, NodeError> {
        Err(NodeError::NotFound)
    }
}

#[async_trait]
impl ClusterCalls for Daemon {
    async fn form(&self, _: String) -> Result<CreatedCluster, Error> {
        unimplemented_call()
    }

    async fn join(&self, _: JoinRequest) -> Result<(), Error> {
        unimplemented_call()
    }

    async fn admit(&self, _: AdmissionRequest) -> Result<Admission, Error> {
        unimplemented_call()
    }

    async fn invite(&self, _: &Caller, _: JoinTokenRequest) -> Result<IssuedJoinToken, Error> {
        unimplemented_call()
    }

    async fn images(&self, _: bool) -> Result<ImageList, Error> {
        Ok(ImageList::default())
    }

    async fn log_in_to_registry(
        &self,
        _: &Caller,
        _: RegistryName,
        _: String,
        _: Secret,
    ) -> Result<(), Error> {
        Ok(())
    }

    async fn back_up(&self, _: &Caller) -> Result<Box<dyn Archive>, Error> {
        unimplemented_call()
    }

    async fn check_network(&self) -> Result<NetworkCheck, Error> {
        Ok(NetworkCheck::of(Vec::new()))
    }

    async fn import_certificate(
        &self,
        caller: &Caller,
        chain: String,
        key: Secret,
    ) -> Result<CertificateImported, Error> {
        let _ = (caller, chain, key);
        Err(Error::internal("this daemon cannot import certificates"))
    }

    async fn leave_fork(&self) -> Result<(), Error> {
        Err(Error::internal("this daemon cannot leave its cluster"))
    }
}

#[async_trait]
impl NotifyCalls for Daemon {
    async fn add_receiver(
        &self,
        _: &Caller,
        _: ReceiverName,
        _: ReceiverKind,
        _: Secret,
    ) -> Result<(), Error> {
        Ok(())
    }

    async fn test_receivers(&self, _: Option<ReceiverName>) -> Result<ReceiverTests, Error> {
        Ok(ReceiverTests::default())
    }
}

#[async_trait]
impl DeploymentCalls for Daemon {
    async fn write(&self, caller: &Caller, command: Command) -> Result<Outcome, Error> {
        let mut held = self.state.lock().unwrap();
        let mut state = ClusterState::clone(&held);
        let proposal = Proposal {
            at: state.clock,
            author: caller.author.clone(),
            command,
        };
        let outcome = jaco_core::log::decide(&mut state, &proposal);
        *held = Arc::new(state);
        outcome
    }

    async fn run(
        &self,
        _: &Caller,
        _: (DeploymentName, ServiceName),
        _: OneOffRequest,
        _: Box<dyn ExecInputs>,
    ) -> Result<Box<dyn ExecOutputs>, Error> {
        unimplemented_call()
    }

    async fn missing(
        &self,
        _: &Caller,
        _: &DeploymentName,
        hashes: BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Error> {
        Ok(hashes)
    }

    async fn send(&self, _: &Caller, _: Vec<u8>) -> Result<(), Error> {
        unimplemented_call()
    }

    async fn deploy(
        &self,
        caller: &Caller,
        _: Bundle,
        _: DeployOptions,
    ) -> Result<AppliedRevision, Error> {
        let state = self.state(false).await?;
        caller.require(&state, Role::Deploy, Some(&DeploymentName::new("other")))?;
        unimplemented_call()
    }

    async fn rehearse(
        &self,
        caller: &Caller,
        _: DeploymentName,
        _: Option<Bundle>,
        _: bool,
    ) -> Result<AppliedRevision, Error> {
        self.deploy(caller, Bundle::default(), DeployOptions::default())
            .await
    }

    async fn store_blob(&self, _: &Caller, _: Vec<u8>) -> Result<String, Error> {
        unimplemented_call()
    }

    async fn set_file(&self, _: &Caller, _: FileKind, _: String, _: Vec<u8>) -> Result<(), Error> {
        unimplemented_call()
    }

    async fn uploaded(&self) -> Result<BTreeSet<String>, Error> {
        Ok(BTreeSet::new())
    }

    async fn push_image(&self, _: PushedImage, _: Box<dyn Parts>) -> Result<ImagePush, Error> {
        unimplemented_call()
    }

    async fn pin_images(
        &self,
        _: &Caller,
        _: &ClusterState,
        _: &mut DeploymentSpec,
        _: bool,
    ) -> Vec<Notice> {
        Vec::new()
    }

    async fn add_source(
        &self,
        _caller: &Caller,
        _name: &DeploymentName,
        _source: GitSource,
        _credential: Option<Secret>,
    ) -> Result<(), Error> {
        Err(Error::internal("this control plane cannot read git"))
    }

    async fn plan_head(
        &self,
        _caller: &Caller,
        _name: &DeploymentName,
    ) -> Result<CommitPlan, Error> {
        Err(Error::internal("this control plane cannot read git"))
    }

    async fn registry_digests(
        &self,
        _images: BTreeSet<String>,
    ) -> Result<BTreeMap<String, Result<String, String>>, Error> {
        Err(Error::internal(
            "this control plane cannot query registries",
        ))
    }

    async fn plan_push(&self, _caller: &Caller, _offer: &ImageOffer) -> Result<PushPlan, Error> {
        Err(Error::internal("this control plane cannot push layers"))
    }

    async fn push_layers(
        &self,
        _caller: &Caller,
        _push: LayerPush,
        _parts: Box<dyn Parts>,
        _events: &dyn ImageEvents,
    ) -> Result<ImagePush, Error> {
        Err(Error::internal("this control plane cannot push layers"))
    }

    async fn build_image(
        &self,
        _caller: &Caller,
        _build: &NodeBuild,
        _context: Box<dyn Archive>,
        _events: &dyn ImageEvents,
    ) -> Result<ImageOffer, Error> {
        Err(Error::internal("this control plane cannot build images"))
    }
}

#[async_trait]
impl VolumeCalls for Daemon {
    async fn volumes(&self) -> Result<VolumeList, Error> {
        Ok(VolumeList::default())
    }

    async fn read_volume(
        &self,
        _: &Caller,
        _: &Wanted,
        _: BackupOptions,
    ) -> Result<Box<dyn Archive>, Error> {
        unimplemented_call()
    }

    async fn fill_volume(
        &self,
        _: &Caller,
        _: &Wanted,
        _: Box<dyn Archive>,
    ) -> Result<VolumeRow, Error> {
        unimplemented_call()
    }

    async fn remove_volume(&self, _: &Caller, _: &Wanted) -> Result<VolumeRow, Error> {
        unimplemented_call()
    }

    async fn prepare_volume(
        &self,
        caller: &Caller,
        wanted: &Wanted,
        archive: Box<dyn Archive>,
    ) -> Result<VolumeRow, Error> {
        self.fill_volume(caller, wanted, archive).await
    }

    async fn set_store(&self, _caller: &Caller, _request: StoreRequest) -> Result<Secret, Error> {
        Err(Error::internal("this daemon keeps no snapshots of volumes"))
    }

    async fn list_store(&self, _store: Option<StoreRequest>) -> Result<StoreListing, Error> {
        Err(Error::internal("this daemon keeps no snapshots of volumes"))
    }

    async fn restore_cluster(
        &self,
        _caller: &Caller,
        _order: RestoreOrder,
    ) -> Result<ClusterRestore, Error> {
        Err(Error::internal("this daemon keeps no snapshots of volumes"))
    }

    async fn snapshot_history(&self, _name: &DeploymentName) -> Result<SnapshotHistory, Error> {
        Err(Error::internal("this daemon keeps no snapshots of volumes"))
    }

    async fn restorable_history(
        &self,
        name: &DeploymentName,
        _choice: &SnapshotChoice,
    ) -> Result<SnapshotHistory, Error> {
        self.snapshot_history(name).await
    }

    async fn restore_from_store(
        &self,
        _caller: &Caller,
        _request: &RestoreRequest,
    ) -> Result<RollbackPlan, Error> {
        Err(Error::internal("this daemon keeps no snapshots of volumes"))
    }
}
