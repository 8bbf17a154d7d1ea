//! Creates the adapter for each port of a node.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context;
use async_trait::async_trait;
use jaco_adapters::acme::AcmeAuthority;
use jaco_adapters::api::node::RemoteNode;
use jaco_adapters::backup::repositories::RepositoryDirectory;
use jaco_adapters::blobs::ContentStore;
use jaco_adapters::dns::{self, HickoryDns, UpstreamLookup};
use jaco_adapters::docker::{DockerHelpers, DockerRuntime};
use jaco_adapters::ingress::{self, AccessLogOutput, HyperIngress};
use jaco_adapters::log_archive::ZstdLogArchive;
use jaco_adapters::mail::SmtpMailer;
use jaco_adapters::metrics::Metrics;
use jaco_adapters::netlink::LinuxNetwork;
use jaco_adapters::nftables::Nftables;
use jaco_adapters::probe::HostProbe;
use jaco_adapters::raft::Peers;
use jaco_adapters::system::{DataDirectory, HostUsage};
use jaco_adapters::webhook::HttpWebhook;
use jaco_adapters::wireguard::WireGuardMesh;
use jaco_core::id::Domain;
use jaco_core::ingress::certs::Probed;
use jaco_core::network::firewall;
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::{DnsProvider, Keyring, LogArchive, NodeApi, NodeError, WebProbe};
use jaco_daemon::config::Config;
use jaco_daemon::identity;
use jaco_daemon::ports::{
    ContainerPorts, HealthPorts, IngressPorts, NetworkPorts, NodeAdapters, NodePorts, VolumePorts,
};

use super::host::{FD_STORE, connection_limits};
use super::telemetry::OpenTelemetryTracer;

/// The adapters of a Linux host with a Docker Engine.
pub(super) struct DockerNode {
    pub(super) config: Arc<Config>,
    pub(super) keyring: Arc<dyn Keyring>,
    pub(super) peers: Peers,
    pub(super) metrics: Arc<Metrics>,
}

impl NodeAdapters for DockerNode {
    fn dial(&self) -> Dial<dyn NodeApi> {
        let peers = self.peers.clone();
        Arc::new(move |address| Ok(remote_node(&peers, address)?))
    }

    fn start(&self, mesh_key: &[u8; 32]) -> anyhow::Result<NodePorts> {
        let config = &self.config;
        let memory = &config.runtime_dir;
        jaco_adapters::system::require_memory(memory)
            .with_context(|| format!("use runtime_dir {}", memory.display()))?;

        let large_files = config.data_dir.join(identity::LARGE_FILES_DIR);
        let docker = DockerRuntime::connect(&config.docker_host, memory.join("files"))
            .with_large_files_in(large_files.clone())
            .with_context(|| format!("use {}", large_files.display()))?;
        let docker = Arc::new(docker);
        let helpers = Arc::new(helpers(config, &docker)?);
        let containers = ContainerPorts::new(
            Arc::clone(&docker) as _,
            Arc::clone(&helpers) as _,
            Arc::clone(&docker) as _,
            log_archive(config, self),
        );

        let standby = RepositoryDirectory(config.data_dir.join(identity::STANDBY_DIR));
        let volumes = VolumePorts::new(
            Arc::clone(&docker) as _,
            Arc::clone(&helpers) as _,
            helpers,
            Arc::new(standby),
        );

        let network = NetworkPorts::new(
            docker,
            Arc::new(WireGuardMesh::new(*mesh_key, config.wg_port)),
            Arc::new(LinuxNetwork),
            Arc::new(Nftables::start()),
            Arc::new(responder(config, self)?),
            Arc::new(HostProbe),
        );

        let ingress = IngressPorts::new(
            Arc::new(ingress(config, self)?),
            Arc::new(authority(config)?),
            dns_providers(config)?,
            Arc::new(lookup(config)),
            Arc::new(PageFetcher(self.dial())),
        );

        let health = HealthPorts::new(
            Arc::new(HostUsage::new("/")),
            Arc::clone(&self.metrics) as _,
            Arc::new(OpenTelemetryTracer),
            Arc::new(HttpWebhook),
            Arc::new(SmtpMailer),
        );

        Ok(NodePorts::new(
            containers, volumes, network, ingress, health,
        ))
    }
}

pub(super) fn remote_node(peers: &Peers, address: &str) -> Result<Arc<RemoteNode>, NodeError> {
    let node = peers
        .channel(address)
        .and_then(|channel| Ok(RemoteNode::new(channel, peers.bulk_channel(address)?)));
    node.map(Arc::new)
        .map_err(|error| NodeError::Failed(error.to_string()))
}

/// Refers to the log archive without writing to the disk, which may be full.
fn log_archive(config: &Config, node: &DockerNode) -> Arc<dyn LogArchive> {
    let directory = config.data_dir.join(identity::CONTAINER_LOGS_DIR);
    let store = ContentStore::at(&directory, Arc::clone(&node.keyring) as _).volatile();
    let disk = DataDirectory(config.data_dir.clone());
    Arc::new(ZstdLogArchive::new(Arc::new(store), Arc::new(disk)))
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

/// True if the process logs JSON to its standard error.
static LOGS_JSON: AtomicBool = AtomicBool::new(false);

/// Sends the access log directly to standard error, which is faster than through `tracing`.
pub(in crate::daemon) fn use_json_access_log() {
    LOGS_JSON.store(true, Ordering::Relaxed);
}

fn ingress(config: &Config, node: &DockerNode) -> anyhow::Result<HyperIngress> {
    let settings = ingress::IngressSettings {
        trusted: config.trusted_proxies.clone(),
        room: connection_limits(),
        metered: true,
        fd_store: Arc::clone(&FD_STORE),
        ..ingress::IngressSettings::new(config.http, config.https, Arc::clone(&node.keyring) as _)
    };
    let log = if LOGS_JSON.load(Ordering::Relaxed) {
        AccessLogOutput::Json(Box::new(std::io::stderr()))
    } else {
        AccessLogOutput::BatchedEvents
    };

    let ingress = HyperIngress::start_with_log(settings, log).context("start the ingress")?;
    node.metrics.add(ingress.collector());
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
    let mut accounts = dns::ProviderAccounts::default();
    let providers = config.acme.zones.iter().map(|zone| {
        let provider = dns::provider(zone, &mut accounts)
            .with_context(|| format!("read acme_dns {}", zone.name));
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

fn responder(config: &Config, node: &DockerNode) -> anyhow::Result<HickoryDns> {
    let settings = dns::DnsSettings {
        port: firewall::dns::RESPONDER_PORT,
        upstreams: config.dns_upstreams.servers.clone(),
        timeout: config.dns_timeout,
        meter: Arc::clone(&node.metrics) as _,
    };
    HickoryDns::start(settings).context("start the DNS responder")
}
