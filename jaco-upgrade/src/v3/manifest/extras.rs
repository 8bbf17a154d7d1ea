use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::route_rules::BasicAuth;
use super::schedule::Schedule;
use super::spec::{DeploymentSpec, Hook, Protocol, ServiceSpec};
use crate::v3::id::ServiceName;
use crate::v3::images::reference::Digest;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceExtras {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shares_volumes: bool,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub restarts_with: BTreeSet<ServiceName>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub backup_timeouts: BTreeMap<String, Duration>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pre_start: Vec<PreStartStep>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub verify: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hook_timeout: Option<Duration>,
    #[serde(skip_serializing_if = "RolloutSettings::is_default")]
    pub rollout: RolloutSettings,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub backup_on_update: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image_update: Option<ImageUpdatePolicy>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previews: Option<PreviewPolicy>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub triggers: Option<JobTriggers>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub host_ports: BTreeSet<(u16, Protocol)>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) links: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) stopped_global: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) stopped_schedule: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobTriggers {
    pub forbids_manual: bool,
    pub queues: bool,
    pub skips_missed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviewPolicy {
    pub zone: String,
    pub ttl: Duration,
    pub max: usize,
    pub memory: u64,
    pub egress: bool,
    pub basic_auth: Option<BasicAuth>,
    pub data: BTreeMap<String, PreviewData>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviewData {
    pub scrub: Vec<String>,
    pub service: Option<ServiceName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scrub_from: Option<String>,
}

impl ServiceSpec {
    pub(crate) fn size(&self) -> u32 {
        if self.schedule.is_some() {
            u32::from(!self.extras().stopped_schedule)
        } else {
            self.replicas
        }
    }

    pub(crate) fn is_triggered(&self) -> bool {
        self.schedule.is_some() || self.extras().triggers.is_some()
    }
}

impl DeploymentSpec {
    pub fn preview_policy(&self) -> Option<PreviewPolicy> {
        self.services.values().next()?.extras().previews
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageUpdatePolicy {
    pub rolls: bool,
    pub after: Duration,
    pub schedule: Option<Schedule>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreStartStep {
    pub process: Hook,
    pub image: Option<String>,
    pub digest: Option<Digest>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) container: Option<StepContainer>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StepContainer {
    pub(super) entrypoint: Option<Vec<String>>,
    pub(super) cap_drop: Vec<String>,
    pub(super) read_only: bool,
    pub(super) extra_hosts: Vec<String>,
    pub(super) volumes: Vec<StepVolume>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StepVolume {
    pub(super) key: String,
    pub(super) target: String,
    pub(super) read_only: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RolloutSettings {
    pub canary: Option<u8>,
    pub promote_after: Option<Duration>,
    pub ignores_responses: bool,
}

impl RolloutSettings {
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
