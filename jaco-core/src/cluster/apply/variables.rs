//! Replaces the variables of a deployment. No revision results: the next apply reads them.

use super::events::record;
use super::files::check_limits;
use crate::access::entry::EntryCaller;
use crate::access::{Role, denied};
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::event_kind::EventKind;
use crate::cluster::files::{ClusterFile, FileVersion};
use crate::cluster::state::ClusterState;
use crate::cluster::variables::{self, VariablesBasis};
use crate::error::{Error, ErrorCode};
use crate::hash::sha256_hex;
use crate::manifest::spec::FileKind;

pub(super) fn replace(
    state: &mut ClusterState,
    caller: &EntryCaller,
    basis: &VariablesBasis,
    hash: &str,
    size: u64,
) -> Applied {
    let deployment = &basis.deployment;
    if !caller.rights.has(Role::Deploy, Some(deployment)) {
        return Err(denied(
            state,
            &caller.identity,
            Role::Deploy,
            Some(deployment),
        ));
    }
    if *basis != VariablesBasis::current(&state.files, deployment) {
        let message = format!("the variables of \"{deployment}\" have just changed; try again");
        return Err(
            Error::new(ErrorCode::ValidationFailed, message).with("field", variables::CONFLICT)
        );
    }

    let key = variables::key(deployment);
    let version = variables::stored(&state.files, deployment).map_or(1, |last| last.version + 1);
    if hash == sha256_hex(variables::EMPTY) {
        state.files.remove(&key);
    } else {
        check_limits(state, &key, size)?;
        let newest = FileVersion {
            version,
            hash: hash.to_owned(),
            size,
            at: state.clock,
            by: caller.identity.clone(),
        };
        let file = ClusterFile {
            kind: FileKind::Secret,
            name: key.clone(),
            versions: vec![newest],
        };
        state.files.insert(key.clone(), file);
    }

    let payload: &[(&str, &dyn std::fmt::Display)] = &[
        ("deployment", deployment),
        ("name", &key),
        ("version", &version),
    ];
    record(state, &caller.identity, EventKind::VariablesSet, payload);
    Ok(Outcome::Done)
}
