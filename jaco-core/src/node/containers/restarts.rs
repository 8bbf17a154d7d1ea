//! Decides when the same container starts again, with the files that it has written.
//!
//! Docker cannot change a label, so the node records the generation of each restarted container. If
//! that record is lost, the container is merely restarted again.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{DesiredReplica, gates};
use crate::cluster::deployment::Phase;
use crate::cluster::engine::{ContainerStatus, ObservedContainer};
use crate::manifest::spec::{FileKind, MountSource};

/// The generation of each container that has been started again, by its ID.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartedContainers(BTreeMap<String, u64>);

impl RestartedContainers {
    /// Records that a container now runs as this generation.
    pub fn record(&mut self, container: &str, generation: u64) {
        self.0.insert(container.to_owned(), generation);
    }

    /// Replaces the generations from the containers' labels.
    pub fn correct(&self, observed: &mut [ObservedContainer]) {
        for container in observed {
            if let Some(generation) = self.0.get(&container.id) {
                container.generation = *generation;
            }
        }
    }

    /// Forgets the containers that are gone.
    pub fn retain(&mut self, observed: &[ObservedContainer]) {
        self.0
            .retain(|id, _| observed.iter().any(|container| container.id == *id));
    }
}

/// Returns true if a container that [`super::diff`] would replace can start again instead.
pub fn is_reusable(wanted: &DesiredReplica, container: &ObservedContainer) -> bool {
    let replica = &wanted.replica;

    replica.phase == Phase::Active
        && !replica.service.is_one_off()
        && !wanted.deployment.is_paired(replica)
        && !replica.has_completed()
        && !replica.has_ended()
        && container.spec_hash == replica.spec_hash.as_str()
        && container.generation <= replica.generation
        && matches!(
            container.status,
            ContainerStatus::Exited | ContainerStatus::Running
        )
        && !needs_fresh_copy(wanted)
}

/// Returns true if the replica waits for no other.
pub fn is_ready(wanted: &DesiredReplica) -> bool {
    !wanted.awaits_takeover()
        && gates::gates(&wanted.deployment, &wanted.replica)
            .iter()
            .all(|gate| gate.satisfied)
}

/// Returns true for a writable bind of the kind `config`, which each start resets.
fn needs_fresh_copy(wanted: &DesiredReplica) -> bool {
    wanted.service().is_some_and(|service| {
        service.container.mounts.iter().any(|mount| {
            matches!(&mount.source, MountSource::Files(tree) if tree.kind == FileKind::Bind)
                && !mount.read_only
                && service.volume_of(mount).is_none()
        })
    })
}
