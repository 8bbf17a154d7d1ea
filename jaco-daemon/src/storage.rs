//! Creates the services that write to a member's data directory.

use std::sync::Arc;

use jaco_core::id::{ClusterId, NodeName};
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::{Consensus, MemberLog, NodeApi, Sealer};

use crate::config::Config;
use crate::identity::{Identity, StateKeys};
use crate::member::LocalMember;
use crate::ports::{DaemonPorts, MemberServer, NodeAdapters};
use crate::services::backups::BackupService;
use crate::services::blobs::BlobService;
use crate::services::keys::{KeyService, StoredKeys};
use crate::services::uploads::Uploads;

/// The parts of a member that write to its data directory.
pub(crate) struct MemberStorage {
    pub(crate) link: ClusterLink,
    pub(crate) log: Arc<dyn MemberLog>,
    pub(crate) server: Arc<dyn MemberServer>,
    pub(crate) keys: Arc<KeyService>,
    pub(crate) blobs: Arc<BlobService>,
    pub(crate) uploads: Uploads,
    pub(crate) backups: Arc<BackupService>,
}

impl MemberStorage {
    pub(crate) async fn open(
        ports: &DaemonPorts,
        config: &Arc<Config>,
        identity: &Identity,
        state_keys: &StateKeys,
    ) -> anyhow::Result<Self> {
        let keyring = ports.crypto.keyring(state_keys);
        let opened = ports.member.open(identity, Arc::clone(&keyring)).await?;
        let link = ClusterLink::new(
            ports,
            identity,
            Arc::clone(&opened.log) as _,
            Arc::clone(&keyring) as _,
            opened.node,
        );

        let uploads = Uploads::new(
            Arc::clone(&ports.disk),
            Arc::clone(&ports.clock),
            opened.blobs.uploads,
        );
        let blobs = Arc::new(BlobService::new(
            link.member.clone(),
            Arc::clone(&opened.blobs.files),
            Arc::clone(&ports.disk),
            Arc::clone(&opened.dial),
        ));

        let keys = Arc::new(KeyService {
            config: Arc::clone(config),
            member: link.member.clone(),
            sealer: keyring,
            pki: opened.pki,
            ids: Arc::clone(&ports.ids),
            dial: opened.dial,
            log: Arc::clone(&opened.log),
            blobs: opened.blobs.files,
            container_logs: opened.blobs.container_logs,
            uploads: uploads.clone(),
            stored: StoredKeys::new(identity.clone(), state_keys.clone()).into(),
        });

        let backups = Arc::new(BackupService {
            member: link.member.clone(),
            blobs: Arc::clone(&blobs),
            media: opened.backups,
        });

        Ok(Self {
            link,
            log: opened.log,
            server: opened.server,
            keys,
            blobs,
            uploads,
            backups,
        })
    }
}

/// The parts of a member that exist even while its disk is full.
pub(crate) struct ClusterLink {
    pub(crate) member: LocalMember,
    pub(crate) dial: Dial<dyn NodeApi>,
    pub(crate) sealer: Arc<dyn Sealer>,
    pub(crate) adapters: Arc<dyn NodeAdapters>,
}

impl ClusterLink {
    pub(crate) fn new(
        ports: &DaemonPorts,
        identity: &Identity,
        consensus: Arc<dyn Consensus>,
        sealer: Arc<dyn Sealer>,
        adapters: Arc<dyn NodeAdapters>,
    ) -> Self {
        Self {
            member: LocalMember {
                name: NodeName::new(&identity.hostname),
                joined: ClusterId::new(&identity.cluster_id),
                consensus,
                clock: Arc::clone(&ports.clock),
                executor: Arc::clone(&ports.executor),
                files: Arc::clone(&ports.files),
            },
            dial: adapters.dial(),
            sealer,
            adapters,
        }
    }
}
