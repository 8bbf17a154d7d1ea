//! Finds the published ports through which clients would bypass the rules of a route.

use std::collections::BTreeSet;

use super::loss::Loss;
use crate::cluster::deployment::Deployment;
use crate::manifest::spec::{DeploymentSpec, Protocol};

/// Returns the bypasses that are new, so that each must be accepted only once.
pub(super) fn find(running: Option<&Deployment>, spec: &DeploymentSpec) -> Vec<Loss> {
    let known = running.map(|running| bypasses(running.spec()));

    Vec::from_iter(&bypasses(spec) - &known.unwrap_or_default())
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
