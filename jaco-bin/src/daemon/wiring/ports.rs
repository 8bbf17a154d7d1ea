//! Creates the adapter for each port of a member.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context;
use async_trait::async_trait;
use jaco_adapters::acme::AcmeAuthority;
use jaco_adapters::backup::repositories::RepositoryDirectory;
use jaco_adapters::contents::ContentStore;
use jaco_adapters::dns::{self, HickoryDns, UpstreamLookup};
use jaco_adapters::docker::{DockerHelpers, DockerRuntime};
use jaco_adapters::ingress::{self, AccessLogOutput, HyperIngress};
use jaco_adapters::log_archive::ZstdLogArchive;
use jaco_adapters::mail::SmtpMailer;
use jaco_adapters::netlink::LinuxNetwork;
use jaco_adapters::nftables::Nftables;
use jaco_adapters::probe::HostProbe;
use jaco_adapters::system::{DataDirectory, HostUsage, SystemClock, SystemIds};
use jaco_adapters::webhook::HttpWebhook;
use jaco_adapters::wireguard::WireGuardMesh;
use jaco_core::certs::Probed;
use jaco_core::id::Domain;
use jaco_core::node::forward;
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::volume_copies::VolumeHelpers;
use jaco_core::ports::volume_guard::VolumeGuard;
use jaco_core::ports::{
    CertificateAuthority, ContainerLogs, ContainerRuntime, DnsProvider, DnsResponder, Firewall,
    HostLookup, HostNetwork, Ids, IngressProxy, LogArchive, Mesh, Meter, NodeApi, Sealer,
    SystemProbe, WebProbe,
};

use super::certificates::key_hash;
use super::host::{FD_STORE, connection_limits};
use super::storage::{ClusterLink, MemberStorage};
use crate::daemon::checks::MemberChecks;
use crate::daemon::config::Config;
use crate::daemon::identity::{self, Identity};
use crate::daemon::member::LocalMember;
use crate::daemon::services::bridges::BridgeService;
use crate::daemon::services::hosts::Hosts;
use crate::daemon::services::images::ImageService;
use crate::daemon::services::local_node::LocalNode;
use crate::daemon::services::log_archiver::LogArchiver;
use crate::daemon::services::notifier::Notifier;
use crate::daemon::services::repositories::{NodeRepositories, STANDBY_DIR};
use crate::daemon::services::snapshot_store::StoreService;
use crate::daemon::services::unnamed_volumes::NodeUnnamedVolumes;
use crate::daemon::services::volume_locks::VolumeLocks;
use crate::daemon::services::volume_presence::VolumePresence;
use crate::daemon::services::volumes::VolumeService;
use crate::daemon::signals::Signals;

/// The ports and services of a node. They are distributed at startup; no loop or API call keeps
/// this struct.
pub(in crate::daemon) struct NodeComponents {
    pub(crate) member: LocalMember,
    pub(crate) config: Arc<Config>,
    pub(crate) key_hash: String,
    pub(crate) signals: Arc<Signals>,
    pub(crate) api: Arc<dyn NodeApi>,
    pub(crate) images: Arc<ImageService>,
    pub(crate) volumes: Arc<VolumeService>,
    pub(crate) unnamed: Arc<NodeUnnamedVolumes>,
    pub(crate) locks: Arc<VolumeLocks>,
    pub(crate) repositories: Arc<NodeRepositories>,
    pub(crate) helpers: Arc<dyn VolumeHelpers>,
    pub(crate) guard: Arc<dyn VolumeGuard>,
    pub(crate) bridges: Arc<BridgeService>,
    pub(crate) notifier: Arc<Notifier>,
    pub(crate) hosts: Arc<Hosts>,
    pub(crate) system: Arc<dyn SystemProbe>,
    pub(crate) runtime: Arc<dyn ContainerRuntime>,
    pub(crate) logs: Arc<dyn ContainerLogs>,
    pub(crate) archiver: Arc<LogArchiver>,
    pub(crate) ingress: Arc<dyn IngressProxy>,
    pub(crate) dns: Arc<dyn DnsResponder>,
    pub(crate) mesh: Arc<dyn Mesh>,
    pub(crate) host: Arc<dyn HostNetwork>,
    pub(crate) firewall: Arc<dyn Firewall>,
    pub(crate) authority: Arc<dyn CertificateAuthority>,
    /// The provider of each zone in `acme_dns`.
    pub(crate) dns_providers: BTreeMap<Domain, Arc<dyn DnsProvider>>,
    pub(crate) lookup: Arc<dyn HostLookup>,
    pub(crate) web: Arc<dyn WebProbe>,
    pub(crate) sealer: Arc<dyn Sealer>,
    pub(crate) meter: Arc<dyn Meter>,
}

impl NodeComponents {
    /// Returns access to the store for backups of volumes.
    pub(in crate::daemon) fn store(&self, storage: &MemberStorage) -> StoreService {
        StoreService {
            member: self.member.clone(),
            sealer: Arc::clone(&self.sealer),
            media: Arc::clone(&storage.backups.media),
            helpers: Arc::clone(&self.helpers),
        }
    }
}

