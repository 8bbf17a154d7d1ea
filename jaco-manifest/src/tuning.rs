//! Kernel and engine settings that few containers need.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Tuning settings, named after their compose keys. Unset fields use Docker's defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tuning {
    /// The CFS period. This and the next three fields are in microseconds.
    pub cpu_period: Option<i64>,
    pub cpu_quota: Option<i64>,
    pub cpu_rt_period: Option<i64>,
    pub cpu_rt_runtime: Option<i64>,
    /// The limit for memory plus swap in bytes, or -1 for unlimited.
    pub memswap_limit: Option<i64>,
    pub mem_swappiness: Option<i64>,
    pub oom_kill_disable: bool,
    pub oom_score_adj: Option<i64>,
    pub blkio_config: BlockIo,
    pub device_cgroup_rules: Vec<String>,
    pub storage_opt: BTreeMap<String, String>,
    /// The container's interface names, by network. In a `ContainerRequest`, the keys are Docker
    /// network names.
    pub interface_names: BTreeMap<String, String>,
}

/// Weights and rate limits of block devices. The maps are keyed by device path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BlockIo {
    pub weight: Option<u16>,
    pub weight_device: BTreeMap<String, u16>,
    pub device_read_bps: BTreeMap<String, u64>,
    pub device_write_bps: BTreeMap<String, u64>,
    pub device_read_iops: BTreeMap<String, u64>,
    pub device_write_iops: BTreeMap<String, u64>,
}

impl Tuning {
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the settings that grant access to devices or priority over the host's processes.
    pub(crate) fn host_settings(&self) -> Vec<(&'static str, String)> {
        let rules = self.device_cgroup_rules.iter();
        let mut settings: Vec<_> = rules
            .map(|it| ("device_cgroup_rules", it.clone()))
            .collect();
        if self.oom_kill_disable {
            settings.push(("oom_kill_disable", "true".to_owned()));
        }
        for (key, value) in [
            ("oom_score_adj", self.oom_score_adj.filter(|it| *it < 0)),
            ("cpu_rt_period", self.cpu_rt_period),
            ("cpu_rt_runtime", self.cpu_rt_runtime),
        ] {
            settings.extend(value.map(|value| (key, value.to_string())));
        }
        settings
    }
}
