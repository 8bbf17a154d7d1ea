//! Classifies the host access that a service requests. See `docs/operations/security.md`.
//!
//! A pure function maps a manifest to its [`HostAccessDemand`]s. Validation prints them, and
//! The leader compares them with the author's rights. The node checks again before it starts a
//! container, using its own allow lists and with symlinks resolved.
//!
//! Invariant (`tests/manifest/host_access.rs`): every known escape produces a demand, and no
//! harmless file does.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::extras::PreStartStep;
use super::spec::{
    ContainerSpec, DeploymentSpec, Hook, MountSource, NetworkMode, ServiceSpec, VolumeSpec,
};
use crate::values::error::{Error, ErrorCode};
use crate::values::id::{DeploymentName, ServiceName};

/// The level of host access that a service needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Class {
    /// No access beyond its own containers.
    Baseline,
    /// Some access to the host. Requires the `host` right.
    Host,
    /// Full control of the host. Requires the label and the `privileged` right.
    Privileged,
}

impl Class {
    /// Returns the name in snake_case.
    pub fn as_str(self) -> &'static str {
        match self {
            Class::Baseline => "baseline",
            Class::Host => "host",
            Class::Privileged => "privileged",
        }
    }
}

/// A compose key that requests access beyond the container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostAccessDemand {
    /// The level of access that the key requests.
    pub class: Class,
    /// The name of the compose key.
    pub key: String,
    /// The value that requests the access.
    pub value: String,
}

impl HostAccessDemand {
    /// Creates a demand for the right `host`.
    pub fn host(key: &str, value: String) -> Self {
        Self {
            class: Class::Host,
            key: key.to_owned(),
            value,
        }
    }

    /// Returns the error for a caller that lacks the right.
    pub fn refusal(&self, service: &ServiceName) -> Error {
        let (right, key, value) = (self.class.as_str(), &self.key, &self.value);
        let message = format!(
            "service \"{service}\" requests {key}: {value}, which requires the right \"{right}\""
        );
        Error::new(ErrorCode::PermissionDenied, message)
            .with("right", right)
            .with("service", service)
            .with("key", key)
    }
}

/// The host access that nodes allow for every workload, without any right.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Allowed {
    /// Host directories that can be mounted. Paths below them are allowed only in existing
    /// revisions.
    pub allow_binds: Vec<String>,
    /// Allowed devices, by their path on the host.
    pub allow_devices: Vec<String>,
    /// Allowed container runtimes.
    pub allow_runtimes: Vec<String>,
}

impl Allowed {
    /// Returns the intersection of both allow lists.
    pub fn and(&self, other: &Self) -> Self {
        let both = |ours: &[String], theirs: &[String]| {
            let shared = ours.iter().filter(|one| theirs.contains(one));
            shared.cloned().collect()
        };
        let below = |path: &&String, dirs: &[String]| dirs.iter().any(|dir| is_below(path, dir));
        let ours = self.allow_binds.iter();
        let ours = ours.filter(|path| below(path, &other.allow_binds));
        let theirs = other.allow_binds.iter();
        let theirs = theirs.filter(|path| below(path, &self.allow_binds));
        let mut allow_binds: Vec<String> = ours.chain(theirs).cloned().collect();
        allow_binds.sort();
        allow_binds.dedup();
        Self {
            allow_binds,
            allow_devices: both(&self.allow_devices, &other.allow_devices),
            allow_runtimes: both(&self.allow_runtimes, &other.allow_runtimes),
        }
    }
}

/// Paths that grant control of the host or the cluster: the engine's sockets and JACO's own files.
pub const RESERVED_PATHS: [&str; 8] = [
    "/var/run/docker.sock",
    "/run/docker.sock",
    "/run/containerd",
    "/var/run/containerd",
    "/etc/jaco",
    "/var/lib/jaco",
    "/run/jaco",
    "/var/run/jaco",
];

/// Docker's default capabilities. `NET_RAW` is granted only if a service adds it explicitly.
const CAPABILITIES: [&str; 14] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// The safe sysctls from the baseline profile of the Kubernetes Pod Security Standards.
const SYSCTLS: [&str; 10] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_syncookies",
];

/// Log drivers that write locally and make no network connections.
const LOG_DRIVERS: [&str; 4] = ["json-file", "local", "none", "journald"];

/// Maximum length of a `network_mode: service:` chain. A longer one counts as the host network.
const MAX_NETWORK_HOPS: usize = 32;

