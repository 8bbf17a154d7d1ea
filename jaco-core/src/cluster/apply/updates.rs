//! Decides which [stages](crate::cluster::update) a new revision has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{hooks, update_data};
use crate::cluster::deployment::{APPLY, Deployment};
use crate::cluster::state::ClusterState;
use crate::cluster::update::{HookKind, HookRun, UpdateRecord};
use crate::error::Error;
use crate::id::{DeploymentName, ServiceName};

/// Records the stages of the revision that was just created. `previous` is the deployment before
/// that, unless it is new.
///
/// # Errors
///
/// `validation_failed` if data is being restored.
pub(super) fn begin(
    state: &mut ClusterState,
    name: &DeploymentName,
    previous: Option<&Deployment>,
) -> Result<(), Error> {
    let mut changed = Arc::clone(state.deployment(name)?);
    let deployment = Arc::make_mut(&mut changed);
    let before = previous.map(Deployment::update).unwrap_or_default();

    // Only the bundle of a rollback comes from the state. A client's may claim anything.
    let earlier = if deployment.is_rolled_back() {
        deployment.update().hooks
    } else {
        before.hooks
    };
    let mut record = UpdateRecord {
        hooks: hooks::begin(deployment, &earlier),
        snapshot_ids: before.snapshot_ids,
        ..UpdateRecord::default()
    };

    if let Some(previous) = previous {
        record.followers = followers(deployment, previous, &record.hooks);
        record.canaries = canaries(deployment, previous);
        record.data = update_data::begin(state, deployment, previous, &record.hooks)?;
    }

    deployment.change_update(deployment.current, |stored| *stored = record);
    state.deployments.insert(name.clone(), changed);
    Ok(())
}

/// Returns the changed services that wait for the `pre_start` of others with their image, such as
/// a worker. A service that any step needs cannot wait.
fn followers(
    deployment: &Deployment,
    previous: &Deployment,
    hooks: &[HookRun],
) -> BTreeSet<ServiceName> {
    let spec = deployment.spec();
    let owners: BTreeSet<&ServiceName> = hooks
        .iter()
        .filter(|run| run.kind == HookKind::PreStart && !run.has_passed())
        .map(|run| &run.service)
        .collect();
    let needed: BTreeSet<_> = owners
        .iter()
        .flat_map(|owner| spec.needed_by(owner))
        .collect();
    let waiting = previous.update().followers;

    let followers = spec.services.iter().filter(|(name, service)| {
        let has_same_image =
            |owner: &&ServiceName| spec.services[*owner].container.image == service.container.image;

        // The members of a group take turns, and this one may have the first.
        owners.iter().any(has_same_image)
            && !needed.contains(name)
            && service.extras().group.is_none()
            && (waiting.contains(*name) || spec.changes_service(previous.spec(), name))
    });
    followers.map(|(name, _)| name.clone()).collect()
}

/// Returns the rollouts that hold at a canary. A new secret does not, since the old one may have
/// been revoked.
fn canaries(deployment: &Deployment, previous: &Deployment) -> BTreeMap<ServiceName, u8> {
    let spec = deployment.spec();
    let canaries = deployment.rollouts.keys().filter_map(|name| {
        let share = spec.services.get(name)?.extras().rollout.canary?;
        let is_new =
            deployment.revision().cause == APPLY && spec.changes_service(previous.spec(), name);
        let continues = !deployment.is_rolled_back() && previous.canary_share(name).is_some();
        let has_old_version = deployment
            .replicas_of(name)
            .any(|replica| replica.is_serving() && !deployment.is_up_to_date(replica));

        (has_old_version && (is_new || continues)).then(|| (name.clone(), share))
    });

    canaries.collect()
}
