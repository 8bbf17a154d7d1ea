use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::deployment::Deployment;
use super::state::ClusterState;
use super::volume_copies::Transfer;
use crate::v3::hash::sha256_hex;
use crate::v3::id::{DeploymentKind, DeploymentName};
use crate::v3::manifest::extras::PreviewPolicy;
use crate::v3::manifest::spec::DeploymentSpec;
use crate::v3::time::Timestamp;

pub(crate) const BLOCKED_FOR: Duration = Duration::from_secs(3_600);
const REHEARSAL_TTL: Duration = Duration::from_secs(6 * 3_600);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PreviewRecord {
    Open {
        instance: u64,
        applied_at: Timestamp,
        terms: Option<String>,
    },
    Closed {
        at: Timestamp,
    },
    Failed {
        at: Timestamp,
        reason: String,
    },
}

#[derive(Serialize, Deserialize)]
pub(crate) struct PreviewOpening {
    pub(crate) instance: u64,
    pub(crate) is_new: bool,
    pub(crate) terms: Option<String>,
    pub(crate) transfers: Vec<Transfer>,
}

impl PreviewRecord {
    pub(crate) fn ends_at(&self, state: &ClusterState, name: &DeploymentName) -> Timestamp {
        match self {
            Self::Open { applied_at, .. } => *applied_at + ttl(state, name).unwrap_or_default(),
            Self::Closed { at } | Self::Failed { at, .. } => *at + BLOCKED_FOR,
        }
    }
}

fn ttl(state: &ClusterState, name: &DeploymentName) -> Option<Duration> {
    if data_failure(state, name).is_some() || has_outdated_terms(state, name) {
        return None;
    }

    match name.kind() {
        DeploymentKind::Preview => Some(policy(state, name)?.ttl),
        DeploymentKind::Rehearsal => parent(state, name).map(|_| REHEARSAL_TTL),
        DeploymentKind::Ordinary | DeploymentKind::Api => None,
    }
}

pub(crate) fn terms(parent: &DeploymentSpec) -> Option<String> {
    let policy = parent.preview_policy()?;
    let login = policy.basic_auth.map(|login| login.secret);
    let lacks_login = login.is_none() && needs_login(parent);
    let rules = (policy.zone, login, lacks_login, policy.memory, policy.data);

    Some(sha256_hex(serde_json::json!(rules).to_string().as_bytes()))
}

pub(crate) fn needs_login(parent: &DeploymentSpec) -> bool {
    let mut rules = parent.routes.iter().map(|route| &route.rules);

    rules.any(|rules| {
        rules.basic_auth.is_some() || rules.forward_auth.is_some() || !rules.allow.is_empty()
    })
}

pub(crate) fn current_terms(state: &ClusterState, name: &DeploymentName) -> Option<String> {
    terms(parent(state, name).filter(|_| !name.is_rehearsal())?.spec())
}

pub(crate) fn has_outdated_terms(state: &ClusterState, name: &DeploymentName) -> bool {
    let current = current_terms(state, name);

    matches!(
        state.record::<PreviewRecord>(name.as_str()),
        Some(PreviewRecord::Open { terms, .. }) if terms != current
    )
}

pub(crate) fn parent<'a>(state: &'a ClusterState, name: &DeploymentName) -> Option<&'a Deployment> {
    let parent = state.deployments.get(&name.parent()?)?;

    (!parent.deleting).then_some(parent)
}

pub(crate) fn policy(state: &ClusterState, name: &DeploymentName) -> Option<PreviewPolicy> {
    let parent = parent(state, name).filter(|_| !name.is_rehearsal())?;

    parent.spec().preview_policy()
}

pub(crate) fn instance(state: &ClusterState, name: &DeploymentName) -> Option<u64> {
    match state.record::<PreviewRecord>(name.as_str())? {
        PreviewRecord::Open { instance, .. } => Some(instance),
        _ => None,
    }
}

pub(crate) fn data_failure(state: &ClusterState, name: &DeploymentName) -> Option<String> {
    let mut records = state.volume_copies.records.get(name)?.values();

    records.find_map(|record| Some(record.abandoned.clone()?.1))
}