/// Creates the ports and services of a node.
pub(in crate::daemon) fn node_components(
    config: &Arc<Config>,
    identity: &Identity,
    link: &ClusterLink,
) -> anyhow::Result<NodeComponents> {
    let memory = &config.runtime_dir;
    jaco_adapters::system::require_memory(memory)
        .with_context(|| format!("use runtime_dir {}", memory.display()))?;
    let generate = || {
        let mut key = [0; 32];
        SystemIds.fill(&mut key);
        key
    };
    let mesh_key = identity::mesh_key(config, &*link.sealer, generate);
    let mesh_key = mesh_key.context("read the mesh key")?;
    let runtime = Arc::new(DockerRuntime::connect(
        &config.docker_host,
        memory.join("files"),
    ));
    let images = ImageService::new(
        config,
        Arc::clone(&link.member.consensus),
        Arc::clone(&runtime) as _,
        Arc::new(SystemClock),
        Arc::clone(&link.sealer),
    );
    let unnamed = Arc::new(NodeUnnamedVolumes::new(
        config,
        link.member.cluster.clone(),
        Arc::clone(&runtime) as _,
        Arc::clone(&runtime) as _,
    ));
    let helpers = Arc::new(helpers(config, &runtime)?);
    let (volumes, locks) = volumes(config, &link.member, &runtime, &helpers, &unnamed)?;
    let images = Arc::new(images);
    let repositories = Arc::new(repositories(config, link));
    let web: Arc<dyn WebProbe> = Arc::new(PageFetcher(Arc::clone(&link.dial)));
    let checks = Arc::new(MemberChecks {
        member: link.member.clone(),
        configured: config.local_rules(),
        probe: Arc::new(HostProbe),
        bridges: Arc::clone(&runtime) as _,
        mesh: Arc::new(WireGuardMesh::new(*mesh_key, config.wg_port)),
        host: Arc::new(LinuxNetwork),
        firewall: Arc::new(Nftables::start()),
        hosts: Arc::default(),
        signals: Arc::default(),
    });
    let ingress: Arc<dyn IngressProxy> = Arc::new(ingress(config, link)?);
    let log_archive = log_archive(config, link);
    Ok(NodeComponents {
        member: link.member.clone(),
        config: Arc::clone(config),
        key_hash: key_hash(&identity.chain)?,
        signals: Arc::clone(&checks.signals),
        api: Arc::new(LocalNode {
            logs: Arc::clone(&runtime) as _,
            log_archive: Arc::clone(&log_archive),
            containers: Arc::clone(&runtime) as _,
            volumes: Arc::clone(&volumes) as _,
            repositories: Arc::clone(&repositories) as _,
            images: Arc::clone(&images),
            checks: Arc::clone(&checks) as _,
            web: Arc::clone(&web),
            ingress: Arc::clone(&ingress),
        }),
        images,
        volumes,
        unnamed,
        locks,
        repositories,
        guard: Arc::clone(&helpers) as _,
        helpers,
        bridges: Arc::new(BridgeService::new(
            link.member.clone(),
            Arc::clone(&runtime) as _,
            Arc::clone(&checks.host),
        )),
        notifier: Arc::new(Notifier {
            sealer: Arc::clone(&link.sealer),
            webhook: Arc::new(HttpWebhook),
            mailer: Arc::new(SmtpMailer),
        }),
        hosts: Arc::clone(&checks.hosts),
        system: Arc::new(HostUsage::new("/")),
        runtime: Arc::clone(&runtime) as _,
        archiver: Arc::new(LogArchiver::new(
            link.member.clone(),
            Arc::clone(&runtime) as _,
            log_archive,
            Arc::clone(&link.dial),
        )),
        logs: runtime,
        ingress,
        dns: Arc::new(responder(config, link)?),
        mesh: Arc::clone(&checks.mesh),
        host: Arc::clone(&checks.host),
        firewall: Arc::clone(&checks.firewall),
        authority: Arc::new(authority(config)?),
        dns_providers: dns_providers(config)?,
        lookup: Arc::new(lookup(config)),
        web,
        sealer: Arc::clone(&link.sealer),
        meter: Arc::clone(&link.metrics) as _,
    })
}

/// Refers to the log archive without writing to the disk, which may be full.
fn log_archive(config: &Config, link: &ClusterLink) -> Arc<dyn LogArchive> {
    let directory = config.data_dir.join(identity::CONTAINER_LOGS_DIR);
    let store = ContentStore::at(&directory, Arc::clone(&link.sealer)).volatile();
    let disk = DataDirectory(config.data_dir.clone());
    Arc::new(ZstdLogArchive::new(Arc::new(store), Arc::new(disk)))
}

