//! The spec of a deployment after parsing, interpolation and resolution.
//!
//! These types are the contract between manifests and everything else: the scheduler, the node
//! logic and the adapters read them and never see YAML. All maps iterate in key order, so
//! equivalent manifests produce the same JSON and the same [`SpecHash`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::data_volumes::{hashed_name, split_unnamed};
use super::extras::{ImageUpdatePolicy, JobTriggers, PreStartStep, PreviewPolicy, RolloutSettings};
use super::paths::as_name;
use super::route_rules::RouteRules;
use super::schedule::Schedule;
use super::volume_policy::VolumePolicy;
use crate::values::hash::sha256_hex;
use crate::values::id::{DeploymentName, Domain, NetworkName, NodeName, ServiceName, SpecHash};
use crate::values::image_reference::Digest;

/// The merged contents of `jaco.yaml` and the compose files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentSpec {
    pub name: DeploymentName,
    /// False if `jaco.yaml` sets `acme: off`.
    pub acme: bool,
    pub acme_email: Option<String>,
    /// The routes in file order. Requests match the longest path first.
    pub routes: Vec<RouteSpec>,
    pub services: BTreeMap<ServiceName, ServiceSpec>,
    /// The networks that at least one service uses, including `_default`.
    pub networks: BTreeMap<NetworkName, NetworkSpec>,
    /// The volumes that at least one service uses, by compose key, by the path of a relative bind,
    /// or by `<service>:<path>` if they have no name.
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// The blobs of secrets, configs and bundled files, by hex SHA-256.
    pub contents: BTreeMap<String, Content>,
    /// The backups and standby copies of the volumes that `jaco.yaml` lists, by key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub policies: BTreeMap<String, VolumePolicy>,
    /// The policy of the volumes that have no entry in `policies`.
    #[serde(default)]
    pub default_policy: VolumePolicy,
    /// The rules for previews, if the deployment allows any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previews: Option<PreviewPolicy>,
}

impl DeploymentSpec {
    /// Returns the services that mount the volume with this compose key.
    pub fn mounting<'a>(
        &'a self,
        key: &'a str,
    ) -> impl Iterator<Item = (&'a ServiceName, &'a ServiceSpec)> {
        (self.services.iter()).filter(move |(_, it)| it.volume_keys().any(|it| it == key))
    }

    /// Returns the backups and standby copies that the files set or imply for a volume.
    pub fn policy(&self, key: &str) -> Option<&VolumePolicy> {
        self.volumes.get(key).filter(|volume| volume.is_plain())?;

        Some(self.policies.get(key).unwrap_or(&self.default_policy))
    }

    /// Returns the large binds, each of them once.
    pub fn packed_trees(&self) -> BTreeSet<&PackedTree> {
        self.services
            .values()
            .flat_map(|service| &service.container.mounts)
            .filter_map(|mount| match &mount.source {
                MountSource::Files(tree) => tree.packed(),
                _ => None,
            })
            .collect()
    }

    /// Returns the hashes of the blobs that are packs.
    pub fn packs(&self) -> BTreeSet<&String> {
        let trees = self.packed_trees().into_iter();

        trees.flat_map(|tree| &tree.packs).collect()
    }

    /// Returns the services that require a token with `allow_privileged`, sorted by name.
    pub fn privileged_services(&self) -> Vec<ServiceName> {
        let services = self.services.iter();
        let privileged = |service: &ServiceSpec| {
            service
                .container
                .privileged_key(&service.pre_start, &self.volumes)
        };
        let privileged = services.filter(|(_, service)| privileged(service).is_some());
        privileged.map(|(name, _)| name.clone()).collect()
    }

    /// Returns true if all replicas of a service run on the node of its volumes. Only
    /// `volumes: per-node` prevents that, and only if no other service mounts one of them.
    ///
    /// A service that runs once on each of several nodes neither shares volumes nor ties others.
    pub fn shares_volumes(&self, service: &ServiceSpec) -> bool {
        let has_several_users = |key: &str| {
            let users = self.mounting(key).filter(|(_, user)| !user.spans_nodes());
            users.count() > 1
        };
        let is_on_disk = |key: &&str| self.volumes.get(*key).is_some_and(VolumeSpec::is_on_disk);
        let mounts = service.container.mounts.iter();
        let keys = mounts.filter_map(|mount| service.volume_of(mount));
        let mut keys = keys.filter(is_on_disk).peekable();

        keys.peek().is_some()
            && !service.spans_nodes()
            && (service.shares_volumes || keys.any(has_several_users))
    }

    /// Returns true if a service may run on several nodes, each with its own volumes.
    pub fn splits_volumes(&self, service: &ServiceSpec) -> bool {
        service.spans_nodes() || service.replicas > 1 && !self.shares_volumes(service)
    }

    /// Returns true if each replica of a service writes to its own, unshared volume. Volumes with a
    /// driver or options do not count, since they may be shared.
    pub fn has_data_per_replica(&self, service: &ServiceSpec) -> bool {
        let is_local =
            |volume: &VolumeSpec| volume.driver.is_none() && volume.driver_opts.is_empty();
        let mut mounts = service.container.mounts.iter().filter(|it| !it.read_only);
        service.is_stateful()
            && !self.shares_volumes(service)
            && mounts.any(|mount| {
                let volume = service
                    .volume_of(mount)
                    .and_then(|key| self.volumes.get(key));
                volume.is_some_and(is_local)
            })
    }
}

