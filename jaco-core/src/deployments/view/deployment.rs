//! Views of a deployment's details and history.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::deployment::Deployment;
use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::id::DeploymentName;
use crate::manifest::kept::KeptValue;
use crate::manifest::redact::RedactedSettings;
use crate::status::overview::{DeploymentRow, ServiceProgress, progress, status};

/// The output of `jaco get deployment`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentDetail {
    #[serde(flatten)]
    pub row: DeploymentRow,
    pub services: Vec<ServiceProgress>,
    /// The text of `jaco.yaml` as it was applied.
    pub jaco: String,
    /// The settings that differ from that text, because going back has kept them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub kept: BTreeSet<KeptValue>,
    /// The resolved compose document. Values are redacted unless secrets were requested.
    pub compose: serde_json::Value,
}

/// Returns the details of a deployment. `contents` are its blobs by hash, which are needed to
/// redact them from its text.
///
/// # Errors
///
/// `deployment_not_found`.
pub fn detail(
    state: &ClusterState,
    name: &DeploymentName,
    show_secrets: bool,
    contents: &BTreeMap<String, Vec<u8>>,
) -> Result<DeploymentDetail, Error> {
    let deployment = state.deployment(name)?;
    let row = status(state, Some(name), None)?.deployments.remove(0);
    let bundle = &deployment.revision().bundle;
    let compose = if show_secrets {
        crate::manifest::unredacted(bundle)
    } else {
        crate::manifest::redacted(bundle, contents)
    };
    let settings = RedactedSettings::of(bundle);
    let jaco = if show_secrets || !settings.has_secrets() {
        bundle.jaco.clone()
    } else {
        settings.text()
    };

    Ok(DeploymentDetail {
        row,
        services: progress(state, deployment),
        jaco,
        kept: kept_settings(deployment).unwrap_or_default(),
        compose,
    })
}

fn kept_settings(deployment: &Deployment) -> Option<BTreeSet<KeptValue>> {
    let mut revisions = deployment.revisions.values();
    revisions.find(|revision| deployment.name.is_ordinary() && revision.cause.goes_back())?;

    let mut declared = crate::manifest::parse(&deployment.revision().bundle).ok()?;
    declared.keep_settings_of(deployment.spec()).ok()
}
