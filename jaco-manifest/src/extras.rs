//! The settings of jobs, previews, hooks, rollouts and image updates.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::container_spec::Hook;
use super::route_rules::BasicAuth;
use super::schedule::Schedule;
use crate::values::id::ServiceName;
use crate::values::image_reference::Digest;

/// The `triggers` of a job, apart from its schedule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobTriggers {
    pub forbids_manual: bool,
    /// True if a run that is due waits for the previous one.
    pub queues: bool,
    /// True if a run that was due during an outage is dropped.
    pub skips_missed: bool,
}

/// The rules for the previews of a deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviewPolicy {
    /// The domain below which each preview gets its names.
    pub zone: String,
    /// The lifetime of a preview after its last apply.
    pub ttl: Duration,
    pub max: usize,
    /// The memory limit of each container, in bytes.
    pub memory: u64,
    /// True if containers may connect to addresses outside the cluster.
    pub egress: bool,
    pub basic_auth: Option<BasicAuth>,
    /// The volumes that start as a copy of a backup, by compose key.
    pub data: BTreeMap<String, PreviewData>,
}

/// An entry of `previews.data`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviewData {
    /// The command that removes private data from the copy, or empty for none.
    pub scrub: Vec<String>,
    /// The service whose image runs it, or `None` for the only one that mounts the volume.
    pub service: Option<ServiceName>,
    /// The path at which `scrub` finds the copy, while it fills a new volume for the preview.
    /// A command without it can only come from an earlier version, and is refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scrub_from: Option<String>,
}

/// The `update` key of a service. It covers all services with the same image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageUpdatePolicy {
    /// True for `roll`, false for `notify`.
    pub rolls: bool,
    /// The time for which the tag must have pointed to the new image.
    pub after: Duration,
    /// The times at which the tag is checked, and an update may begin.
    pub schedule: Option<Schedule>,
}

/// An entry of `pre_start`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreStartStep {
    /// The process to run. An empty command stands for that of the image.
    pub process: Hook,
    /// The image, or `None` for that of the service.
    pub image: Option<String>,
    /// The digest that `image` resolved to at apply time.
    pub digest: Option<Digest>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) container: Option<StepContainer>,
    /// The part of a PostgreSQL upgrade, for a step that JACO has added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conversion: Option<ConversionStep>,
}

/// A step of PostgreSQL's major upgrade, which runs as a step of `pre_start`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConversionStep {
    /// Compares the version of the data with that of the new image.
    Check,
    /// Dumps the data with the old image.
    Dump,
    /// Loads the dump with the new image, and verifies the result.
    Load,
}

/// The container keys that a step sets for itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StepContainer {
    pub(super) entrypoint: Option<Vec<String>>,
    pub(super) cap_drop: Vec<String>,
    pub(super) read_only: bool,
    pub(super) extra_hosts: Vec<String>,
    pub(super) volumes: Vec<StepVolume>,
}

/// A volume of the service, as a step mounts it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StepVolume {
    pub(super) key: String,
    pub(super) target: String,
    pub(super) read_only: bool,
}

/// The `rollout` key of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RolloutSettings {
    /// The percentage of clients that get a new version until it is promoted.
    pub canary: Option<u8>,
    /// The time after which a canary is promoted, or `None` to wait for an operator.
    pub promote_after: Option<Duration>,
    /// True if errors in responses never fail a rollout.
    pub ignores_responses: bool,
}

impl RolloutSettings {
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
