use serde::{Deserialize, Serialize};

use super::extras::ServiceExtras;
use super::spec::{
    ContainerSpec, DeploymentSpec, Hook, MountSource, NetworkMode, ServiceSpec, VolumeSpec,
};
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::{DeploymentName, ServiceName};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Class {
    Baseline,
    Host,
    Privileged,
}

impl Class {
    pub fn as_str(self) -> &'static str {
        match self {
            Class::Baseline => "baseline",
            Class::Host => "host",
            Class::Privileged => "privileged",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostAccessDemand {
    pub class: Class,
    pub key: String,
    pub value: String,
}

impl HostAccessDemand {
    pub(crate) fn host(key: &str, value: String) -> Self {
        Self {
            class: Class::Host,
            key: key.to_owned(),
            value,
        }
    }

    pub(crate) fn refusal(&self, service: &ServiceName) -> Error {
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

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Allowed {
    pub allow_binds: Vec<String>,
    pub allow_devices: Vec<String>,
    pub allow_runtimes: Vec<String>,
}

impl Allowed {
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

const LOG_DRIVERS: [&str; 4] = ["json-file", "local", "none", "journald"];

pub(crate) fn replicated_demands(
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    allowed: &Allowed,
) -> Vec<HostAccessDemand> {
    let mut demands = of_container(&service.container, allowed, &RESERVED_PATHS);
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
    let steps = ServiceExtras::of(spec).pre_start;
    if steps.iter().any(|step| step.process.privileged) {
        demand(Class::Privileged, "pre_start", "privileged");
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

fn of_owner(
    deployment: &DeploymentName,
    key: &str,
    volume: &VolumeSpec,
) -> Option<HostAccessDemand> {
    (volume.external && owner(volume)? != deployment.as_str()).then(|| external_volume(key, volume))
}

fn owner(volume: &VolumeSpec) -> Option<&str> {
    Some(volume.engine_name.strip_prefix("jaco_")?.split_once('_')?.0)
}

fn external_volume(key: &str, volume: &VolumeSpec) -> HostAccessDemand {
    HostAccessDemand::host("volumes", format!("{key}: external {}", volume.engine_name))
}

fn option_paths(volume: &VolumeSpec) -> impl Iterator<Item = &str> {
    let values = volume.driver_opts.values();
    let parts = values.flat_map(|value| value.split([',', '=', ':']));
    parts.map(str::trim).filter(|part| part.starts_with('/'))
}

fn touches(path: &str, reserved: &[&str]) -> bool {
    let near = |reserved: &&str| is_below(path, reserved) || is_below(reserved, path);
    reserved.iter().any(near)
}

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

fn is_safe_sysctl(name: &str) -> bool {
    SYSCTLS.contains(&name.trim().replace('/', ".").as_str())
}

pub(crate) fn normal(path: &str) -> String {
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

pub(super) fn is_below(path: &str, directory: &str) -> bool {
    let (path, directory) = (normal(path), normal(directory));
    let rest = path.strip_prefix(directory.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Granted {
    pub host: bool,
    pub privileged: bool,
}

impl Granted {
    pub(crate) fn and(self, other: Self) -> Self {
        Self {
            host: self.host && other.host,
            privileged: self.privileged && other.privileged,
        }
    }
}

impl Default for Granted {
    fn default() -> Self {
        Self {
            host: true,
            privileged: true,
        }
    }
}