/// A public HTTP route to a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteSpec {
    /// A host name, a wildcard such as `*.example.com`, or
    /// [`ANY_DOMAIN`](crate::values::id::ANY_DOMAIN).
    pub domain: Domain,
    /// Empty if the route only redirects.
    pub service: ServiceName,
    /// The port in the container, or 0 if the route only redirects.
    pub port: u16,
    pub tls: bool,
    /// The path prefix, with a leading and no trailing slash, or empty to match every path.
    pub path: String,
    pub strip_path: bool,
    /// Maximum time from the end of a request to the start of its response. Defaults to
    /// the ingress's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response_timeout: Option<Duration>,
    #[serde(flatten)]
    pub rules: RouteRules,
}

impl RouteSpec {
    /// Returns each service that the ingress connects to for this route, with its port.
    pub fn backends(&self) -> impl Iterator<Item = (&str, u16)> {
        let own = (self.service.as_str(), self.port);
        let own = self.rules.redirect.is_none().then_some(own);
        let canary = self.rules.canary.as_ref();
        let canary = canary.map(|it| (it.service.as_str(), it.port));
        let auth = self.rules.forward_auth.as_ref();
        let auth = auth.and_then(|it| Some((it.host.as_str(), it.port?)));
        let asked = self.rules.on_demand.as_ref();
        let asked = asked.map(|it| (it.service.as_str(), it.port));
        [own, canary, auth, asked].into_iter().flatten()
    }

    /// Returns true if the route needs one certificate for exactly its domain.
    pub fn needs_certificate(&self) -> bool {
        self.tls && self.rules.on_demand.is_none()
    }
}

