//! The view of a deployment's variables.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::ClusterState;
use crate::cluster::deployment::Deployment;
use crate::id::DeploymentName;
use crate::manifest::Bundle;
use crate::manifest::annotations::ReleaseEdit;
use crate::manifest::placeholders::placeholder;
use crate::notice::Notice;

/// The output of `jaco env`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VariableList {
    pub deployment: DeploymentName,
    /// False before the first apply, and after `jaco delete`.
    pub deployed: bool,
    pub variables: Vec<VariableRow>,
    /// The variables that were set or removed, while the current release uses another value.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub pending: BTreeSet<String>,
}

/// A variable of a deployment.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VariableRow {
    pub name: String,
    /// Set if secrets were requested. An empty value is always shown, since `${NAME:-default}`
    /// depends on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
}

/// Omits the value, which may be a secret.
impl fmt::Debug for VariableRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl VariableList {
    pub(crate) fn new(
        state: &ClusterState,
        deployment: &DeploymentName,
        values: BTreeMap<String, String>,
        show_secrets: bool,
    ) -> Self {
        let running = state.deployments.get(deployment);
        let uses =
            running.and_then(|running| running.revision().bundle.facts.variable_uses.clone());
        let pending = uses.map(|uses| uses.pending(&values)).unwrap_or_default();

        let rows = values.into_iter().map(|(name, value)| VariableRow {
            name,
            value: (show_secrets || value.is_empty()).then_some(value),
        });

        // The variables of `shop.preview` are for all previews of `shop`.
        let owner = deployment.parent().unwrap_or_else(|| deployment.clone());

        Self {
            deployment: deployment.clone(),
            deployed: state.deployments.contains_key(&owner),
            variables: rows.collect(),
            pending,
        }
    }

    /// Returns the values to interpolate, with a placeholder for each hidden value.
    pub fn into_values(self) -> BTreeMap<String, String> {
        let values = self.variables.into_iter().map(|row| {
            let value = row.value.unwrap_or_else(|| placeholder(&row.name));
            (row.name, value)
        });

        values.collect()
    }
}

/// Returns true if the stored variables are not those that some files were applied with.
fn differ_from(state: &ClusterState, name: &DeploymentName, bundle: &Bundle) -> bool {
    let hash = state.variables.get(name).map(|blob| &blob.hash);
    let uses = bundle.facts.variable_uses.as_ref();

    name.is_ordinary() && uses.is_some_and(|uses| uses.basis.as_ref() != hash)
}

/// Returns a warning if files that come back lack the stored variables.
pub(crate) fn outdated_notice(
    state: &ClusterState,
    name: &DeploymentName,
    restored: &Bundle,
) -> Option<Notice> {
    differ_from(state, name, restored).then(|| Notice::OlderVariables { name: name.clone() })
}

/// Returns true if variables were stored after a deletion, and the files that come back lack them.
pub(crate) fn changed_since_deletion(
    state: &ClusterState,
    name: &DeploymentName,
    restored: &Bundle,
) -> bool {
    let times = state.variables.get(name).zip(state.deleted.get(name));

    times.is_some_and(|(stored, deletion)| stored.at >= deletion.at)
        && differ_from(state, name, restored)
}

/// Returns the next step if the current revision lacks the stored variables.
pub(super) fn pending_advice(state: &ClusterState, deployment: &Deployment) -> Option<String> {
    if !differ_from(state, &deployment.name, &deployment.revision().bundle) {
        return None;
    }

    let name = &deployment.name;
    let have_failed = deployment.revisions.values().any(|revision| {
        revision.edit() == Some(ReleaseEdit::Variables)
            && deployment.has_failed(revision.number)
            && !differ_from(state, name, &revision.bundle)
    });
    Some(if have_failed {
        format!("the stored values were rolled back; check them before `jaco env apply {name}`")
    } else {
        format!("changed since this release; `jaco env apply {name}` applies them")
    })
}
