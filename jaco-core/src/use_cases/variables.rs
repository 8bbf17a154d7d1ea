//! Reads and changes the variables of a deployment. See [`crate::cluster::variables`].

use std::collections::BTreeMap;

use super::recovery::may_export_alone;
use crate::access::{Caller, Role};
use crate::cluster::variables::{self, VariableChange, VariablesBasis};
use crate::cluster::way_back::SavedVariables;
use crate::cluster::{ClusterState, Command};
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::DeploymentName;
use crate::ports::control_plane::{DeploymentCalls, StateCalls};
use crate::status::variables::VariableList;

/// Maximum number of attempts at a change. Each failed one means that another change succeeded.
const MAX_ATTEMPTS: usize = 32;

/// Lists the latest variables. Showing their values requires the deploy role, and is audited.
///
/// # Errors
///
/// `permission_denied`, or `quorum_lost` if no reachable member has the values.
pub async fn list(
    plane: &(impl StateCalls + DeploymentCalls + ?Sized),
    caller: &Caller,
    deployment: &DeploymentName,
    show_secrets: bool,
) -> Result<VariableList, Error> {
    let (state, is_alone) = match plane.state(true).await {
        Err(failure) if may_export_alone(caller, &failure) => (plane.state(false).await?, true),
        current => (current?, false),
    };
    let role = if show_secrets {
        Role::Deploy
    } else {
        Role::Read
    };
    caller.require(&state, role, Some(deployment))?;

    let values = read(plane, &state, deployment).await?;
    if show_secrets && !values.is_empty() && !is_alone {
        let audit = Command::ShowSecrets {
            deployment: deployment.clone(),
        };
        plane.write(caller, audit).await?;
    }

    Ok(VariableList::new(&state, deployment, values, show_secrets))
}

/// Commits a change, and returns the names of all variables afterwards.
///
/// # Errors
///
/// `permission_denied`, or `validation_failed` for a bad name or an exceeded limit.
pub async fn change(
    plane: &(impl StateCalls + DeploymentCalls + ?Sized),
    caller: &Caller,
    deployment: &DeploymentName,
    change: &VariableChange,
) -> Result<VariableList, Error> {
    for _ in 1..MAX_ATTEMPTS {
        match try_change(plane, caller, deployment, change).await {
            Err(error) if error.kind == Some(ErrorKind::VariablesChanged) => {}
            result => return result,
        }
    }
    try_change(plane, caller, deployment, change).await
}

/// Stores the blob of a backup's variables together with the current ones, which take precedence.
///
/// # Errors
///
/// `quorum_lost`, or `validation_failed` for an exceeded limit.
pub async fn store_with_saved(
    plane: &(impl StateCalls + DeploymentCalls + ?Sized),
    caller: &Caller,
    deployment: &DeploymentName,
    mut saved: BTreeMap<String, String>,
) -> Result<SavedVariables, Error> {
    let state = plane.state(true).await?;
    let current = read(plane, &state, deployment).await?;
    let blob = VariableChange::new(current, [].into()).apply_to(&mut saved)?;

    Ok(SavedVariables {
        basis: VariablesBasis::current(&state, deployment),
        size: blob.len() as u64,
        hash: plane.store_blob(caller, blob).await?,
    })
}

async fn try_change(
    plane: &(impl StateCalls + DeploymentCalls + ?Sized),
    caller: &Caller,
    deployment: &DeploymentName,
    change: &VariableChange,
) -> Result<VariableList, Error> {
    let state = plane.state(true).await?;
    caller.require(&state, Role::Deploy, Some(deployment))?;
    let mut values = read(plane, &state, deployment).await?;

    // The retry of a committed removal would otherwise fail, since its variable is gone.
    if !is_committed(&state, caller) {
        let blob = change.apply_to(&mut values)?;
        let size = blob.len() as u64;
        let hash = plane.store_blob(caller, blob).await?;
        let basis = VariablesBasis::current(&state, deployment);
        plane
            .write(caller, Command::SetVariables { basis, hash, size })
            .await?;
    }

    Ok(VariableList::new(&state, deployment, values, false))
}

pub(super) fn is_committed(state: &ClusterState, caller: &Caller) -> bool {
    caller
        .write_key()
        .is_some_and(|key| state.written.contains_key(&key))
}

/// Returns the values that `state` refers to. It checks no rights.
pub(super) async fn read(
    plane: &(impl StateCalls + ?Sized),
    state: &ClusterState,
    deployment: &DeploymentName,
) -> Result<BTreeMap<String, String>, Error> {
    if !variables::is_deployment_name(deployment.as_str()) {
        let message = format!("\"{deployment:.80}\" is not a valid name for a deployment");
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "deployment"));
    }
    let Some(stored) = state.variables.get(deployment) else {
        return Ok(BTreeMap::new());
    };

    let blob = plane.fetch_blob(&stored.hash).await.ok_or_else(|| {
        let message = format!("no reachable node has the variables of \"{deployment}\"");
        Error::new(ErrorCode::QuorumLost, message)
    })?;
    serde_json::from_slice(&blob).map_err(|_| Error::internal("the stored variables are malformed"))
}
