//! Keeps a guest, which mounts another deployment's volume as `external`, on the current data.

use std::collections::BTreeSet;

use super::instances::{Transition, transition_on_host};
use super::records::forget_replica;
use crate::cluster::deployment::Deployment;
use crate::cluster::queries::host_data;
use crate::cluster::queries::volume_users::external_users;
use crate::cluster::state::ClusterState;
use crate::cluster::volume_copies::{Transfer, TransferKind};
use crate::cluster::volumes::VolumeId;
use crate::error::{Error, ErrorKind};

/// Rejects a transfer of a volume that another deployment mounts as `external`. That deployment
/// would keep the old copy after a move, and its containers would block a restore.
pub(super) fn require_undisturbed(state: &ClusterState, transfer: &Transfer) -> Result<(), Error> {
    let is_disturbed = |guest: &Deployment, volume: &str| match &transfer.from {
        Some(node) if transfer.is_in_place() => {
            !external_users(state, &VolumeId::new(&guest.name, volume, node)).is_empty()
        }
        _ => {
            let mut declared = guest.spec().volumes.values();
            transfer.kind == TransferKind::Move
                && declared.any(|other| other.external && other.engine_name == volume)
        }
    };
    let guests = || {
        state
            .deployments
            .values()
            .filter(|guest| guest.name != transfer.deployment)
    };

    let shared = transfer
        .names()
        .find(|volume| guests().any(|guest| is_disturbed(guest, volume)));
    shared.map_or(Ok(()), |volume| {
        let message = format!(
            "another deployment mounts {volume} as an external volume; stop it before a restore, \
             and remove that mount before a move"
        );
        Err(Error::invalid("volume", message).of_kind(ErrorKind::InUse))
    })
}

/// Takes the guests of a volume along when another node takes it over. They would otherwise use
/// the data that was set aside, once its node returns.
pub(super) fn follow(state: &mut ClusterState, transfer: &Transfer, volume: &str) {
    let Some(from) = transfer.from.as_ref().filter(|_| !transfer.is_in_place()) else {
        return;
    };
    let guests = state.volumes.keys().chain(state.deployments.keys());

    for guest in BTreeSet::from_iter(guests.cloned()) {
        let old = VolumeId::new(&guest, volume, from);
        for user in Vec::from_iter(external_users(state, &old).into_iter().cloned()) {
            forget_replica(state, &guest, &user);
        }

        if host_data::holders(state, &guest, volume).contains_key(from) {
            let new = VolumeId::new(&guest, volume, &transfer.to);
            transition_on_host(state, &old, Transition::Removed);
            transition_on_host(state, &new, Transition::Mounted);
        }
    }
}
