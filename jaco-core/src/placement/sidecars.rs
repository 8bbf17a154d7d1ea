//! Keeps a service on the node where a service that shares its network has data.
//!
//! With a VPN container and an application behind it, the application follows the VPN container
//! from node to node. If it has a volume, it cannot, so the VPN container must follow the volume.

use std::collections::BTreeMap;

use super::filter::static_rejection;
use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::cluster::volumes::Volume;

use crate::id::{NodeName, ServiceName};
use crate::manifest::managed_volumes;
use crate::manifest::spec::{NetworkMode, Placement};

/// Returns the node for each service with one replica whose sidecar has data. While that node
/// cannot run the service, it has no entry and runs elsewhere.
pub(super) fn required_nodes<'a>(
    state: &'a ClusterState,
    deployment: &Deployment,
) -> BTreeMap<ServiceName, &'a NodeName> {
    let spec = deployment.spec();
    let required = spec.services.values().filter_map(|sidecar| {
        let NetworkMode::Service(with) = &sidecar.network_mode else {
            return None;
        };
        let service = spec.services.get(with)?;

        let volumes = managed_volumes::of_service(spec, sidecar)
            .filter_map(|volume| state.volume(&spec.name, volume));
        let (node, _) = volumes
            .flat_map(Volume::holders)
            .max_by_key(|(_, index)| *index)?;

        let is_single = service.replicas == 1 && service.placement != Placement::Global;
        let is_eligible = static_rejection(state.nodes.get(node)?, service).is_none();
        (is_single && is_eligible).then(|| (with.clone(), node))
    });
    required.collect()
}
