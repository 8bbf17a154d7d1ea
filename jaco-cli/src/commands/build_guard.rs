//! Keeps a deploy from undoing what operators have done since its commit, or while its images were
//! being built.

use std::collections::BTreeMap;
use std::path::Path;

use futures::future::join_all;
use jaco_client::messages;
use jaco_core::deployments::rebuilt::kept_images;
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::deployments::view::history::History;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::Builds;
use jaco_core::manifest::annotations::SourceCommit;

use super::history;
use super::inputs::{LoadedProject, stored_variables};
use super::moving::local_engine;
use crate::args::ApplyFlags;
use crate::connection::{client, with_retries};
use crate::{Context, Failure, git};

/// The deployment and the project from before a build.
pub(super) struct BuildGuard<'a> {
    history: Option<History>,
    project: &'a LoadedProject<'a>,
}

impl<'a> BuildGuard<'a> {
    /// Returns `None` if the project has nothing to build, or is invalid. Fails if a lock would
    /// refuse the deploy after the build.
    pub(super) async fn new(
        context: &Context,
        project: &'a LoadedProject<'a>,
        profiles: &[String],
    ) -> Result<Option<Self>, Failure> {
        let manifests = &project.manifests;
        if !manifests.builds(profiles).is_ok_and(|all| !all.is_empty()) {
            return Ok(None);
        }
        let Some(spec) = manifests.resolve(profiles, false, Builds::Assumed).spec else {
            return Ok(None);
        };

        let history = history::find(context, spec.name.as_str()).await?;
        if let Some(lock) = history.as_ref().and_then(|history| history.lock.as_ref()) {
            let client = client(&context.global)?;
            let own = with_retries(|| client.own_rights(messages::Empty {})).await?;
            lock.check_deploy(&spec.name, &own.name)?;
        }
        Ok(Some(Self { history, project }))
    }

    /// Fails after a rollback, a stop, a delete, another deploy or a change of a stored variable.
    pub(super) async fn check(&self, context: &Context) -> Result<(), Failure> {
        if let Some((owner, values)) = &self.project.stored
            && stored_variables(context, owner, true).await?.into_values() != *values
        {
            let message = "the stored variables have changed during the build; deploy again";
            return Err(Error::invalid("variables", message).into());
        }

        let Some(earlier) = &self.history else {
            return Ok(());
        };
        let name = earlier.deployment.as_str();
        let current = history::find(context, name).await?.ok_or_else(|| {
            let message = format!("{name} was deleted during the build; deploy again to create it");
            Error::invalid("deployment", message)
        })?;
        current.require_no_decision_since(earlier)?;

        let directory = self.project.manifests.directory();
        let own = self.project.commit.as_ref();
        match current.release_since(earlier) {
            Some(row) if !includes(&directory, own, current.commits.get(&row.revision)).await => {
                let message = format!(
                    "{} has deployed revision {} during the build; merge its changes, or deploy \
                     again to replace it",
                    row.identity, row.revision
                );
                Err(Error::invalid("deployment", message).into())
            }
            _ => Ok(()),
        }
    }
}

/// Fails if the project's commit is older than the running commit, as in a pipeline that runs late.
pub(super) async fn refuse_stale_checkout(
    context: &Context,
    project: &LoadedProject<'_>,
    flags: &ApplyFlags,
) -> Result<(), Failure> {
    // With --if-revision, the caller has already chosen the revision to replace.
    let is_settled = flags.inputs.if_revision.is_some();
    let Some(own) = project.commit.as_ref().filter(|_| !is_settled) else {
        return Ok(());
    };
    let manifests = &project.manifests;
    let resolved = manifests.resolve(&flags.files.profiles, flags.strict, Builds::Assumed);
    let Some(spec) = resolved.spec else {
        return Ok(());
    };

    let name = spec.name.as_str();
    let found = match history::find(context, name).await {
        // The deploy itself reports a refusal that also applies to it.
        Err(Failure::Error(_)) => None,
        found => found?,
    };
    let Some((history, running)) = found
        .as_ref()
        .and_then(|all| Some((all, all.commit_replaced_by(own)?)))
    else {
        return Ok(());
    };

    // A shallow clone cannot compare commits, but the cluster's history may have both.
    let reason = staleness(&manifests.directory(), own, running).await;
    let is_superseded = history.has_superseded(own)
        && !git::contains(&manifests.directory(), &own.id, &running.id).await;
    let Some(reason) = reason.or(is_superseded.then_some("which was deployed after this one"))
    else {
        return Ok(());
    };
    if project.accepted.subjects.contains(name) {
        return Ok(());
    }

    let message = format!(
        "{name} runs commit {running}, {reason}; run `git pull` to keep its changes, or go back \
         with `jaco rollback`; to replace it with {own}, pass --if-revision {}",
        history.current_revision()
    );
    Err(Error::new(ErrorCode::LossNotAccepted, message).into())
}

