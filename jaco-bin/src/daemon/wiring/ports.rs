//! The ports of a member, each with its adapter.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use async_trait::async_trait;
use jaco_adapters::acme::AcmeAuthority;
use jaco_adapters::api::node;
use jaco_adapters::dns::{self, HickoryDns, UpstreamLookup};
use jaco_adapters::docker::DockerRuntime;
use jaco_adapters::ingress::{self, HyperIngress};
use jaco_adapters::mail::SmtpMailer;
use jaco_adapters::netlink::LinuxNetwork;
use jaco_adapters::nftables::Nftables;
use jaco_adapters::probe::HostProbe;
use jaco_adapters::raft::Peers;
use jaco_adapters::system::{HostUsage, SystemClock, SystemIds};
use jaco_adapters::webhook::HttpWebhook;
use jaco_adapters::wireguard::WireGuardMesh;
use jaco_core::certs::Probed;
use jaco_core::id::{ClusterId, Domain, NodeName};
use jaco_core::node::forward;
use jaco_core::ports::{Ids, SelfCheck, WebProbe};

use super::certificates::key_hash;
use super::host::{FD_STORE, room};
use super::storage::ClusterLink;
use crate::daemon::checks::MemberChecks;
use crate::daemon::config::Config;
use crate::daemon::identity::{self, Identity};
use crate::daemon::images::Images;
use crate::daemon::member::{Member, Published};
use crate::daemon::unnamed_volumes::NodeUnnamedVolumes;
use crate::daemon::volumes::Volumes;

/// Makes the ports of a member.
pub(in crate::daemon) fn member(
    config: &Arc<Config>,
    identity: &Identity,
    link: &ClusterLink,
) -> anyhow::Result<Arc<Member>> {
    let memory = &config.runtime_dir;
    jaco_adapters::system::require_memory(memory)
        .with_context(|| format!("use runtime_dir {}", memory.display()))?;
    let draw = || {
        let mut key = [0; 32];
        SystemIds.fill(&mut key);
        key
    };
    let mesh_key = identity::mesh_key(config, &*link.sealer, draw);
    let mesh_key = mesh_key.context("read the key of the mesh")?;
    let runtime = Arc::new(DockerRuntime::connect(
        &config.docker_host,
        memory.join("files"),
    ));
    let images = Images::new(
        config,
        Arc::clone(&link.consensus) as _,
        Arc::clone(&runtime) as _,
        Arc::new(SystemClock),
        Arc::clone(&link.sealer) as _,
    );
    let unnamed = Arc::new(NodeUnnamedVolumes::new(
        config,
        ClusterId::new(&identity.cluster_id),
        Arc::clone(&runtime) as _,
        Arc::clone(&runtime) as _,
    ));
    let volumes = Volumes::new(
        config,
        ClusterId::new(&identity.cluster_id),
        Arc::clone(&link.consensus) as _,
        Arc::clone(&runtime) as _,
        Arc::clone(&unnamed),
    );
    Ok(Arc::new(Member {
        unnamed,
        images: Arc::new(images),
        volumes: Arc::new(volumes),
        config: Arc::clone(config),
        name: NodeName::new(&identity.hostname),
        cluster: ClusterId::new(&identity.cluster_id),
        key_hash: key_hash(&identity.chain)?,
        clock: Arc::new(SystemClock),
        system: Arc::new(HostUsage::new("/")),
        consensus: Arc::clone(&link.consensus),
        runtime: Arc::clone(&runtime) as _,
        logs: Arc::clone(&runtime) as _,
        exec: Arc::clone(&runtime) as _,
        bridges: runtime,
        ingress: Arc::new(ingress(config, link)?),
        authority: Arc::new(authority(config)?),
        lookup: Arc::new(lookup(config)),
        web: Arc::new(PageFetcher {
            peers: link.peers.clone(),
        }),
        webhook: Arc::new(HttpWebhook),
        mailer: Arc::new(SmtpMailer),
        sealer: Arc::clone(&link.sealer) as _,
        published: Published::default(),
        mesh: Arc::new(WireGuardMesh::new(*mesh_key, config.wg_port)),
        host: Arc::new(LinuxNetwork),
        firewall: Arc::new(Nftables::start()),
        facts: Default::default(),
        isolated_at: Default::default(),
        dns: Arc::new(responder(config, link)?),
        meter: Arc::clone(&link.metrics) as _,
        bridge_use: Default::default(),
        bridge_work: Default::default(),
        clock_offset: Default::default(),
        hosts: Default::default(),
    }))
}

fn ingress(config: &Config, link: &ClusterLink) -> anyhow::Result<HyperIngress> {
    let settings = ingress::IngressSettings {
        trusted: config.trusted_proxies.clone(),
        room: room(),
        metered: true,
        fd_store: Arc::clone(&FD_STORE),
        ..ingress::IngressSettings::new(config.http, config.https, Arc::clone(&link.sealer) as _)
    };
    let ingress = HyperIngress::start(settings).context("start the ingress")?;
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

fn lookup(config: &Config) -> UpstreamLookup {
    UpstreamLookup::new(config.dns_upstreams.servers.clone(), config.dns_timeout)
}

/// Fetches pages, from this node or through another member.
struct PageFetcher {
    peers: Peers,
}

#[async_trait]
impl WebProbe for PageFetcher {
    async fn fetch(&self, via: Option<&str>, address: IpAddr, host: &Domain, path: &str) -> Probed {
        let Some(via) = via else {
            return HostProbe.fetch(address, host, path).await;
        };
        match self.peers.channel(via) {
            Ok(channel) => node::remote_fetch(channel, address, host, path).await,
            Err(error) => Probed::Silent(error.to_string()),
        }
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

/// The network checks of a member.
pub(in crate::daemon) fn checks(member: &Arc<Member>) -> Arc<dyn SelfCheck> {
    Arc::new(MemberChecks {
        member: Arc::clone(member),
        probe: Arc::new(HostProbe),
    })
}
