use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::deployment::{Deployment, Replica, ReplicaState, Revision};
use super::one_off::HookKind;
use super::rollout::Rollout;
use super::volume_copies::VolumeSnapshot;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::{DeploymentName, Identity, ReplicaId, ServiceName, SpecHash};
use crate::v3::manifest::spec::{DeploymentSpec, Protocol, RouteSpec, ServiceSpec};
use crate::v3::time::Timestamp;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct UpdateRecord {
    pub(crate) data: Option<DataStage>,
    pub(crate) hooks: Vec<HookRun>,
    pub(crate) followers: BTreeSet<ServiceName>,
    pub(crate) canaries: BTreeMap<ServiceName, u8>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) doubted: BTreeSet<ServiceName>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) overlapping: BTreeSet<ServiceName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) aborted_by: Option<Identity>,
    pub(crate) passed_at: Timestamp,
    pub(crate) snapshot_ids: Vec<String>,
    #[serde(skip)]
    pub(crate) held_revision: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DataStage {
    pub(crate) is_restore: bool,
    pub(crate) base: u64,
    pub(crate) revision: u64,
    pub(crate) index: u64,
    pub(crate) pending: BTreeSet<String>,
    pub(crate) snapshots: BTreeMap<String, VolumeSnapshot>,
    pub(crate) failure: Option<String>,
    pub(crate) held: BTreeSet<ServiceName>,
    #[serde(default)]
    pub(crate) overwritten: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HookRun {
    pub(crate) service: ServiceName,
    pub(crate) kind: HookKind,
    pub(crate) step: usize,
    pub(crate) spec_hash: SpecHash,
    pub(crate) number: u64,
    pub(crate) outcome: Option<Result<(), String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) millis: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) passed_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_outstanding: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OpenStage {
    Failed(String),
    Awaited(String),
}

impl OpenStage {
    pub(crate) fn has_failed(&self) -> bool {
        matches!(self, Self::Failed(_))
    }
}

impl Revision {
    pub(crate) fn was_accepted(&self) -> bool {
        let record = self.update();

        record.has_passed() && record.canaries.is_empty()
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

    pub(crate) fn has_passed(&self) -> bool {
        self.outcome == Some(Ok(()))
    }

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
    pub(crate) fn advice(&self, name: &DeploymentName) -> String {
        format!(
            "fix the cause and repeat `jaco rollback {name} --data --to {}`, or accept the mixed \
             data with `jaco rollout abort {name}`",
            self.base
        )
    }

    pub(crate) fn refusal(&self, name: &DeploymentName) -> Error {
        let message = format!(
            "the changed services of {name} stay down, because its data is half restored: {}; {}",
            self.failure.as_deref().unwrap_or_default(),
            self.advice(name)
        );

        Error::new(ErrorCode::ValidationFailed, message).with("field", "data")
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
    pub(crate) fn held(revision: &Revision) -> Self {
        let canaries =
            revision.spec.services.iter().filter_map(|(name, service)| {
                Some((name.clone(), service.extras().rollout.canary?))
            });

        Self {
            canaries: canaries.collect(),
            held_revision: Some(revision.number),
            ..Self::default()
        }
    }

    pub(crate) fn is_unreadable(&self) -> bool {
        self.held_revision.is_some()
    }

    fn holds_back(&self, deployment: &Deployment, name: &ServiceName) -> bool {
        let find = |number| deployment.revisions.get(&number);
        let Some(held) = self.held_revision.and_then(find) else {
            return false;
        };

        deployment
            .ran_whole
            .and_then(find)
            .is_none_or(|healthy| held.spec.changes_service(&healthy.spec, name))
    }

    pub(crate) fn canary_share(&self, deployment: &Deployment, name: &ServiceName) -> Option<u8> {
        let share = self.canaries.get(name).copied();

        share.filter(|_| deployment.has_open_rollout(name))
    }

    pub(crate) fn open_data_stage(&self) -> Option<OpenStage> {
        self.data.as_ref()?.open_stage()
    }

    pub(crate) fn before_start(
        &self,
        deployment: &Deployment,
        name: &ServiceName,
    ) -> Option<OpenStage> {
        if self.holds_back(deployment, name) {
            return Some(OpenStage::Awaited("a new apply".to_owned()));
        }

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

    pub(crate) fn before_end(
        &self,
        deployment: &Deployment,
        name: &ServiceName,
    ) -> Option<OpenStage> {
        let mut own = self.hooks.iter().filter(|run| run.service == *name);

        self.before_start(deployment, name)
            .or_else(|| own.find_map(|run| run.open_stage(deployment)))
    }

    pub(crate) fn is_prepared(&self) -> bool {
        let mut steps = self
            .hooks
            .iter()
            .filter(|run| run.kind == HookKind::PreStart);

        !self.is_unreadable() && self.open_data_stage().is_none() && steps.all(HookRun::has_passed)
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.is_prepared() && self.hooks.iter().all(HookRun::has_passed)
    }
}

impl Deployment {
    pub(crate) fn update(&self) -> UpdateRecord {
        self.revision().update()
    }

    pub(crate) fn partial_restore(&self) -> Option<DataStage> {
        let data = self.update().data?;

        (data.failure.is_some() && !data.overwritten.is_empty()).then_some(data)
    }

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

    pub(crate) fn hook_deadline(&self, hook: &Replica) -> Option<Timestamp> {
        let current = self.spec().services.get(&hook.service.base());
        let mut versions = current.into_iter().chain(self.service_of(hook));

        Some(hook.placed_at + versions.find_map(|service| service.extras().hook_timeout)?)
    }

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

    pub(crate) fn is_routed(&self, name: &ServiceName) -> bool {
        self.spec()
            .routes
            .iter()
            .any(|route| route.service == *name)
    }

    pub(crate) fn is_up_to_date(&self, replica: &Replica) -> bool {
        let service = self.spec().services.get(&replica.service);

        service.is_some_and(|service| service.spec_hash == replica.spec_hash)
    }

    pub(crate) fn canary_share(&self, name: &ServiceName) -> Option<u8> {
        if !self.has_open_rollout(name) {
            return None;
        }

        self.update().canary_share(self, name)
    }

    pub(super) fn has_open_rollout(&self, name: &ServiceName) -> bool {
        self.rollouts.get(name).is_some_and(Rollout::is_open)
    }

    pub(crate) fn previous_version(&self, name: &ServiceName) -> Option<(&ServiceSpec, &Revision)> {
        let revision = self.revisions.get(&self.ran_whole?)?;
        let service = revision.spec.services.get(name)?;

        self.spec()
            .changes_service(&revision.spec, name)
            .then_some((service, revision))
    }
}
