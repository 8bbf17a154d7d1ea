//! Limits each version of a service to the clients that it was deployed for.
//!
//! An update may remove a rule or publish a port because the new version has a login of its own.
//! The outgoing version lacks that login, and serves until it is replaced. So its rules stay on the
//! route where they can be combined with the new ones. Elsewhere it gets no requests.

use std::borrow::Cow;
use std::sync::Arc;

use super::upstreams::Upstream;
use crate::cluster::deployment::{Deployment, Phase, Replica};
use crate::id::ServiceName;
use crate::manifest::openings::Opening;
use crate::manifest::spec::{DeploymentSpec, RouteSpec};

/// Returns the routes of a deployment, with the protection that its outgoing replicas had.
pub(super) fn served_routes(deployment: &Deployment) -> Cow<'_, [RouteSpec]> {
    let spec = deployment.spec();
    let mut routes = Cow::Borrowed(&spec.routes[..]);

    for (index, route) in spec.routes.iter().enumerate() {
        let Some(old) = outgoing_spec(deployment, &route.service) else {
            continue;
        };
        let domain = route.domain.as_str();
        let before = old.route_for(domain, &route.path);

        for old in &old.routes {
            if old.service != route.service || !old.rules.is_protected() {
                continue;
            }
            let is_absorbed =
                old.domain == route.domain && spec.route_for(domain, &old.path) == Some(route);

            // A longer path would change what `strip_path` removes.
            if before == Some(old) || is_absorbed && route.strip_path {
                routes.to_mut()[index].rules.keep_protection_of(&old.rules);
            } else if is_absorbed {
                let mut kept = route.clone();
                kept.path.clone_from(&old.path);
                kept.rules.keep_protection_of(&old.rules);
                routes.to_mut().push(kept);
            }
        }
    }
    routes
}

/// Removes the outgoing replicas that the clients of `opening` could not reach before. `backend` is
/// the service to which it leads now.
pub(super) fn without_unexposed(
    deployment: &Deployment,
    backend: &ServiceName,
    opening: Opening<'_>,
    mut upstreams: Arc<Vec<Upstream>>,
) -> Arc<Vec<Upstream>> {
    Arc::make_mut(&mut upstreams).retain(|upstream| {
        let replica = &deployment.replicas[&upstream.replica];
        let is_open = |spec: &DeploymentSpec| spec.opens(&replica.service, opening);

        if replica.service != *backend {
            return specs_with(deployment, replica).any(is_open);
        }
        has_version(deployment.spec(), replica)
            || specs_with(deployment, replica).next().is_some_and(is_open)
    });
    upstreams
}

/// Returns the last spec with the version that an open rollout of the service replaces.
fn outgoing_spec<'a>(
    deployment: &'a Deployment,
    name: &'a ServiceName,
) -> Option<&'a DeploymentSpec> {
    if !deployment.has_open_rollout(name) {
        return None;
    }

    let oldest = deployment
        .replicas_of(name)
        .filter(|replica| replica.phase == Phase::Active)
        .filter(|replica| !has_version(deployment.spec(), replica))
        .min_by_key(|replica| replica.revision)?;
    specs_with(deployment, oldest).next()
}

/// Returns the kept specs that have the version of a replica, newest first.
fn specs_with<'a>(
    deployment: &'a Deployment,
    replica: &'a Replica,
) -> impl Iterator<Item = &'a DeploymentSpec> {
    let revisions = deployment.revisions.values().rev();

    revisions
        .map(|revision| &*revision.spec)
        .filter(|spec| has_version(spec, replica))
}

fn has_version(spec: &DeploymentSpec, replica: &Replica) -> bool {
    let service = spec.services.get(&replica.service);

    service.is_some_and(|service| service.spec_hash == replica.spec_hash)
}
