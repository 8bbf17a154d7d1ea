//! Runs the health checks of new replicas ahead of Docker.

use std::collections::BTreeMap;
use std::sync::Arc;

use jaco_core::id::ReplicaId;
use jaco_core::node::containers::DesiredReplica;
use jaco_core::node::containers::early_check::{self, EarlyCheck};
use jaco_core::ports::container_runtime::ObservedContainer;

use super::tasks::ReplicaTasks;
use crate::supervisor::without_deadline;

/// Spawns a task for each check that is due, and forgets those that Docker has overtaken.
pub(super) fn dispatch(
    tasks: &Arc<ReplicaTasks>,
    desired: &BTreeMap<ReplicaId, DesiredReplica>,
    observed: &[ObservedContainer],
) {
    let now = tasks.member.clock.now();
    let checks = &mut tasks.shared.local.lock().early_checks;
    let waiting = observed
        .iter()
        .filter(|container| early_check::awaits_check(container));
    checks.retain(|id, _| waiting.clone().any(|container| container.id == *id));

    for container in waiting {
        let last = checks.get(&container.id).copied();
        let wanted = desired.get(&container.replica);
        if wanted.is_some_and(|wanted| early_check::is_due(wanted, container, last, now)) {
            checks.insert(container.id.clone(), EarlyCheck::InProgress);
            let task = check(Arc::clone(tasks), container.id.clone());
            tasks
                .supervisor
                .spawn_task("health_check", container.replica.as_str(), task);
        }
    }
}

async fn check(tasks: Arc<ReplicaTasks>, container: String) {
    // No deadline: the service sets the timeout of its check, and the adapter enforces it.
    let result = match without_deadline(tasks.runtime.check_health(&container)).await {
        Ok(true) => EarlyCheck::Passed,
        Ok(false) => EarlyCheck::Failed(tasks.member.clock.now()),
        Err(error) => {
            tracing::debug!(subsystem = "runtime", container, %error, "failed to run health check");
            EarlyCheck::Abandoned
        }
    };

    let shared = &tasks.shared;
    shared.local.lock().early_checks.insert(container, result);
    shared.wake.notify_one();
}
