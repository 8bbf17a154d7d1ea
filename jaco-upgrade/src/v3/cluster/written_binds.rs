use std::collections::BTreeMap;

use super::deployment::{Deployment, Replica};
use super::volumes::VolumeNodes;
use crate::v3::hash::sha256_hex;
use crate::v3::id::{DeploymentName, NodeName, ServiceName};
use crate::v3::manifest::bundle::Bundle;
use crate::v3::manifest::paths::as_name;
use crate::v3::manifest::spec::{FileKind, Mount, MountSource, ServiceSpec, VolumeSpec};

pub(crate) fn volume_name(deployment: &DeploymentName, path: &str) -> String {
    let hash = sha256_hex(path.as_bytes());

    format!("jaco_{deployment}_{:.100}-{hash:.8}", as_name(path))
}

pub(crate) fn data_volume_name(deployment: &DeploymentName, path: &str) -> String {
    VolumeSpec::of(deployment.as_str(), path).engine_name
}

pub(crate) fn was_data(deployment: &Deployment, revision: u64, path: &str) -> bool {
    deployment
        .revisions
        .iter()
        .any(|(number, earlier)| *number < revision && earlier.spec.volumes.contains_key(path))
}

pub(crate) fn is_volume_of(
    deployment: &Deployment,
    revision: u64,
    path: &str,
    volume: &str,
) -> bool {
    volume == volume_name(&deployment.name, path)
        || volume == data_volume_name(&deployment.name, path)
            && was_data(deployment, revision, path)
}

pub(crate) fn is_copy(mount: &Mount) -> bool {
    matches!(&mount.source, MountSource::Files(tree) if tree.kind == FileKind::Bind)
}

pub(crate) fn lasting(
    bundle: &Bundle,
    name: &ServiceName,
    service: &ServiceSpec,
) -> BTreeMap<String, String> {
    if !service.container.mounts.iter().any(is_copy) {
        return BTreeMap::new();
    }

    bundle
        .lasting_binds()
        .remove(&name.base())
        .unwrap_or_default()
}

pub(crate) fn of_replica(deployment: &Deployment, replica: &Replica) -> BTreeMap<String, String> {
    let revision = deployment.revisions.get(&replica.revision);

    revision
        .zip(deployment.service_of(replica))
        .map(|(revision, service)| lasting(&revision.bundle, &replica.service, service))
        .unwrap_or_default()
}

pub(crate) struct WrittenBind<'a> {
    pub(crate) path: String,
    pub(crate) volume: &'a str,
    pub(crate) holders: &'a BTreeMap<NodeName, u64>,
    pub(crate) is_shared: bool,
    pub(crate) is_copy: bool,
    was_data: bool,
}

pub(crate) fn of_service<'a>(
    volumes: Option<&'a VolumeNodes>,
    deployment: &Deployment,
    (name, service): (&ServiceName, &ServiceSpec),
) -> Vec<WrittenBind<'a>> {
    let bundle = &deployment.revision().bundle;
    let Some(volumes) = volumes.filter(|_| !bundle.binds.is_empty()) else {
        return Vec::new();
    };

    let describe = |path: &str, is_copy: bool| {
        let written = volumes.get_key_value(&volume_name(&deployment.name, path));
        let former = volumes
            .get_key_value(&data_volume_name(&deployment.name, path))
            .filter(|_| is_copy)
            .filter(|(_, holders)| {
                // The node's report of a write outlives the revision with `data`.
                was_data(deployment, deployment.current, path)
                    || written.is_some_and(|(_, writers)| {
                        writers.keys().any(|node| holders.contains_key(node))
                    })
            });
        let (volume, holders) = former.or(written)?;

        let users = bundle
            .lasting_binds()
            .into_values()
            .filter(|binds| binds.values().any(|other| other == path));

        Some(WrittenBind {
            path: path.to_owned(),
            volume,
            holders,
            is_shared: users.count() + deployment.spec().mounting(path).count() > 1,
            is_copy,
            was_data: former.is_some(),
        })
    };

    lasting(bundle, name, service)
        .values()
        .filter_map(|path| describe(path, true))
        .chain(service.volume_keys().filter_map(|key| describe(key, false)))
        .collect()
}

pub(crate) fn advice(path: &str) -> String {
    format!(
        "`binds: {{{path}: data}}` in jaco.yaml makes a folder a volume that can be backed up and \
         moved, and `config` drops its writes; a single file must first move into a folder, with \
         its current contents from `jaco cp`"
    )
}