/// The spec of a service: its container, replica count and placement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSpec {
    pub kind: ServiceKind,
    /// The desired replica count. Ignored for [`Placement::Global`].
    pub replicas: u32,
    /// The schedule, for a service that runs periodically. Such a service has no replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
    pub placement: Placement,
    pub constraints: Vec<Constraint>,
    /// Node labels over whose values replicas are spread, before they are spread over nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spread_over: Vec<String>,
    pub max_replicas_per_node: Option<u32>,
    /// The resources that each replica reserves on its node.
    pub reservations: Resources,
    pub container: ContainerSpec,
    pub network_mode: NetworkMode,
    /// The attached networks. Empty unless `network_mode` is [`NetworkMode::Networks`].
    pub networks: BTreeMap<NetworkName, NetworkAttachment>,
    /// Host ports opened on every node.
    pub ports: Vec<PublishedPort>,
    pub depends_on: BTreeMap<ServiceName, Dependency>,
    pub update: UpdateConfig,
    pub rollback: UpdateConfig,
    pub restart: RestartPolicy,
    pub pull_policy: PullPolicy,
    pub spec_hash: SpecHash,
    /// The spec hash without cluster secrets and configs, if the service uses any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest_hash: Option<SpecHash>,
    /// Mount paths of anonymous volumes that do not need to outlive a container.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub disposable: BTreeSet<String>,
    /// The key of the volume behind each bind that has files and is data, by its path in the
    /// container.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub bind_volumes: BTreeMap<String, String>,
    /// The key of each volume without a name, by its path. One that only the image declares is
    /// added when a node reports it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unnamed_volumes: BTreeMap<String, String>,
    /// The services of one group are replaced one at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// True if all replicas use the same volumes, on one node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shares_volumes: bool,
    /// True if `jaco.yaml` does not set `volumes` for the service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_sharing_implied: bool,
    /// The dependencies after whose replacement this service is restarted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub restarts_with: BTreeSet<ServiceName>,
    /// The `backup.timeout` of the volumes that this service mounts, by key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub backup_timeouts: BTreeMap<String, Duration>,
    /// The steps that run before the first container of each version. They are part of the spec
    /// hash.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pre_start: Vec<PreStartStep>,
    /// The command that must succeed before a rollout completes, or empty for none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub verify: Vec<String>,
    /// The time after which each step of `pre_start`, and `verify`, is stopped and has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hook_timeout: Option<Duration>,
    /// The canary of rollouts, and whether their responses are judged.
    #[serde(default, skip_serializing_if = "RolloutSettings::is_default")]
    pub rollout: RolloutSettings,

    /// The reaction to a new image under the service's tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_update: Option<ImageUpdatePolicy>,
    /// Set for an entry of the compose file's `jobs`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub triggers: Option<JobTriggers>,
    /// The published ports with `mode: host`, which open only on the nodes with a replica.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub host_ports: BTreeSet<(u16, Protocol)>,
    /// The service that each alias in `links` stands for. Both are in lower case.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub links: BTreeMap<String, String>,
    /// True while a global service is stopped. It is then a spread service without replicas.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped_global: bool,
    /// True while a scheduled service is stopped. Its runs are then skipped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped_schedule: bool,
}

impl ServiceSpec {
    /// Returns true if the placement puts each of several replicas on a different node.
    pub fn spans_nodes(&self) -> bool {
        match self.placement {
            Placement::Global => true,
            Placement::Hosts(_) => self.replicas > 1,
            Placement::Spread | Placement::Pack => false,
        }
    }

    /// Pins the service's image to `digest`. Must be called only once, on a freshly parsed spec.
    pub fn pin_image(&mut self, digest: Digest) {
        self.hash_digest(&digest);
        self.container.digest = Some(digest);
    }

    /// Extends the spec hash by the digest of an image.
    pub fn hash_digest(&mut self, digest: &Digest) {
        let pinned = format!("{} {}", self.spec_hash, digest.as_str());
        self.spec_hash = SpecHash::new(sha256_hex(pinned.as_bytes()));
    }

    /// Returns true if a container that exits with code 0 counts as completed.
    pub fn may_complete(&self) -> bool {
        self.kind == ServiceKind::Job || !self.restart.condition.is_always()
    }

    /// Returns the effective pull policy. A pinned image cannot change, so it is pulled only once.
    pub fn fetch_policy(&self) -> PullPolicy {
        match (self.pull_policy, &self.container.digest) {
            (PullPolicy::Always, Some(_)) => PullPolicy::Missing,
            (policy, _) => policy,
        }
    }

