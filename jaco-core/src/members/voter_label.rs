//! The label that keeps a node from voting, and so from becoming the leader.
//!
//! It is an ordinary label, so it can be set both in `jacod.yaml` and with `jaco node label`.

use std::collections::BTreeMap;

use crate::cluster::node::Node;
use crate::cluster::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::NodeName;

/// The key of the label. Its value is `true`, the default, or `false`.
pub const VOTER_LABEL: &str = "jaco.voter";

/// Returns false if the node's label keeps it from voting.
pub(crate) fn may_vote(node: &Node) -> bool {
    node.label(VOTER_LABEL) != Some("false")
}

/// Checks the value of the label, if `labels` has it.
///
/// # Errors
///
/// `validation_failed` for any value but `true` and `false`.
pub fn check_value(labels: &BTreeMap<String, String>) -> Result<(), Error> {
    match labels.get(VOTER_LABEL).map(String::as_str) {
        None | Some("true" | "false") => Ok(()),
        Some(value) => Err(invalid(format!(
            "{VOTER_LABEL} must be true or false, got \"{value}\""
        ))),
    }
}

/// Checks that a node can still vote after `labels` are set on the node `name`.
pub(crate) fn check_change(
    state: &ClusterState,
    name: &NodeName,
    labels: &BTreeMap<String, String>,
) -> Result<(), Error> {
    check_value(labels)?;

    let is_excluded = labels
        .get(VOTER_LABEL)
        .is_some_and(|value| value == "false");
    let mut others = state.nodes.values().filter(|node| node.name != *name);
    if is_excluded && !others.any(|node| may_vote(node)) {
        return Err(invalid(format!(
            "{name} is the last node that may vote; set {VOTER_LABEL}=true on another one first"
        )));
    }
    Ok(())
}

fn invalid(message: String) -> Error {
    Error::new(ErrorCode::ValidationFailed, message).with("field", "labels")
}
