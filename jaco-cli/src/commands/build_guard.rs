//! Keeps a deploy from undoing what operators have done while its images were being built.

use jaco_core::error::Error;
use jaco_core::manifest::Builds;
use jaco_core::manifest::annotations::SourceCommit;
use jaco_core::view::commits::CommitHistory;

use super::history;
use super::inputs::{LoadedProject, stored_variables};
use crate::{Context, Failure, git};

/// The deployment and the project from before a build.
pub(super) struct BuildGuard<'a> {
    history: Option<CommitHistory>,
    project: &'a LoadedProject<'a>,
}

impl<'a> BuildGuard<'a> {
    /// Returns `None` if the project has nothing to build, or is invalid.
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

        Ok(Some(Self {
            history: history::find(context, spec.name.as_str()).await?,
            project,
        }))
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
        let name = earlier.history.deployment.as_str();
        let current = history::find(context, name).await?.ok_or_else(|| {
            let message = format!("{name} was deleted during the build; deploy again to create it");
            Error::invalid("deployment", message)
        })?;
        current.require_no_decision_since(earlier)?;

        match current.release_since(earlier) {
            Some(row) if !self.includes(current.commits.get(&row.revision)).await => {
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

    /// Returns true if the project has all changes of a release, as when two pipelines overlap and
    /// the earlier one ends first.
    async fn includes(&self, release: Option<&SourceCommit>) -> bool {
        let Some((own, other)) = self.project.commit.as_ref().zip(release) else {
            return false;
        };
        let directory = self.project.manifests.directory();

        !other.dirty && git::contains(&directory, &own.id, &other.id).await
    }
}
