//! Finds the compose files, and the edits in them, that a deploy would pass over.

use std::collections::BTreeSet;

use super::loss::Loss;
use crate::cluster::ClusterState;
use crate::cluster::deployment::Deployment;
use crate::error::Error;
use crate::id::{NetworkName, ServiceName};
use crate::manifest::annotations::SourceCommit;
use crate::manifest::spec::{DeploymentSpec, PublishedPort, RouteSpec};
use crate::manifest::{Bundle, PortRange};

pub(super) fn find(running: &Deployment, bundle: &Bundle, spec: &DeploymentSpec) -> Vec<Loss> {
    let old = &running.revision().bundle;
    // A preview publishes no port, and has nothing that a pull request may not remove.
    if spec.name.is_preview() || old.compose == bundle.compose {
        return Vec::new();
    }

    let mut losses = omitted_files(old, bundle);
    losses.extend(ports_left_open(old, bundle, spec));

    // A person who has edited a service's ports or routes in `jaco.yaml` has seen what they set.
    let before = running.spec();
    let has_same_ports = |name: &ServiceName| {
        let ports = |spec: &DeploymentSpec| Some(spec.services.get(name)?.ports.clone());
        ports(before) == ports(spec)
    };
    let unedited = Vec::from_iter(
        spec.routes
            .iter()
            .filter(|route| access(before, &route.service).eq(access(spec, &route.service)))
            .cloned(),
    );

    losses.extend(ports_left_closed(old, bundle, spec, has_same_ports));
    losses.extend(networks_left_joined(running, bundle, spec));
    losses.extend(routes_left_open(old, bundle, &unedited));
    losses.extend(routes_left_unchanged(old, bundle, &unedited));
    losses
}

/// Checks that the deployment has the project files with these hashes. Under docker compose, a
/// restart picks up an edited file. Here it would keep the old copy.
///
/// # Errors
///
/// `validation_failed`.
pub fn check_unedited(running: &Deployment, hashes: &[String]) -> Result<(), Error> {
    let files = running.revision().bundle.files.values().flatten();
    let deployed: BTreeSet<&String> = files.map(|file| &file.content).collect();
    if hashes.iter().all(|hash| deployed.contains(hash)) {
        return Ok(());
    }

    let message = format!(
        "a mounted file or secret in this folder differs from the deployed one, which a restart \
         keeps; run `jaco deploy`, or write {}/<service> to restart with the deployed files",
        running.name
    );
    Err(Error::invalid("target", message))
}

/// Returns the networks that get the `name` of another project's network, or of a shared one.
pub(super) fn unshared_networks(
    state: &ClusterState,
    running: Option<&Deployment>,
    bundle: &Bundle,
    spec: &DeploymentSpec,
) -> Vec<Loss> {
    let mut added = bundle.network_names();
    if added.is_empty() || !spec.name.is_ordinary() {
        return Vec::new();
    }
    if let Some(running) = running {
        let known = running.revision().bundle.network_names();
        added.retain(|name, _| !known.contains_key(name));
    }

    let is_taken = |name: &str| {
        let shared = NetworkName::shared(name);
        let mut others = state
            .deployments
            .values()
            .filter(|other| other.name != spec.name);

        state.subnets.keys().any(|scope| scope.network == shared)
            || others.any(|other| other.revision().bundle.network_names().contains_key(name))
    };
    added
        .into_iter()
        .filter(|(name, _)| is_taken(name))
        .map(|(_, key)| Loss::UnsharedNetwork { key })
        .collect()
}

/// Returns what decides who reaches a service through its routes.
fn access<'a>(
    spec: &'a DeploymentSpec,
    service: &'a ServiceName,
) -> impl Iterator<Item = impl PartialEq> {
    let routes = spec
        .routes
        .iter()
        .filter(move |route| route.service == *service);

    routes.map(|route| {
        let rules = &route.rules;
        // Only the running spec has the version of the secret.
        let secret = rules.basic_auth.as_ref().map(|auth| &auth.secret);
        let login = (secret, &rules.forward_auth);

        (
            &route.domain,
            &route.path,
            route.port,
            &rules.allow,
            &rules.deny,
            login,
        )
    })
}

/// Returns the files of a forgotten `--compose`, and an override file that a checkout lacks.
fn omitted_files(old: &Bundle, new: &Bundle) -> Vec<Loss> {
    // A git source reads only committed files, so a commit has removed its override.
    let is_from_source = old
        .facts
        .commit
        .as_ref()
        .is_some_and(SourceCommit::is_from_source);

    (&old.facts.compose_variants - &new.facts.compose_variants)
        .into_iter()
        .filter(|name| name.contains('.') && !(is_from_source && name.contains(".override.")))
        .map(|name| Loss::ComposeFile { name })
        .collect()
}

