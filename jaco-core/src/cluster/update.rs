//! The progress of the stages around a revision's rollouts. See `docs/adr/0043-guarded-updates.md`.
//!
//! | stage | holds back | ends when |
//! |---|---|---|
//! | snapshot or restore | all changed services | the nodes report the last volume |
//! | `pre_start` | its service, and others with its image | its one-off container exits |
//! | canary | the removal of old replicas | an operator or its time promotes it |
//! | `verify` | the end of the rollout | its one-off container exits |
//!
//! Invariant (`tests/scheduler/hooks.rs`): only a report of success passes a stage. A hook whose
//! container is gone without one has failed, and runs again only if an operator asks for it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::volume_copies::VolumeSnapshot;
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::{DeploymentName, HookKind, Identity, ReplicaId, ServiceName, SpecHash};
use crate::time::Timestamp;

/// The stages of one revision. Most revisions have none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct UpdateRecord {
    pub(crate) data: Option<DataStage>,
    /// The hooks of all services. Those of one service are in the order in which they run.
    pub(crate) hooks: Vec<HookRun>,
    /// The services that also wait for the `pre_start` of others with their image.
    pub(crate) followers: BTreeSet<ServiceName>,
    /// The share of each canary that has not been promoted, in percent.
    pub(crate) canaries: BTreeMap<ServiceName, u8>,
    /// The services whose canary gets more errors than their old version.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) doubted: BTreeSet<ServiceName>,
    /// The services whose canary has had no request yet, although their old version has.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) untried: BTreeSet<ServiceName>,
    /// The services whose steps may overlap and grow, because their files set no pace.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) overlapping: BTreeSet<ServiceName>,
    /// The caller whose `jaco rollout abort` has caused this rollback.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) aborted_by: Option<Identity>,
    /// The time at which a stage last passed.
    pub(crate) passed_at: Timestamp,
    /// The short IDs of the snapshots of this and earlier updates, oldest first.
    pub(crate) snapshot_ids: Vec<String>,
}

/// The snapshot before an update, or the restore that undoes one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DataStage {
    pub(crate) is_restore: bool,
    /// The revision that the data belongs to.
    pub(crate) base: u64,
    /// The revision that began the stage.
    pub(crate) revision: u64,
    /// The log index at which the stage began.
    pub(crate) index: u64,
    /// The Docker names of the volumes that are not done.
    pub(crate) pending: BTreeSet<String>,
    pub(crate) snapshots: BTreeMap<String, VolumeSnapshot>,
    pub(crate) failure: Option<String>,
    /// The services that wait for the stage.
    pub(crate) held: BTreeSet<ServiceName>,
    /// The volumes that a restore has begun to overwrite, also in earlier attempts.
    #[serde(default)]
    pub(crate) overwritten: BTreeSet<String>,
}

/// A step of `pre_start`, or `verify`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HookRun {
    pub(crate) service: ServiceName,
    pub(crate) kind: HookKind,
    /// The position among the service's hooks of this kind.
    pub(crate) step: usize,
    /// The version of the service that it runs for.
    pub(crate) spec_hash: SpecHash,
    /// The number of its one-off container.
    pub(crate) number: u64,
    pub(crate) outcome: Option<Result<(), String>>,
    /// The time for which its container ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) millis: Option<u64>,
    /// True for a `verify` that must run although its version has served, after a restore.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_outstanding: bool,
}

/// A stage that has not passed. A failure sorts first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OpenStage {
    /// It has failed for this reason.
    Failed(String),
    /// The stage with this name has yet to end.
    Awaited(String),
}

impl OpenStage {
    pub(crate) fn has_failed(&self) -> bool {
        matches!(self, Self::Failed(_))
    }
}

impl HookRun {
    pub(crate) fn replica(&self, deployment: &DeploymentName) -> ReplicaId {
        let kind = self.kind.as_str();

        ReplicaId::new(format!(
            "{deployment}-{}-{kind}{}",
            self.service, self.number
        ))
    }

    /// Returns the name under which its container is placed.
    pub(crate) fn key(&self) -> ServiceName {
        let kind = self.kind.as_str();

        ServiceName::new(format!("{}@{kind}{}", self.service, self.number))
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.outcome == Some(Ok(()))
    }
}

impl DataStage {
    /// Returns the ways to end a partial restore.
    pub(crate) fn advice(&self, name: &DeploymentName) -> String {
        let command = if self.base == self.revision {
            format!("jaco backup restore {name}")
        } else {
            format!("jaco rollback {name} --data --to {}", self.base)
        };

        format!(
            "fix the cause and repeat `{command}`, or accept the mixed data with `jaco rollout \
             abort {name}`"
        )
    }

    /// Returns the error for a partial restore.
    pub(crate) fn refusal(&self, name: &DeploymentName) -> Error {
        let message = format!(
            "the changed services of {name} stay down, because its data is half restored: {}; {}",
            self.failure.as_deref().unwrap_or_default(),
            self.advice(name)
        );

        Error::new(ErrorCode::ValidationFailed, message)
            .of_kind(ErrorKind::RestoreIncomplete)
            .with("field", "data")
    }

    pub(crate) fn is_running(&self) -> bool {
        !self.pending.is_empty() && self.failure.is_none()
    }

    pub(crate) fn open_stage(&self) -> Option<OpenStage> {
        let name = if self.is_restore {
            "the restore of the data"
        } else {
            "the snapshot of backup.on_update"
        };

        match &self.failure {
            Some(reason) => Some(OpenStage::Failed(format!("{name} failed: {reason}"))),
            None => self
                .is_running()
                .then(|| OpenStage::Awaited(name.to_owned())),
        }
    }
}
