//! Networks shared between deployments (`external` in compose files).

use super::addresses;
use crate::access::decide::events::record;
use crate::cluster::addresses::Scope;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::id::{DeploymentName, Identity, NetworkName};
use crate::manifest::bounds::is_name;

fn scope(name: &str) -> Scope {
    Scope::new(&DeploymentName::new(""), &NetworkName::shared(name))
}

/// Creates a shared network if it does not exist.
///
/// # Errors
///
/// `validation_failed` if the name is invalid, `subnet_pool_exhausted`.
pub(crate) fn create(state: &mut ClusterState, identity: &Identity, name: &str) -> Applied {
    if !is_name(name) {
        let message = format!(
            "network name {name:?} must be 1 to 63 letters, digits, `.`, `_` or `-`, and start \
             with a letter or digit"
        );
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "name"));
    }
    let scope = scope(name);
    if addresses::ensure_subnet(state, &scope)? {
        audit(state, identity, EventType::SubnetAllocated, &scope);
    }
    Ok(Outcome::Done)
}

/// Removes an unused shared network.
///
/// # Errors
///
/// `unknown_network`, or `validation_failed` with the deployments that still use it.
pub(crate) fn remove(state: &mut ClusterState, identity: &Identity, name: &str) -> Applied {
    let scope = scope(name);
    let Some(subnet) = state.subnets.get(&scope) else {
        let message = format!("shared network \"{name}\" does not exist");
        return Err(Error::new(ErrorCode::UnknownNetwork, message).with("network", name));
    };
    let users = users(state, &scope.network);
    if !users.is_empty() || !subnet.is_unused() {
        let users = users.join(", ");
        let message = format!("network \"{name}\" is in use by: {users}");
        return Err(Error::new(ErrorCode::ValidationFailed, message)
            .of_kind(ErrorKind::InUse)
            .with("used_by", users));
    }
    audit(state, identity, EventType::SubnetReleased, &scope);
    addresses::release_subnet(state, &scope);
    Ok(Outcome::Done)
}

/// Returns the deployments that declare a shared network or still have replicas on it.
pub(crate) fn users<'a>(state: &'a ClusterState, network: &NetworkName) -> Vec<&'a str> {
    let deployments = state.deployments.values();
    let users = deployments.filter(|deployment| {
        let mut replicas = deployment.replicas.values();
        deployment.spec().networks.contains_key(network)
            || replicas.any(|replica| replica.addresses.contains_key(network))
    });
    users.map(|deployment| deployment.name.as_str()).collect()
}

fn audit(state: &mut ClusterState, identity: &Identity, event: EventType, scope: &Scope) {
    let subnet = state.subnets.get(scope).map(ToString::to_string);
    let subnet = subnet.unwrap_or_default();
    let payload: &[(&str, &dyn std::fmt::Display)] = &[("network", scope), ("subnet", &subnet)];
    record(state, identity, event, payload);
}