/// Fails if this machine has a newer build of an image whose old digest the deploy would keep.
/// `built` has the services whose images JACO builds itself.
pub(super) async fn refuse_rebuilt_images(
    context: &Context,
    planned: &AppliedRevision,
    built: &BTreeMap<String, String>,
) -> Result<(), Failure> {
    let Some(found) = history::find(context, planned.deployment.as_str()).await? else {
        return Ok(());
    };
    let mut kept = kept_images(&found, &planned.changes);
    kept.retain(|image| !built.contains_key(image.service.as_str()));

    let inspections = join_all(kept.iter().map(|image| local_engine::image(&image.name))).await;
    for (image, inspection) in kept.iter().zip(inspections) {
        image.check_local(&inspection.unwrap_or_default())?;
    }
    Ok(())
}

/// Returns the evidence that a checkout at `own` is behind the different commit `running`.
async fn staleness(
    directory: &Path,
    own: &SourceCommit,
    running: &SourceCommit,
) -> Option<&'static str> {
    if git::contains(directory, &running.id, &own.id).await {
        Some("which is newer than this checkout")
    } else if git::lacks(directory, &own.id, &running.id).await {
        Some("which this checkout has not fetched")
    } else if git::contains(directory, "@{upstream}", &running.id).await
        && !git::contains(directory, &own.id, &running.id).await
        && !git::is_shallow(directory).await
    {
        Some("which this checkout has not merged")
    } else if own
        .committed_at
        .is_some_and(|own| Some(own) < running.committed_at)
        && git::is_shallow(directory).await
        && !git::contains(directory, &own.id, &running.id).await
    {
        Some("which was committed after this one")
    } else {
        None
    }
}

/// Returns true if the project has all changes of a release, as when two pipelines overlap and the
/// earlier one ends first.
async fn includes(
    directory: &Path,
    own: Option<&SourceCommit>,
    release: Option<&SourceCommit>,
) -> bool {
    let Some((own, other)) = own.zip(release) else {
        return false;
    };

    !other.dirty && git::contains(directory, &own.id, &other.id).await
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use std::process::Command;

    use super::*;

    fn run_git(directory: &Path, line: &str) -> String {
        let output = Command::new("git")
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .args(["-c", "user.name=Ada", "-c", "user.email=ada@example.com"])
            .args(line.split(' '))
            .current_dir(directory)
            .output()
            .unwrap();

        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// Creates a repository, and returns its two commits, oldest first.
    fn repository(directory: &Path) -> [SourceCommit; 2] {
        run_git(directory, "init");

        ["old", "new"].map(|subject| {
            run_git(directory, &format!("commit --allow-empty -m {subject}"));
            SourceCommit::new(run_git(directory, "rev-parse HEAD"), false, None)
        })
    }

    #[tokio::test]
    async fn checkout_behind_the_running_commit_is_stale() {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path();
        let [old, new] = repository(directory);
        let unfetched = SourceCommit::new("1".repeat(40), false, None);

        assert!(staleness(directory, &old, &new).await.is_some());
        assert!(staleness(directory, &new, &unfetched).await.is_some());
        assert_eq!(staleness(directory, &new, &old).await, None);

        // A shallow clone lacks the commits before its own.
        run_git(directory, "clone --no-local --depth=1 . shallow");
        let shallow = directory.join("shallow");
        assert_eq!(staleness(&shallow, &new, &old).await, None);

        let own = git::commit(&shallow).await.unwrap().unwrap();
        for (offset, is_stale) in [(-1, false), (0, false), (1, true)] {
            let running = SourceCommit {
                committed_at: own.committed_at.unwrap().checked_add_signed(offset),
                ..unfetched.clone()
            };
            let reason = staleness(&shallow, &own, &running).await;
            assert_eq!(reason.is_some(), is_stale, "{offset}");
        }
    }

    #[tokio::test]
    async fn checkout_that_has_diverged_from_its_upstream_is_stale() {
        let folder = tempfile::tempdir().unwrap();
        let [old, new] = repository(folder.path());
        run_git(folder.path(), "clone . colleague");
        let clone = &folder.path().join("colleague");

        run_git(clone, "reset --hard HEAD~");
        run_git(clone, "commit --allow-empty -m own");
        let own = SourceCommit::new(run_git(clone, "rev-parse HEAD"), false, None);
        assert!(staleness(clone, &own, &new).await.is_some());
        assert_eq!(staleness(clone, &own, &old).await, None);
    }

    #[tokio::test]
    async fn build_may_replace_a_release_in_its_history() {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path();
        let [old, new] = repository(directory);
        let dirty = SourceCommit::new(old.id.clone(), true, None);

        assert!(includes(directory, Some(&new), Some(&old)).await);
        assert!(includes(directory, Some(&new), Some(&new)).await);
        assert!(!includes(directory, Some(&old), Some(&new)).await);
        assert!(!includes(directory, Some(&new), Some(&dirty)).await);
        assert!(!includes(directory, Some(&new), None).await);
    }
}
