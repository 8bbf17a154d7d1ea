//! Records what a new deployment takes over from docker compose.

use super::volumes::record_placement;
use crate::cluster::host_data::HostDataRecord;
use crate::cluster::lineage::LineageRecord;
use crate::cluster::state::ClusterState;
use crate::manifest::bind_facts::is_generated_hostname;
use crate::manifest::bundle::Bundle;
use crate::manifest::spec::DeploymentSpec;

pub(super) fn record(state: &mut ClusterState, bundle: &Bundle, spec: &DeploymentSpec) {
    let name = spec.name.as_str();
    let Some(origin) = bundle.compose_origin().filter(|_| state.enter_format_3()) else {
        return;
    };

    let mut lineage = LineageRecord::of(state, &spec.name);
    lineage.adopted = origin.hostnames;
    lineage.adopted.retain(|service, hostname| {
        spec.services.contains_key(service) && is_generated_hostname(hostname)
    });
    state.store_record(name, &lineage);

    let Some(node) = origin.node.filter(|node| state.nodes.contains_key(node)) else {
        return;
    };
    let mut host_data = HostDataRecord::of(state, &spec.name);
    for service in spec
        .services
        .values()
        .filter(|service| !service.spans_nodes())
    {
        host_data.add(spec.host_data(service), &node, state.index);
        record_placement(state, &spec.name, &spec.device_volumes(service), &node);
    }
    state.store_record(name, &host_data);
}
