use std::collections::BTreeSet;

use crate::v3::cluster::volumes::unnamed;
use crate::v3::cluster::{ClusterState, written_binds};
use crate::v3::id::ServiceName;
use crate::v3::manifest::spec::{DeploymentSpec, MountSource, ServiceSpec};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DataPlace {
    UnnamedVolume,
    HostPath,
    WrittenBind,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LocalData {
    pub(super) place: DataPlace,
    pub(super) service: ServiceName,
    pub(super) path: String,
}

pub(super) fn local_data(
    state: &ClusterState,
    spec: &DeploymentSpec,
    (name, service): (&ServiceName, &ServiceSpec),
) -> BTreeSet<LocalData> {
    let data = |place, path: &str| LocalData {
        place,
        service: name.clone(),
        path: path.to_owned(),
    };

    let held = state.volumes.get(&spec.name).into_iter();
    let keys = held.flat_map(|volumes| unnamed(volumes, name, service));
    let volumes =
        keys.filter_map(|key| Some(data(DataPlace::UnnamedVolume, key.split_once(':')?.1)));

    let mounts = service.container.mounts.iter();
    let binds =
        mounts.filter(|mount| !mount.read_only && matches!(mount.source, MountSource::Bind(_)));
    let binds = binds.map(|mount| data(DataPlace::HostPath, &mount.target));

    let written = state
        .deployments
        .get(&spec.name)
        .into_iter()
        .flat_map(|deployment| {
            written_binds::of_service(state.volumes.get(&spec.name), deployment, (name, service))
        })
        .filter(|bind| bind.is_copy)
        .map(|bind| data(DataPlace::WrittenBind, &bind.path));

    volumes.chain(binds).chain(written).collect()
}
