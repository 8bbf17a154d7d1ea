//! Keeps the old version of a service running while a snapshot, `pre_start` or a canary holds back
//! the new one. That can take days, in which replicas crash and nodes are lost.

use std::sync::Arc;

use super::view::ServiceView;
use crate::cluster::deployment::{Deployment, Replica};
use crate::manifest::spec::Placement;
use crate::placement::place;
use crate::scheduler::deployment_plan::DeploymentPlan;

/// Returns the replicas to retire: surplus ones, those with an old secret, and those of superseded
/// versions that were still on trial. Returns `None` if the service is not held.
pub(super) fn outgoing<'a>(
    view: &ServiceView<'a>,
    deployment: &Deployment,
) -> Option<Vec<&'a Arc<Replica>>> {
    if !is_held(view) {
        return None;
    }

    let on_trial = deployment.replicas_on_trial();
    let mut outdated = view.outdated();
    outdated.retain(|replica| view.update.replaces(replica));
    let (mut outgoing, old): (Vec<_>, Vec<_>) = outdated
        .into_iter()
        .partition(|replica| on_trial.contains(&replica.id));

    let is_served = old.iter().filter(|replica| replica.is_serving()).count() >= view.wanted;
    outgoing.retain(|replica| is_served || !replica.is_serving());

    let (stale, old): (Vec<_>, Vec<_>) = old
        .into_iter()
        .partition(|replica| deployment.has_old_secret(replica));
    let renewed = old.iter().filter(|replica| replica.is_serving()).count();
    outgoing.extend(
        stale
            .iter()
            .take((stale.len() + renewed).saturating_sub(view.wanted)),
    );
    outgoing.extend(&old[..old.len().saturating_sub(view.wanted)]);
    Some(outgoing)
}

/// Places the missing replicas of the old version. Returns false if the new one must fill the gaps.
pub(super) fn heal<'a>(view: &ServiceView<'a>, plan: &mut DeploymentPlan<'a, '_>) -> bool {
    let deployment: &'a Deployment = plan.deployment;
    let Some((spec, revision)) = deployment.previous_version(view.name) else {
        return false;
    };
    let is_portable = !view.keeps_data
        && !spec.is_stateful()
        && spec.placement == view.spec.placement
        && spec.placement != Placement::Global;
    // A rollback is leaving that version, whose data may be gone.
    if !is_held(view) || !is_portable || deployment.is_rolled_back() || deployment.is_restoring() {
        return false;
    }

    // A scale must not multiply containers whose rights its caller may lack.
    let may_grow = view.canaries.is_some() && revision.granted == deployment.revision().granted;
    let wanted = if may_grow {
        view.wanted
    } else {
        view.wanted.min(spec.replicas as usize)
    };
    let on_trial = deployment.replicas_on_trial();
    let old = view
        .all_active()
        .filter(|replica| view.update.replaces(replica) && !on_trial.contains(&replica.id))
        .filter(|replica| !deployment.has_old_secret(replica));
    let missing = wanted
        .saturating_sub(old.count())
        .min(plan.addressable(spec));

    for node in place(&plan.demand(view.name, spec, missing), plan.occupancy) {
        plan.place_version(view.name, spec, revision.number, node);
    }
    true
}

pub(super) fn is_held(view: &ServiceView<'_>) -> bool {
    view.wanted > 0 && (view.canaries.is_some() || view.update.is_held())
}
