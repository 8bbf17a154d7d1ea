//! Finds the stage that a deployment's update has reached.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::cluster::deployment::{Deployment, Replica, ReplicaState, Revision, RevisionCause};
use crate::cluster::releases::ReleaseEntry;
use crate::cluster::rollout::Rollout;
use crate::cluster::update::{DataStage, HookRun, OpenStage, UpdateRecord};
use crate::id::{HookKind, ServiceName};
use crate::manifest::spec::{DeploymentSpec, FailureAction, Protocol, RouteSpec, ServiceSpec};
use crate::time::Timestamp;

impl Revision {
    /// Returns false for a revision that was left at its canary or before the end of a hook. A
    /// rollback to it would skip that stage.
    pub(crate) fn was_accepted(&self) -> bool {
        self.update.has_passed() && self.update.canaries.is_empty()
    }
}

impl HookRun {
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

    /// Returns the partial restore, which then no longer blocks other revisions.
    pub(crate) fn take_partial_restore(&mut self) -> Option<DataStage> {
        let partial = self.partial_restore()?;

        self.change_update(self.current, |record| {
            if let Some(data) = &mut record.data {
                data.overwritten.clear();
            }
        });
        Some(partial)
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

    /// Returns true while the current revision waits for the data that it goes back to.
    pub(crate) fn is_restoring(&self) -> bool {
        let mut data = self.update().data.iter();
        data.any(|data| data.is_restore && data.is_running())
    }

    /// Returns true if the current revision undoes a failed update, and gives a service the very
    /// containers that it had. That has no alternative.
    fn is_reverting(&self, name: &ServiceName) -> bool {
        let RevisionCause::Rollback(to) = self.revision().cause else {
            return false;
        };
        let restored = self.revisions.get(&to);

        self.release().entry == ReleaseEntry::Reverted
            && restored.is_none_or(|old| !self.spec().changes_service(&old.spec, name))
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
                && !self.is_reverting(name)
                && !self.spec().routes.is_empty()
                && self.spec().services.get(*name).is_some_and(is_wanted)
        });

        judged.map(|(name, _)| name)
    }
}
