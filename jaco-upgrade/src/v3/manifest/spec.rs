use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::paths::as_name;
use super::route_rules::RouteRules;
use super::schedule::Schedule;
use crate::v3::id::{DeploymentName, Domain, NetworkName, NodeName, ServiceName, SpecHash};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeploymentSpec {
    pub name: DeploymentName,
    pub acme: bool,
    pub acme_email: Option<String>,
    pub routes: Vec<RouteSpec>,
    pub services: BTreeMap<ServiceName, ServiceSpec>,
    pub networks: BTreeMap<NetworkName, NetworkSpec>,
    pub volumes: BTreeMap<String, VolumeSpec>,
    pub contents: BTreeMap<String, Content>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub policies: BTreeMap<String, super::volume_policy::VolumePolicy>,
}

impl DeploymentSpec {
    pub fn mounting<'a>(
        &'a self,
        key: &'a str,
    ) -> impl Iterator<Item = (&'a ServiceName, &'a ServiceSpec)> {
        (self.services.iter()).filter(move |(_, it)| it.volume_keys().any(|it| it == key))
    }

    pub fn privileged_services(&self) -> Vec<ServiceName> {
        let services = self.services.iter();
        let privileged = |service: &ServiceSpec| service.container.privileged_key(&self.volumes);
        let privileged = services.filter(|(_, service)| privileged(service).is_some());
        privileged.map(|(name, _)| name.clone()).collect()
    }

    pub fn shares_volumes(&self, service: &ServiceSpec) -> bool {
        let has_several_users = |key: &str| {
            let users = self.mounting(key).filter(|(_, user)| !user.spans_nodes());
            users.count() > 1
        };
        let is_plain = |key: &&str| self.volumes.get(*key).is_some_and(VolumeSpec::is_plain);
        let mut keys = service.volume_keys().filter(is_plain).peekable();

        keys.peek().is_some()
            && !service.spans_nodes()
            && (service.extras().shares_volumes || keys.any(has_several_users))
    }

    pub fn has_data_per_replica(&self, service: &ServiceSpec) -> bool {
        let is_local =
            |volume: &VolumeSpec| volume.driver.is_none() && volume.driver_opts.is_empty();
        let mut mounts = service.container.mounts.iter().filter(|it| !it.read_only);
        service.is_stateful()
            && !self.shares_volumes(service)
            && mounts.any(|mount| match &mount.source {
                MountSource::Volume { key, .. } => self.volumes.get(key).is_some_and(is_local),
                _ => false,
            })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteSpec {
    pub domain: Domain,
    pub service: ServiceName,
    pub port: u16,
    pub tls: bool,
    pub path: String,
    pub strip_path: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response_timeout: Option<Duration>,
    #[serde(flatten)]
    pub rules: RouteRules,
}

impl RouteSpec {
    pub fn needs_certificate(&self) -> bool {
        self.tls && self.rules.on_demand.is_none()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSpec {
    pub kind: ServiceKind,
    pub replicas: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
    pub placement: Placement,
    pub constraints: Vec<Constraint>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spread_over: Vec<String>,
    pub max_replicas_per_node: Option<u32>,
    pub reservations: Resources,
    pub container: ContainerSpec,
    pub network_mode: NetworkMode,
    pub networks: BTreeMap<NetworkName, NetworkAttachment>,
    pub ports: Vec<PublishedPort>,
    pub depends_on: BTreeMap<ServiceName, Dependency>,
    pub update: UpdateConfig,
    pub rollback: UpdateConfig,
    pub restart: RestartPolicy,
    pub pull_policy: PullPolicy,
    pub spec_hash: SpecHash,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest_hash: Option<SpecHash>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub disposable: BTreeSet<String>,
}

impl ServiceSpec {
    pub fn volume_keys(&self) -> impl Iterator<Item = &str> {
        (self.container.mounts.iter()).filter_map(|mount| match &mount.source {
            MountSource::Volume { key, .. } => Some(key.as_str()),
            _ => None,
        })
    }

    pub(crate) fn spans_nodes(&self) -> bool {
        match self.placement {
            Placement::Global => true,
            Placement::Hosts(_) => self.replicas > 1,
            Placement::Spread | Placement::Pack => false,
        }
    }

    pub fn may_complete(&self) -> bool {
        self.kind == ServiceKind::Job || !self.restart.condition.is_always()
    }

    pub fn is_stateful(&self) -> bool {
        self.container
            .mounts
            .iter()
            .any(|mount| match &mount.source {
                MountSource::Volume { .. } => true,
                MountSource::Bind(bind) => !bind.is_system_file(),
                MountSource::Anonymous => self.keeps(&mount.target),
                _ => false,
            })
    }

    pub(crate) fn mounts_its_host(&self) -> bool {
        let mut mounts = self.container.mounts.iter();

        self.is_stateful() || mounts.any(|mount| matches!(mount.source, MountSource::Bind(_)))
    }

    pub(crate) fn stop_first_reason(
        &self,
        order: Option<UpdateOrder>,
        has_unnamed_volume: bool,
    ) -> Option<&'static str> {
        let is_pinned = matches!(self.placement, Placement::Hosts(_) | Placement::Global)
            || self.is_stateful() && self.max_replicas_per_node == Some(1);

        match order {
            _ if self.kind == ServiceKind::Job => Some("it is a job"),
            Some(UpdateOrder::StopFirst) => Some("it sets `order: stop-first`"),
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

    pub fn keeps(&self, path: &str) -> bool {
        self.kind == ServiceKind::Service && !self.disposable.contains(path)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServiceKind {
    Service,
    Job,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Placement {
    Spread,
    Pack,
    Hosts(Vec<NodeName>),
    Global,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    pub attribute: Attribute,
    pub equal: bool,
    pub value: String,
}

impl Constraint {
    pub(crate) fn admits<'a>(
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

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Attribute {
    Hostname,
    Label(String),
    Arch,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resources {
    pub cpu_millis: u64,
    pub memory_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NetworkMode {
    Networks,
    None,
    Host,
    Service(ServiceName),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkAttachment {
    pub aliases: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkSpec {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<String>,
    pub internal: bool,
    pub labels: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSpec {
    pub engine_name: String,
    pub external: bool,
    pub driver: Option<String>,
    pub driver_opts: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
}

impl VolumeSpec {
    pub fn is_plain(&self) -> bool {
        let is_local = self.driver.as_deref().is_none_or(|it| it == "local");
        !self.external && is_local && self.driver_opts.is_empty()
    }

    pub fn of(deployment: &str, key: &str) -> Self {
        Self {
            engine_name: format!("jaco_{deployment}_{}", as_name(key)),
            ..Self::default()
        }
    }
}

pub use super::blob::Content;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PublishedPort {
    pub host: u16,
    pub container: u16,
    pub protocol: Protocol,
    pub proxy_protocol: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_local: bool,
}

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

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    pub condition: Condition,
    pub required: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    ServiceStarted,
    ServiceHealthy,
    ServiceCompletedSuccessfully,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateConfig {
    pub parallelism: u32,
    pub delay: Duration,
    pub monitor: Duration,
    pub order: Option<UpdateOrder>,
    pub failure_action: FailureAction,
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UpdateOrder {
    StartFirst,
    StopFirst,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailureAction {
    Pause,
    Continue,
    Rollback,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartPolicy {
    pub max_attempts: u32,
    pub delay: Duration,
    #[serde(default, skip_serializing_if = "RestartCondition::is_always")]
    pub condition: RestartCondition,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestartCondition {
    #[default]
    Always,
    OnFailure,
    Never,
}

impl RestartCondition {
    pub fn is_always(&self) -> bool {
        *self == Self::Always
    }
}

impl RestartPolicy {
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

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PullPolicy {
    Always,
    #[default]
    Missing,
    Never,
}

pub use super::container_spec::*;
