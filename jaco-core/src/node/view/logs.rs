//! Selects the logs that `jaco logs` reads for its target.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::deployment::{Deployment, Replica, service_not_found};
use crate::cluster::failed_run::FailedRun;
use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::id::{DeploymentName, ReplicaId, ServiceName};
use crate::node::containers::log_archive::LogOrigin;

/// Returns the processor time that a search with a regular expression may have used after running
/// for `elapsed`. It grows, so that a search can follow a log indefinitely.
pub fn search_budget(elapsed: Duration) -> Duration {
    Duration::from_secs(30) + elapsed / 10
}

/// The logs of a deployment, of one of its services, or of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    pub deployment: DeploymentName,
    service: Option<ServiceName>,
    replica: Option<ReplicaId>,
    /// If set, selects only replicas of this revision that failed or are not running.
    failed_revision: Option<u64>,
}

/// Parses a target. If `service` is empty, `deployment` can also be a replica id.
///
/// # Errors
///
/// `deployment_not_found`, `service_not_found`.
pub fn select(
    state: &ClusterState,
    deployment: &str,
    service: &str,
    failed_revision: Option<u64>,
) -> Result<Selection, Error> {
    let mut selection = Selection {
        deployment: DeploymentName::new(deployment),
        service: None,
        replica: None,
        failed_revision,
    };
    if !service.is_empty() {
        let service = ServiceName::new(service);
        let spec = state.deployment(&selection.deployment)?.spec();
        if !spec.services.contains_key(&service) {
            return Err(service_not_found(spec, &service));
        }
        selection.service = Some(service);
    } else if !state.deployments.contains_key(&selection.deployment) {
        let id = ReplicaId::new(deployment);
        let known = state.replica(&id).map(|replica| replica.deployment.clone());
        // A removed replica may still have its last log lines stored.
        let left = || {
            let mut deployments = state.deployments.values();
            let left = deployments.find(|it| it.failed_runs.iter().any(|run| run.replica == id));
            left.map(|deployment| deployment.name.clone())
        };
        let found = known.ok().or_else(left);
        // If nothing matches, report a missing deployment, which is the most common kind of target.
        selection.deployment = match found {
            Some(name) => name,
            None => state.deployment(&selection.deployment)?.name.clone(),
        };
        selection.replica = Some(id);
    }
    Ok(selection)
}

/// Returns a selection for each deployment in which a removed replica could have had this id. Only
/// the log archives show whether it existed.
pub fn select_removed(state: &ClusterState, id: &str) -> Vec<Selection> {
    let names = state.deployments.keys();
    let owners = names.filter(|name| id.starts_with(&format!("{name}-")));
    let selection = |name: &DeploymentName| Selection {
        deployment: name.clone(),
        service: None,
        replica: Some(ReplicaId::new(id)),
        failed_revision: None,
    };
    owners.map(selection).collect()
}

impl Selection {
    /// Returns true if the selection is a replica that no longer exists.
    pub fn is_removed(&self, deployment: &Deployment) -> bool {
        let id = self.replica.as_ref();
        id.is_some_and(|id| !deployment.replicas.contains_key(id))
    }

    /// Returns true if the selection includes the archived log of a container.
    pub fn has_origin(&self, origin: &LogOrigin) -> bool {
        self.deployment == origin.deployment
            && self.replica.iter().all(|id| *id == origin.replica)
            && self.service.iter().all(|it| *it == origin.service)
            && self.failed_revision.is_none()
    }

    /// Returns true if the selection includes the log of `replica`.
    pub fn has(&self, deployment: &Deployment, replica: &Replica) -> bool {
        let revision = self.failed_revision;
        self.replica.as_ref().is_none_or(|id| *id == replica.id)
            && revision.is_none_or(|it| {
                it == replica.revision
                    && !replica.is_healthy()
                    && replica.service.hook_kind().is_none()
            })
            && match &self.service {
                Some(service) => deployment.has_log_of(service, replica),
                None => true,
            }
    }

    /// Returns the selected failed runs whose containers have been removed, oldest first.
    pub fn lost_runs(&self, deployment: &Deployment) -> Vec<Arc<FailedRun>> {
        let runs = deployment.lost_runs().filter(|run| {
            self.replica.as_ref().is_none_or(|id| *id == run.replica)
                && self.service.as_ref().is_none_or(|it| *it == run.service)
                && self.failed_revision.is_none_or(|it| it == run.revision)
        });
        runs.cloned().collect()
    }

    /// Returns the output of the failed health checks of a failed revision, as runs of one line.
    /// It covers the containers that still exist, whose own logs lack that line.
    pub(super) fn failed_checks(&self, deployment: &Deployment) -> Vec<Arc<FailedRun>> {
        let is_selected = |run: &FailedRun| {
            let replica = deployment.replicas.get(&run.replica);
            self.failed_revision == Some(run.revision)
                && replica.is_some_and(|replica| self.has(deployment, replica))
                && !deployment.lost_runs().any(|lost| **lost == *run)
        };

        let mut checks = Vec::new();
        for run in &deployment.failed_runs {
            if run.check_output().is_some() && is_selected(run) {
                checks.push(Arc::new(FailedRun {
                    lines: run.lines.last().cloned().into_iter().collect(),
                    ..FailedRun::clone(run)
                }));
            }
        }
        checks
    }
}
