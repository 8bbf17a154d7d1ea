//! Previews and rehearsals: temporary copies of a deployment that cannot reach it. See
//! `docs/guides/previews.md`.
//!
//! Both are deployments named `<parent>.<name>`. The files of a preview come from a pull request,
//! so the daemon trusts nothing in them: [`prepare`] rewrites the parsed spec by the rules of the
//! parent's current revision.
//!
//! | | preview | rehearsal |
//! |---|---|---|
//! | who creates it | a token for the parent, or only for its previews | a token for the parent |
//! | data | the volumes of `previews.data`, scrubbed | all volumes with a backup |
//! | routes | below `previews.domain` | none |
//! | secrets of the cluster | none | those of the parent |
//!
//! Invariant (`tests/previews.rs`): a preview shares no volume, network, port or domain with
//! another deployment, and no record of it outlives its end by more than an hour.

mod confine;
mod data;
mod opened_backup;
mod refresh;
mod rehearsal;
mod routes;

use std::time::Duration;

pub use data::{is_orphan, scrub_sources, scrubs};
pub(crate) use opened_backup::OpenedBackup;
pub use refresh::plan_refresh;

use crate::access::Rights;
use crate::cluster::command::ApplyOrigin;
use crate::cluster::previews::{PreviewOpening, PreviewRecord};
use crate::cluster::{self, ClusterState, Command, files};
use crate::error::Error;
use crate::id::{DeploymentName, REHEARSAL_PREFIX};
use crate::manifest::Bundle;
use crate::manifest::spec::{DeploymentSpec, FileKind};
use crate::notice::Notice;
use crate::time::Timestamp;

/// The interval at which previews are checked for their end.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Turns a spec that has the name of a preview or rehearsal into one, and returns the
/// origin of its apply with notices.
///
/// # Errors
///
/// `validation_failed`, with all that the parent's rules do not allow.
pub fn prepare(
    state: &ClusterState,
    rights: &Rights,
    bundle: &mut Bundle,
    spec: &mut DeploymentSpec,
) -> Result<(ApplyOrigin, Vec<Notice>), Error> {
    let name = spec.name.clone();
    let parent = state.deployment(&name.check_preview()?)?.spec();
    let policy = cluster::queries::previews::policy(state, &name);
    if policy.is_none() && !name.is_rehearsal() {
        let message = format!(
            "the current revision of {} allows no previews; add `previews` to its jaco.yaml, and \
             apply that first",
            parent.name
        );
        return Err(Error::invalid("previews", message));
    }

    let mut notices = Vec::new();
    let mut mistakes = Vec::new();
    if name.is_rehearsal() {
        notices.extend(rehearsal::notices(spec, parent));
        mistakes.extend(rehearsal::renamed_volumes(spec, parent));
    }

    let existing = cluster::queries::previews::instance(state, &name);
    let instance = existing.unwrap_or(state.index);
    data::rename_volumes(spec, instance);

    match &policy {
        Some(policy) => mistakes.extend(routes::rewrite(state, parent, policy, spec)),
        None => {
            spec.routes.clear();
            notices.extend(confine::omit_host_services(spec, parent));
        }
    }
    mistakes.extend(confine::mistakes(spec, parent, rights));
    if !mistakes.is_empty() {
        return Err(Error::invalid("preview", mistakes.join("; ")));
    }
    confine::services(spec, policy.as_ref());

    let mut opening = PreviewOpening {
        instance,
        is_new: existing.is_none(),
        terms: cluster::queries::previews::current_terms(state, &name),
        transfers: Vec::new(),
    };
    if opening.is_new {
        opening.transfers = data::transfers(state, parent, policy.as_ref(), spec, &mut notices)?;
    } else if let Some(policy) = &policy {
        notices.extend(data::late_volumes(state, policy, spec));
    }

    // A rehearsal can have the stored bundle of its parent.
    bundle.prepare_reuse();
    Ok((ApplyOrigin::Preview(opening), notices))
}

/// Returns the notices about previews for a new revision of their parent.
pub fn parent_notices(state: &ClusterState, spec: &DeploymentSpec) -> Vec<Notice> {
    let policy = spec.previews.as_ref();
    let new_terms = cluster::queries::previews::terms(spec);
    let mut notices = Vec::new();

    for (name, record) in &state.previews {
        if let PreviewRecord::Open {
            terms: terms @ Some(_),
            ..
        } = record
            && *terms != new_terms
            && name.parent().as_ref() == Some(&spec.name)
        {
            notices.push(Notice::PreviewEnds {
                name: name.to_string(),
            });
        }
    }

    let mut zones = spec
        .routes
        .iter()
        .filter_map(|route| route.domain.as_str().split_once('.'));
    if let Some(policy) = policy.filter(|policy| zones.any(|(_, zone)| zone == policy.zone)) {
        let zone = &policy.zone;
        notices.push(Notice::PreviewZoneShared {
            zone: zone.to_string(),
        });
    }

    notices.extend(missing_login(state, spec));
    notices
}

/// Returns a notice if the secret of `previews.basic_auth` is not set. Production runs without it.
fn missing_login(state: &ClusterState, spec: &DeploymentSpec) -> Option<Notice> {
    let name = spec.previews.clone()?.basic_auth?.secret;
    let key = files::key(FileKind::Secret, &name);

    (!state.files.contains_key(&key)).then(|| Notice::PreviewLoginUnset {
        name: name.to_string(),
    })
}

/// Checks that `name` is a rehearsal of the deployment that `spec` describes. Under the name of a
/// preview, its variables would be open to the token for previews.
///
/// # Errors
///
/// `validation_failed`.
pub fn check_rehearsal(name: &DeploymentName, spec: &DeploymentSpec) -> Result<(), Error> {
    if name.is_rehearsal() && name.check_preview()? == spec.name {
        return Ok(());
    }

    let start = spec.name.preview(REHEARSAL_PREFIX);
    Err(Error::invalid(
        "name",
        format!("the name of this rehearsal must begin with {start}"),
    ))
}

/// Returns true if the cluster has a preview or rehearsal, or has just had one.
pub fn is_used(state: &ClusterState) -> bool {
    state.deployments.keys().any(DeploymentName::is_preview) || !state.previews.is_empty()
}

/// Returns the leader's command, if a preview has reached its end.
pub fn expiry(state: &ClusterState, now: Timestamp) -> Option<Command> {
    state
        .previews
        .iter()
        .any(|(name, record)| record.ends_at(state, name) <= now)
        .then_some(Command::ExpirePreviews)
}
