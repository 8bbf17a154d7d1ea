use super::events::record;
use super::files::check_limits;
use crate::v3::access::entry::EntryCaller;
use crate::v3::access::{Role, denied};
use crate::v3::cluster::command::{Applied, Outcome};
use crate::v3::cluster::event_kind::EventKind;
use crate::v3::cluster::files::{ClusterFile, FileVersion};
use crate::v3::cluster::state::ClusterState;
use crate::v3::cluster::variables::{self, VariablesBasis};
use crate::v3::error::{Error, ErrorCode};
use crate::v3::hash::sha256_hex;
use crate::v3::manifest::spec::FileKind;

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
