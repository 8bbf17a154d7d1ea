//! Finds the compose files, and the edits in them, that a deploy would pass over.

use super::loss::Loss;
use crate::cluster::deployment::Deployment;
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, PublishedPort};

pub(super) fn find(running: &Deployment, bundle: &Bundle, spec: &DeploymentSpec) -> Vec<Loss> {
    let old = &running.revision().bundle;
    // A preview publishes no port, and has nothing that a pull request may not remove.
    if spec.name.is_preview() || old.compose == bundle.compose {
        return Vec::new();
    }

    let mut losses = omitted_files(old, bundle);
    losses.extend(ports_left_open(old, bundle, spec));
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
