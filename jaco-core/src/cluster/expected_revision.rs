//! The condition of `jaco apply --if-revision`.

use std::sync::Arc;

use super::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::DeploymentName;
use crate::manifest::Bundle;

/// Returns the current revision of a deployment, or 0 if it does not exist or is being deleted.
pub(crate) fn current(state: &ClusterState, name: &DeploymentName) -> u64 {
    let live = state
        .deployments
        .get(name)
        .filter(|deployment| !deployment.deleting);

    live.map_or(0, |deployment| deployment.current)
}

/// Checks the condition of a bundle. Returns the bundle without it, since a restore applies a
/// stored bundle again.
pub(super) fn check(
    state: &ClusterState,
    name: &DeploymentName,
    bundle: &Arc<Bundle>,
) -> Result<Arc<Bundle>, Error> {
    let mut stored = Arc::clone(bundle);
    if !state.has_format_2() {
        return Ok(stored);
    }
    let Some(expected) = bundle.expected_revision()? else {
        return Ok(stored);
    };

    let current = current(state, name);
    if current != expected {
        let found = match current {
            0 => "does not exist".to_owned(),
            _ => format!("is at revision {current}"),
        };
        let message = format!(
            "deployment \"{name}\" {found}, but revision {expected} was expected; run `jaco plan` \
             again"
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message)
            .with("field", "if_revision")
            .with("current_revision", current));
    }

    Arc::make_mut(&mut stored).remove_expected_revision();
    Ok(stored)
}