/// Returns all host access that a service requests.
pub fn demands(
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    allowed: &Allowed,
) -> Vec<HostAccessDemand> {
    let mut demands = direct_demands(spec, service, allowed);
    demands.extend(indirect_demands(spec, service));
    demands.extend(foreign_names(spec, service).map(|(_, demand)| demand));
    demands
}

/// Returns the volumes of a service whose `name` could be that of another deployment's or another
/// program's. Like [`indirect_demands`], these are checked only by the leader.
pub fn foreign_names<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = (&'a VolumeSpec, HostAccessDemand)> {
    service.volume_keys().filter_map(|key| {
        let volume = spec.volumes.get(key)?;
        let is_foreign = !volume.external && owner(volume) != Some(spec.name.as_str());

        let value = format!("{key}: name {}", volume.engine_name);
        is_foreign.then(|| (volume, HostAccessDemand::host("volumes", value)))
    })
}

/// Returns the demands that only the leader checks. Earlier versions accepted them, so their
/// containers must still start.
pub fn indirect_demands(spec: &DeploymentSpec, service: &ServiceSpec) -> Vec<HostAccessDemand> {
    let mut demands = Vec::new();
    if let NetworkMode::Service(with) = &service.network_mode
        && reaches_host_network(spec, with)
    {
        demands.push(HostAccessDemand::host(
            "network_mode",
            format!("service:{with}"),
        ));
    }
    for mount in &service.container.mounts {
        if let MountSource::Volume { key, .. } = &mount.source
            && let Some(volume) = spec.volumes.get(key)
            && volume.external
            && owner(volume).is_none()
        {
            demands.push(external_volume(key, volume));
        }
    }
    // Other drivers, such as `cdi`, can expose any kind of device.
    let drivers = service
        .container
        .gpus
        .iter()
        .filter_map(|gpu| gpu.driver.as_deref());
    for driver in drivers.filter(|driver| !matches!(*driver, "" | "nvidia")) {
        demands.push(HostAccessDemand::host("gpus", format!("driver {driver}")));
    }
    demands
}

fn reaches_host_network<'a>(spec: &'a DeploymentSpec, mut name: &'a ServiceName) -> bool {
    for _ in 0..MAX_NETWORK_HOPS {
        match spec.services.get(name).map(|service| &service.network_mode) {
            Some(NetworkMode::Service(next)) => name = next,
            mode => return mode == Some(&NetworkMode::Host),
        }
    }
    true
}

/// Returns the demands that the keys of the service make by themselves.
pub fn direct_demands(
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    allowed: &Allowed,
) -> Vec<HostAccessDemand> {
    let mut demands = of_container(&service.container, allowed, &RESERVED_PATHS);
    if service.pre_start.iter().any(|step| step.process.privileged) {
        demands.push(HostAccessDemand {
            class: Class::Privileged,
            key: "pre_start".to_owned(),
            value: "privileged".to_owned(),
        });
    }
    if service.network_mode == NetworkMode::Host {
        demands.push(host_network());
    }
    for mount in &service.container.mounts {
        if let MountSource::Volume { key, .. } = &mount.source
            && let Some(volume) = spec.volumes.get(key)
        {
            demands.extend(of_volume(key, volume, &RESERVED_PATHS));
            demands.extend(of_owner(&spec.name, key, volume));
        }
    }
    demands
}

fn host_network() -> HostAccessDemand {
    HostAccessDemand::host("network_mode", "host".to_owned())
}

/// Returns the highest class among `demands`.
pub fn class(demands: &[HostAccessDemand]) -> Class {
    let classes = demands.iter().map(|demand| demand.class);
    classes.max().unwrap_or(Class::Baseline)
}

