pub(crate) mod entry;
pub(crate) mod rights;

use std::collections::BTreeSet;

use crate::v3::cluster::ClusterState;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::{DeploymentName, Identity, IdentityKind};

pub use rights::{Author, Rights, Role, TokenScope};

pub(crate) fn denied(
    state: &ClusterState,
    identity: &Identity,
    role: Role,
    deployment: Option<&DeploymentName>,
) -> Error {
    // A limited token sees only the admins, and not the names of other teams.
    let is_limited = state
        .active_token(identity)
        .is_some_and(|(_, token)| token.rights.deployments.is_some());
    let shown = if is_limited { Role::Admin } else { role };

    // Sessions of the console and git sources have tokens that no client can use.
    let holders: BTreeSet<&str> = state
        .tokens
        .values()
        .filter(|token| token.is_active(state.clock) && token.rights.has(shown, deployment))
        .filter(|token| token.identity.kind() == IdentityKind::Direct)
        .map(|token| token.identity.as_str())
        .collect();
    let holders: Vec<&str> = holders.into_iter().take(10).collect();

    let place = deployment.map(|name| format!(" on deployment \"{name}\""));
    let message = format!(
        "\"{identity}\" needs the role \"{role}\"{} to do this",
        place.unwrap_or_default()
    );
    let error = Error::new(ErrorCode::PermissionDenied, message).with("right", role);
    let error = match deployment {
        Some(deployment) => error.with("deployment", deployment),
        None => error,
    };
    if holders.is_empty() {
        error.with("holders", "the unix socket of each node")
    } else {
        error.with("holders", holders.join(", "))
    }
}