/// Returns the ports that the compose file has closed, and that `ports` in `jaco.yaml` still has.
fn ports_left_open(old: &Bundle, new: &Bundle, spec: &DeploymentSpec) -> Vec<Loss> {
    let (before, after) = (old.composed_ports(), new.composed_ports());

    let mut losses = Vec::new();
    for (name, service) in &spec.services {
        let is_closed = |port: &&PublishedPort| {
            [&before, &after].map(|ports| {
                let mut ranges = ports.get(name.as_str()).into_iter().flatten();
                ranges.any(|(hosts, protocol)| {
                    *protocol == port.protocol && hosts.contains(&port.host)
                })
            }) == [true, false]
        };

        let mut public = service.ports.iter().filter(|port| !port.is_local);
        losses.extend(public.find(is_closed).map(|port| Loss::OpenPort {
            service: name.clone(),
            port: port.host,
        }));
    }
    losses
}

/// Returns the ports that the compose file has added, and that `ports` in `jaco.yaml` lacks.
fn ports_left_closed(
    old: &Bundle,
    new: &Bundle,
    spec: &DeploymentSpec,
    is_unedited: impl Fn(&ServiceName) -> bool,
) -> Vec<Loss> {
    let (before, after) = (old.composed_ports(), new.composed_ports());

    let mut losses = Vec::new();
    for (name, service) in &spec.services {
        let Some((before, after)) = before.get(name.as_str()).zip(after.get(name.as_str())) else {
            continue;
        };
        let is_hidden = |range: &&PortRange| {
            let (hosts, protocol) = range;
            let is_published =
                |port: &PublishedPort| port.protocol == *protocol && hosts.contains(&port.host);

            !before.contains(range) && !is_web(range) && !service.ports.iter().any(is_published)
        };

        // A service without a network of its own publishes no port under docker compose either.
        let hidden = after
            .iter()
            .find(is_hidden)
            .filter(|_| !service.networks.is_empty() && is_unedited(name));
        losses.extend(hidden.map(|(hosts, _)| Loss::ClosedPort {
            service: name.clone(),
            port: *hosts.start(),
        }));
    }
    losses
}

/// Returns the open routes that took the place of a port, which the compose file has now closed.
fn routes_left_open(old: &Bundle, new: &Bundle, routes: &[RouteSpec]) -> Vec<Loss> {
    let still_published = new.published_routes(routes);

    old.published_routes(routes)
        .into_iter()
        .filter(|route| !still_published.contains(route))
        .filter(|route| route.rules.allow.is_empty() && !route.rules.has_login())
        .map(|route| Loss::OpenRoute {
            service: route.service.clone(),
            domain: route.domain.to_string(),
        })
        .collect()
}

/// Returns the routes whose services have new settings for a proxy. Removing settings is the usual
/// clean-up after `jaco init`.
fn routes_left_unchanged(old: &Bundle, new: &Bundle, routes: &[RouteSpec]) -> Vec<Loss> {
    let (before, after) = (old.proxy_settings(), new.proxy_settings());
    let new_key = |service: &str| {
        let setting = after
            .get(service)?
            .difference(before.get(service)?)
            .next()?;
        // The value may be a password.
        Some(setting.split_once('=')?.0.to_owned())
    };

    routes
        .iter()
        .filter_map(|route| {
            Some(Loss::ProxySettings {
                service: route.service.clone(),
                domain: route.domain.to_string(),
                key: new_key(route.service.as_str())?,
            })
        })
        .collect()
}

/// Returns the services that the compose file takes off a network, to no effect.
fn networks_left_joined(running: &Deployment, new: &Bundle, spec: &DeploymentSpec) -> Vec<Loss> {
    let before = running.revision().bundle.composed_networks();
    let after = new.composed_networks();

    spec.services
        .iter()
        .filter(|(name, service)| {
            let old = running.spec().services.get(*name);
            let composed = before.get(name.as_str()).zip(after.get(name.as_str()));

            composed.is_some_and(|(before, after)| !before.is_subset(after))
                && old.is_some_and(|old| old.networks.keys().eq(service.networks.keys()))
                && new.replaces_networks_of(name)
        })
        .map(|(name, _)| Loss::Networks {
            service: name.clone(),
        })
        .collect()
}

fn is_web((hosts, _): &PortRange) -> bool {
    hosts.contains(&80) || hosts.contains(&443)
}
