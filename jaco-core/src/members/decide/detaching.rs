//! Frees a saved state from its members and its log, so that another cluster can import it.
//!
//! Every volume and every path of a host ends up as lost. A service therefore waits until its data
//! has been restored, or an operator has accepted the loss.

use std::sync::Arc;

use crate::cluster;
use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::cluster::store_record::StoreRecord;
use crate::cluster::volume_copies::CopyRecord;
use crate::cluster::volumes::{Instance, InstanceState, VolumeLoss};
use crate::deployments::decide::{deploy, previews};
use crate::error::Error;
use crate::id::{DeploymentKind, DeploymentName, Identity, NodeName};
use crate::manifest::spec::NetworkMode;
use crate::manifest::storage::MountStorage;
use crate::volumes::decide::copy_records::change;
use crate::volumes::decide::records::forget_replica;
use crate::volumes::decide::sync_pairs;

pub(crate) fn detach(state: &mut ClusterState) -> Result<(), Error> {
    previews::end_all(state)?;
    sync_pairs::remove_all(state);
    for replica in state.clone().replicas() {
        forget_replica(state, &replica.deployment, &replica.id);
    }

    for (name, mut deployment) in state.deployments.clone() {
        end_work(Arc::make_mut(&mut deployment));
        state.deployments.insert(name, deployment);
    }
    for (domain, mut certificate) in state.certs.clone() {
        Arc::make_mut(&mut certificate).order = None;
        state.certs.insert(domain, certificate);
    }

    cluster::queries::dns_zones::pause_after_restore(state);
    lose_volumes(state);

    state.logins.clear();
    state.floating.clear();
    state.image_gaps.clear();
    state.store = StoreRecord::default();
    Ok(())
}

fn end_work(deployment: &mut Deployment) {
    deployment.ground = 0;
    deployment.one_offs.clear();

    deployment.change_update(deployment.current, |record| {
        if let Some(data) = record.data.as_mut().filter(|data| data.is_running()) {
            data.failure = Some("the cluster was lost".to_owned());
        }
    });
}

/// Returns a name that no member can have, since a new host may be named like an old one.
fn former(node: &NodeName) -> NodeName {
    NodeName::new(format!("the former {node}"))
}

fn lose_volumes(state: &mut ClusterState) {
    for (name, records) in std::mem::take(&mut state.volume_copies).records {
        for (volume, old) in records {
            change(state, &name, &volume, |record| {
                *record = CopyRecord {
                    backup: old.backup,
                    tested: old.tested,

                    ..CopyRecord::default()
                };
            });
        }
    }

    for (name, mut volumes) in state.volumes.clone() {
        volumes.retain(|_, volume| {
            let lost = volume.loss().map(|(node, _)| node);
            let homes = match volume.home().or(lost) {
                Some(home) if volume.is_managed() => vec![former(home)],
                _ if volume.is_managed() => return false,
                _ => volume.instances.keys().map(former).collect(),
            };

            let instance = Instance {
                state: InstanceState::Lost(VolumeLoss::NodeRemoved),
                first_used: 0,
                last_used: 0,
            };
            volume.instances = homes.into_iter().map(|home| (home, instance)).collect();
            (volume.history.adopted, volume.history.marked_by) = (None, None);
            true
        });
        state.volumes.insert(name, volumes);
    }
}

/// Removes all that would reach production. Returns the deployments that no firewall can confine,
/// which are left out.
pub(crate) fn make_drill(state: &mut ClusterState) -> Result<Vec<DeploymentName>, Error> {
    let mut omitted = Vec::new();
    for (name, deployment) in &state.deployments.clone() {
        let is_api = name.kind() == DeploymentKind::Api;
        if !deployment.deleting && (is_api || bypasses_firewall(deployment)) {
            deploy::delete(state, &Identity::system(), name)?;
            omitted.extend((!is_api).then(|| name.clone()));
        }
    }

    state.notifications.receivers.clear();
    state.registries.clear();
    state.acme_accounts.clear();
    state.sources.clear();
    state.exposure = None;
    state.drill_began_at = Some(state.clock);
    Ok(omitted)
}

fn bypasses_firewall(deployment: &Deployment) -> bool {
    deployment.active_revisions().any(|revision| {
        let spec = &revision.spec;

        spec.services.values().any(|service| {
            let mut mounts = service.container.mounts.iter();
            service.network_mode == NetworkMode::Host
                || mounts.any(|mount| matches!(spec.storage(service, mount), MountStorage::Remote))
        })
    })
}
