//! The dependencies of a service's next replica. The old replica keeps running until they are met.

use crate::cluster::deployment::{Cause, Deployment, Phase, Replica, ReplicaState};
use crate::cluster::queries::restart;
use crate::cluster::update::OpenStage;
use crate::id::ServiceName;
use crate::manifest::spec::{Condition, ServiceSpec};
use crate::node::containers::gates;
use crate::time::Timestamp;

/// The state of everything that a service depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Dependencies {
    /// All dependencies have been met since this time.
    Met { since: Timestamp },
    /// The condition on this service is not met yet, or else a stage has not passed.
    Open(Option<ServiceName>),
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
        if let Some(gate) = closed.first() {
            return Self::Open(Some(gate.service.clone()));
        }
        let awaited = gates
            .iter()
            .flat_map(|gate| deployment.replicas_of(&gate.service));
        let since = awaited.map(|replica| replica.seen_at).max();
        Self::Met {
            since: since.unwrap_or_default(),
        }
    }

    /// Adds the stages that come before the containers of a service.
    pub(super) fn after(self, stage: Option<&OpenStage>, passed_at: Timestamp) -> Self {
        match self {
            Self::Met { .. } if stage.is_some() => Self::Open(None),
            Self::Met { since } => Self::Met {
                since: since.max(passed_at),
            },
            other => other,
        }
    }

    pub(super) fn are_met(&self) -> bool {
        matches!(self, Self::Met { .. })
    }
}

/// Returns a service that `name` needs, and that is being replaced. A migration has only one
/// attempt, and must not lose its database halfway.
pub(super) fn moving_dependency<'a>(
    deployment: &'a Deployment,
    name: &ServiceName,
) -> Option<&'a ServiceName> {
    let spec = deployment.spec();
    let group = |name: &ServiceName| spec.services.get(name)?.group.clone();

    // A member of the same group may be waiting for its turn after this service.
    let moving = spec.used_by_migration(name).into_iter().find(|&other| {
        deployment.is_rolling_out(other)
            && deployment.canary_share(other).is_none()
            && (group(other).is_none() || group(other) != group(name))
    });
    moving.or_else(|| deployment.unready_for_migration(name))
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
        kind: None,
    });
    cause.message = format!("job \"{name}\" failed: {}: {}", replica.id, cause.message);
    Some(cause)
}
