//! Creates the services of a node from its ports.

use std::sync::Arc;

use anyhow::Context;
use jaco_core::ports::{Ids, NodeApi, Sealer};
use tokio::sync::Semaphore;

use crate::config::Config;
use crate::identity::{self, Identity, STANDBY_DIR};
use crate::member::LocalMember;
use crate::ports::{BackupMedia, Cryptography, DaemonPorts, LocalHost, NodePorts, VolumePorts};
use crate::services::bind_copies::NodeBinds;
use crate::services::bridges::BridgeService;
use crate::services::checks::MemberChecks;
use crate::services::exec::ExecService;
use crate::services::hosts::Hosts;
use crate::services::image_copies::ImageCopies;
use crate::services::images::ImageService;
use crate::services::local_node::LocalNode;
use crate::services::log_archiver::LogArchiver;
use crate::services::notifier::Notifier;
use crate::services::repositories::NodeRepositories;
use crate::services::snapshot_store::StoreService;
use crate::services::unnamed_volumes::NodeUnnamedVolumes;
use crate::services::volume_locks::VolumeLocks;
use crate::services::volume_presence::VolumePresence;
use crate::services::volumes::VolumeService;
use crate::signals::Signals;
use crate::storage::{ClusterLink, MemberStorage};

/// The ports and services of a node. They are distributed at startup; no loop or API call keeps
/// this struct.
pub(crate) struct NodeComponents {
    pub(crate) member: LocalMember,
    pub(crate) config: Arc<Config>,
    pub(crate) ports: NodePorts,
    pub(crate) facts: Arc<dyn LocalHost>,
    pub(crate) sealer: Arc<dyn Sealer>,
    crypto: Arc<dyn Cryptography>,
    pub(crate) key_hash: String,
    pub(crate) signals: Arc<Signals>,
    pub(crate) api: Arc<dyn NodeApi>,
    pub(crate) images: Arc<ImageService>,
    pub(crate) volumes: Arc<VolumeService>,
    pub(crate) unnamed: Arc<NodeUnnamedVolumes>,
    pub(crate) locks: Arc<VolumeLocks>,
    pub(crate) repositories: Arc<NodeRepositories>,
    pub(crate) bridges: Arc<BridgeService>,
    pub(crate) notifier: Arc<Notifier>,
    pub(crate) hosts: Arc<Hosts>,
    pub(crate) archiver: Arc<LogArchiver>,
}

impl NodeComponents {
    pub(crate) fn new(
        daemon: &DaemonPorts,
        config: &Arc<Config>,
        identity: &Identity,
        link: &ClusterLink,
        media: Option<&Arc<dyn BackupMedia>>,
    ) -> anyhow::Result<Self> {
        let member = &link.member;
        let mesh_key = identity::mesh_key(&*daemon.files, config, &*link.sealer, || {
            random_key(&*daemon.ids)
        })
        .context("read the mesh key")?;
        let ports = link.adapters.start(&mesh_key)?;

        let images = Arc::new(ImageService::new(
            config,
            Arc::clone(&member.files),
            Arc::clone(&member.consensus),
            Arc::clone(&ports.containers.runtime),
            Arc::clone(&daemon.clock),
            Arc::clone(&link.sealer),
        ));

        let unnamed = Arc::new(NodeUnnamedVolumes::new(
            config,
            Arc::clone(&member.files),
            Arc::clone(&ports.containers.runtime),
            Arc::clone(&ports.volumes.store),
        ));
        let backups = media.map(|media| store_service(link, &daemon.crypto, media, &ports.volumes));
        let repositories = Arc::new(NodeRepositories {
            member: member.clone(),
            files: Arc::clone(&ports.volumes.standby),
            directory: config.data_dir.join(STANDBY_DIR),
            disk: Arc::clone(&daemon.disk),
            used_at: Default::default(),
            exports: Default::default(),
        });
        let (volumes, locks) = open_volumes(
            config,
            member,
            &ports.volumes,
            &unnamed,
            backups,
            &repositories,
        )?;

        let checks = Arc::new(MemberChecks {
            member: member.clone(),
            configured: config.local_rules(),
            probe: Arc::clone(&ports.network.probe),
            bridges: Arc::clone(&ports.network.bridges),
            mesh: Arc::clone(&ports.network.mesh),
            host: Arc::clone(&ports.network.host),
            facts: Arc::clone(&daemon.host),
            firewall: Arc::clone(&ports.network.firewall),
            hosts: Arc::new(Hosts::new(Arc::clone(&daemon.host))),
            signals: Arc::default(),
        });

        let api = Arc::new(LocalNode {
            logs: Arc::clone(&ports.containers.logs),
            log_archive: Arc::clone(&ports.containers.log_archive),
            containers: Arc::new(ExecService {
                engine: Arc::clone(&ports.containers.exec),
                volumes: Arc::clone(&volumes),
                executor: Arc::clone(&member.executor),
            }),
            runtime: Arc::clone(&ports.containers.runtime),
            volumes: Arc::clone(&volumes) as _,
            repositories: Arc::clone(&repositories) as _,
            images: Arc::clone(&images),
            checks: Arc::clone(&checks) as _,
            web: Arc::clone(&ports.ingress.web),
            ingress: Arc::clone(&ports.ingress.proxy),
        });

        Ok(Self {
            member: member.clone(),
            config: Arc::clone(config),
            facts: Arc::clone(&daemon.host),
            sealer: Arc::clone(&link.sealer),
            crypto: Arc::clone(&daemon.crypto),
            key_hash: daemon.crypto.key_hash(&identity.chain)?,
            signals: Arc::clone(&checks.signals),
            hosts: Arc::clone(&checks.hosts),
            bridges: Arc::new(BridgeService::new(
                member.clone(),
                Arc::clone(&ports.network.bridges),
                Arc::clone(&ports.network.host),
            )),
            notifier: Arc::new(Notifier {
                sealer: Arc::clone(&link.sealer),
                webhook: Arc::clone(&ports.health.webhook),
                mailer: Arc::clone(&ports.health.mailer),
                deferred: Default::default(),
            }),
            archiver: Arc::new(LogArchiver::new(
                member.clone(),
                Arc::clone(&ports.containers.logs),
                Arc::clone(&ports.containers.log_archive),
                Arc::clone(&link.dial),
            )),
            api,
            images,
            volumes,
            unnamed,
            locks,
            repositories,
            ports,
        })
    }

