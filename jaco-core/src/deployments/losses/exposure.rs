//! Finds the access that a change opens: a port that bypasses the rules of a route, and whatever an
//! earlier release allows that a later one has taken away.

use std::collections::BTreeSet;

use super::loss::Loss;
use crate::cluster::deployment::Deployment;
use crate::manifest::spec::{DeploymentSpec, Protocol};

/// Returns the bypasses that are new, so that each must be accepted only once.
pub(super) fn find(running: Option<&Deployment>, spec: &DeploymentSpec) -> Vec<Loss> {
    let known = running.map(|running| bypasses(running.spec()));

    Vec::from_iter(&bypasses(spec) - &known.unwrap_or_default())
}

/// Returns the access that `restored` would bring back, and that it cannot run without.
pub(crate) fn wider_access(running: &Deployment, restored: &DeploymentSpec) -> Vec<Loss> {
    // A confinement that has never run may be the reason for going back.
    let healthy = running
        .ran_whole
        .and_then(|number| running.revisions.get(&number));

    let losses = restored.services.keys().filter_map(|service| {
        let access = restored
            .reopened_address(service, running.spec())
            .or_else(|| restored.weaker_confinement(service, &healthy?.spec))?;
        let service = service.clone();
        Some(Loss::WiderAccess { service, access })
    });
    losses.collect()
}

fn bypasses(spec: &DeploymentSpec) -> BTreeSet<Loss> {
    let protected = spec
        .routes
        .iter()
        .filter(|route| route.rules.has_login() || !route.rules.allow.is_empty());

    protected
        .filter_map(|route| {
            let port = spec
                .services
                .get(&route.service)?
                .ports
                .iter()
                .find(|port| {
                    !port.is_local && (port.container, port.protocol) == (route.port, Protocol::Tcp)
                })?;

            Some(Loss::UnprotectedPort {
                service: route.service.clone(),
                port: port.host,
            })
        })
        .collect()
}
