//! Polls a git source, and encodes the commands of `jaco source`.

mod attempt;
mod building;
mod waiting;

use std::sync::Arc;

use super::offload::Offload;
use crate::access::{Caller, Role};
use crate::cluster::builds::{BuildLimits, SourceBuilder};
use crate::cluster::sources::{GitSource, SourceAction, SourceFailure, SourceRecord};
use crate::cluster::{ClusterState, Command};
use crate::deployments::sources::{CommitFiles, SourcePoll};
use crate::deployments::view::source_commits::CommitPlan;
use crate::error::{Error, RpcStatus};
use crate::id::{DeploymentName, NodeName};
use crate::ports::ControlPlane;
use crate::ports::git::GitClient;
use attempt::{CommitAttempt, SourceAccess, interrupted};

pub use attempt::PollHost;

/// Maximum number of characters of a recorded failure.
const MAX_REASON: usize = 1_000;

/// Returns the command that adds a source. `credential` is the hash and size of a stored blob.
pub fn add(name: &DeploymentName, source: GitSource, credential: Option<(String, u64)>) -> Command {
    Command::AddSource {
        deployment: name.clone(),
        source: Box::new(source),
        credential,
    }
}

/// Returns the settings of a builder. A limit that is not set stays as the source has it.
///
/// # Errors
///
/// `validation_failed` for limits without a node.
pub fn builder(
    state: &ClusterState,
    name: &DeploymentName,
    node: Option<NodeName>,
    limits: BuildLimits,
) -> Result<Option<SourceBuilder>, Error> {
    if node.is_none() && limits != BuildLimits::default() {
        return Err(Error::invalid(
            "source",
            "the limits of a build need --build-on",
        ));
    }

    let current = SourceRecord::find(state, name)
        .ok()
        .and_then(|record| record.source.builder);
    let before = current.map(|builder| builder.limits).unwrap_or_default();

    let limits = BuildLimits {
        memory: limits.memory.or(before.memory),
        disk: limits.disk.or(before.disk),
        time: limits.time.or(before.time),
    };
    Ok(node.map(|node| SourceBuilder { node, limits }))
}

/// Returns the command that changes a source.
pub fn steer(name: &DeploymentName, action: SourceAction) -> Command {
    Command::SteerSource(name.clone(), action)
}

/// Returns the command that lets a held commit run. `commit` is its complete ID.
pub fn approve(name: &DeploymentName, commit: String) -> Command {
    Command::ApproveCommit(name.clone(), commit)
}

/// Works like [`poll_on`], but lists no commits and builds nothing.
pub async fn poll(
    plane: &dyn ControlPlane,
    git: &dyn GitClient,
    executor: &impl Offload,
    poll: &SourcePoll,
) -> Option<Command> {
    run(SourceAccess::open(plane, git, executor, None, poll)
        .await
        .ok()?)
    .await
}

/// Builds and applies the branch if it has changed. Returns the leader's command for any other
/// outcome.
pub async fn poll_on(
    plane: &dyn ControlPlane,
    git: &dyn GitClient,
    host: &(impl Offload + PollHost),
    poll: &SourcePoll,
) -> Option<Command> {
    run(SourceAccess::open(plane, git, host, Some(host), poll)
        .await
        .ok()?)
    .await
}

/// Predicts the effect of a sync. Builds and writes nothing.
///
/// # Errors
///
/// `permission_denied`, or the error with which the head would be rejected.
pub async fn plan_head(
    plane: &dyn ControlPlane,
    git: &dyn GitClient,
    executor: &impl Offload,
    caller: &Caller,
    name: &DeploymentName,
) -> Result<CommitPlan, Error> {
    let state = plane.state(true).await?;
    caller.require(&state, Role::Deploy, Some(name))?;

    let poll = SourcePoll::new(&state, name.clone(), SourceRecord::find(&state, name)?);
    let access = SourceAccess::open(plane, git, executor, None, &poll).await?;
    let files = git
        .fetch(poll.source(), access.credential.as_deref())
        .await
        .map_err(|failure| Error::invalid("source", failure.to_string()))?;

    CommitAttempt::begin(&access, files.into())
        .await?
        .plan()
        .await
}

async fn run(access: SourceAccess<'_, impl Offload>) -> Option<Command> {
    let SourceAccess {
        plane, git, poll, ..
    } = access;
    if let Err(revoked) = poll.caller(&*plane.state(false).await.ok()?) {
        return poll.report(Err(SourceFailure::Unreachable(revoked.message)));
    }

    let credential = access.credential.as_deref();
    let head = match git.head(poll.source(), credential).await {
        Ok(head) if let Some(outcome) = poll.known_outcome(&head) => return poll.report(outcome),
        Ok(head) => head,
        Err(failure) => return poll.report(Err(failure)),
    };
    let has_news = if poll.is_on_hold {
        access.host.is_some() && !poll.has_listed(&head)
    } else {
        !waiting::continues(&access, &head).await
    };
    if !has_news {
        return None;
    }

    let files: Arc<dyn CommitFiles> = match git.fetch(poll.source(), credential).await {
        Ok(files) => files.into(),
        Err(failure) => return poll.report(Err(failure)),
    };
    if !poll.has_listed(files.id()) {
        access.list(&*files, true).await.ok()?;
    }
    if poll.is_on_hold {
        return None;
    }

    let commit = files.id().to_owned();
    let failure = match deliver(&access, files).await {
        Ok(report) => return report,
        Err(error) if error.code == interrupted().code => return None,
        Err(error) if error.code.rpc_status() == RpcStatus::Unavailable => {
            SourceFailure::Unreachable(error.message)
        }
        Err(error) => SourceFailure::Rejected {
            commit,
            reason: format!("{:.MAX_REASON$}", error.message),
        },
    };
    Some(poll.conclude(Err(failure)))
}

/// Takes the head as far as it can go.
async fn deliver(
    access: &SourceAccess<'_, impl Offload>,
    files: Arc<dyn CommitFiles>,
) -> Result<Option<Command>, Error> {
    let poll = access.poll;
    let mut attempt = CommitAttempt::begin(access, files).await?;

    if attempt.needs_build() {
        // A person can then decide without waiting for the build.
        if let Some(held) = attempt.hold(&attempt.plan().await?).await? {
            return Ok(Some(held));
        }

        building::build_all(&mut attempt).await?;
        if !attempt.refresh().await? {
            // The build arguments may be outdated. The next poll begins again.
            return Ok(None);
        }
    }

    let Some(pending) = attempt.pending().await? else {
        return Ok(Some(poll.conclude(Ok(attempt.files.id().to_owned()))));
    };
    if let Some(held) = attempt.hold(&pending.plan).await? {
        return Ok(Some(held));
    }
    if let Some(image) = waiting::missing_image(&attempt.state, &pending.spec) {
        return waiting::begin(&attempt, image).await;
    }

    access
        .plane
        .deploy(&attempt.caller, pending.bundle, pending.options)
        .await?;
    Ok(None)
}