/// Returns the host access that a container requests. Paths in `reserved` require privileges.
pub fn of_container(
    spec: &ContainerSpec,
    allowed: &Allowed,
    reserved: &[&str],
) -> Vec<HostAccessDemand> {
    let mut found = Vec::new();
    let mut demand = |class: Class, key: &str, value: &str| {
        found.push(HostAccessDemand {
            class,
            key: key.to_owned(),
            value: value.to_owned(),
        });
    };
    if spec.privileged {
        demand(Class::Privileged, "privileged", "true");
    }
    for option in spec
        .security_opt
        .iter()
        .filter(|text| !only_restricts(text))
    {
        demand(Class::Privileged, "security_opt", option);
    }
    for (key, hooks) in [
        ("post_start", &spec.post_start),
        ("pre_stop", &spec.pre_stop),
    ] {
        if hooks.iter().any(|hook: &Hook| hook.privileged) {
            demand(Class::Privileged, key, "privileged");
        }
    }
    for mount in &spec.mounts {
        if let MountSource::Bind(bind) = &mount.source {
            let path = normal(&bind.path);
            if touches(&path, reserved) {
                demand(Class::Privileged, "volumes", &bind.path);
            } else if !allowed.allow_binds.iter().any(|dir| is_below(&path, dir)) {
                demand(Class::Host, "volumes", &bind.path);
            }
        }
    }
    for capability in spec.cap_add.iter().filter(|name| !is_baseline(name)) {
        demand(Class::Host, "cap_add", capability);
    }
    for device in &spec.devices {
        let path = normal(&device.host);
        if !allowed.allow_devices.iter().any(|one| normal(one) == path) {
            demand(Class::Host, "devices", &device.host);
        }
    }
    for (key, value) in [
        ("pid", &spec.pid),
        ("ipc", &spec.ipc),
        ("uts", &spec.uts),
        ("userns_mode", &spec.userns_mode),
        ("cgroup", &spec.cgroup),
    ] {
        // A container referenced by name could belong to any deployment.
        let reaches = |value: &str| value == "host" || value.starts_with("container:");
        if let Some(value) = value.as_deref().filter(|value| reaches(value.trim())) {
            demand(Class::Host, key, value);
        }
    }
    if let Some(parent) = &spec.cgroup_parent {
        demand(Class::Host, "cgroup_parent", parent);
    }
    let runtime = spec.runtime.iter();
    for runtime in runtime.filter(|name| !allowed.allow_runtimes.contains(name)) {
        demand(Class::Host, "runtime", runtime);
    }
    for (key, value) in spec.tuning.host_settings() {
        demand(Class::Host, key, &value);
    }
    for key in spec.annotations.keys() {
        demand(Class::Host, "annotations", key);
    }
    let driver = spec.logging.as_ref().and_then(|it| it.driver.as_deref());
    if let Some(driver) = driver.filter(|driver| !LOG_DRIVERS.contains(driver)) {
        demand(Class::Host, "logging", driver);
    }
    for sysctl in spec.sysctls.keys().filter(|name| !is_safe_sysctl(name)) {
        demand(Class::Host, "sysctls", sysctl);
    }
    found
}

/// Returns the host access that a named volume requests, regardless of its owner. Its driver
/// options are mount options, so they can bind or overlay any host path.
pub fn of_volume(key: &str, volume: &VolumeSpec, reserved: &[&str]) -> Option<HostAccessDemand> {
    let path = option_paths(volume).find(|path| touches(path, reserved));
    let (class, value) = if let Some(path) = path {
        (Class::Privileged, format!("{key}: driver_opts {path}"))
    } else if !volume.driver_opts.is_empty() {
        (Class::Host, format!("{key}: driver_opts"))
    } else {
        let driver = volume.driver.as_deref().filter(|name| *name != "local")?;
        (Class::Host, format!("{key}: driver {driver}"))
    };
    Some(HostAccessDemand {
        class,
        key: "volumes".to_owned(),
        value,
    })
}

/// Returns a demand for an external volume whose name belongs to another deployment.
fn of_owner(
    deployment: &DeploymentName,
    key: &str,
    volume: &VolumeSpec,
) -> Option<HostAccessDemand> {
    (volume.external && owner(volume)? != deployment.as_str()).then(|| external_volume(key, volume))
}

/// Returns the deployment in a name of the form `jaco_<deployment>_<key>`.
fn owner(volume: &VolumeSpec) -> Option<&str> {
    Some(volume.engine_name.strip_prefix("jaco_")?.split_once('_')?.0)
}

fn external_volume(key: &str, volume: &VolumeSpec) -> HostAccessDemand {
    HostAccessDemand::host("volumes", format!("{key}: external {}", volume.engine_name))
}

/// Returns the absolute paths in a volume's options, as in `device: /a` or `o: lowerdir=/b:/a,ro`.
fn option_paths(volume: &VolumeSpec) -> impl Iterator<Item = &str> {
    let values = volume.driver_opts.values();
    let parts = values.flat_map(|value| value.split([',', '=', ':']));
    parts.map(str::trim).filter(|part| part.starts_with('/'))
}

/// Returns true if `path` equals, contains or is inside one of the `reserved` paths.
fn touches(path: &str, reserved: &[&str]) -> bool {
    let near = |reserved: &&str| is_below(path, reserved) || is_below(reserved, path);
    reserved.iter().any(near)
}

/// Returns true for a `security_opt` value that only removes privileges.
fn only_restricts(option: &str) -> bool {
    matches!(
        option.trim(),
        "no-new-privileges" | "no-new-privileges:true" | "no-new-privileges=true"
    )
}

