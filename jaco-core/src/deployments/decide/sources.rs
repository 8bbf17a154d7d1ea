//! Adds and steers git sources, and records the outcomes of their polls.

use std::mem::discriminant;
use std::sync::Arc;

use super::{commit_log, deploy, releases};
use crate::access::Rights;
use crate::access::decide::events;
use crate::access::entry::EntryCaller;
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::commit_log::{CommitLog, CommitReport, CommitStage};
use crate::cluster::files::FileVersion;
use crate::cluster::rights::TokenScope;
use crate::cluster::sources::{GitSource, SourceAction, SourceApply, SourceFailure, SourceRecord};
use crate::cluster::state::ClusterState;
use crate::cluster::token::OperatorToken;
use crate::error::{Error, ErrorKind};
use crate::id::{DeploymentName, Identity};
use crate::manifest::Bundle;
use crate::manifest::annotations::ReleaseEdit;
use crate::manifest::spec::DeploymentSpec;

const MAX_SOURCES: usize = 256;

/// Adds a source or replaces its settings. A pause and a rollback survive the replacement.
pub(crate) fn add(
    state: &mut ClusterState,
    by: &Identity,
    name: &DeploymentName,
    source: GitSource,
    credential: Option<(String, u64)>,
) -> Applied {
    source.check(name, credential.as_ref().map(|(_, size)| *size))?;
    if let Some(builder) = &source.builder {
        state.node(&builder.node)?;
    }

    let existing = state.sources.get(name).cloned();
    if existing.is_none() && state.sources.len() >= MAX_SOURCES {
        let message = format!("the cluster already has {MAX_SOURCES} sources, the maximum");
        return Err(Error::invalid("source", message));
    }

    let token = OperatorToken {
        identity: Identity::of_source(name),
        rights: Rights {
            deployments: Some([TokenScope::Deployment(name.clone())].into()),
            allow_host: source.allow_host,
            ..Rights::default()
        },
        issued_at: state.clock,
        revoked_at: None,
        expires_at: None,
    };
    state.tokens.insert(token.identity.to_string(), token);
    let value = format!("{} {}", source.url, source.branch);
    events::record(
        state,
        by,
        EventType::SourceAdd,
        &[("deployment", name), ("value", &value)],
    );

    let credential = credential.map(|(hash, size)| FileVersion {
        version: 1,
        hash,
        size,
        at: state.clock,
        by: by.clone(),
    });
    // Another repository must not get the statuses of this one.
    let existing = existing.unwrap_or_default();
    let record = SourceRecord {
        forge: existing
            .forge
            .clone()
            .filter(|_| existing.source.url == source.url),
        source,
        credential,
        step: state.index,
        is_overtaken: false,
        is_skipped: false,
        commit: None,
        failure: None,
        ..existing
    };
    state.sources.insert(name.clone(), record);
    Ok(Outcome::Done)
}

pub(crate) fn steer(
    state: &mut ClusterState,
    by: &Identity,
    name: &DeploymentName,
    action: SourceAction,
) -> Applied {
    let mut record = SourceRecord::find(state, name)?;
    if action == SourceAction::Resume {
        check_source_token(state, name)?;
    }

    let event = match action {
        SourceAction::Sync => EventType::SourceSync,
        SourceAction::Pause => EventType::SourcePause,
        SourceAction::Resume => EventType::SourceResume,
        SourceAction::Remove => EventType::SourceRemove,
    };
    events::record(state, by, event, &[("deployment", name)]);

    match action {
        SourceAction::Sync => record.is_forced = true,
        SourceAction::Pause | SourceAction::Resume => {
            record.is_paused = action == SourceAction::Pause;
            record.is_forced = false;
            if !record.is_paused {
                releases::hold_updates(state, name, false);
            }
        }
        SourceAction::Remove => {
            state.tokens.remove(Identity::of_source(name).as_str());
            state.sources.remove(name);
            commit_log::remove(state, name);
            return Ok(Outcome::Done);
        }
    }

    record.step = state.index;
    record.is_overtaken = false;
    record.failure = None;
    state.sources.insert(name.clone(), record);
    Ok(Outcome::Done)
}

/// Pauses the source of a deleted deployment, which the next commit would create again.
pub(crate) fn after_delete(state: &mut ClusterState, name: &DeploymentName) {
    if let Some(SourceRecord {
        source,
        credential,
        forge,
        ..
    }) = state.sources.get(name).cloned()
    {
        let record = SourceRecord {
            source,
            credential,
            forge,
            step: state.index,
            is_paused: true,
            ..SourceRecord::default()
        };
        commit_log::remove(state, name);
        state.sources.insert(name.clone(), record);
    }
}

/// Pauses the sources of a restored cluster, so that no migration runs before its data is back.
pub(crate) fn pause_all(state: &mut ClusterState) {
    for (name, mut record) in state.sources.clone() {
        record.is_paused = true;
        record.is_forced = false;
        state.sources.insert(name.clone(), record);
    }
}

