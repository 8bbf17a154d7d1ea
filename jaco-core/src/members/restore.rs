//! Derives the first state of a restored cluster from the state in a backup.

use super::decide::keys::reseal;
use super::decide::membership::replace_all as replace_members;
use super::keys::{Resealed, sealed_values};
use crate::access::decide::tokens::revoke_all as revoke_all_tokens;
use crate::cluster;
use crate::cluster::command::NewNode;
use crate::cluster::state::ClusterState;
use crate::deployments::decide::previews::end_all as end_previews;
use crate::deployments::decide::sources::pause_all as pause_sources;
use crate::error::Error;
use crate::hash::{hex, sha256_hex};
use crate::id::MemberId;
use crate::time::Timestamp;

/// Converts a backed-up state into that of a cluster whose only member is `node`.
///
/// Later backups belong to a new epoch. The old cluster may still
/// be running, as in a restore drill, and the two would otherwise delete each other's backups.
///
/// # Errors
///
/// `config_invalid` if the mesh pool has no address for the node.
pub fn restored(
    state: &ClusterState,
    node: &NewNode,
    at: Timestamp,
) -> Result<(ClusterState, MemberId), Error> {
    let mut state = state.clone();
    state.index += 1;
    state.clock = state.clock.max(at);

    state.begin_epoch(at);
    state.restored_at = Some(state.clock);
    let member = replace_members(&mut state, node)?;

    pause_sources(&mut state);
    end_previews(&mut state)?;
    cluster::queries::dns_zones::pause_after_restore(&mut state);
    Ok((state, member))
}

/// Revokes all operator tokens and join tokens in a restored state.
pub fn without_tokens(mut state: ClusterState) -> ClusterState {
    revoke_all_tokens(&mut state);
    state
}

/// Encrypts every secret value of a state with another key. `convert` gets the name of each record
/// and its hex-encoded ciphertext, and returns the new ciphertext.
///
/// # Errors
///
/// The first error of `convert`.
pub fn reseal_all<E>(
    state: &mut ClusterState,
    convert: impl Fn(&str, &str) -> Result<Vec<u8>, E>,
) -> Result<(), E> {
    for value in sealed_values(&state.clone()) {
        let converted = Resealed {
            sealed: hex(&convert(&value.name, value.sealed)?),
            was: sha256_hex(value.sealed.as_bytes()),
            place: value.place,
        };
        reseal(state, &converted);
    }
    Ok(())
}