    /// Returns true if the manifests declare a volume or bind mount that ties a replica to its
    /// node. Images can declare volumes too; see `cluster::kept_data`.
    pub fn is_stateful(&self) -> bool {
        self.container
            .mounts
            .iter()
            .any(|mount| match &mount.source {
                MountSource::Volume { .. } => true,
                MountSource::Bind(bind) => !bind.is_system_file(),
                MountSource::Anonymous => self.keeps(&mount.target),
                _ => self.volume_of(mount).is_some(),
            })
    }

    /// Returns true if the service is stateful or mounts a system file. Earlier versions treated
    /// both alike, so replicated code must too.
    pub fn mounts_its_host(&self) -> bool {
        let mut mounts = self.container.mounts.iter();

        self.is_stateful() || mounts.any(|mount| matches!(mount.source, MountSource::Bind(_)))
    }

    /// Returns true if the manifests declare an anonymous volume that outlives its container.
    pub fn declares_unnamed_volume(&self) -> bool {
        let mut mounts = self.container.mounts.iter();
        mounts.any(|mount| mount.source == MountSource::Anonymous && self.keeps(&mount.target))
    }

    /// Returns the reason why old replicas stop first, or `None` if their replacements start first.
    ///
    /// An anonymous volume passes from one container to the next, so two cannot share it.
    pub fn stop_first_reason(
        &self,
        order: Option<UpdateOrder>,
        has_unnamed_volume: bool,
    ) -> Option<&'static str> {
        let is_pinned = matches!(self.placement, Placement::Hosts(_) | Placement::Global)
            || self.is_stateful() && self.max_replicas_per_node == Some(1);

        match order {
            _ if self.kind == ServiceKind::Job => Some("it is a job"),
            Some(UpdateOrder::StopFirst) => Some("its update order is `stop-first`"),
            _ if is_pinned => Some("its placement allows one replica on each node"),
            _ if has_unnamed_volume => Some("it has a volume without a name"),
            None if self.is_stateful() => Some(
                "it has a volume; for plain files, but never for a database, \
                 `deploy.update_config.order: start-first` avoids the gap",
            ),
            None if matches!(self.network_mode, NetworkMode::Service(_)) => {
                Some("its replacement would need the same ports in the network that it shares")
            }
            Some(UpdateOrder::StartFirst) | None => None,
        }
    }

    /// Returns the hash that the files give the service, whatever the cluster's secrets are.
    pub fn hash_of_files(&self) -> &SpecHash {
        self.manifest_hash.as_ref().unwrap_or(&self.spec_hash)
    }

    /// Returns true if an anonymous volume at `path` outlives its container. Always false for jobs.
    pub fn keeps(&self, path: &str) -> bool {
        self.kind == ServiceKind::Service && !self.disposable.contains(path)
    }
}

/// The kind of a service: long-running, or a job that runs to completion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServiceKind {
    #[default]
    Service,
    Job,
}

/// The placement strategy of a service. See `docs/concepts/placement.md`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Placement {
    #[default]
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

impl Constraint {
    /// Returns true if a node meets the constraint. An unknown architecture meets every one.
    pub fn admits<'a>(
        &self,
        hostname: &'a NodeName,
        arch: Option<&'a str>,
        label: impl FnOnce(&str) -> Option<&'a str>,
    ) -> bool {
        let actual = match &self.attribute {
            Attribute::Hostname => Some(hostname.as_str()),
            Attribute::Label(key) => label(key),
            Attribute::Arch if arch.is_none() => return true,
            Attribute::Arch => arch,
        };
        (actual == Some(self.value.as_str())) == self.equal
    }
}

/// The node attribute that a constraint compares.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Attribute {
    /// The hostname (`node.hostname`).
    Hostname,
    /// A node label (`node.labels.<key>`).
    Label(String),
    /// The architecture (`node.platform.arch`) under Docker's name, such as `amd64` or `arm64`.
    Arch,
}

/// An amount of CPU, in thousandths of a core, and memory, in bytes. Zero means unspecified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resources {
    pub cpu_millis: u64,
    pub memory_bytes: u64,
}

