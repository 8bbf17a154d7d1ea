//! The target and the effects of a rollback, which are shown before it begins.

use std::collections::BTreeSet;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rollbacks::{earlier_revision, previous_release};
use crate::cluster::ClusterState;
use crate::cluster::deployment::{Deployment, Revision};
use crate::cluster::files::bind;
use crate::cluster::kept_variables::renew;
use crate::cluster::queries::kept_data::keeps_data;
use crate::cluster::queries::project_secrets::reverted_secrets;
use crate::deployments::losses::of_rollback;
use crate::deployments::losses::{check_accepted, protection};
use crate::deployments::previews::parent_notices;
use crate::deployments::view::changes::{Change, changes};
use crate::error::Error;
use crate::id::{DeploymentName, ServiceName};
use crate::images::PinnedImage;
use crate::manifest::annotations::SourceCommit;
use crate::manifest::bundle::AcceptedLosses;
use crate::manifest::openings::Opening;
use crate::manifest::spec::DeploymentSpec;
use crate::notice::Notice;
use crate::status::variables;
use crate::time::Timestamp;
use crate::volumes::undo;

pub use crate::cluster::resizing::RollbackScope;

/// The output of `jaco rollback --dry-run`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
    /// A route that would lose its login, or admit more addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weakened_route: Option<String>,
    pub notices: Vec<Notice>,
}

/// A service that gets another image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageSwap {
    pub service: ServiceName,
    pub from: PinnedImage,
    pub to: PinnedImage,
}

/// Describes a rollback to revision `to`, or else to the previous release or the saved data.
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
    let (scope, to) = choose_target(state, deployment, scope, to)?;
    if scope == RollbackScope::Data {
        undo::target(deployment, Some(to))?;
    }

    let (target, kept) = &renewed_revision(deployment, to, scope)?;
    let spec = restored_spec(state, deployment, target, scope);

    let mut notices = Vec::from_iter(choice_notice(deployment, target, scope));
    if !kept.is_empty() {
        let names = Vec::from_iter(kept.iter().map(String::as_str)).join(", ");
        notices.push(Notice::VariablesKept { names });
    }

    let to_release = deployment.release_of(to).release;
    let weakened = deployment.spec().restricted_since(&spec).next();
    let mut plan = RollbackPlan {
        deployment: name.clone(),
        from: deployment.current,
        to,
        from_release: deployment.release().release,
        to_release,
        applied_at: deployment.revisions.get(&to_release).unwrap_or(target).at,
        commit: target.bundle.facts.commit.clone(),
        changes: changes(Some(deployment.spec()), &spec),
        images: Vec::new(),
        weakened_route: weakened.map(|route| Opening::Route(route).to_string()),
        notices,
    };

    for (service, restored) in &spec.services {
        let Some(running) = deployment.spec().services.get(service) else {
            continue;
        };
        if restored.replicas == 0 && deployment.is_stopped(service) {
            plan.notices.push(Notice::StaysStopped {
                service: service.clone(),
                name: name.clone(),
            });
        }
        if running.container.pinned() == restored.container.pinned() {
            continue;
        }

        plan.images.push(ImageSwap {
            service: service.clone(),
            from: running.container.pinned(),
            to: restored.container.pinned(),
        });
        if scope != RollbackScope::Data && keeps_data(state, name, running) {
            plan.notices.push(Notice::NewerData {
                service: service.clone(),
            });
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

/// Returns the scope and the revision of a rollback, also if the operator has named no revision.
pub(crate) fn choose_target(
    state: &ClusterState,
    deployment: &Deployment,
    scope: RollbackScope,
    to: Option<u64>,
) -> Result<(RollbackScope, u64), Error> {
    Ok(match (scope, to) {
        (_, Some(to)) => (scope, to),
        (RollbackScope::Data, None) => (scope, undo::target(deployment, None)?.base),
        (_, None) => (
            RollbackScope::Release,
            previous_release(state, &deployment.name)?,
        ),
    })
}

/// Checks that a rollback to revision `to` loses only the protection and data that is `accepted`.
pub(crate) fn check_losses(
    state: &ClusterState,
    deployment: &Deployment,
    to: u64,
    scope: RollbackScope,
    accepted: &AcceptedLosses,
) -> Result<(), Error> {
    let (target, _) = renewed_revision(deployment, to, scope)?;
    let spec = restored_spec(state, deployment, &target, scope);

    let mut losses = Vec::from_iter(protection::find(deployment.spec(), &spec));
    if scope != RollbackScope::Data {
        losses.extend(of_rollback(state, deployment, &target.bundle, &spec));
    }
    check_accepted(accepted, &losses)
}

/// Returns revision `to` with the current stored variables, and the names of those that differed.
fn renewed_revision(
    deployment: &Deployment,
    to: u64,
    scope: RollbackScope,
) -> Result<(Arc<Revision>, BTreeSet<String>), Error> {
    let mut revision = Arc::clone(earlier_revision(deployment, to)?);
    let Some((files, kept)) = renew(deployment, &revision, scope)? else {
        return Ok((revision, BTreeSet::new()));
    };

    files.put_into(Arc::make_mut(&mut revision));
    Ok((revision, kept))
}

fn restored_spec(
    state: &ClusterState,
    deployment: &Deployment,
    target: &Revision,
    scope: RollbackScope,
) -> Arc<DeploymentSpec> {
    let spec = scope.resize(deployment, target).spec;
    bind(&state.files, &spec).unwrap_or(spec)
}

/// Returns a warning if the target is not the release that served before the current one.
fn choice_notice(
    deployment: &Deployment,
    target: &Revision,
    scope: RollbackScope,
) -> Option<Notice> {
    let current = deployment.release();
    let release = deployment.release_of(target.number).release;

    if release == current.release {
        (scope != RollbackScope::Data).then_some(Notice::SameRelease)
    } else if !deployment.served_releases().contains_key(&release) {
        Some(Notice::ReleaseNeverServed { release })
    } else if release > current.release {
        Some(Notice::NewerRelease { release })
    } else if current.has_same_code() && current.predecessor == Some(release) {
        (scope != RollbackScope::Data).then_some(Notice::OnlyVariablesReturn)
    } else {
        let skipped = current
            .earlier_code
            .filter(|previous| *previous > release)?;
        Some(Notice::ReleaseSkipped { skipped })
    }
}

/// Returns a warning if the restored services keep values that are newer than their data.
fn newer_secrets(saved: &DeploymentSpec, restored: &DeploymentSpec) -> Option<Notice> {
    let changed: Vec<&str> = restored
        .services
        .keys()
        .filter(|name| restored.changes_service(saved, name))
        .map(ServiceName::as_str)
        .collect();

    (!changed.is_empty()).then(|| Notice::NewerSecrets {
        services: changed.join(", "),
    })
}

/// Returns a warning for each secret of the project that goes back, and each backup that ends.
fn losses(running: &DeploymentSpec, restored: &DeploymentSpec) -> Vec<Notice> {
    let mut notices: Vec<Notice> = reverted_secrets(running, restored)
        .map(|(name, target)| Notice::SecretReverts {
            target,
            name: name.clone(),
        })
        .collect();

    let has_backups = |spec: &DeploymentSpec, key: &str| {
        spec.policy(key)
            .is_some_and(|policy| policy.backup.is_some())
    };
    for key in restored
        .volumes
        .keys()
        .filter(|key| has_backups(running, key) && !has_backups(restored, key))
    {
        notices.push(Notice::BackupsEnd {
            key: key.to_string(),
        });
    }
    notices
}
