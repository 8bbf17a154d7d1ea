//! Credentials for private registries.

use crate::cluster::command::{Applied, Outcome};
use crate::cluster::registry_logins::{RegistryCredential, RegistryName};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::Identity;
use crate::manifest::bounds::MAX_REGISTRY_CREDENTIALS;

/// Stores the credentials for a registry.
///
/// # Errors
///
/// `validation_failed` if the cluster has credentials for too many registries.
pub(crate) fn log_in(
    state: &mut ClusterState,
    identity: &Identity,
    registry: &RegistryName,
    username: &str,
    password_sealed: &str,
) -> Applied {
    let is_new = !state.registries.contains_key(registry);
    if is_new && state.registries.len() >= MAX_REGISTRY_CREDENTIALS {
        let message = format!(
            "the cluster already has credentials for {MAX_REGISTRY_CREDENTIALS} registries, the \
             maximum"
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "registry"));
    }
    let credential = RegistryCredential {
        username: username.to_owned(),
        password_sealed: password_sealed.to_owned(),
        updated_at: state.clock,
        by: identity.clone(),
    };
    state.registries.insert(registry.clone(), credential);
    Ok(Outcome::Done)
}

/// Removes the credentials for a registry, if any.
pub(crate) fn log_out(state: &mut ClusterState, registry: &RegistryName) -> Applied {
    let logins = state
        .registries
        .keys()
        .filter(|login| login.host() == registry.host());
    let logins: Vec<String> = logins.map(ToString::to_string).collect();

    // A repeated logout is harmless, but a logout that silently misses the login is not.
    if state.registries.remove(registry).is_none() && !logins.is_empty() {
        let message = format!(
            "the stored login is for {}, not for {registry}",
            logins.join(", ")
        );
        return Err(Error::invalid("registry", message));
    }
    Ok(Outcome::Done)
}
