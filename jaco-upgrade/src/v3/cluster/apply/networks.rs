use super::addresses;
use super::events::record;
use crate::v3::cluster::addresses::Scope;
use crate::v3::cluster::audit::EventType;
use crate::v3::cluster::command::{Applied, Outcome};
use crate::v3::cluster::state::ClusterState;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::{DeploymentName, Identity, NetworkName};
use crate::v3::manifest::bounds::is_name;

fn scope(name: &str) -> Scope {
    Scope::new(&DeploymentName::new(""), &NetworkName::shared(name))
}

pub(super) fn create(state: &mut ClusterState, identity: &Identity, name: &str) -> Applied {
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

pub(super) fn remove(state: &mut ClusterState, identity: &Identity, name: &str) -> Applied {
    let scope = scope(name);
    let Some(subnet) = state.subnets.get(&scope) else {
        let message = format!("shared network \"{name}\" does not exist");
        return Err(Error::new(ErrorCode::UnknownNetwork, message).with("network", name));
    };
    let users = users(state, &scope.network);
    if !users.is_empty() || !subnet.used.is_empty() {
        let users = users.join(", ");
        let message = format!("network \"{name}\" is in use by: {users}");
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("used_by", users));
    }
    audit(state, identity, EventType::SubnetReleased, &scope);
    addresses::release_subnet(state, &scope);
    Ok(Outcome::Done)
}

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