pub(crate) fn record_poll(
    state: &mut ClusterState,
    name: &DeploymentName,
    step: u64,
    outcome: Result<String, SourceFailure>,
) -> Applied {
    let mut record = advance(state, name, step)?;
    let earlier = record.failure.take();

    match outcome {
        Ok(commit) => {
            if record.commit.as_ref() != Some(&commit) {
                record.is_skipped = record.is_overtaken
                    && record.running_commit(state, name).as_ref() != Some(&commit);
            }
            record.commit = Some(commit);
            record.is_overtaken = false;
        }
        Err(failure) => {
            // A sync that has failed must not apply a later commit to a paused source.
            record.is_forced &=
                !record.is_paused && matches!(failure, SourceFailure::AwaitsImage(_));

            record.is_overtaken &= matches!(failure, SourceFailure::Unreachable(_));

            let since = earlier
                .filter(|(earlier, _)| discriminant(earlier) == discriminant(&failure))
                .map_or(state.clock, |(_, since)| since);
            record.failure = Some((failure, since));
        }
    }

    commit_log::after_poll(state, name, &record);
    state.sources.insert(name.clone(), record);
    Ok(Outcome::Done)
}

/// Records the progress of a poll, which continues with the same step.
pub(crate) fn record_progress(
    state: &mut ClusterState,
    name: &DeploymentName,
    report: CommitReport,
) -> Applied {
    advance(state, name, report.step)?;

    commit_log::record(state, name, &report.commit, report.news);
    Ok(Outcome::Done)
}

/// Accepts the warnings of the held head. The next poll holds it again if it finds others.
pub(crate) fn approve(
    state: &mut ClusterState,
    by: &Identity,
    name: &DeploymentName,
    id: &str,
) -> Applied {
    let mut record = SourceRecord::find(state, name)?;
    let mut log = CommitLog::of(state, name);
    let refusal = || {
        let message = format!("commit {id:.12} is not held; see `jaco source commits {name}`");
        Error::invalid("commit", message)
    };

    let head = log
        .commits
        .first_mut()
        .filter(|head| head.id == id)
        .ok_or_else(refusal)?;
    let CommitStage::Held {
        warnings,
        is_forced,
        ..
    } = std::mem::replace(&mut head.stage, CommitStage::Seen)
    else {
        return Err(refusal());
    };
    head.approved = warnings.into_iter().collect();
    events::record(
        state,
        by,
        EventType::SourceApprove,
        &[("deployment", name), ("commit", &id)],
    );

    record.is_forced |= is_forced;
    record.failure = None;
    record.step = state.index;
    state.sources.insert(name.clone(), record);
    state.commits.insert(name.clone(), log);
    Ok(Outcome::Done)
}

/// Applies the files of a commit.
pub(crate) fn apply(
    state: &mut ClusterState,
    caller: &EntryCaller,
    bundle: &Bundle,
    spec: &Arc<DeploymentSpec>,
    poll: &SourceApply,
) -> Applied {
    let name = &spec.name;
    let mut bundle = bundle.clone();
    let before = advance(state, name, poll.step)?;
    let commit = bundle.facts.commit.clone().map(|commit| commit.id);
    if !before.is_forced && before.commit.is_some() {
        bundle.facts.edit = Some(ReleaseEdit::Commit);
    }

    let keeps_sizes = bundle.facts.edit.is_some();
    let outcome = deploy::apply(state, caller, &Arc::new(bundle), spec)?;
    commit_log::after_apply(state, name, commit.as_ref());

    let is_scaled = keeps_sizes && !state.deployment(name)?.release().sizes.is_empty();
    let record = SourceRecord {
        is_forced: false,
        is_overtaken: false,
        is_skipped: false,
        commit,
        applied: Some((poll.fingerprint.clone(), state.deployment(name)?.current)),
        failure: None,
        drift: before.drift.filter(|_| is_scaled),
        notices: poll.notices.clone(),
        ..before
    };
    state.sources.insert(name.clone(), record);
    Ok(outcome)
}

/// Returns the record for the outcome of a poll, unless it has changed since the poll began.
fn advance(state: &ClusterState, name: &DeploymentName, step: u64) -> Result<SourceRecord, Error> {
    let mut record = SourceRecord::find(state, name)?;
    if record.step != step {
        return Err(
            Error::invalid("source", "the source has changed during the poll")
                .of_kind(ErrorKind::SourceChanged),
        );
    }

    record.step = state.index;
    Ok(record)
}

/// Rejects resuming a source whose token was revoked, since it could apply nothing.
fn check_source_token(state: &ClusterState, name: &DeploymentName) -> Result<(), Error> {
    let token = Identity::of_source(name);
    if state.active_token(&token).is_some() {
        return Ok(());
    }

    let message =
        format!("the token {token} was revoked; an admin can run `jaco source add` again");
    Err(Error::invalid("source", message))
}
