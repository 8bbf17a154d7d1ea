//! Decides when a canary ends without an operator.

use super::rollout::Update;
use crate::cluster::command::Step;
use crate::cluster::deployment::{Cause, Deployment};
use crate::cluster::rollout::RolloutStatus;
use crate::id::ServiceName;
use crate::time::Timestamp;

/// Returns the step that promotes a canary or fails its rollout, if one is due.
pub(super) fn end(
    deployment: &Deployment,
    name: &ServiceName,
    update: &Update<'_>,
    now: Timestamp,
) -> Option<Step> {
    deployment.canary_share(name)?;

    let has_container = deployment
        .replicas_of(name)
        .any(|replica| replica.observed.container_id.is_some());
    if has_container && !update.starts_first() {
        let message = format!(
            "{name} cannot have a canary, because its image declares a volume; list that path \
             under `disposable`"
        );
        return update.fail(deployment, Cause::plain(message));
    }

    let has_no_rival = deployment.previous_version(name).is_none()
        && deployment
            .replicas_of(name)
            .all(|replica| deployment.is_up_to_date(replica));
    let is_due = has_no_rival || promoted_at(deployment, name).is_some_and(|at| at <= now);
    update
        .set_status(deployment, RolloutStatus::InProgress, None)
        .filter(|_| is_due)
}

/// Returns the time at which a canary will have served for as long as `for` asks.
pub(crate) fn promoted_at(deployment: &Deployment, name: &ServiceName) -> Option<Timestamp> {
    deployment.canary_share(name)?;

    let time = deployment
        .spec()
        .services
        .get(name)?
        .rollout
        .promote_after?;
    deployment
        .replicas_of(name)
        .filter(|replica| replica.is_serving() && deployment.is_up_to_date(replica))
        .map(|replica| replica.seen_at + time)
        .min()
}
