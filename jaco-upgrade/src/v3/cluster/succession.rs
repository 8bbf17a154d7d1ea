use std::collections::BTreeSet;

use super::deployment::{Deployment, Replica};
use crate::v3::id::{Domain, ServiceName};
use crate::v3::manifest::spec::{DeploymentSpec, MountSource, Protocol, ServiceKind, ServiceSpec};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Holding<'a> {
    Data(&'a str),
    Port(u16, Protocol),
    Route(&'a Domain, &'a str),
}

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

pub(super) fn takes_traffic(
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

pub(super) fn takes_path(old: &DeploymentSpec, new: &DeploymentSpec, name: &ServiceName) -> bool {
    let mut own = new.routes.iter().filter(|route| route.service == *name);

    !old.services.contains_key(name)
        && own.any(|route| {
            old.routes
                .iter()
                .any(|wider| wider.domain == route.domain && route.path.starts_with(&wider.path))
        })
}

type NamedService<'a> = (&'a ServiceName, &'a ServiceSpec);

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
