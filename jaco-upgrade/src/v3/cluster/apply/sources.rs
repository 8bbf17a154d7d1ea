use std::mem::discriminant;
use std::sync::Arc;

use super::{commit_log, deploy, events, releases};
use crate::v3::access::Rights;
use crate::v3::access::entry::EntryCaller;
use crate::v3::cluster::command::{Applied, Outcome};
use crate::v3::cluster::commit_log::{CommitLog, CommitReport, CommitStage};
use crate::v3::cluster::event_kind::EventKind;
use crate::v3::cluster::files::FileVersion;
use crate::v3::cluster::sources::{
    GitSource, SourceAction, SourceApply, SourceFailure, SourceRecord,
};
use crate::v3::cluster::state::ClusterState;
use crate::v3::cluster::token::OperatorToken;
use crate::v3::error::Error;
use crate::v3::id::{DeploymentName, Identity};
use crate::v3::manifest::Bundle;
use crate::v3::manifest::annotations::ReleaseEdit;
use crate::v3::manifest::spec::DeploymentSpec;

const MAX_SOURCES: usize = 256;

pub(super) fn add(
    state: &mut ClusterState,
    by: &Identity,
    name: &DeploymentName,
    source: GitSource,
    credential: Option<(String, u64)>,
) -> Applied {
    source.check(name, credential.as_ref().map(|(_, size)| *size))?;
    if let Some(builder) = &source.builder {
        state.node(&builder.node)?;
        state.enter_format_3();
    }

    let existing = state.record::<SourceRecord>(name.as_str());
    if existing.is_none() && state.records::<SourceRecord>().len() >= MAX_SOURCES {
        let message = format!("the cluster already has {MAX_SOURCES} sources, the maximum");
        return Err(Error::invalid("source", message));
    }

    let token = OperatorToken {
        identity: Identity::of_source(name),
        rights: Rights {
            deployments: Some([name.clone()].into()),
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
        EventKind::SourceAdd,
        &[("deployment", name), ("value", &value)],
    );

    let blob = credential.map(|(hash, size)| FileVersion {
        version: 1,
        hash,
        size,
        at: state.clock,
        by: by.clone(),
    });
    let record = SourceRecord {
        source,
        step: state.index,
        is_overtaken: false,
        is_skipped: false,
        commit: None,
        failure: None,
        ..existing.unwrap_or_default()
    };
    state.store_record_with(name.as_str(), &record, blob);
    Ok(Outcome::Done)
}

pub(super) fn steer(
    state: &mut ClusterState,
    by: &Identity,
    name: &DeploymentName,
    action: SourceAction,
) -> Applied {
    let mut record = SourceRecord::find(state, name)?;
    let event = match action {
        SourceAction::Sync => EventKind::SourceSync,
        SourceAction::Pause => EventKind::SourcePause,
        SourceAction::Resume => EventKind::SourceResume,
        SourceAction::Remove => EventKind::SourceRemove,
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
            state.remove_record::<SourceRecord>(name.as_str());
            commit_log::remove(state, name);
            return Ok(Outcome::Done);
        }
    }

    record.step = state.index;
    record.is_overtaken = false;
    record.failure = None;
    state.store_record(name.as_str(), &record);
    Ok(Outcome::Done)
}

pub(super) fn after_delete(state: &mut ClusterState, name: &DeploymentName) {
    if let Some(SourceRecord { source, .. }) = state.record::<SourceRecord>(name.as_str()) {
        let record = SourceRecord {
            source,
            step: state.index,
            is_paused: true,
            ..SourceRecord::default()
        };
        commit_log::remove(state, name);
        state.store_record(name.as_str(), &record);
    }
}

pub(super) fn record_poll(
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
    state.store_record(name.as_str(), &record);
    Ok(Outcome::Done)
}

pub(super) fn record_progress(
    state: &mut ClusterState,
    name: &DeploymentName,
    report: CommitReport,
) -> Applied {
    advance(state, name, report.step)?;

    commit_log::record(state, name, &report.commit, report.news);
    Ok(Outcome::Done)
}

pub(super) fn approve(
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
        EventKind::SourceApprove,
        &[("deployment", name), ("commit", &id)],
    );

    record.is_forced |= is_forced;
    record.failure = None;
    record.step = state.index;
    state.store_record(name.as_str(), &record);
    state.store_record(name.as_str(), &log);
    Ok(Outcome::Done)
}

pub(super) fn apply(
    state: &mut ClusterState,
    caller: &EntryCaller,
    bundle: &Bundle,
    spec: &Arc<DeploymentSpec>,
) -> Applied {
    let name = &spec.name;
    let mut bundle = bundle.clone();
    let SourceApply {
        step,
        fingerprint,
        notices,
    } = bundle
        .take_source_apply()?
        .ok_or_else(|| Error::internal("the apply of a source names no poll"))?;
    let before = advance(state, name, step)?;
    let commit = bundle.commit().map(|commit| commit.id);
    if !before.is_forced && before.commit.is_some() && state.enter_format_3() {
        bundle.set_edit(ReleaseEdit::Commit);
    }

    let keeps_sizes = bundle.edit().is_some();
    let outcome = deploy::apply(state, caller, &Arc::new(bundle), spec)?;
    commit_log::after_apply(state, name, commit.as_ref());

    let is_scaled = keeps_sizes && !state.deployment(name)?.release().sizes.is_empty();
    let record = SourceRecord {
        is_forced: false,
        is_overtaken: false,
        is_skipped: false,
        commit,
        applied: Some((fingerprint, state.deployment(name)?.current)),
        failure: None,
        drift: before.drift.filter(|_| is_scaled),
        notices,
        ..before
    };
    state.store_record(name.as_str(), &record);
    Ok(outcome)
}

fn advance(state: &ClusterState, name: &DeploymentName, step: u64) -> Result<SourceRecord, Error> {
    let mut record = SourceRecord::find(state, name)?;
    if record.step != step {
        return Err(Error::invalid(
            "source",
            "the source has changed during the poll",
        ));
    }

    record.step = state.index;
    Ok(record)
}
