//! Polls a git source, and encodes the commands of `jaco source`.

use super::offload::Offload;
use super::variables;
use crate::cluster::operation::Operation;
use crate::cluster::sources::{GitSource, SourceAction, SourceFailure, SourceRecord};
use crate::cluster::{ClusterState, Command};
use crate::error::{Error, RpcStatus};
use crate::id::{DeploymentName, short_id};
use crate::manifest::spec::DeploymentSpec;
use crate::ports::ControlPlane;
use crate::ports::control_plane::DeployOptions;
use crate::ports::git::GitClient;
use crate::sources::{self, CommitFiles, ResolvedCommit, SourcePoll};

/// Maximum number of characters of a recorded failure.
const MAX_REASON: usize = 1_000;

/// Returns the command that adds a source. `credential` is the hash and size of a stored blob.
pub fn add(name: &DeploymentName, source: GitSource, credential: Option<(String, u64)>) -> Command {
    let operation = Operation::AddSource {
        deployment: name,
        source: Box::new(source),
        credential,
    };

    operation.into_command()
}

/// Returns the command that changes a source.
pub fn steer(name: &DeploymentName, action: SourceAction) -> Command {
    Operation::SteerSource(name, action).into_command()
}

/// Applies the branch if it has changed. Returns the leader's command for any other news.
pub async fn poll(
    plane: &dyn ControlPlane,
    git: &dyn GitClient,
    executor: &impl Offload,
    poll: &SourcePoll,
) -> Option<Command> {
    let state = plane.state(false).await.ok()?;
    if let Err(revoked) = poll.caller(&state) {
        return poll.report(Err(SourceFailure::Unreachable(revoked.message)));
    }

    let credential = match state.record_blob::<SourceRecord>(poll.deployment().as_str()) {
        Some(blob) => plane.fetch_blob(&blob.hash).await,
        None => None,
    };

    let fetched = match git.head(poll.source(), credential.as_deref()).await {
        Ok(head) if let Some(outcome) = poll.known_outcome(&head) => return poll.report(outcome),
        Ok(_) => git.fetch(poll.source(), credential.as_deref()).await,
        Err(failure) => Err(failure),
    };
    let files = match fetched {
        Ok(files) => files,
        Err(failure) => return poll.report(Err(failure)),
    };

    let commit = files.id().to_owned();
    match apply(plane, executor, poll, files).await {
        Ok(report) => report,
        Err(error) if error.code.rpc_status() == RpcStatus::Unavailable => {
            poll.report(Err(SourceFailure::Unreachable(error.message)))
        }
        Err(error) => {
            let reason = format!("{:.MAX_REASON$}", error.message);
            poll.report(Err(SourceFailure::Rejected { commit, reason }))
        }
    }
}

async fn apply(
    plane: &dyn ControlPlane,
    executor: &impl Offload,
    poll: &SourcePoll,
    files: Box<dyn CommitFiles>,
) -> Result<Option<Command>, Error> {
    let name = poll.deployment();
    let commit = files.id().to_owned();
    let state = plane.state(true).await?;
    let caller = poll.caller(&state)?;

    let values = variables::read(plane, &state, name).await?;
    let source = poll.source().clone();
    let ResolvedCommit {
        bundle,
        mut spec,
        fingerprint,
        notices,
    } = executor
        .offload(move || sources::resolve(&source, &*files, &values))
        .await?;
    if spec.name != *name {
        let message = format!("jaco.yaml describes \"{}\", not \"{name}\"", spec.name);
        return Err(Error::invalid("source", message));
    }
    let Some(bundle) = poll.bundle_to_apply(bundle, fingerprint, &commit, notices) else {
        return Ok(poll.report(Ok(commit)));
    };

    plane.pin_images(&caller, &state, &mut spec, false).await;
    if let Some(image) = missing_image(&state, &spec) {
        let reason = format!(
            "commit {} waits for the image {image:.200}",
            short_id(&commit)
        );
        return Ok(poll.report(Err(SourceFailure::AwaitsImage(reason))));
    }

    plane
        .deploy(&caller, bundle, DeployOptions::default())
        .await?;
    Ok(None)
}

/// Returns a new image whose tag did not resolve. A commit usually arrives before its image.
fn missing_image(state: &ClusterState, spec: &DeploymentSpec) -> Option<String> {
    let current = state.deployments.get(&spec.name);
    let known = current
        .map(|current| unpinned(current.spec()))
        .unwrap_or_default();

    unpinned(spec)
        .into_iter()
        .find(|image| !known.contains(image))
}

fn unpinned(spec: &DeploymentSpec) -> Vec<String> {
    let images = spec.services.values().flat_map(|service| {
        let steps = service.extras().pre_start.into_iter();
        let own = (
            service.container.image.clone(),
            service.container.digest.clone(),
        );
        steps
            .filter_map(|step| Some((step.image?, step.digest)))
            .chain([own])
    });

    images
        .filter(|(image, digest)| digest.is_none() && !image.contains('@'))
        .map(|(image, _)| image)
        .collect()
}
