//! Finds the names that services have on a network.

use std::collections::BTreeSet;

use crate::cluster::deployment::Deployment;
use crate::id::NetworkName;
use crate::manifest::spec::{DeploymentSpec, NetworkMode, ServiceSpec};

/// The parent domain of all cluster names.
pub(crate) const DOMAIN: &str = "jaco.internal";

/// Returns the service names and aliases that other deployments can resolve on a shared network.
pub(crate) fn offered(spec: &DeploymentSpec, network: &NetworkName) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (name, service) in &spec.services {
        if is_on(spec, service, network) {
            names.insert(short_name(name.as_str()));
        }
        if let Some(attachment) = service.networks.get(network) {
            names.extend(attachment.aliases.iter().map(|alias| short_name(alias)));
        }
    }

    names.retain(|name| !name.contains('.'));
    names
}

/// Returns the [`offered`] names of all active revisions.
pub(crate) fn offered_now(deployment: &Deployment, network: &NetworkName) -> BTreeSet<String> {
    deployment
        .active_revisions()
        .flat_map(|revision| offered(&revision.spec, network))
        .collect()
}

/// Returns true if the service's replicas are reachable on `network`.
pub(crate) fn is_on(spec: &DeploymentSpec, service: &ServiceSpec, network: &NetworkName) -> bool {
    let services = &spec.services;
    let mut service = service;
    // Validation rejects cycles, so this bound is never reached.
    for _ in 0..=services.len() {
        match &service.network_mode {
            NetworkMode::Networks => return service.networks.contains_key(network),
            NetworkMode::None | NetworkMode::Host => return false,
            NetworkMode::Service(with) => match services.get(with) {
                Some(other) => service = other,
                None => return false,
            },
        }
    }
    false
}

/// Returns a name as zones store it: in lower case, and without [`DOMAIN`].
pub(crate) fn short_name(name: &str) -> String {
    let name = name.to_ascii_lowercase();
    below_domain(&name).unwrap_or(&name).to_owned()
}

/// Strips [`DOMAIN`] from the end of `name`.
pub(crate) fn below_domain(name: &str) -> Option<&str> {
    name.strip_suffix(DOMAIN)?.strip_suffix('.')
}
