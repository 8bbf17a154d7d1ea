//! Derives the terms of a preview from its parent, and the time at which it ends.

use std::time::Duration;

use crate::cluster::deployment::Deployment;
use crate::cluster::previews::PreviewRecord;
use crate::cluster::state::ClusterState;
use crate::hash::sha256_hex;
use crate::id::{DeploymentKind, DeploymentName};
use crate::manifest::extras::PreviewPolicy;
use crate::manifest::spec::DeploymentSpec;
use crate::time::Timestamp;

/// The time after `jaco preview down` in which a late build cannot create the preview again.
pub(crate) const BLOCKED_FOR: Duration = Duration::from_secs(3_600);
/// The lifetime of a rehearsal whose command did not remove it.
const REHEARSAL_TTL: Duration = Duration::from_secs(6 * 3_600);

impl PreviewRecord {
    /// Returns the time at which an open preview is deleted, or another record is dropped.
    pub(crate) fn ends_at(&self, state: &ClusterState, name: &DeploymentName) -> Timestamp {
        match self {
            Self::Open { applied_at, .. } => *applied_at + ttl(state, name).unwrap_or_default(),
            Self::Closed { at } | Self::Failed { at, .. } => *at + BLOCKED_FOR,
        }
    }
}

/// Returns `None` for a preview that must end at once.
fn ttl(state: &ClusterState, name: &DeploymentName) -> Option<Duration> {
    if data_failure(state, name).is_some() || has_outdated_terms(state, name) {
        return None;
    }

    match name.kind() {
        DeploymentKind::Preview => Some(policy(state, name)?.ttl),
        DeploymentKind::Rehearsal => parent(state, name).map(|_| REHEARSAL_TTL),
        DeploymentKind::Ordinary | DeploymentKind::Api => None,
    }
}

/// Returns a hash of the rules that go into the revisions and volumes of a preview. It ends when
/// they change, since a rollback would otherwise restore a route without a login.
pub(crate) fn terms(parent: &DeploymentSpec) -> Option<String> {
    let policy = parent.previews.as_ref()?;
    let login = policy.basic_auth.as_ref().map(|login| login.secret.clone());
    let lacks_login = login.is_none() && needs_login(parent);
    let rules = (
        policy.zone.clone(),
        login,
        lacks_login,
        policy.memory,
        policy.data.clone(),
    );

    Some(sha256_hex(serde_json::json!(rules).to_string().as_bytes()))
}

/// Returns true if the parent protects any route. Its previews then need a login, because a pull
/// request could remove that protection.
pub(crate) fn needs_login(parent: &DeploymentSpec) -> bool {
    let mut rules = parent.routes.iter().map(|route| &route.rules);

    rules.any(|rules| {
        rules.basic_auth.is_some() || rules.forward_auth.is_some() || !rules.allow.is_empty()
    })
}

/// Returns true if the routes of a deployment's previews use TLS.
pub(crate) fn uses_tls(parent: &DeploymentSpec) -> bool {
    parent.acme || parent.routes.iter().any(|route| route.tls)
}

pub(crate) fn current_terms(state: &ClusterState, name: &DeploymentName) -> Option<String> {
    terms(parent(state, name).filter(|_| !name.is_rehearsal())?.spec())
}

pub(crate) fn has_outdated_terms(state: &ClusterState, name: &DeploymentName) -> bool {
    let current = current_terms(state, name);

    matches!(
        state.previews.get(name),
        Some(PreviewRecord::Open { terms, .. }) if *terms != current
    )
}

/// Returns the parent of a preview or rehearsal, unless it has been deleted.
pub(crate) fn parent<'a>(state: &'a ClusterState, name: &DeploymentName) -> Option<&'a Deployment> {
    let parent = state.deployments.get(&name.parent()?)?;

    (!parent.deleting).then_some(parent)
}

/// Returns the rules of a preview: those of its parent's current revision. A rehearsal has none.
pub(crate) fn policy(state: &ClusterState, name: &DeploymentName) -> Option<PreviewPolicy> {
    let parent = parent(state, name).filter(|_| !name.is_rehearsal())?;

    parent.spec().previews.clone()
}

pub(crate) fn instance(state: &ClusterState, name: &DeploymentName) -> Option<u64> {
    match state.previews.get(name)? {
        PreviewRecord::Open { instance, .. } => Some(*instance),
        _ => None,
    }
}

/// Returns the reason why the copy of a volume was abandoned.
pub(crate) fn data_failure(state: &ClusterState, name: &DeploymentName) -> Option<String> {
    let mut records = state.volume_copies.records.get(name)?.values();

    records.find_map(|record| Some(record.abandoned.clone()?.1))
}
