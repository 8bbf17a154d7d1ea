//! The state and services of a daemon that is a cluster member.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::Caller;
use jaco_core::cluster::{Applied, Command, Outcome};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::NodeName;
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::{
    Consensus, ConsensusError, ContainerRuntime, IngressProxy, MemberLog, NodeApi, NodeError,
    Sealer,
};

use crate::components::NodeComponents;
use crate::member::LocalMember;
use crate::services::backups::BackupService;
use crate::services::blobs::BlobService;
use crate::services::image_copies::ImageCopies;
use crate::services::images::ImageService;
use crate::services::keys::KeyService;
use crate::services::notifier::Notifier;
use crate::services::snapshot_store::StoreService;
use crate::services::uploads::Uploads;
use crate::services::volumes::VolumeService;
use crate::signals::Signals;
use crate::storage::MemberStorage;

/// The services that API calls and the shutdown use.
pub(crate) struct ActiveMember {
    pub(crate) member: LocalMember,
    pub(crate) consensus: Arc<dyn MemberLog>,
    pub(crate) sealer: Arc<dyn Sealer>,
    pub(crate) runtime: Arc<dyn ContainerRuntime>,
    pub(crate) ingress: Arc<dyn IngressProxy>,
    pub(crate) signals: Arc<Signals>,
    pub(crate) images: Arc<ImageService>,
    pub(crate) volumes: Arc<VolumeService>,
    pub(crate) notifier: Arc<Notifier>,
    pub(crate) keys: Arc<KeyService>,
    pub(crate) blobs: Arc<BlobService>,
    pub(crate) uploads: Uploads,
    pub(crate) backups: Arc<BackupService>,
    pub(crate) store: StoreService,
    pub(crate) copies: ImageCopies,
    local: Arc<dyn NodeApi>,
    dial: Dial<dyn NodeApi>,
}

impl ActiveMember {
    pub(super) fn new(node: NodeComponents, storage: MemberStorage) -> Self {
        Self {
            store: node.store(&storage),
            copies: node.image_copies(&storage),
            member: node.member,
            consensus: storage.log,
            sealer: node.sealer,
            runtime: node.ports.containers.runtime,
            ingress: node.ports.ingress.proxy,
            signals: node.signals,
            images: node.images,
            volumes: node.volumes,
            notifier: node.notifier,
            keys: storage.keys,
            blobs: storage.blobs,
            uploads: storage.uploads,
            backups: storage.backups,
            local: node.api,
            dial: storage.link.dial,
        }
    }

    /// Returns the API of a node, which may be this one.
    pub(super) fn node(&self, name: &NodeName) -> Result<Arc<dyn NodeApi>, NodeError> {
        if *name == self.member.name {
            return Ok(Arc::clone(&self.local));
        }

        match self.member.state().node(name) {
            Ok(node) => (self.dial)(&node.cluster_address),
            Err(error) => Err(NodeError::Failed(error.to_string())),
        }
    }

    pub(super) fn require_unforked(&self) -> Result<(), Error> {
        self.consensus
            .fork()
            .map_or(Ok(()), |fork| Err(fork.refusal()))
    }

    /// Commits a command at most once. An `outcome_unknown` error includes the command's write ID.
    pub(super) async fn write(&self, caller: &Caller, command: Command) -> Result<Outcome, Error> {
        self.require_unforked()?;
        let command = caller.once(command);

        let id = match &command {
            Command::Once { id, .. } => Some(id.clone()),
            _ => None,
        };
        let written = self.consensus.write(&caller.author, command).await;
        written.map_err(|error| match (Error::from(error), id) {
            (error, Some(id)) if error.code == ErrorCode::OutcomeUnknown => {
                error.with("write_id", id)
            }
            (error, _) => error,
        })?
    }
}

/// Commits a command as soon as the only member of a new raft group has elected itself.
pub(super) async fn write_when_elected(
    consensus: &dyn Consensus,
    node: NodeName,
    command: Command,
) -> Result<Applied, Error> {
    let author = Caller::local(node, 0, "root".to_owned()).author;
    for _ in 0..100 {
        match consensus.write(&author, command.clone()).await {
            Err(ConsensusError::NoLeader) => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            done => return done.map_err(Error::from),
        }
    }
    Err(ConsensusError::NoLeader.into())
}
