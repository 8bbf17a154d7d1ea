//! Keeps a deploy from undoing what operators have done while its images were being built.

use std::collections::BTreeMap;

use jaco_client::messages;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::Builds;
use jaco_core::view::commits::CommitHistory;

use super::inputs::{LoadedProject, stored_variables};
use crate::connection::{client, with_retries};
use crate::{Context, Failure};

/// The deployment and the stored variables from before a build.
pub(super) struct BuildGuard<'a> {
    history: Option<CommitHistory>,
    variables: Option<&'a (String, BTreeMap<String, String>)>,
}

impl<'a> BuildGuard<'a> {
    /// Returns `None` if the project has nothing to build, or is invalid.
    pub(super) async fn new(
        context: &Context,
        project: &'a LoadedProject<'_>,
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
            history: history(context, spec.name.as_str()).await?,
            variables: project.stored.as_ref(),
        }))
    }

    /// Fails after a rollback, a stop, a delete or a change of the stored variables.
    pub(super) async fn check(&self, context: &Context) -> Result<(), Failure> {
        if let Some((owner, values)) = self.variables
            && stored_variables(context, owner, true).await?.into_values() != *values
        {
            let message = "the stored variables have changed during the build; deploy again";
            return Err(Error::invalid("variables", message).into());
        }

        let Some(earlier) = &self.history else {
            return Ok(());
        };
        let name = earlier.history.deployment.as_str();
        let current = history(context, name).await?.ok_or_else(|| {
            let message = format!("{name} was deleted during the build; deploy again to create it");
            Error::invalid("deployment", message)
        })?;
        Ok(current.require_no_decision_since(earlier)?)
    }
}

/// Returns the history of a deployment, or `None` if it does not exist.
pub(super) async fn history(
    context: &Context,
    deployment: &str,
) -> Result<Option<CommitHistory>, Failure> {
    let client = client(&context.global)?;
    let request = messages::NameRequest {
        name: deployment.to_owned(),
        // A stale answer would hide the latest revision.
        consistent: true,
    };

    match with_retries(|| client.history(request.clone())).await {
        Ok(history) => Ok(Some(history)),
        Err(Failure::Error(error)) if error.code == ErrorCode::DeploymentNotFound => Ok(None),
        Err(failure) => Err(failure),
    }
}
