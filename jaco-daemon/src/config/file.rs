//! The raw schema of `jacod.yaml`, with the default of each key.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use jaco_core::cluster::queries::failure_detection::UNREACHABLE_AFTER;
use jaco_core::ingress::certs::dns::DnsProviderSettings;
use jaco_core::ingress::trust::TrustedProxy;
use jaco_core::network::floating::FloatingSettings;
use jaco_core::node::containers::workloads::Workloads;
use serde::Deserialize;
use serde_json::Value;

/// The contents of `jacod.yaml` before validation.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct File {
    pub(super) data_dir: PathBuf,
    pub(super) hostname: String,
    pub(super) listen_addr: String,
    pub(super) cluster_addr: String,
    pub(super) advertise_addr: String,
    pub(super) unix_socket: PathBuf,
    pub(super) runtime_dir: PathBuf,
    pub(super) http_addr: String,
    pub(super) https_addr: String,
    pub(super) floating_addresses: Vec<FloatingSettings>,
    pub(super) docker_host: String,
    pub(super) wg_port: u16,
    pub(super) ipam_pool: String,
    pub(super) mesh_pool: String,
    pub(super) dns: DnsSection,
    pub(super) node_labels: BTreeMap<String, String>,
    pub(super) node_status_interval: Value,
    pub(super) node_unreachable_after: String,
    pub(super) acme_email: String,
    pub(super) acme_ca: String,
    pub(super) acme_ca_root: PathBuf,
    pub(super) acme_eab: Option<ExternalAccount>,
    pub(super) acme_dns: Vec<ZoneSection>,
    pub(super) acme_enabled: bool,
    pub(super) acme_skip_staging: bool,
    pub(super) ingress: IngressSection,
    pub(super) isolation: IsolationSection,
    pub(super) control_plane: ControlPlaneSection,
    pub(super) workloads: Workloads,
    pub(super) audit_retention: usize,
    pub(super) log_level: String,
    pub(super) metrics_addr: String,
    pub(super) images: ImagesSection,
}

/// The `acme_eab` section: the operator's existing account at a CA.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExternalAccount {
    /// The key identifier issued by the CA.
    pub kid: String,
    /// The HMAC key issued by the CA, in base64url.
    pub hmac_key: String,
}

impl fmt::Debug for ExternalAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExternalAccount")
            .field("kid", &self.kid)
            .finish_non_exhaustive()
    }
}

/// An entry of `acme_dns`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ZoneSection {
    pub(super) zone: String,
    pub(super) provider: DnsProviderSettings,
    #[serde(default)]
    pub(super) all_domains: bool,
    pub(super) wait: Option<Value>,
}

/// The `dns` section of the file.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct DnsSection {
    pub(super) forwarders: Vec<String>,
    pub(super) timeout: String,
    pub(super) forwarder_timeout: Value,
}

/// The `ingress` section of the file.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct IngressSection {
    pub(super) trusted_proxies: Vec<TrustedProxy>,
}

/// The `isolation` section of the file.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct IsolationSection {
    pub(super) deny: Vec<String>,
}

/// The `control_plane` section of the file.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ControlPlaneSection {
    pub(super) allow: Vec<String>,
}

impl Default for IsolationSection {
    /// Denies the cloud metadata service, which serves the host's credentials.
    fn default() -> Self {
        Self {
            deny: vec!["169.254.169.254/32".to_owned()],
        }
    }
}

impl Default for DnsSection {
    fn default() -> Self {
        Self {
            forwarders: Vec::new(),
            timeout: "2s".to_owned(),
            forwarder_timeout: Value::from(0),
        }
    }
}

impl Default for File {
    fn default() -> Self {
        Self {
            data_dir: "/var/lib/jaco".into(),
            hostname: String::new(),
            listen_addr: "0.0.0.0:7000".to_owned(),
            cluster_addr: "0.0.0.0:7001".to_owned(),
            advertise_addr: String::new(),
            unix_socket: "/var/run/jaco/jaco.sock".into(),
            runtime_dir: "/run/jaco".into(),
            http_addr: "[::]:80".to_owned(),
            https_addr: "[::]:443".to_owned(),
            floating_addresses: Vec::new(),
            docker_host: "unix:///var/run/docker.sock".to_owned(),
            wg_port: 51820,
            ipam_pool: "10.244.0.0/16".to_owned(),
            mesh_pool: "10.245.0.0/24".to_owned(),
            dns: DnsSection::default(),
            node_labels: BTreeMap::new(),
            node_status_interval: Value::from(0),
            node_unreachable_after: format!("{}s", UNREACHABLE_AFTER.as_secs()),
            acme_email: String::new(),
            acme_ca: String::new(),
            acme_ca_root: PathBuf::new(),
            acme_eab: None,
            acme_dns: Vec::new(),
            acme_enabled: true,
            acme_skip_staging: false,
            ingress: IngressSection::default(),
            isolation: IsolationSection::default(),
            control_plane: ControlPlaneSection::default(),
            workloads: Workloads::default(),
            audit_retention: 10_000,
            log_level: "info".to_owned(),
            metrics_addr: String::new(),
            images: ImagesSection::default(),
        }
    }
}

/// The `images` section of the file.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ImagesSection {
    pub(super) keep: String,
    pub(super) disk: String,
}

impl Default for ImagesSection {
    fn default() -> Self {
        Self {
            keep: "14d".to_owned(),
            disk: "80%".to_owned(),
        }
    }
}
