//! The dependencies of a service's next replica. The old replica keeps running until they are met.

use super::restart;
use crate::cluster::deployment::{Cause, Deployment, Phase, Replica, ReplicaState};
use crate::id::ServiceName;
use crate::manifest::spec::{Condition, ServiceSpec};
use crate::node::containers::gates;
use crate::time::Timestamp;

/// The state of everything that a service depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Dependencies {
    /// All dependencies have been met since this time.
    Met { since: Timestamp },
    /// Some dependencies are not met yet.
    Open,
    /// A job has failed permanently, so the dependencies will never be met.
    Failed(Cause),
}

impl Dependencies {
    pub(super) fn of(deployment: &Deployment, service: &ServiceSpec) -> Self {
        let gates = gates::declared(deployment, service);
        let closed: Vec<_> = gates.iter().filter(|gate| !gate.satisfied).collect();
        let jobs = closed
            .iter()
            .filter(|gate| gate.condition == Condition::ServiceCompletedSuccessfully);
        let mut failures = jobs.filter_map(|gate| failed_job(deployment, &gate.service));
        if let Some(cause) = failures.next() {
            return Self::Failed(cause);
        }
        if !closed.is_empty() {
            return Self::Open;
        }
        let awaited = gates
            .iter()
            .flat_map(|gate| deployment.replicas_of(&gate.service));
        let since = awaited.map(|replica| replica.seen_at).max();
        Self::Met {
            since: since.unwrap_or_default(),
        }
    }

    pub(super) fn are_met(&self) -> bool {
        matches!(self, Self::Met { .. })
    }
}

/// Returns the reason why a job will never complete, if it has failed permanently.
fn failed_job(deployment: &Deployment, name: &ServiceName) -> Option<Cause> {
    let job = deployment.spec().services.get(name)?;
    let has_failed = |replica: &&std::sync::Arc<Replica>| {
        replica.phase == Phase::Active
            && replica.spec_hash == job.spec_hash
            && replica.state() == ReplicaState::Failed
            && restart::is_exhausted(replica, job)
    };
    let replica = deployment.replicas_of(name).find(has_failed);
    let replica = replica.filter(|_| job.may_complete())?;
    let mut cause = replica.observed.cause.clone().unwrap_or(Cause {
        code: None,
        message: "it failed".to_owned(),
        details: Default::default(),
    });
    cause.message = format!("job \"{name}\" failed: {}: {}", replica.id, cause.message);
    Some(cause)
}
