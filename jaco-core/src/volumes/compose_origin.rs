//! Applies the record of a move from docker compose to each later revision.

use crate::cluster::lineage::LineageRecord;
use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::manifest::bind_facts::ComposeOrigin;
use crate::manifest::bind_mounts;
use crate::manifest::bundle::{Bundle, parse};
use crate::manifest::spec::{Attribute, Constraint, DeploymentSpec};

/// Keeps the record of a move in the bundle, from which alone a backup restores the deployment.
/// A volume whose `name` is that of its original refers to the copy, and secrets and configs keep
/// the owners and modes that the record has.
pub(super) fn restore(
    state: &ClusterState,
    bundle: &mut Bundle,
    spec: &mut DeploymentSpec,
) -> Result<(), Error> {
    let mut origin = LineageRecord::of(state, &spec.name).compose;
    origin.extend(bundle.facts.compose_origin.clone().unwrap_or_default());
    if origin == ComposeOrigin::default() {
        return Ok(());
    }
    bundle.facts.compose_origin = Some(origin.clone());

    let copied: Vec<&String> = spec
        .volumes
        .iter()
        .filter(|(key, volume)| {
            let names = [origin.volume_names.get(*key), origin.originals.get(*key)];
            volume.is_plain() && names.contains(&Some(&volume.engine_name))
        })
        .map(|(key, _)| key)
        .collect();
    if !copied.is_empty() {
        bind_mounts::remove_volume_names(bundle, &copied);
        *spec = parse(bundle)?;
    }

    if !origin.file_access.is_empty() {
        bind_mounts::set_file_access(bundle, &origin.file_access);
        *spec = parse(bundle)?;
    }
    Ok(())
}

/// Adds a constraint to each service that needs its old host, while that is a node.
pub(super) fn keep_hosts(state: &ClusterState, bundle: &Bundle, spec: &mut DeploymentSpec) {
    for (name, node) in bundle
        .facts
        .compose_origin
        .clone()
        .unwrap_or_default()
        .hosts
    {
        let stays = state.nodes.contains_key(&node)
            && spec
                .services
                .get(&name)
                .is_some_and(|service| spec.needs_its_host(service));

        if stays && let Some(service) = spec.services.get_mut(&name) {
            service.constraints.push(Constraint {
                attribute: Attribute::Hostname,
                equal: true,
                value: node.to_string(),
            });
        }
    }
}
