//! Checks that jobs run once, and before the services that wait for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jaco_core::cluster::deployment::{Phase, Replica, Revision};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::id::{DeploymentName, ReplicaId, ServiceName, SpecHash};
use jaco_core::manifest::spec::{Condition, ServiceKind, ServiceSpec};
use jaco_core::node::containers::labels::{GENERATION_LABEL, SPEC_HASH_LABEL};
use jaco_core::ports::container_runtime::ContainerRequest;

use super::rule::{Broken, Commit, hold};

type ServiceKey = (DeploymentName, ServiceName);

/// The history of jobs and of the containers that depend on them.
#[derive(Debug, Default)]
pub(crate) struct Jobs {
    /// Every job spec that has ever completed.
    done: BTreeSet<(ServiceKey, SpecHash)>,
    /// The jobs that an operator has asked to run again.
    restarted: BTreeSet<ServiceKey>,
    /// The replicas that completed the current spec of each job.
    by: BTreeMap<ServiceKey, (SpecHash, BTreeSet<ReplicaId>)>,
}

impl Jobs {
    /// Records the completed jobs.
    fn note(&mut self, state: &ClusterState) {
        for replica in state.replicas().filter(|replica| replica.has_completed()) {
            let key = (replica.deployment.clone(), replica.service.clone());
            self.done.insert((key, replica.spec_hash.clone()));
        }
    }

    /// Checks that no completed job runs again. Must be called with each state in order.
    pub(crate) fn check(&mut self, commit: &Commit<'_>) -> Result<(), Broken> {
        if let Command::Restart {
            deployment,
            service: Some(service),
            ..
        } = commit.proposal.command.plain()
        {
            self.restarted.insert((deployment.clone(), service.clone()));
        }

        let state = commit.after;
        self.note(state);
        for deployment in state.deployments.values() {
            for (service, spec) in &deployment.spec().services {
                let key = (deployment.name.clone(), service.clone());
                if spec.kind != ServiceKind::Job || self.restarted.contains(&key) {
                    continue;
                }
                let entry = self.by.entry(key);
                let (hash, by) = entry.or_insert_with(|| (spec.spec_hash.clone(), BTreeSet::new()));
                if *hash != spec.spec_hash || deployment.deleting {
                    (*hash, *by) = (spec.spec_hash.clone(), BTreeSet::new());
                }
                if deployment.deleting {
                    // A new deployment with this name runs its jobs again.
                    continue;
                }
                // Replicas of an earlier revision with the same spec can still be present.
                let done = deployment
                    .replicas_of(service)
                    .filter(|r| r.has_completed() && r.phase == Phase::Active);
                let done = done.filter(|replica| replica.spec_hash == *hash);
                by.extend(done.map(|replica| replica.id.clone()));
                let most = spec.replicas as usize;
                hold!(
                    by.len() <= most,
                    "{service} is done by {by:?}, not by {most}"
                );
            }
        }
        Ok(())
    }

    /// Checks that containers start only after the jobs that they depend on.
    pub(crate) fn check_start(
        &self,
        state: &ClusterState,
        container: &ContainerRequest,
    ) -> Result<(), Broken> {
        match state.replica(&container.name) {
            Ok(replica) if replica.spec_hash.as_str() == container.labels[SPEC_HASH_LABEL] => {
                let is_same_run =
                    replica.generation.to_string() == container.labels[GENERATION_LABEL];
                hold!(
                    !(is_same_run && replica.has_completed()),
                    "{} has completed, and runs again",
                    replica.id
                );
                self.check_awaited(state, replica)
            }
            // The replica was replaced while its container started.
            _ => Ok(()),
        }
    }

    fn check_awaited(&self, state: &ClusterState, replica: &Arc<Replica>) -> Result<(), Broken> {
        let deployment = &state.deployments[&replica.deployment];
        let Some(service) = deployment.service_of(replica) else {
            return Ok(());
        };
        for (name, on) in &service.depends_on {
            let key = (replica.deployment.clone(), name.clone());
            // The dependency can have been met under any revision since this replica's spec
            // appeared, because a new revision can arrive while the container starts.
            let other = |revision: &&Arc<Revision>| {
                let same = revision.spec.services.get(&replica.service);
                same.is_none_or(|same| same.spec_hash != replica.spec_hash)
            };
            let revisions = deployment.revisions.values().skip_while(other);
            let specs = revisions.map(|it| &it.spec).chain([deployment.spec()]);
            let mut kinds = specs.filter_map(|spec| spec.services.get(name));
            let is_done = |awaited: &ServiceSpec| {
                let kind = (key.clone(), awaited.spec_hash.clone());
                self.done.contains(&kind)
            };
            hold!(
                on.condition != Condition::ServiceCompletedSuccessfully || kinds.any(is_done),
                "{} runs before {name} is done",
                replica.id
            );
        }
        Ok(())
    }
}
