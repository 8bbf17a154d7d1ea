//! Limits a deploy to the services that it names, as in `jaco deploy web`.
//!
//! A release is one set of files, so the other services cannot keep older definitions. They keep
//! their images, scales and stops, and the deploy is refused if the files change them otherwise.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::cluster::deployment::{Deployment, service_not_found};
use crate::cluster::resizing::ResizedSpec;
use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::id::ServiceName;
use crate::manifest::Bundle;
use crate::manifest::spec::DeploymentSpec;

/// Checks that the files have each named service.
///
/// # Errors
///
/// `service_not_found`.
pub fn check_names(spec: &DeploymentSpec, named: &BTreeSet<ServiceName>) -> Result<(), Error> {
    match named.iter().find(|name| !spec.services.contains_key(*name)) {
        Some(name) => Err(service_not_found(spec, name)),
        None => Ok(()),
    }
}

/// Returns the spec that an apply would run.
///
/// # Errors
///
/// `validation_failed` if it would change a service that the bundle does not name.
pub fn limited_spec(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &Arc<DeploymentSpec>,
) -> Result<Arc<DeploymentSpec>, Error> {
    Ok(limit(state, bundle, spec)?.spec)
}

pub(super) fn limit(
    state: &ClusterState,
    bundle: &Bundle,
    spec: &Arc<DeploymentSpec>,
) -> Result<ResizedSpec, Error> {
    let named = &bundle.facts.named_services;
    if named.is_empty() {
        return Ok(ResizedSpec::new(spec));
    }

    check_names(spec, named)?;
    let running = state.deployments.get(&spec.name);
    let Some(running) = running.filter(|running| !running.deleting) else {
        let message = format!(
            "{} does not run yet; first deploy all of its services",
            spec.name
        );
        return Err(Error::invalid("services", message));
    };

    let resized = ResizedSpec::new(spec).with_sizes(running, |name, own, size| {
        !named.contains(name) && own.size() == size.declared
    });
    let others = Vec::from_iter(
        changed_services(running, &resized.spec)
            .difference(named)
            .map(ServiceName::to_string),
    );
    if others.is_empty() {
        return Ok(resized);
    }

    let message = format!(
        "the files also change {}; name those too, or deploy all (`jaco plan` shows \
         the changes)",
        others.join(", ")
    );
    Err(Error::invalid("services", message))
}

/// Returns the services that are added, are removed, or differ in their settings or routes.
fn changed_services(running: &Deployment, new: &DeploymentSpec) -> BTreeSet<ServiceName> {
    let old = running.spec();
    let routes = |spec: &'_ DeploymentSpec, name: &ServiceName| {
        Vec::from_iter(
            spec.routes
                .iter()
                .filter(|route| route.service == *name)
                .cloned(),
        )
    };

    old.services
        .keys()
        .chain(new.services.keys())
        .filter(|name| {
            old.services.get(*name) != new.services.get(*name)
                || routes(old, name) != routes(new, name)
        })
        .cloned()
        .collect()
}
