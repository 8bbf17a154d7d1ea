//! Keeps the [log of a source's commits](crate::cluster::commit_log).

use std::collections::BTreeSet;

use crate::cluster::commit_log::{CommitApply, CommitLog, CommitNews, CommitStage, LoggedCommit};
use crate::cluster::deployment::Deployment;
use crate::cluster::queries::commit_log::{KEPT_COMMITS, keep_end};
use crate::cluster::sources::{SourceFailure, SourceRecord};
use crate::cluster::state::ClusterState;
use crate::id::DeploymentName;
use crate::time::Timestamp;

pub(super) fn record(state: &mut ClusterState, name: &DeploymentName, id: &str, news: CommitNews) {
    let mut log = CommitLog::of(state, name);
    let mut outputs = state.build_outputs.get(name).cloned().unwrap_or_default();

    match news {
        CommitNews::Seen {
            subject,
            author,
            is_head,
        } => {
            let commit = move_to(&mut log, id, usize::from(!is_head), state.clock);
            commit.subject = subject;
            commit.author = author;
        }
        CommitNews::Reached(stage) => {
            if let Some(commit) = log.commits.iter_mut().find(|commit| commit.id == id) {
                if matches!(stage, CommitStage::Building { .. }) {
                    commit.builds += 1;
                    outputs.0.remove(id);
                }
                commit.stage = stage;
            }
        }
        CommitNews::Printed(lines) => {
            let output = outputs.0.entry(id.to_owned()).or_default();
            output.extend(lines);
            keep_end(output);
        }
        CommitNews::Built(service, image) => drop(log.images.insert(service, image)),
    }

    outputs.0.retain(|id, _| log.find(id).is_some());
    state.build_outputs.insert(name.clone(), outputs);
    state.commits.insert(name.clone(), log);
}

/// Records the outcome of a poll that has applied nothing.
pub(super) fn after_poll(state: &mut ClusterState, name: &DeploymentName, record: &SourceRecord) {
    let Some(mut log) = state.commits.get(name).cloned() else {
        return;
    };
    let deployment = state.deployments.get(name);
    let running = record.running_commit(state, name);

    let (id, stage) = match (&record.failure, &record.commit) {
        (Some((SourceFailure::Rejected { commit, reason }, _)), _) => {
            (commit, CommitStage::Rejected(reason.clone()))
        }
        (None, Some(commit)) if record.is_skipped => (commit, CommitStage::Skipped),
        (None, Some(commit)) => {
            // An operator may have applied the commit by hand, or an earlier version of JACO.
            let of_revision = |number| deployment.map(|deployment| applied_as(deployment, number));
            let applied = deployment
                .filter(|_| running.as_ref() == Some(commit))
                .and_then(|deployment| of_revision(deployment.current))
                .or(log.applied.clone())
                .or_else(|| of_revision(record.applied.as_ref()?.1));
            (
                commit,
                applied.map_or(CommitStage::Skipped, CommitStage::Applied),
            )
        }
        _ => return,
    };

    move_to(&mut log, id, 0, state.clock).stage = stage;
    state.commits.insert(name.clone(), log);
}

pub(super) fn after_apply(state: &mut ClusterState, name: &DeploymentName, id: Option<&String>) {
    let Some(mut log) = state.commits.get(name).cloned() else {
        return;
    };
    let deployment = &state.deployments[name];
    let applied = applied_as(deployment, deployment.current);

    if let Some(commit) = log.commits.iter_mut().find(|commit| Some(&commit.id) == id) {
        commit.stage = CommitStage::Applied(applied.clone());
    }
    log.applied = Some(applied);
    log.images
        .retain(|service, _| deployment.spec().services.contains_key(service.as_str()));
    state.commits.insert(name.clone(), log);
}

/// Marks the commits whose files an automatic rollback has taken back.
pub(crate) fn after_revert(state: &mut ClusterState, failed: &Deployment, reason: &str) {
    let name = &failed.name;
    let Some(mut log) = state.commits.get(name).cloned() else {
        return;
    };
    let files = failed.release().files;
    if state.deployments[name].release().files == files {
        return;
    }

    let of_commits = log
        .commits
        .iter_mut()
        .filter_map(|commit| match &mut commit.stage {
            CommitStage::Applied(applied) => Some(applied),
            _ => None,
        });
    for applied in of_commits
        .chain(&mut log.applied)
        .filter(|applied| applied.files == files)
    {
        applied.failure = Some(format!("{reason:.1000}"));
    }
    state.commits.insert(name.clone(), log);
}

pub(super) fn remove(state: &mut ClusterState, name: &DeploymentName) {
    state.commits.remove(name);
    state.build_outputs.remove(name);
}

fn applied_as(deployment: &Deployment, revision: u64) -> CommitApply {
    CommitApply {
        revision,
        files: deployment.release_of(revision).files,
        failure: None,
    }
}

/// Adds a commit, or moves a known one, as after a force push.
fn move_to<'a>(
    log: &'a mut CommitLog,
    id: &str,
    position: usize,
    now: Timestamp,
) -> &'a mut LoggedCommit {
    let known = log.commits.extract_if(.., |commit| commit.id == id).next();
    let commit = known.unwrap_or_else(|| LoggedCommit {
        id: id.to_owned(),
        subject: String::new(),
        author: String::new(),
        seen_at: now,
        stage: CommitStage::Seen,
        builds: 0,
        approved: BTreeSet::new(),
    });

    let position = position.min(log.commits.len());
    log.commits.insert(position, commit);
    log.commits.truncate(KEPT_COMMITS);
    &mut log.commits[position]
}
