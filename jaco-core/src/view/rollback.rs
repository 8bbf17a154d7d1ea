//! The target and the effects of a rollback, which are shown before it begins.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::changes::{Change, changes};
use super::variables;
use crate::cluster::ClusterState;
use crate::cluster::apply::{earlier_revision, previous_release, rollback_target};
use crate::cluster::deployment::{Deployment, Revision};
use crate::cluster::files::bind;
use crate::cluster::kept_data::keeps_data;
use crate::cluster::kept_variables::renew;
use crate::cluster::project_secrets::reverted_secrets;
use crate::error::Error;
use crate::id::{DeploymentName, ServiceName};
use crate::images::PinnedImage;
use crate::manifest::annotations::SourceCommit;
use crate::manifest::spec::DeploymentSpec;
use crate::previews::parent_notices;
use crate::time::Timestamp;
use crate::volumes::undo;

pub use crate::cluster::resizing::RollbackScope;

/// The output of `jaco rollback --dry-run`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RollbackPlan {
    pub deployment: DeploymentName,
    /// The revision that is current.
    pub from: u64,
    /// The revision to restore.
    pub to: u64,
    pub from_release: u64,
    pub to_release: u64,
    /// The time at which the restored release was applied.
    pub applied_at: Timestamp,
    pub commit: Option<SourceCommit>,
    pub changes: Vec<Change>,
    pub images: Vec<ImageSwap>,
    pub notices: Vec<String>,
}

/// A service that gets another image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ImageSwap {
    pub service: ServiceName,
    pub from: PinnedImage,
    pub to: PinnedImage,
}

/// Describes a rollback to revision `to`, or else to the default target of `scope`.
///
/// # Errors
///
/// `deployment_not_found`, or `no_previous_revision` with the revisions to choose from.
pub fn plan(
    state: &ClusterState,
    name: &DeploymentName,
    to: Option<u64>,
    scope: RollbackScope,
) -> Result<RollbackPlan, Error> {
    let deployment = state.deployment(name)?;
    let to = match (scope, to) {
        (RollbackScope::Data, _) => undo::target(deployment, to)?.base,
        (_, Some(to)) => to,
        (RollbackScope::Release, None) => previous_release(state, name)?,
        (RollbackScope::Revision, None) => rollback_target(state, name)?,
    };

    let mut restored = Arc::clone(earlier_revision(deployment, to)?);
    let mut notices = Vec::from_iter(choice_notice(deployment, &restored, scope));
    if let Some((files, kept)) = renew(state, deployment, &restored, scope)? {
        files.put_into(Arc::make_mut(&mut restored));
        let names = Vec::from_iter(kept).join(", ");
        notices.push(format!(
            "these variables keep their current values: {names}"
        ));
    }

    let target = &restored;
    let spec = scope.resize(state, deployment, target).spec;
    let spec = bind(&state.files, &spec).unwrap_or(spec);

    let to_release = deployment.release_of(to).release;
    let mut plan = RollbackPlan {
        deployment: name.clone(),
        from: deployment.current,
        to,
        from_release: deployment.release().release,
        to_release,
        applied_at: deployment.revisions.get(&to_release).unwrap_or(target).at,
        commit: target.bundle.commit(),
        changes: changes(Some(deployment.spec()), &spec),
        images: Vec::new(),
        notices,
    };

    for (service, restored) in &spec.services {
        let Some(running) = deployment.spec().services.get(service) else {
            continue;
        };
        if restored.replicas == 0 && deployment.is_stopped(service) {
            plan.notices
                .push(format!("{service} stays stopped until `jaco start {name}`"));
        }
        if running.container.pinned() == restored.container.pinned() {
            continue;
        }

        plan.images.push(ImageSwap {
            service: service.clone(),
            from: running.container.pinned(),
            to: restored.container.pinned(),
        });
        if scope != RollbackScope::Data && keeps_data(state, name, service, running) {
            plan.notices.push(format!(
                "{service} keeps its data, which the restored image may be unable to read"
            ));
        }
    }

    if scope == RollbackScope::Data {
        let saved = &deployment.revisions[&to].spec;
        plan.notices.extend(newer_secrets(saved, &spec));
    }
    plan.notices.extend(losses(deployment.spec(), &spec));
    plan.notices
        .extend(variables::outdated_notice(state, target));
    plan.notices.extend(parent_notices(state, &spec));
    Ok(plan)
}

/// Returns a warning if the target is not the release that served before the current one.
fn choice_notice(
    deployment: &Deployment,
    target: &Revision,
    scope: RollbackScope,
) -> Option<String> {
    let current = deployment.release();
    let release = deployment.release_of(target.number).release;
    let advice = "`jaco rollback --previous` returns to the one before";

    if release == current.release {
        (scope != RollbackScope::Data).then(|| format!("the release stays the same; {advice}"))
    } else if !deployment.served_releases().contains_key(&release) {
        Some(format!("release {release} has never served"))
    } else if release > current.release {
        Some(format!(
            "release {release} is newer than the current one; {advice}"
        ))
    } else if current.has_same_code() && current.predecessor == Some(release) {
        (scope != RollbackScope::Data)
            .then(|| "only variables go back, and the code stays the same".to_owned())
    } else {
        let skipped = current
            .earlier_code
            .filter(|previous| *previous > release)?;
        Some(format!(
            "this goes further back than release {skipped}, which served last"
        ))
    }
}

/// Returns a warning if the restored services keep values that are newer than their data.
fn newer_secrets(saved: &DeploymentSpec, restored: &DeploymentSpec) -> Option<String> {
    let changed: Vec<&str> = restored
        .services
        .keys()
        .filter(|name| restored.changes_service(saved, name))
        .map(ServiceName::as_str)
        .collect();

    (!changed.is_empty()).then(|| {
        format!(
            "secrets or variables of {} have changed since the snapshot; if the data has a copy, \
             such as a database's password, set the new value there again",
            changed.join(", ")
        )
    })
}

/// Returns a warning for each secret of the project that goes back, and each backup that ends.
fn losses(running: &DeploymentSpec, restored: &DeploymentSpec) -> Vec<String> {
    let mut notices = reverted_secrets(running, restored);

    let has_backups = |spec: &DeploymentSpec, key: &str| {
        spec.policies
            .get(key)
            .is_some_and(|policy| policy.backup.is_some())
    };
    for key in restored
        .volumes
        .keys()
        .filter(|key| has_backups(running, key) && !has_backups(restored, key))
    {
        notices.push(format!(
            "the backups of volume {key} end, because that release has none"
        ));
    }
    notices
}
