//! What a deployment asks for, after parsing, interpolation and resolution (spec 02).
//!
//! These types are the contract between manifests and everything else: the scheduler, the
//! node derivations and the adapters read them and never see YAML. All maps iterate in key
//! order, so that equal meaning gives equal JSON and an equal [`SpecHash`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::paths::as_name;
use super::schedule::Schedule;
use crate::hash::sha256_hex;
use crate::id::{DeploymentName, Domain, NetworkName, NodeName, ServiceName, SpecHash};
use crate::images::Digest;

/// A whole deployment: `jaco.yaml` and compose, merged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentSpec {
    pub name: DeploymentName,
    /// False for `acme: off`.
    pub acme: bool,
    pub acme_email: Option<String>,
    /// In file order; matching order is by longest path.
    pub routes: Vec<RouteSpec>,
    pub services: BTreeMap<ServiceName, ServiceSpec>,
    /// The networks that some service uses, `_default` included when used.
    pub networks: BTreeMap<NetworkName, NetworkSpec>,
    /// The named volumes that some service uses, by compose key.
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// Contents of secrets, configs and carried files, by their hash (hex SHA-256).
    pub contents: BTreeMap<String, Content>,
}

impl DeploymentSpec {
    /// The services that need a token with `allow_privileged`, in name order.
    pub fn privileged_services(&self) -> Vec<ServiceName> {
        let services = self.services.iter();
        let privileged = |service: &ServiceSpec| service.container.privileged_key(&self.volumes);
        let privileged = services.filter(|(_, service)| privileged(service).is_some());
        privileged.map(|(name, _)| name.clone()).collect()
    }

    /// True when each replica of a service writes to a volume of its own, which the others do not
    /// see. Volumes with a driver or options may be the same everywhere.
    pub fn has_data_per_replica(&self, service: &ServiceSpec) -> bool {
        let is_local =
            |volume: &VolumeSpec| volume.driver.is_none() && volume.driver_opts.is_empty();
        let mut mounts = service.container.mounts.iter().filter(|it| !it.read_only);
        service.is_stateful()
            && mounts.any(|mount| match &mount.source {
                MountSource::Volume { key, .. } => self.volumes.get(key).is_some_and(is_local),
                _ => false,
            })
    }
}

/// One public route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteSpec {
    pub domain: Domain,
    pub service: ServiceName,
    /// Container port.
    pub port: u16,
    pub tls: bool,
    /// Empty for the catch-all, else starts with `/` and does not end with one.
    pub path: String,
    pub strip_path: bool,
    /// From the end of a request until its response begins; absent for
    /// [`RESPONSE_TIMEOUT`](crate::node::ingress::RESPONSE_TIMEOUT).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response_timeout: Option<Duration>,
}

/// One service: what its containers are, and how many run where.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSpec {
    pub kind: ServiceKind,
    /// Ignored for [`Placement::Global`].
    pub replicas: u32,
    /// When it runs, instead of all the time. It has no replicas then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
    pub placement: Placement,
    pub constraints: Vec<Constraint>,
    /// Node labels over whose values replicas spread before they spread over nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spread_over: Vec<String>,
    pub max_replicas_per_node: Option<u32>,
    /// What placement reserves on a node.
    pub reservations: Resources,
    pub container: ContainerSpec,
    pub network_mode: NetworkMode,
    /// Attached networks; empty unless `network_mode` is [`NetworkMode::Networks`].
    pub networks: BTreeMap<NetworkName, NetworkAttachment>,
    /// Host ports opened on every node.
    pub ports: Vec<PublishedPort>,
    pub depends_on: BTreeMap<ServiceName, Dependency>,
    pub update: UpdateConfig,
    pub rollback: UpdateConfig,
    pub restart: RestartPolicy,
    pub pull_policy: PullPolicy,
    pub spec_hash: SpecHash,
    /// The same without the secrets and configs of the cluster, where it uses some.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest_hash: Option<SpecHash>,
    /// Paths of unnamed volumes whose content need not outlive a container.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub disposable: BTreeSet<String>,
}

impl ServiceSpec {
    /// Has its containers run just this image. To be called once, on what a manifest gave.
    pub fn pin_image(&mut self, digest: Digest) {
        let pinned = format!("{} {}", self.spec_hash, digest.as_str());
        self.spec_hash = SpecHash::new(sha256_hex(pinned.as_bytes()));
        self.container.digest = Some(digest);
    }

    /// True if a container that ends with exit code 0 has done its work.
    pub fn may_complete(&self) -> bool {
        self.kind == ServiceKind::Job || !self.restart.condition.is_always()
    }

    /// When a node pulls the image: what a digest names does not change, so that it is pulled once.
    pub fn fetch_policy(&self) -> PullPolicy {
        match (self.pull_policy, &self.container.digest) {
            (PullPolicy::Always, Some(_)) => PullPolicy::Missing,
            (policy, _) => policy,
        }
    }

