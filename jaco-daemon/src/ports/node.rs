//! The ports through which a node runs its share of the cluster's work.

use std::collections::BTreeMap;
use std::sync::Arc;

use derive_new::new;
use jaco_core::id::{DeploymentName, Domain, ReplicaId, ServiceName};
use jaco_core::ports::node_api::Dial;
use jaco_core::ports::volume_copies::{RepositoryFiles, VolumeHelpers};
use jaco_core::ports::volume_guard::VolumeGuard;
use jaco_core::ports::{
    BridgeNetworks, CertificateAuthority, ContainerExec, ContainerLogs, ContainerRuntime,
    DnsProvider, DnsResponder, Firewall, HostLookup, HostNetwork, IngressProxy, LogArchive, Mailer,
    Mesh, Meter, NodeApi, Probe, SystemProbe, VolumeStore, WebProbe, Webhook,
};
use jaco_core::trace::TraceParent;
use tracing::Span;

/// The factory for the ports of a node. It must not write to the disk, which may be full.
pub trait NodeAdapters: Send + Sync + 'static {
    /// Returns the function that connects to another node.
    fn dial(&self) -> Dial<dyn NodeApi>;

    /// Creates the ports. `mesh_key` is the node's private WireGuard key.
    fn start(&self, mesh_key: &[u8; 32]) -> anyhow::Result<NodePorts>;
}

/// All ports of a node, by subject.
#[derive(new)]
#[non_exhaustive]
pub struct NodePorts {
    pub containers: ContainerPorts,
    pub volumes: VolumePorts,
    pub network: NetworkPorts,
    pub ingress: IngressPorts,
    pub health: HealthPorts,
}

/// The container engine, and the archive of its logs.
#[derive(new)]
#[non_exhaustive]
pub struct ContainerPorts {
    pub runtime: Arc<dyn ContainerRuntime>,
    pub exec: Arc<dyn ContainerExec>,
    pub logs: Arc<dyn ContainerLogs>,
    pub log_archive: Arc<dyn LogArchive>,
}

/// Volumes and their copies.
#[derive(new)]
#[non_exhaustive]
pub struct VolumePorts {
    pub store: Arc<dyn VolumeStore>,
    pub helpers: Arc<dyn VolumeHelpers>,
    pub guard: Arc<dyn VolumeGuard>,
    /// The standby copies that this node keeps for others.
    pub standby: Arc<dyn RepositoryFiles>,
}

/// The network between containers.
#[derive(new)]
#[non_exhaustive]
pub struct NetworkPorts {
    pub bridges: Arc<dyn BridgeNetworks>,
    pub mesh: Arc<dyn Mesh>,
    pub host: Arc<dyn HostNetwork>,
    pub firewall: Arc<dyn Firewall>,
    pub dns: Arc<dyn DnsResponder>,
    pub probe: Arc<dyn Probe>,
}

/// The ingress and its certificates.
#[derive(new)]
#[non_exhaustive]
pub struct IngressPorts {
    pub proxy: Arc<dyn IngressProxy>,
    pub authority: Arc<dyn CertificateAuthority>,
    /// The provider of each zone in `acme_dns`.
    pub dns_providers: BTreeMap<Domain, Arc<dyn DnsProvider>>,
    pub lookup: Arc<dyn HostLookup>,
    pub web: Arc<dyn WebProbe>,
}

/// Measurements, traces and notifications.
#[derive(new)]
#[non_exhaustive]
pub struct HealthPorts {
    pub system: Arc<dyn SystemProbe>,
    pub meter: Arc<dyn Meter>,
    pub tracer: Arc<dyn Tracer>,
    pub webhook: Arc<dyn Webhook>,
    pub mailer: Arc<dyn Mailer>,
}

/// The spans that continue the trace of an apply.
pub trait Tracer: Send + Sync + 'static {
    /// Returns the span for committing the next steps of a service.
    fn plan_span(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
        parent: &TraceParent,
    ) -> Span;

    /// Returns the span for starting a container.
    fn start_span(&self, replica: &ReplicaId, parent: &TraceParent) -> Span;
}
