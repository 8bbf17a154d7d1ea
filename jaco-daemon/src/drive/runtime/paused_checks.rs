//! Runs the health checks that pauses keep Docker from running.

use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::id::ReplicaId;
use jaco_core::manifest::spec::ServiceSpec;
use jaco_core::node::containers::DesiredReplica;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::ObservedContainer;

use super::tasks::ReplicaTasks;
use crate::supervisor::without_deadline;

/// Spawns a task for each check that is due, and corrects the health in `observed`.
pub(super) fn dispatch(
    tasks: &Arc<ReplicaTasks>,
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    observed: &mut [ObservedContainer],
) {
    let now = tasks.member.clock.now();
    let mut checks = tasks.shared.paused_checks.lock();
    checks.retain(observed);

    for container in observed {
        let Some(wanted) = desired.get(&container.replica) else {
            continue;
        };
        let Some(service) = wanted.service() else {
            continue;
        };

        if checks.begin(service, container, now) {
            let task = check(Arc::clone(tasks), service.clone(), container.clone());
            tasks
                .supervisor
                .spawn_task("health_check", container.replica.as_str(), task);
        }
        container.health = checks.health(service, container);
    }
}

async fn check(tasks: Arc<ReplicaTasks>, service: ServiceSpec, container: ObservedContainer) {
    // No deadline: the service sets the timeout of its check, and the adapter enforces it.
    let result = without_deadline(tasks.runtime.check_health(&container.id)).await;
    let has_passed = match result {
        Ok(has_passed) => Some(has_passed),
        Err(RuntimeError::Refused(_)) if !tasks.volumes.paused().contains(&container.replica) => {
            Some(false)
        }
        Err(_) => None,
    };

    let now = tasks.member.clock.now();
    let shared = &tasks.shared;
    shared
        .paused_checks
        .lock()
        .finish(&service, &container, has_passed, now);
    shared.wake.notify_one();
}