    /// True when its manifests declare data that ties a replica to its node: a volume, or a bind
    /// mount. Images declare volumes too: see `cluster::kept_data`.
    pub fn is_stateful(&self) -> bool {
        self.container
            .mounts
            .iter()
            .any(|mount| match mount.source {
                MountSource::Volume { .. } | MountSource::Bind(_) => true,
                MountSource::Anonymous => self.keeps(&mount.target),
                _ => false,
            })
    }

    /// True if an unnamed volume at this path outlives its container. Those of jobs never do.
    pub fn keeps(&self, path: &str) -> bool {
        self.kind == ServiceKind::Service && !self.disposable.contains(path)
    }
}

/// Whether a service's replicas run for ever or to their end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServiceKind {
    Service,
    Job,
}

/// Where replicas may go (spec 05, Placement).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Placement {
    Spread,
    Pack,
    Hosts(Vec<NodeName>),
    Global,
}

/// One `deploy.placement.constraints` entry, or the `platform` of the service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    pub attribute: Attribute,
    /// True for `==`, false for `!=`.
    pub equal: bool,
    pub value: String,
}

/// What a constraint looks at.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Attribute {
    /// `node.hostname`.
    Hostname,
    /// `node.labels.<key>`.
    Label(String),
    /// `node.platform.arch`, as the engine says it: `amd64`, `arm64`, …
    Arch,
}

/// CPU in thousandths of a core, memory in bytes; zero means none declared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resources {
    pub cpu_millis: u64,
    pub memory_bytes: u64,
}

/// What a replica is attached to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NetworkMode {
    /// The networks of the service.
    Networks,
    /// No network at all.
    None,
    /// That of its node; at most one replica a node.
    Host,
    /// The network namespace of a replica of that service on the same node.
    Service(ServiceName),
}

/// How a service sits on one of its networks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkAttachment {
    pub aliases: Vec<String>,
}

/// A declared network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkSpec {
    /// The name of the cluster's own network that it stands for; absent for the deployment's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<String>,
    pub internal: bool,
    pub labels: BTreeMap<String, String>,
}

/// A named volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSpec {
    /// The engine's name for it: `jaco_<deployment>_<key>`, or `name:` verbatim.
    pub engine_name: String,
    /// Must exist already; never created.
    pub external: bool,
    pub driver: Option<String>,
    pub driver_opts: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
}

impl VolumeSpec {
    /// The volume that a deployment has under a key, unless the compose file says otherwise.
    pub fn of(deployment: &str, key: &str) -> Self {
        Self {
            engine_name: format!("jaco_{deployment}_{}", as_name(key)),
            ..Self::default()
        }
    }
}

pub use super::content::Content;

/// A host port that every node opens and forwards to the service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PublishedPort {
    pub host: u16,
    pub container: u16,
    pub protocol: Protocol,
    /// `x-jaco-proxy-protocol: v2` on the port.
    pub proxy_protocol: bool,
    /// Open on the loopback of each node only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_local: bool,
}

/// A transport protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    Tcp,
    Udp,
}

impl std::fmt::Display for Protocol {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(match self {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
        })
    }
}

/// One `depends_on` entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    pub condition: Condition,
    /// False for `required: false`: a missing service does not hold this one back.
    pub required: bool,
}

/// When a dependency counts as met (spec 02).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    ServiceStarted,
    ServiceHealthy,
    ServiceCompletedSuccessfully,
}

/// `update_config` or `rollback_config` (spec 05, Rolling updates).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateConfig {
    pub parallelism: u32,
    pub delay: Duration,
    pub monitor: Duration,
    /// Absent: start-first where a second replica can run beside the first, else stop-first.
    pub order: Option<UpdateOrder>,
    pub failure_action: FailureAction,
    /// In thousandths, so that the type stays `Eq`.
    pub max_failure_ratio_millis: u32,
}

impl Default for UpdateConfig {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay: Duration::ZERO,
            monitor: Duration::from_secs(5),
            order: None,
            failure_action: FailureAction::Rollback,
            max_failure_ratio_millis: 0,
        }
    }
}

/// Which of old and new goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UpdateOrder {
    StartFirst,
    StopFirst,
}

/// What a failed rollout does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailureAction {
    Pause,
    Continue,
    Rollback,
}

/// The restart policy from `restart` and `deploy.restart_policy`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartPolicy {
    /// Of jobs, and of services that are restarted on failure only.
    pub max_attempts: u32,
    pub delay: Duration,
    /// Of services. Jobs are started again when they fail.
    #[serde(default, skip_serializing_if = "RestartCondition::is_always")]
    pub condition: RestartCondition,
}

/// Restart a service's container after which exits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestartCondition {
    /// Every exit is followed by a restart.
    #[default]
    Always,
    /// Unless the exit code was 0: then its work is complete.
    OnFailure,
    /// After no exit, not even a failure.
    Never,
}

impl RestartCondition {
    /// True when every exit is followed by a restart.
    pub fn is_always(&self) -> bool {
        *self == Self::Always
    }
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self {
            max_attempts: 3,
            delay: Duration::ZERO,
            condition: RestartCondition::Always,
        }
    }
}

/// When an image is pulled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PullPolicy {
    Always,
    #[default]
    Missing,
    Never,
}

pub use super::container_spec::*;
pub use super::tuning::{BlockIo, Tuning};
