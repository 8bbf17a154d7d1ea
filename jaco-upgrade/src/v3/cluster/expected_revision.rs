use std::sync::Arc;

use super::state::ClusterState;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::DeploymentName;
use crate::v3::manifest::Bundle;

pub(crate) fn current(state: &ClusterState, name: &DeploymentName) -> u64 {
    let live = state
        .deployments
        .get(name)
        .filter(|deployment| !deployment.deleting);

    live.map_or(0, |deployment| deployment.current)
}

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

    compare(name, current(state, name), expected)?;
    Arc::make_mut(&mut stored).remove_expected_revision();
    Ok(stored)
}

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
        .with("field", "if_revision")
        .with("current_revision", current))
}
