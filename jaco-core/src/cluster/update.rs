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
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::deployment::{Deployment, Replica, ReplicaState, Revision};
use super::one_off::HookKind;
use super::rollout::Rollout;
use super::volume_copies::VolumeSnapshot;
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::{DeploymentName, Identity, ReplicaId, ServiceName, SpecHash};
use crate::manifest::spec::{DeploymentSpec, FailureAction, Protocol, RouteSpec, ServiceSpec};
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
    /// The services whose next step may begin while earlier ones are monitored or drain.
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
    /// The time at which it last passed. Copies of the data from before then lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) passed_at: Option<Timestamp>,
    /// True if it must run although its version has served, because its data was replaced.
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

impl Revision {
    /// Returns false for a revision that was left at its canary or before the end of a hook. A
    /// rollback to it would skip that stage.
    pub(crate) fn was_accepted(&self) -> bool {
        self.update.has_passed() && self.update.canaries.is_empty()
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

    /// Records that the data lacks this step, and that it has no container yet.
    pub(crate) fn mark_outstanding(&mut self) {
        self.outcome = Some(Err("its data was replaced".to_owned()));
        self.number = 0;
        self.is_outstanding = true;
    }

    pub(crate) fn open_stage(&self, deployment: &Deployment) -> Option<OpenStage> {
        let name = format!("{} of {}", self.kind.as_str(), self.service);
        let reason = match &self.outcome {
            Some(Ok(())) => return None,
            Some(Err(reason)) => reason,
            None if deployment.one_offs.contains_key(&self.key()) => {
                return Some(OpenStage::Awaited(name));
            }
            None => "its container was removed, so its outcome is unknown",
        };

        let replica = self.replica(&deployment.name);
        Some(OpenStage::Failed(format!(
            "{name} failed: {replica}: {reason}"
        )))
    }
}

impl DataStage {
    /// Returns the ways to end a partial restore.
    pub(crate) fn advice(&self, name: &DeploymentName) -> String {
        format!(
            "fix the cause and repeat `jaco rollback {name} --data --to {}`, or accept the mixed \
             data with `jaco rollout abort {name}`",
            self.base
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

impl UpdateRecord {
    /// Returns the share of a service's canary while its rollout is held there.
    pub(crate) fn canary_share(&self, deployment: &Deployment, name: &ServiceName) -> Option<u8> {
        let share = self.canaries.get(name).copied();

        share.filter(|_| deployment.has_open_rollout(name))
    }

    /// Returns the snapshot or restore, unless it has passed.
    pub(crate) fn open_data_stage(&self) -> Option<OpenStage> {
        self.data.as_ref()?.open_stage()
    }

    /// Returns the stage that keeps new containers of a service from starting.
    pub(crate) fn before_start(
        &self,
        deployment: &Deployment,
        name: &ServiceName,
    ) -> Option<OpenStage> {
        let data = self.data.as_ref().filter(|data| data.held.contains(name));
        let image = |name| Some(&deployment.spec().services.get(name)?.container.image);
        let steps = self.hooks.iter().filter(|run| {
            let is_followed = self.followers.contains(name) && image(name) == image(&run.service);
            run.kind == HookKind::PreStart && (run.service == *name || is_followed)
        });

        data.and_then(DataStage::open_stage)
            .or_else(|| steps.filter_map(|run| run.open_stage(deployment)).min())
            .or_else(|| {
                Some(OpenStage::Awaited(
                    deployment.step_on_volumes_of(name)?.id.to_string(),
                ))
            })
    }

    /// Returns the first stage that keeps the rollout of a service from completing.
    pub(crate) fn before_end(
        &self,
        deployment: &Deployment,
        name: &ServiceName,
    ) -> Option<OpenStage> {
        let mut own = self.hooks.iter().filter(|run| run.service == *name);

        self.before_start(deployment, name)
            .or_else(|| own.find_map(|run| run.open_stage(deployment)))
    }

    /// Returns true if the data stage and every `pre_start` have passed.
    pub(crate) fn is_prepared(&self) -> bool {
        let mut steps = self
            .hooks
            .iter()
            .filter(|run| run.kind == HookKind::PreStart);

        self.open_data_stage().is_none() && steps.all(HookRun::has_passed)
    }

    /// Returns true if the data stage and all hooks have passed.
    pub(crate) fn has_passed(&self) -> bool {
        self.is_prepared() && self.hooks.iter().all(HookRun::has_passed)
    }
}

impl Deployment {
    /// Returns the stages of the current revision.
    pub(crate) fn update(&self) -> &UpdateRecord {
        &self.revision().update
    }

    /// Changes the stages of a revision.
    pub(crate) fn change_update(&mut self, number: u64, change: impl FnOnce(&mut UpdateRecord)) {
        self.change_revision(number, |revision| change(&mut revision.update));
    }

    /// Returns the restore that has failed after it replaced a volume, until an operator repeats or
    /// aborts it. No version is known to work with such data.
    pub(crate) fn partial_restore(&self) -> Option<DataStage> {
        let data = self.update().data.clone()?;

        (data.failure.is_some() && !data.overwritten.is_empty()).then_some(data)
    }

    /// Returns the containers of `pre_start`, of any revision, that may be running.
    pub(crate) fn running_steps(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.one_offs
            .iter()
            .filter(|(name, _)| name.hook_kind() == Some(HookKind::PreStart))
            .filter_map(|(_, one_off)| self.replicas.get(&one_off.replica))
            .filter(|replica| {
                use ReplicaState::{Completed, Failed, Stopped};
                !matches!(replica.observed.state, Completed | Failed | Stopped)
            })
    }

    /// Returns a running step, possibly of a superseded revision, that must be the only writer of a
    /// service's volumes.
    fn step_on_volumes_of(&self, name: &ServiceName) -> Option<&Arc<Replica>> {
        self.running_steps().find(|step| {
            let spec = self.spec_of(step);
            step.service.base() == *name
                && spec
                    .services
                    .get(name)
                    .is_some_and(|service| spec.stops_for_pre_start(service))
        })
    }

    /// Returns the time at which a hook exceeds `hook_timeout`. The current revision's limit comes
    /// first, so that an apply can end a step that hangs.
    pub(crate) fn hook_deadline(&self, hook: &Replica) -> Option<Timestamp> {
        let current = self.spec().services.get(&hook.service.base());
        let mut versions = current.into_iter().chain(self.service_of(hook));

        Some(hook.placed_at + versions.find_map(|service| service.hook_timeout)?)
    }

    /// Returns the ports of a service's unchanged containers to which a route or a published port
    /// has moved since the last healthy revision. Another name for a routed port does not count.
    pub(crate) fn rerouted_ports(&self, name: &ServiceName) -> BTreeSet<u16> {
        let spec = self.spec();
        let Some(healthy) = self
            .ran_whole
            .and_then(|number| Some(&self.revisions.get(&number)?.spec))
            .filter(|healthy| {
                spec.services.contains_key(name) && !spec.changes_service(healthy, name)
            })
        else {
            return BTreeSet::new();
        };

        let routes = spec.routes.iter().filter(|route| route.service == *name);
        let routed = routes.filter(|route| {
            let has_backend = |old: &RouteSpec| old.service == *name && old.port == route.port;
            let mut before = healthy.routes.iter();

            match before.find(|old| old.domain == route.domain && old.path == route.path) {
                Some(old) => !has_backend(old),
                None => !healthy.routes.iter().any(has_backend),
            }
        });

        let published = |spec: &DeploymentSpec| -> BTreeMap<u16, u16> {
            let ports = spec.services[name].ports.iter();
            ports
                .filter(|port| port.protocol == Protocol::Tcp)
                .map(|port| (port.host, port.container))
                .collect()
        };
        let before = published(healthy);
        let mut moved = published(spec);
        moved.retain(|host, port| before.get(host).is_some_and(|old| old != port));

        routed
            .map(|route| route.port)
            .chain(moved.into_values())
            .collect()
    }

    /// Returns true for a service that a route leads to, and that therefore must not complete.
    pub(crate) fn is_routed(&self, name: &ServiceName) -> bool {
        self.spec()
            .routes
            .iter()
            .any(|route| route.service == *name)
    }

    /// Returns true for a replica of the old version that predates a secret of its revision.
    pub(crate) fn has_old_secret(&self, replica: &Replica) -> bool {
        let healthy = self
            .ran_whole
            .and_then(|number| self.revisions.get(&number));
        let Some(old) = healthy.and_then(|healthy| healthy.spec.services.get(&replica.service))
        else {
            return false;
        };

        // A later revision has the old version too, if an update has interrupted its new secret.
        let is_old = self.ran_whole == Some(replica.revision)
            || old.manifest_hash.is_some()
                && self.is_between_releases()
                && self
                    .service_of(replica)
                    .is_some_and(|own| own.manifest_hash == old.manifest_hash);
        is_old && replica.spec_hash != old.spec_hash
    }

    /// Returns true if a replica has the spec that the current revision asks for.
    pub(crate) fn is_up_to_date(&self, replica: &Replica) -> bool {
        let service = self.spec().services.get(&replica.service);

        service.is_some_and(|service| service.spec_hash == replica.spec_hash)
    }

    /// Returns the share of a service's canary while its rollout is held there.
    pub(crate) fn canary_share(&self, name: &ServiceName) -> Option<u8> {
        if !self.has_open_rollout(name) {
            return None;
        }

        self.update().canary_share(self, name)
    }

    /// Returns true while the rollout of a service is in progress or paused.
    pub(crate) fn has_open_rollout(&self, name: &ServiceName) -> bool {
        self.rollouts.get(name).is_some_and(Rollout::is_open)
    }

    /// Returns the last healthy version of a service with its revision, if an update replaces it.
    pub(crate) fn previous_version(&self, name: &ServiceName) -> Option<(&ServiceSpec, &Revision)> {
        let revision = self.revisions.get(&self.ran_whole?)?;
        let service = revision.spec.services.get(name)?;

        self.spec()
            .changes_service(&revision.spec, name)
            .then_some((service, revision))
    }

    /// Returns the services whose rollout fails on too many error responses.
    pub(crate) fn judged_services(&self) -> impl Iterator<Item = &ServiceName> {
        let judged = self.rollouts.iter().filter(|(name, rollout)| {
            let is_wanted = |service: &ServiceSpec| {
                service.update.failure_action != FailureAction::Continue
                    && !service.rollout.ignores_responses
            };

            rollout.is_moving()
                && !rollout.restarts
                && !self.is_rolled_back()
                && !self.spec().routes.is_empty()
                && self.spec().services.get(*name).is_some_and(is_wanted)
        });

        judged.map(|(name, _)| name)
    }
}
