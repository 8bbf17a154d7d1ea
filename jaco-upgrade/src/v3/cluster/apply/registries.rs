use crate::v3::cluster::command::{Applied, Outcome};
use crate::v3::cluster::state::ClusterState;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::Identity;
use crate::v3::images::registries::{RegistryCredential, RegistryName};
use crate::v3::manifest::bounds::MAX_REGISTRY_CREDENTIALS;

pub(super) fn log_in(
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

pub(super) fn log_out(state: &mut ClusterState, registry: &RegistryName) -> Applied {
    state.registries.remove(registry);
    Ok(Outcome::Done)
}