fn is_baseline(capability: &str) -> bool {
    let name = capability.trim().to_ascii_uppercase();
    CAPABILITIES.contains(&name.strip_prefix("CAP_").unwrap_or(&name))
}

/// Returns true for a safe sysctl. Docker accepts both dots and slashes as separators.
fn is_safe_sysctl(name: &str) -> bool {
    SYSCTLS.contains(&name.trim().replace('/', ".").as_str())
}

/// Removes empty, `.` and `..` components from a path. As in the kernel, `/..` is `/`.
pub fn normal(path: &str) -> String {
    let mut names: Vec<&str> = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()),
            name => names.push(name),
        }
    }
    format!("/{}", names.join("/"))
}

/// Returns true if `path` is `directory` or is inside it.
pub(super) fn is_below(path: &str, directory: &str) -> bool {
    let (path, directory) = (normal(path), normal(directory));
    let rest = path.strip_prefix(directory.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Checks on the node that a container requests no more host access than it was granted.
///
/// All paths, including those in volume options, are checked after `resolve` has followed symlinks.
///
/// # Errors
///
/// Returns the demands that were not granted.
pub fn may_start(
    (spec, volumes): (&ContainerSpec, &BTreeMap<String, VolumeSpec>),
    is_on_host_network: bool,
    granted: Granted,
    allowed: &Allowed,
    reserved: &[&str],
    resolve: &dyn Fn(&str) -> String,
) -> Result<(), Vec<HostAccessDemand>> {
    let mut real = spec.clone();
    for mount in &mut real.mounts {
        if let MountSource::Bind(bind) = &mut mount.source {
            // Like Docker, remove `..` lexically before following symlinks.
            bind.path = resolve(&normal(&bind.path));
        }
    }
    for device in &mut real.devices {
        device.host = resolve(&device.host);
    }
    let mut allowed = allowed.clone();
    for path in allowed
        .allow_binds
        .iter_mut()
        .chain(&mut allowed.allow_devices)
    {
        *path = resolve(path);
    }
    let reserved: Vec<String> = reserved.iter().map(|path| resolve(path)).collect();
    let reserved: Vec<&str> = reserved.iter().map(String::as_str).collect();
    let mut demands = of_container(&real, &allowed, &reserved);
    demands.extend(is_on_host_network.then(host_network));
    for (key, volume) in volumes {
        let mut real = volume.clone();
        let paths = option_paths(volume).map(resolve).enumerate();
        // Add to the original options, so that both the written and the resolved paths are checked.
        real.driver_opts
            .extend(paths.map(|(number, path)| (format!("resolved {number}"), path)));
        demands.extend(of_volume(key, &real, &reserved));
    }
    demands.retain(|demand| match demand.class {
        Class::Baseline => false,
        Class::Host => !granted.host,
        Class::Privileged => !granted.privileged,
    });
    if demands.is_empty() {
        Ok(())
    } else {
        Err(demands)
    }
}

/// The rights with which a revision was admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Granted {
    pub host: bool,
    pub privileged: bool,
}

impl Granted {
    /// The rights of a plain token.
    pub const NONE: Self = Self {
        host: false,
        privileged: false,
    };

    /// Returns the rights that both have.
    pub fn and(self, other: Self) -> Self {
        Self {
            host: self.host && other.host,
            privileged: self.privileged && other.privileged,
        }
    }
}

impl Default for Granted {
    /// Grants everything. Revisions from versions that recorded no rights passed the rules of their
    /// time.
    fn default() -> Self {
        Self {
            host: true,
            privileged: true,
        }
    }
}

impl ContainerSpec {
    /// Returns the compose key with which this container requests privileges, if any.
    pub fn privileged_key(
        &self,
        steps: &[PreStartStep],
        volumes: &BTreeMap<String, VolumeSpec>,
    ) -> Option<String> {
        if steps.iter().any(|step| step.process.privileged) {
            return Some("pre_start".to_owned());
        }

        let mut demands = of_container(self, &Allowed::default(), &RESERVED_PATHS);
        for mount in &self.mounts {
            if let MountSource::Volume { key, .. } = &mount.source
                && let Some(volume) = volumes.get(key)
            {
                demands.extend(of_volume(key, volume, &RESERVED_PATHS));
            }
        }
        let privileged = |demand: &HostAccessDemand| demand.class == Class::Privileged;
        demands
            .into_iter()
            .find(privileged)
            .map(|demand| demand.key)
    }
}
