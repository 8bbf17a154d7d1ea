//! Leaves the replacement of an outdated PostgreSQL to its synchronous standby.

use crate::cluster::command::Step;
use crate::cluster::deployment::Replica;
use crate::scheduler::deployment_plan::DeploymentPlan;

/// Returns true if a switchover replaces a replica that is due to stop, and requests it once.
pub(super) fn replaces(replica: &Replica, plan: &mut DeploymentPlan<'_, '_>) -> bool {
    let deployment = plan.deployment;
    let Some((volume, pair)) = deployment.pair_of(replica) else {
        return false;
    };
    if !replica.is_serving() || !deployment.can_switch_over(replica, volume) {
        return false;
    }

    match pair.update {
        Some(request) => !request.has_failed || request.is_rejected,
        None if pair.is_warm(plan.state) => {
            plan.steps.push(Step::SwitchOver {
                deployment: deployment.name.clone(),
                volume: volume.clone(),
            });
            true
        }
        None => false,
    }
}
