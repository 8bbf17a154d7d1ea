//! Views of a deployment's details and history.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::status::{DeploymentRow, ServiceProgress, progress, status};
use crate::cluster::deployment::Revision;
use crate::cluster::state::ClusterState;
use crate::error::Error;
use crate::id::{DeploymentName, Identity, ServiceName};
use crate::images::PinnedImage;
use crate::manifest::redact::RedactedSettings;
use crate::time::Timestamp;

/// The output of `jaco get deployment`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentDetail {
    #[serde(flatten)]
    pub row: DeploymentRow,
    pub services: Vec<ServiceProgress>,
    /// The text of `jaco.yaml` as it was applied.
    pub jaco: String,
    /// The resolved compose document. Values are redacted unless secrets were requested.
    pub compose: serde_json::Value,
}

/// The output of `jaco history`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct History {
    pub deployment: DeploymentName,
    /// The kept revisions, newest first.
    pub revisions: Vec<RevisionRow>,
}

/// A revision in the output of `jaco history`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevisionRow {
    pub revision: u64,
    pub current: bool,
    pub at: Timestamp,
    pub identity: Identity,
    pub cause: String,
    /// The image of each service.
    #[serde(default)]
    pub images: BTreeMap<ServiceName, PinnedImage>,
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
        compose,
    })
}

/// Returns the kept revisions of a deployment.
///
/// # Errors
///
/// `deployment_not_found`.
pub fn history(state: &ClusterState, name: &DeploymentName) -> Result<History, Error> {
    let deployment = state.deployment(name)?;
    let row = |revision: &std::sync::Arc<Revision>| RevisionRow {
        revision: revision.number,
        current: revision.number == deployment.current,
        at: revision.at,
        identity: revision
            .update()
            .aborted_by
            .unwrap_or_else(|| revision.identity.clone()),
        cause: revision.cause.clone(),
        images: {
            let services = revision.spec.services.iter();
            let images = services.map(|(name, service)| (name.clone(), service.container.pinned()));
            images.collect()
        },
    };
    let revisions = deployment.revisions.values().rev().map(row).collect();
    Ok(History {
        deployment: name.clone(),
        revisions,
    })
}