/// The network mode of a service's containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NetworkMode {
    /// The networks of the service.
    #[default]
    Networks,
    /// No network at all.
    None,
    /// The host's network. At most one replica runs per node.
    Host,
    /// The network namespace of a replica of that service on the same node.
    Service(ServiceName),
}

/// The settings of a service for one of its networks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkAttachment {
    pub aliases: Vec<String>,
}

/// A network declared in the compose file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkSpec {
    /// The name of the shared network that it refers to, or `None` for a network of the deployment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<String>,
    pub internal: bool,
    pub labels: BTreeMap<String, String>,
}

/// A named volume declared in the compose file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSpec {
    /// The Docker name: `jaco_<deployment>_<key>`, or the explicit `name:`.
    pub engine_name: String,
    /// True if the volume must already exist. JACO never creates it.
    pub external: bool,
    pub driver: Option<String>,
    pub driver_opts: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    /// True for the volume of a bind of a single file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_file: bool,
}

impl VolumeSpec {
    /// Returns true for a volume of the deployment's own on a node's disk. Only these are copied.
    pub fn is_plain(&self) -> bool {
        let is_local = self.driver.as_deref().is_none_or(|it| it == "local");
        !self.external && is_local && self.driver_opts.is_empty()
    }

    /// Returns the default spec for the volume `key` of a deployment.
    pub fn of(deployment: &str, key: &str) -> Self {
        let engine_name = match split_unnamed(key) {
            Some(_) => hashed_name(deployment, key),
            None => format!("jaco_{deployment}_{}", as_name(key)),
        };

        Self {
            engine_name,
            ..Self::default()
        }
    }
}

pub use super::blob::Content;

/// A host port that every node opens and forwards to the service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PublishedPort {
    pub host: u16,
    pub container: u16,
    pub protocol: Protocol,
    /// True if the port sets `x-jaco-proxy-protocol: v2`.
    pub proxy_protocol: bool,
    /// True if the port is opened only on each node's loopback address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_local: bool,
}

/// The transport protocol of a published port.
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

/// An entry of a service's `depends_on`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    pub condition: Condition,
    /// If false, a missing dependency does not block this service.
    pub required: bool,
}

/// The condition under which a dependency is satisfied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    ServiceStarted,
    ServiceHealthy,
    ServiceCompletedSuccessfully,
}

/// The `update_config` or `rollback_config` of a service. See `docs/concepts/rollouts.md`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateConfig {
    pub parallelism: u32,
    pub delay: Duration,
    pub monitor: Duration,
    /// If unset, start-first is used where the old and new replica can run together, else
    /// stop-first.
    pub order: Option<UpdateOrder>,
    pub failure_action: FailureAction,
    /// The tolerated failure ratio, in thousandths so that the type can implement `Eq`.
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

/// The order in which old replicas are stopped and new ones are started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UpdateOrder {
    StartFirst,
    StopFirst,
}

/// The action to take when a rollout fails.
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
    /// Maximum number of restarts, or [`RestartPolicy::UNLIMITED`].
    pub max_attempts: u32,
    /// The minimum time between a failure and the restart.
    pub delay: Duration,
    /// A job is restarted only after a failure, even with [`RestartCondition::Always`].
    #[serde(default, skip_serializing_if = "RestartCondition::is_always")]
    pub condition: RestartCondition,
}

/// The exits after which a service's container is restarted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestartCondition {
    /// Restart after every exit.
    #[default]
    Always,
    /// Restart unless the exit code is 0, which completes the replica.
    OnFailure,
    /// Never restart, even after a failure.
    Never,
}

impl RestartCondition {
    /// Returns true if every exit is followed by a restart.
    pub fn is_always(&self) -> bool {
        *self == Self::Always
    }
}

impl RestartPolicy {
    /// The value of `max_attempts` if the manifests give no number.
    pub const UNLIMITED: u32 = u32::MAX;
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self {
            max_attempts: Self::UNLIMITED,
            delay: Duration::ZERO,
            condition: RestartCondition::Always,
        }
    }
}

/// The policy for pulling a service's image.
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