fn volumes(
    config: &Config,
    member: &LocalMember,
    runtime: &Arc<DockerRuntime>,
    helpers: &Arc<DockerHelpers>,
    unnamed: &Arc<NodeUnnamedVolumes>,
) -> anyhow::Result<(Arc<VolumeService>, Arc<VolumeLocks>)> {
    let data_dir = &config.data_dir;
    let locks = VolumeLocks::open(member.name.clone(), data_dir, Arc::clone(helpers) as _);
    let locks = Arc::new(locks.context("read the volumes that transfers have created")?);

    let store = Arc::clone(runtime) as _;
    let presence = VolumePresence::open(member.clone(), data_dir, store, Arc::clone(&locks));
    let volumes = VolumeService::new(
        config,
        member.cluster.clone(),
        Arc::clone(&member.consensus),
        Arc::clone(runtime) as _,
        Arc::clone(unnamed),
        presence.context("read the volumes that this node has had")?,
        Arc::clone(helpers) as _,
    );
    Ok((Arc::new(volumes), locks))
}

fn helpers(config: &Config, runtime: &Arc<DockerRuntime>) -> anyhow::Result<DockerHelpers> {
    let daemon = std::env::current_exe().context("find the path of jacod")?;
    Ok(DockerHelpers::new(
        Arc::clone(runtime),
        &config.docker_host,
        daemon.with_file_name("jaco"),
        config.runtime_dir.join("helpers"),
    ))
}

fn repositories(config: &Config, link: &ClusterLink) -> NodeRepositories {
    let directory = config.data_dir.join(STANDBY_DIR);
    NodeRepositories {
        member: link.member.clone(),
        files: Arc::new(RepositoryDirectory(directory.clone())),
        directory,
        disk: Arc::new(DataDirectory(config.data_dir.clone())),
        used_at: Default::default(),
    }
}

/// True if the process logs JSON to its standard error.
static LOGS_JSON: AtomicBool = AtomicBool::new(false);

/// Sends the access log directly to standard error, which is faster than through `tracing`.
pub(in crate::daemon) fn use_json_access_log() {
    LOGS_JSON.store(true, Ordering::Relaxed);
}

fn ingress(config: &Config, link: &ClusterLink) -> anyhow::Result<HyperIngress> {
    let settings = ingress::IngressSettings {
        trusted: config.trusted_proxies.clone(),
        room: connection_limits(),
        metered: true,
        fd_store: Arc::clone(&FD_STORE),
        ..ingress::IngressSettings::new(config.http, config.https, Arc::clone(&link.sealer))
    };
    let log = if LOGS_JSON.load(Ordering::Relaxed) {
        AccessLogOutput::Json(Box::new(std::io::stderr()))
    } else {
        AccessLogOutput::Events
    };

    let ingress = HyperIngress::start_with_log(settings, log).context("start the ingress")?;
    link.metrics.add(ingress.collector());
    Ok(ingress)
}

fn authority(config: &Config) -> anyhow::Result<AcmeAuthority> {
    let root = config.acme.root.as_deref();
    let file = root.unwrap_or(Path::new("")).display();
    let authority = AcmeAuthority::new(root, Arc::new(lookup(config)))
        .with_context(|| format!("read acme_ca_root {file}"))?;
    match &config.acme.bound_to {
        Some(account) => {
            let bound = authority.bound_to(&account.kid, &account.hmac_key);
            bound.context("read acme_eab.hmac_key")
        }
        None => Ok(authority),
    }
}

fn dns_providers(config: &Config) -> anyhow::Result<BTreeMap<Domain, Arc<dyn DnsProvider>>> {
    let providers = config.acme.zones.iter().map(|zone| {
        let provider = dns::provider(zone).with_context(|| format!("read acme_dns {}", zone.name));
        Ok((zone.name.clone(), provider?))
    });
    providers.collect()
}

fn lookup(config: &Config) -> UpstreamLookup {
    UpstreamLookup::new(config.dns_upstreams.servers.clone(), config.dns_timeout)
}

/// Fetches web pages, directly or through another member.
struct PageFetcher(Dial<dyn NodeApi>);

#[async_trait]
impl WebProbe for PageFetcher {
    async fn fetch(&self, via: Option<&str>, address: IpAddr, host: &Domain, path: &str) -> Probed {
        let Some(via) = via else {
            return HostProbe.fetch(address, host, path).await;
        };
        match self.0(via) {
            Ok(node) => node.fetch_page(address, host, path).await,
            Err(error) => Probed::Silent(error.to_string()),
        }
    }

    async fn ask_replica(&self, replica: SocketAddr, authority: &str, target: &str) -> Probed {
        HostProbe.fetch_from(replica, authority, target).await
    }
}

fn responder(config: &Config, link: &ClusterLink) -> anyhow::Result<HickoryDns> {
    let settings = dns::DnsSettings {
        port: forward::DNS_PORT,
        upstreams: config.dns_upstreams.servers.clone(),
        timeout: config.dns_timeout,
        meter: Arc::clone(&link.metrics) as _,
    };
    HickoryDns::start(settings).context("start the DNS responder")
}
