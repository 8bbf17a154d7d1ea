//! Replaces the variables of a deployment. No revision results: the next apply reads them.

use super::files::check_limits;
use crate::access::decide::events::record;
use crate::access::entry::EntryCaller;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::files::FileVersion;
use crate::cluster::state::ClusterState;
use crate::cluster::variables::{self, VariablesBasis};
use crate::error::{Error, ErrorCode, ErrorKind};
use crate::hash::sha256_hex;

pub(crate) fn replace(
    state: &mut ClusterState,
    caller: &EntryCaller,
    basis: &VariablesBasis,
    hash: &str,
    size: u64,
) -> Applied {
    let deployment = &basis.deployment;
    if *basis != VariablesBasis::current(state, deployment) {
        let message = format!("the variables of \"{deployment}\" have just changed; try again");
        return Err(Error::new(ErrorCode::ValidationFailed, message)
            .of_kind(ErrorKind::VariablesChanged)
            .with("field", "variables_version"));
    }

    let version = state
        .variables
        .get(deployment)
        .map_or(1, |last| last.version + 1);
    if hash == sha256_hex(variables::EMPTY) {
        state.variables.remove(deployment);
    } else {
        check_limits(state, &format!("variables/{deployment}"), size)?;
        let newest = FileVersion {
            version,
            hash: hash.to_owned(),
            size,
            at: state.clock,
            by: caller.identity.clone(),
        };
        state.variables.insert(deployment.clone(), newest);
    }

    let payload: &[(&str, &dyn std::fmt::Display)] =
        &[("deployment", deployment), ("version", &version)];
    record(state, &caller.identity, EventType::VariablesSet, payload);
    Ok(Outcome::Done)
}
