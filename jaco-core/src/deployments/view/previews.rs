//! The output of `jaco preview list`.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access::Rights;
use crate::cluster::deployment::Deployment;
use crate::cluster::previews::PreviewRecord;
use crate::cluster::{self, ClusterState};
use crate::id::{DeploymentName, Identity};
use crate::status::verdict::{Headline, Severity, verdict};
use crate::time::Timestamp;

/// The previews and rehearsals, including those that have failed in the last hour.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PreviewList {
    pub previews: Vec<PreviewRow>,
    /// The main address of any preview of the requested deployment, such as
    /// `https://{name}.preview.example.com`.
    pub url_pattern: Option<String>,
}

/// A preview or rehearsal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PreviewRow {
    /// The name for other commands, such as `shop.pr-12`.
    pub deployment: DeploymentName,
    pub state: PreviewState,
    /// Its addresses, beginning with the main one.
    pub urls: Vec<String>,
    pub commit: Option<String>,
    pub applied_by: Option<Identity>,
    pub expires_at: Option<Timestamp>,
    /// The reason why it got no data.
    pub failure: Option<String>,
    /// The health of an open preview, as in `jaco status`.
    pub health: Option<Headline>,
    /// The reason why an open preview is down, or does not run its last commit.
    pub problem: Option<String>,
}

/// The stage in the life of a preview.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PreviewState {
    /// Its volumes are being restored and scrubbed.
    Copying,
    Open,
    Removing,
    Failed,
}

/// Lists what `rights` cover. `state` must be complete, since the parents have the lifetimes.
pub fn list(state: &ClusterState, rights: &Rights, parent: Option<&DeploymentName>) -> PreviewList {
    let recorded = state.previews.iter().map(|(name, _)| name.clone());
    let names: BTreeSet<DeploymentName> =
        recorded.chain(state.deployments.keys().cloned()).collect();

    let rows = names
        .into_iter()
        .filter(|name| name.is_preview() && rights.covers(name))
        .filter(|name| parent.is_none() || name.parent().as_ref() == parent)
        .filter_map(|name| row(state, name));
    PreviewList {
        previews: rows.collect(),
        url_pattern: parent.and_then(|parent| url_pattern(state, rights, parent)),
    }
}

fn url_pattern(state: &ClusterState, rights: &Rights, parent: &DeploymentName) -> Option<String> {
    let spec = state.deployments.get(parent)?.spec();
    let zone = &spec.previews.as_ref()?.zone;
    let scheme = if cluster::queries::previews::uses_tls(spec) {
        "https"
    } else {
        "http"
    };

    rights
        .covers(&parent.preview("any"))
        .then(|| format!("{scheme}://{{name}}.{zone}"))
}

fn row(state: &ClusterState, name: DeploymentName) -> Option<PreviewRow> {
    let deployment = state.deployments.get(&name);
    let record = state.previews.get(&name);
    let failure = match &record {
        Some(PreviewRecord::Failed { reason, .. }) => Some(reason.clone()),
        _ => cluster::queries::previews::data_failure(state, &name),
    };

    let mut transfers = state.volume_copies.transfers.values();
    let stage = match deployment {
        None => failure.as_ref().map(|_| PreviewState::Failed)?,
        Some(deployment) if deployment.deleting || failure.is_some() => PreviewState::Removing,
        Some(_) if cluster::queries::previews::has_outdated_terms(state, &name) => {
            PreviewState::Removing
        }
        Some(_) if transfers.any(|transfer| transfer.deployment == name) => PreviewState::Copying,
        Some(_) => PreviewState::Open,
    };

    let open = deployment.filter(|_| stage != PreviewState::Removing);
    let verdict = open
        .filter(|_| stage == PreviewState::Open)
        .map(|open| verdict(state, open));
    let problem = verdict.as_ref().and_then(|verdict| {
        let worst = verdict.conditions.first();
        worst
            .filter(|worst| worst.severity <= Severity::Failure)
            .or_else(|| verdict.obstacle())
    });

    Some(PreviewRow {
        health: verdict.as_ref().map(|verdict| verdict.headline),
        problem: problem.map(|condition| condition.sentence()),
        state: stage,
        urls: open.map(|open| urls(open)).unwrap_or_default(),
        commit: open
            .and_then(|open| Some(open.revision().bundle.facts.commit.clone()?.to_string())),
        applied_by: open.map(|open| open.revision().identity.clone()),
        expires_at: open.and(record).map(|record| record.ends_at(state, &name)),
        failure,
        deployment: name,
    })
}

fn urls(deployment: &Deployment) -> Vec<String> {
    let urls = deployment.spec().routes.iter().map(|route| {
        let scheme = if route.tls { "https" } else { "http" };
        format!("{scheme}://{}/", route.domain)
    });

    let mut urls = Vec::from_iter(BTreeSet::from_iter(urls));
    urls.sort_by_key(String::len);
    urls
}
