//! Enters into a deployment's revisions what nodes report about its volumes: those that an image
//! declares, and their names in Docker. Neither changes a spec hash.

use std::sync::Arc;

use super::copy_records::{change, outdated};
use super::instances::{Transition, replan, transition};
use crate::cluster::deployment::{Deployment, Replica};
use crate::cluster::queries::volume_users::mounts_volume;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::CopyRecord;
use crate::cluster::volumes::{VolumeId, VolumeSource};
use crate::error::Error;
use crate::id::DeploymentName;
use crate::manifest::data_volumes::unnamed_key;

/// Records the volumes without a name that a node is about to create for a replica.
pub(crate) fn record_unnamed(state: &mut ClusterState, replica: &Replica) {
    let name = &replica.deployment;

    for path in &replica.observed.volumes {
        let key = unnamed_key(&replica.service, path);
        let id = VolumeId::new(name, &key, &replica.node);
        let volume = id.recorded(state).volume;

        let service = state.deployments[name].service_of(replica);
        if service.is_some_and(|service| !service.unnamed_volumes.contains_key(path)) {
            set_name(state, name, &key, &volume);
            place_siblings(state, name, &volume);
        }
        if state.instance(name, &volume, &replica.node).is_none() {
            transition(state, &id, Transition::Placed);
        }
    }
}

/// Assigns a volume that has just become known to the nodes of all replicas that mount it.
fn place_siblings(state: &mut ClusterState, name: &DeploymentName, volume: &str) {
    let deployment = Arc::clone(&state.deployments[name]);

    for replica in deployment.replicas.values() {
        if mounts_volume(&deployment, replica, volume) {
            transition(
                state,
                &VolumeId::new(name, volume, &replica.node),
                Transition::Placed,
            );
        }
    }
}

/// Records that a node has a volume's data under `located`, which then is its name everywhere.
///
/// # Errors
///
/// Fails if the name differs, and another node or another volume would be affected.
pub(super) fn locate(state: &mut ClusterState, id: &VolumeId, located: &str) -> Result<(), Error> {
    let name = &id.deployment;

    if located != id.volume {
        let volumes = state.volumes.get_mut(name).ok_or_else(outdated)?;
        let volume = volumes
            .remove(&id.volume)
            .filter(|volume| volume.source != VolumeSource::Named && volume.holders().count() == 1)
            .filter(|_| !volumes.contains_key(located))
            .ok_or_else(outdated)?;

        let key = volume.key.clone();
        volumes.insert(located.to_owned(), volume);
        set_name(state, name, &key, located);

        // The copies are those of another replica's volume.
        change(state, name, &id.volume, |record| {
            *record = CopyRecord::default();
        });
    }

    transition(
        state,
        &VolumeId::new(name, located, &id.node),
        Transition::Located,
    );
    Ok(())
}

/// Gives the volume with a key its Docker name in all revisions, and adds it if it has no name.
fn set_name(state: &mut ClusterState, name: &DeploymentName, key: &str, volume: &str) {
    let change = |deployment: &mut Arc<Deployment>| {
        let deployment = Arc::make_mut(deployment);

        // Learning of a volume or of its name must not repeat a migration.
        let former = deployment
            .spec()
            .volumes
            .get(key)
            .map(|known| known.engine_name.clone());
        let migrated = &mut deployment.migrated;
        let marks = match former {
            Some(former) => migrated.volumes.remove(&former),
            None => Some(migrated.external.clone()).filter(|marks| !marks.is_empty()),
        };
        migrated
            .volumes
            .extend(marks.map(|marks| (volume.to_owned(), marks)));

        for number in Vec::from_iter(deployment.revisions.keys().copied()) {
            deployment.change_revision(number, |revision| {
                let spec = Arc::make_mut(&mut revision.spec);
                spec.add_unnamed_volume(key);

                if let Some(declared) = spec.volumes.get_mut(key) {
                    volume.clone_into(&mut declared.engine_name);
                    let known = &mut Arc::make_mut(&mut revision.bundle).facts.known_volumes;
                    known.names.insert(key.to_owned(), volume.to_owned());
                }
            });
        }
    };

    let deleted = state
        .deleted
        .get_mut(name)
        .map(|record| &mut record.deployment);
    state
        .deployments
        .get_mut(name)
        .into_iter()
        .chain(deleted)
        .for_each(change);
    replan(state, name);
}
