//! Detects renamed services. A new service that takes over the volume, published port or route of a
//! removed one replaces its replicas like an update.

use std::collections::BTreeSet;

use crate::cluster::deployment::{Deployment, Replica};
use crate::id::{Domain, ServiceName};
use crate::manifest::spec::{DeploymentSpec, MountSource, Protocol, ServiceKind, ServiceSpec};

/// A resource that belongs to one service at a time, in descending order of importance.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Holding<'a> {
    /// A Docker volume name or a host path.
    Data(&'a str),
    Port(u16, Protocol),
    Route(&'a Domain, &'a str),
}

/// Returns the service of the current revision that a replica belongs to: its own, or the successor
/// of its own. `None` if the service was removed without a successor.
pub fn successor<'a>(deployment: &'a Deployment, replica: &Replica) -> Option<&'a ServiceName> {
    let spec = deployment.spec();
    if let Some((name, _)) = spec.services.get_key_value(&replica.service) {
        return Some(name);
    }
    let old = &deployment.revisions.get(&replica.revision)?.spec;
    let leaving = long_running(old).find(|(name, _)| **name == replica.service)?;
    let before: BTreeSet<_> = holdings(old, leaving).collect();
    let added = long_running(spec).filter(|(name, _)| !old.services.contains_key(*name));
    let shared = added.flat_map(|service| {
        let kept = holdings(spec, service).filter(|holding| before.contains(holding));
        kept.map(move |holding| (holding, service.0))
    });
    shared.min().map(|(_, name)| name)
}

/// Returns true if the service is new and takes over a route or published port of an old one.
pub(crate) fn takes_traffic(
    old: &DeploymentSpec,
    new: &DeploymentSpec,
    name: &ServiceName,
) -> bool {
    let Some(added) = long_running(new).find(|(it, _)| *it == name) else {
        return false;
    };
    let before: BTreeSet<_> = long_running(old).flat_map(|it| holdings(old, it)).collect();
    let is_traffic = |holding: &Holding<'_>| !matches!(holding, Holding::Data(_));
    !old.services.contains_key(name)
        && holdings(new, added).any(|holding| is_traffic(&holding) && before.contains(&holding))
}

/// Returns true if the service is new, and gets a path that an old route has served so far.
pub(crate) fn takes_path(old: &DeploymentSpec, new: &DeploymentSpec, name: &ServiceName) -> bool {
    let mut own = new.routes.iter().filter(|route| route.service == *name);

    !old.services.contains_key(name)
        && own.any(|route| {
            old.routes
                .iter()
                .any(|wider| wider.domain == route.domain && route.path.starts_with(&wider.path))
        })
}

type NamedService<'a> = (&'a ServiceName, &'a ServiceSpec);

/// Returns the long-running services. Jobs never succeed another service.
fn long_running(spec: &DeploymentSpec) -> impl Iterator<Item = NamedService<'_>> {
    let services = spec.services.iter();
    services.filter(|(_, service)| service.kind == ServiceKind::Service)
}

fn holdings<'a>(
    spec: &'a DeploymentSpec,
    (name, service): NamedService<'a>,
) -> impl Iterator<Item = Holding<'a>> {
    let mounts = service.container.mounts.iter().filter(|it| !it.read_only);
    let data = mounts.filter_map(|mount| match &mount.source {
        MountSource::Volume { key, .. } => {
            let volume = spec.volumes.get(key)?;
            Some(Holding::Data(&volume.engine_name))
        }
        MountSource::Bind(source) => Some(Holding::Data(&source.path)),
        _ => None,
    });
    let ports = service.ports.iter();
    let ports = ports.map(|port| Holding::Port(port.host, port.protocol));
    let routes = spec.routes.iter().filter(move |it| it.service == *name);
    let routes = routes.map(|route| Holding::Route(&route.domain, &route.path));
    data.chain(ports).chain(routes)
}
