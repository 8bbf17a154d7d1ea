//! Keeps a limited token from taking another deployment's name on a shared network.
//!
//! Suppose that `shop` reaches the database of `data` as `db`. If `blog` added that name, it would
//! no longer resolve for `shop`. While `data` is deleted, it would even lead to `blog`.

use std::collections::{BTreeMap, BTreeSet};

use super::kept::KeptSpecs;
use crate::cluster::queries::service_names::{is_on, offered, offered_now, short_name};
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, NetworkName};
use crate::manifest::spec::DeploymentSpec;

/// Checks the names that `spec` adds to its shared networks.
pub(super) fn check(
    state: &ClusterState,
    spec: &DeploymentSpec,
    kept: &KeptSpecs,
) -> Result<(), Error> {
    for network in shared_networks(spec) {
        check_domains(spec, network, kept)?;

        let mut added = offered(spec, network);
        if let Some(deployment) = state.deployments.get(&spec.name) {
            added = &added - &offered_now(deployment, network);
        }

        if let Some(name) = find_taken(kept, network, &added) {
            let network = network.as_str().trim_start_matches('@');
            let message = format!(
                "on the shared network \"{network}\", \"{name}\" is the name of another \
                 deployment's service; choose another name, or use a token for all deployments"
            );
            return Err(Error::new(ErrorCode::PermissionDenied, message)
                .with("right", "deploy, all deployments")
                .with("network", network));
        }
    }
    Ok(())
}

/// Rejects a new name that hides a foreign domain, as the service `acme` of the deployment `shop`
/// hides `acme.shop`.
fn check_domains(
    spec: &DeploymentSpec,
    network: &NetworkName,
    kept: &KeptSpecs,
) -> Result<(), Error> {
    let mut added = qualified_names(spec, network);
    for earlier in kept.own() {
        added = &added - &qualified_names(earlier, network);
    }

    let mut routes = kept.foreign().flat_map(|other| &other.routes);
    let Some(route) = routes.find(|route| added.contains(route.domain.as_str())) else {
        return Ok(());
    };

    let message = format!(
        "on a shared network, a service would answer for \"{}\", which is another deployment's \
         domain; choose another name, or use a token for all deployments",
        route.domain
    );
    Err(Error::new(ErrorCode::PermissionDenied, message).with("right", "deploy, all deployments"))
}

/// Returns the service names, aliases and host names on a network, as `<name>.<deployment>`.
fn qualified_names(spec: &DeploymentSpec, network: &NetworkName) -> BTreeSet<String> {
    spec.services
        .values()
        .filter(|service| is_on(spec, service, network))
        .filter_map(|service| service.container.hostname.as_deref())
        .map(short_name)
        .filter(|name| !name.contains('.'))
        .chain(offered(spec, network))
        .map(|name| format!("{name}.{}", spec.name))
        .collect()
}

/// Returns one of `names` under which a foreign client on `network` may reach a third deployment.
fn find_taken<'a>(
    kept: &KeptSpecs,
    network: &NetworkName,
    names: &'a BTreeSet<String>,
) -> Option<&'a String> {
    // A client looks a name up on all its networks, so the owner may be on another one.
    let mut clients: BTreeMap<&NetworkName, BTreeSet<&DeploymentName>> = BTreeMap::new();
    for client in kept
        .foreign()
        .filter(|spec| spec.networks.contains_key(network))
    {
        for visible in shared_networks(client) {
            clients.entry(visible).or_default().insert(&client.name);
        }
    }

    for (visible, members) in clients {
        // A deployment always resolves its own names.
        let owners = kept
            .foreign()
            .filter(|owner| members.iter().any(|client| **client != owner.name));

        for owner in owners {
            for theirs in offered(owner, visible) {
                let replica_prefix = format!("{}-{theirs}-", owner.name);
                let taken = names
                    .iter()
                    .find(|name| **name == theirs || name.starts_with(&replica_prefix));
                if taken.is_some() {
                    return taken;
                }
            }
        }
    }
    None
}

fn shared_networks(spec: &DeploymentSpec) -> impl Iterator<Item = &NetworkName> {
    spec.networks.keys().filter(|network| network.is_shared())
}
