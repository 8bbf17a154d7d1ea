//! The condition of `jaco deploy --if-revision`.

use std::sync::Arc;

use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode, ErrorKind};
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
pub(crate) fn check(
    state: &ClusterState,
    name: &DeploymentName,
    bundle: &Arc<Bundle>,
) -> Result<Arc<Bundle>, Error> {
    let mut stored = Arc::clone(bundle);

    let Some(expected) = bundle.facts.expected_revision else {
        return Ok(stored);
    };

    compare(name, current(state, name), expected)?;
    Arc::make_mut(&mut stored).facts.expected_revision = None;
    Ok(stored)
}

/// Checks that a deployment is at the expected revision. 0 stands for none.
///
/// # Errors
///
/// `validation_failed`, with the current revision.
pub fn compare(name: &DeploymentName, current: u64, expected: u64) -> Result<(), Error> {
    if current == expected {
        return Ok(());
    }

    let found = match current {
        0 => "does not exist".to_owned(),
        _ => format!("is at revision {current}"),
    };
    let message = format!(
        "deployment \"{name}\" {found}, but revision {expected} was expected; run `jaco plan` again"
    );
    Err(Error::new(ErrorCode::ValidationFailed, message)
        .of_kind(ErrorKind::RevisionChanged)
        .with("field", "if_revision")
        .with("current_revision", current))
}
