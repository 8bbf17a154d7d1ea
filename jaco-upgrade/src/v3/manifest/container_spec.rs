use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::host_access::{
    Allowed, Class, HostAccessDemand, RESERVED_PATHS, of_container, of_volume,
};
use super::spec::VolumeSpec;
use super::tuning::Tuning;
use crate::v3::images::reference::Digest;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerSpec {
    pub image: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<Digest>,
    pub command: Option<Vec<String>>,
    pub entrypoint: Option<Vec<String>>,
    pub environment: BTreeMap<String, String>,
    pub mounts: Vec<Mount>,
    pub healthcheck: Option<Healthcheck>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_interval: Option<Duration>,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    pub user: Option<String>,
    pub group_add: Vec<String>,
    pub working_dir: Option<String>,
    pub cap_add: Vec<String>,
    pub cap_drop: Vec<String>,
    pub privileged: bool,
    pub security_opt: Vec<String>,
    pub sysctls: BTreeMap<String, String>,
    pub ulimits: BTreeMap<String, Ulimit>,
    pub read_only: bool,
    pub logging: Option<Logging>,
    pub stop_signal: Option<String>,
    pub stop_grace_period: Option<Duration>,
    pub hostname: Option<String>,
    pub domainname: Option<String>,
    pub extra_hosts: Vec<String>,
    pub dns: Vec<String>,
    pub dns_search: Vec<String>,
    pub dns_opt: Vec<String>,
    pub init: Option<bool>,
    pub shm_size: Option<u64>,
    pub ipc: Option<String>,
    pub pid: Option<String>,
    pub uts: Option<String>,
    pub userns_mode: Option<String>,
    pub cgroup: Option<String>,
    pub cgroup_parent: Option<String>,
    pub devices: Vec<Device>,
    pub gpus: Vec<GpuRequest>,
    pub limits: Limits,
    #[serde(default, skip_serializing_if = "Tuning::is_default")]
    pub tuning: Box<Tuning>,
    pub platform: Option<String>,
    pub runtime: Option<String>,
    pub stdin_open: bool,
    pub tty: bool,
    pub post_start: Vec<Hook>,
    pub pre_stop: Vec<Hook>,
}

impl ContainerSpec {
    pub fn reference(&self) -> String {
        match &self.digest {
            Some(digest) => digest.reference(&self.image),
            None => self.image.clone(),
        }
    }

    pub fn privileged_key(&self, volumes: &BTreeMap<String, VolumeSpec>) -> Option<String> {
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

impl fmt::Debug for ContainerSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ContainerSpec")
            .field("image", &self.image)
            .field("mounts", &self.mounts)
            .finish_non_exhaustive()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    pub cpu_millis: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub memory_reservation_bytes: Option<u64>,
    pub pids: Option<i64>,
    pub cpu_shares: Option<u64>,
    pub cpuset: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Mount {
    pub target: String,
    pub source: MountSource,
    pub read_only: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MountSource {
    Volume {
        key: String,
        nocopy: bool,
        subpath: Option<String>,
    },
    Anonymous,
    Bind(BindSource),
    Tmpfs {
        size_bytes: Option<u64>,
        mode: Option<u32>,
        options: Option<String>,
    },
    Files(FileTree),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BindSource {
    pub path: String,
    pub create_host_path: bool,
    pub propagation: Option<String>,
    pub selinux: Option<String>,
}

const SYSTEM_FILES: [&str; 6] = [
    "/etc/localtime",
    "/etc/timezone",
    "/etc/ssl/certs",
    "/etc/ssl/certs/ca-certificates.crt",
    "/lib/modules",
    "/usr/share/zoneinfo",
];

impl BindSource {
    pub(crate) fn is_system_file(&self) -> bool {
        SYSTEM_FILES.contains(&self.path.trim_end_matches('/'))
            || self.path.starts_with("/usr/share/zoneinfo/")
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileTree {
    pub kind: FileKind,
    pub files: Vec<FileEntry>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileKind {
    Secret,
    Config,
    Bind,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileEntry {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<String>,
    pub path: String,
    pub content: String,
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Healthcheck {
    Disabled,
    Test {
        test: Vec<String>,
        interval: Option<Duration>,
        timeout: Option<Duration>,
        start_period: Option<Duration>,
        retries: Option<u32>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ulimit {
    pub soft: i64,
    pub hard: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Logging {
    pub driver: Option<String>,
    pub options: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    pub host: String,
    pub container: String,
    pub permissions: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GpuRequest {
    pub driver: Option<String>,
    pub count: Option<i64>,
    pub device_ids: Vec<String>,
    pub capabilities: Vec<String>,
    pub options: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    pub command: Vec<String>,
    pub user: Option<String>,
    pub privileged: bool,
    pub working_dir: Option<String>,
    pub environment: BTreeMap<String, String>,
}

impl fmt::Debug for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hook")
            .field("privileged", &self.privileged)
            .finish_non_exhaustive()
    }
}