    pub(crate) fn image_copies(&self, storage: &MemberStorage) -> ImageCopies {
        ImageCopies {
            member: self.member.clone(),
            images: Arc::clone(&self.images),
            local: Arc::clone(&self.api),
            dial: Arc::clone(&storage.link.dial),
            store: self.store(storage),
        }
    }

    /// Returns access to the store for backups of volumes.
    pub(crate) fn store(&self, storage: &MemberStorage) -> StoreService {
        store_service(
            &storage.link,
            &self.crypto,
            &storage.backups.media,
            &self.ports.volumes,
        )
    }
}

fn store_service(
    link: &ClusterLink,
    crypto: &Arc<dyn Cryptography>,
    media: &Arc<dyn BackupMedia>,
    volumes: &VolumePorts,
) -> StoreService {
    StoreService {
        member: link.member.clone(),
        sealer: Arc::clone(&link.sealer),
        crypto: Arc::clone(crypto),
        media: Arc::clone(media),
        helpers: Arc::clone(&volumes.helpers),
        readers: Arc::new(Semaphore::new(StoreService::MAX_READERS)),
    }
}

fn random_key(ids: &dyn Ids) -> [u8; 32] {
    let mut key = [0; 32];
    ids.fill(&mut key);
    key
}

fn open_volumes(
    config: &Config,
    member: &LocalMember,
    ports: &VolumePorts,
    unnamed: &Arc<NodeUnnamedVolumes>,
    backups: Option<StoreService>,
    repositories: &Arc<NodeRepositories>,
) -> anyhow::Result<(Arc<VolumeService>, Arc<VolumeLocks>)> {
    let data_dir = &config.data_dir;
    let locks = VolumeLocks::open(member, data_dir, Arc::clone(&ports.helpers))
        .map(Arc::new)
        .context("read the volumes that transfers have created")?;

    let store = Arc::clone(&ports.store);
    let presence =
        VolumePresence::open(member.clone(), data_dir, store, Arc::clone(&locks), backups)
            .context("read the volumes that this node has had")?;

    let binds = NodeBinds::open(
        member,
        data_dir,
        Arc::clone(&ports.store),
        Arc::clone(&ports.helpers),
    )
    .context("read the copies of relative binds")?;

    let volumes = VolumeService::new(
        config,
        member,
        ports,
        Arc::clone(unnamed),
        presence,
        binds,
        Arc::clone(repositories),
    );
    Ok((Arc::new(volumes), locks))
}
