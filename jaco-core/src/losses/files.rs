//! Finds the compose files, and the edits in them, that a deploy would pass over.

use std::collections::BTreeSet;

use super::loss::Loss;
use crate::cluster::deployment::Deployment;
use crate::manifest::spec::{DeploymentSpec, PublishedPort};
use crate::manifest::{Bundle, PortRange};

pub(super) fn find(running: &Deployment, bundle: &Bundle, spec: &DeploymentSpec) -> Vec<Loss> {
    let old = &running.revision().bundle;
    // A preview publishes no port, and has nothing that a pull request may not remove.
    if spec.name.is_preview() || old.compose == bundle.compose {
        return Vec::new();
    }

    let mut losses = omitted_files(old, bundle);
    losses.extend(ports_left_open(old, bundle, spec));

    // A person who edits both files has seen what `jaco.yaml` sets.
    if old.jaco == bundle.jaco {
        losses.extend(ports_left_closed(old, bundle, spec));
        losses.extend(routes_left_open(old, bundle, spec));
    }
    losses
}

/// Returns the files of a forgotten `--compose`. An override file needs no flag, so only an edit
/// of the project removes it.
fn omitted_files(old: &Bundle, new: &Bundle) -> Vec<Loss> {
    (&old.compose_variants() - &new.compose_variants())
        .into_iter()
        .filter(|name| name.contains('.') && !name.contains(".override."))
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
fn ports_left_closed(old: &Bundle, new: &Bundle, spec: &DeploymentSpec) -> Vec<Loss> {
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
            .filter(|_| !service.networks.is_empty());
        losses.extend(hidden.map(|(hosts, _)| Loss::ClosedPort {
            service: name.clone(),
            port: *hosts.start(),
        }));
    }
    losses
}

/// Returns the routes that took the place of a port or a proxy's route, which the compose file has
/// now closed.
fn routes_left_open(old: &Bundle, new: &Bundle, spec: &DeploymentSpec) -> Vec<Loss> {
    let with_web_port = |bundle: &Bundle| -> BTreeSet<String> {
        let mut ports = bundle.composed_ports();
        ports.retain(|_, ranges| ranges.iter().any(is_web));
        ports.into_keys().collect()
    };
    let mut closed = &with_web_port(old) - &with_web_port(new);
    closed.extend(&new.hidden_from_proxy() - &old.hidden_from_proxy());

    spec.routes
        .iter()
        .filter(|route| closed.contains(route.service.as_str()))
        .map(|route| Loss::OpenRoute {
            service: route.service.clone(),
            domain: route.domain.to_string(),
        })
        .collect()
}

fn is_web((hosts, _): &PortRange) -> bool {
    hosts.contains(&80) || hosts.contains(&443)
}
