//! The variables of a deployment (`jaco env`).
//!
//! They are one JSON blob. A write names the blob that it replaces, so concurrent changes never
//! undo each other: if two callers both start from `{A}`, `{A, B}` is committed, `{A, C}` is
//! rejected, and its daemon tries again with `{A, B, C}`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::state::ClusterState;
use crate::error::{Error, ErrorCode};
use crate::id::{DeploymentName, PREVIEW_ENVIRONMENT};
use crate::manifest::variable_sources::MAX_VARIABLES;

/// Maximum size of the variables of one deployment as JSON, in bytes.
const MAX_BYTES: usize = 256 << 10;
const MAX_NAME: usize = 128;
/// Maximum number of mistakes in one error.
const MAX_MISTAKES: usize = 20;

/// The blob of a deployment without variables. Writing it removes the record.
pub(crate) const EMPTY: &[u8] = b"{}";

/// The variables that a write replaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VariablesBasis {
    pub(crate) deployment: DeploymentName,
    /// The hash of their blob, or `None` if the deployment has no variables.
    pub(crate) hash: Option<String>,
}

impl VariablesBasis {
    pub(crate) fn current(state: &ClusterState, deployment: &DeploymentName) -> Self {
        Self {
            deployment: deployment.clone(),
            hash: state
                .variables
                .get(deployment)
                .map(|version| version.hash.clone()),
        }
    }
}

/// A change of several variables, which takes effect completely or not at all.
#[derive(Clone, Default)]
pub struct VariableChange {
    pub set: BTreeMap<String, String>,
    pub remove: BTreeSet<String>,
}

impl VariableChange {
    /// Creates a change that removes some variables and sets others.
    pub fn new(set: BTreeMap<String, String>, remove: BTreeSet<String>) -> Self {
        Self { set, remove }
    }

    /// Changes `values`, and returns their blob.
    pub(crate) fn apply_to(&self, values: &mut BTreeMap<String, String>) -> Result<Vec<u8>, Error> {
        let unknown = self
            .remove
            .iter()
            .filter(|name| !values.contains_key(*name));
        let mistakes: Vec<String> = unknown
            .map(|name| format!("variable \"{name:.MAX_NAME$}\" is not set"))
            .chain(
                self.set
                    .iter()
                    .filter_map(|(name, value)| mistake(name, value)),
            )
            .take(MAX_MISTAKES)
            .collect();
        if !mistakes.is_empty() {
            return Err(invalid(mistakes.join("; ")));
        }

        values.retain(|name, _| !self.remove.contains(name));
        values.extend(self.set.clone());

        let blob = serde_json::to_vec(values).map_err(Error::internal)?;
        if values.len() > MAX_VARIABLES || blob.len() > MAX_BYTES {
            return Err(invalid(format!(
                "the deployment would have {} variables with {} bytes; the limits are \
                 {MAX_VARIABLES} variables and {MAX_BYTES} bytes",
                values.len(),
                blob.len()
            )));
        }
        Ok(blob)
    }
}

fn mistake(name: &str, value: &str) -> Option<String> {
    let is_valid = (1..=MAX_NAME).contains(&name.len())
        && !name.starts_with(|first: char| first.is_ascii_digit())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte));
    if !is_valid {
        return Some(format!(
            "variable name \"{name:.MAX_NAME$}\" must be 1 to {MAX_NAME} letters, digits, `_`, \
             `.` or `-`, and not start with a digit"
        ));
    }

    value
        .contains('\0')
        .then(|| format!("the value of {name} contains a NUL byte"))
}

fn invalid(message: String) -> Error {
    Error::new(ErrorCode::ValidationFailed, message).with("field", "variables")
}

/// Returns true if variables can have this owner: a deployment, even before it exists, or all
/// previews of one, as `shop.preview`.
pub fn is_deployment_name(name: &str) -> bool {
    match name.split_once('.') {
        Some((parent, PREVIEW_ENVIRONMENT)) => DeploymentName::new(parent).is_ordinary(),
        _ => DeploymentName::new(name).is_ordinary(),
    }
}
