//! Collects what an apply or a plan needs in addition to the files: variables of the cluster, the
//! output of commands, the commit and promoted images.

use std::collections::BTreeMap;

use jaco_client::messages;
use jaco_client::project::Manifests;
use jaco_core::deployments::view::promotion::RunningImages;
use jaco_core::error::ErrorCode;
use jaco_core::manifest::annotations::SourceCommit;
use jaco_core::manifest::bundle::AcceptedLosses;
use jaco_core::manifest::inputs::ProjectInputs;
use jaco_core::manifest::{Builds, Bundle};
use jaco_core::notice::Notice;
use jaco_core::status::variables::VariableList;

use super::target::find_deployment;
use super::value_commands::{self, PermittedCommands};
use crate::args::{ComposeFiles, InputArgs};
use crate::connection::{client, with_retries};
use crate::{Context, Failure, diagnostics, git};

/// The use of a bundle. Only a plan can do without the values of the cluster's variables.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BundlePurpose {
    Apply,
    Plan,
    /// A plan that reads no value from the cluster or from a command, whatever the caller may do.
    PlanWithoutSecrets,
}

/// Manifests with all their inputs.
pub(super) struct LoadedProject<'a> {
    pub(super) manifests: Manifests,
    context: &'a Context,
    profiles: &'a [String],
    expected_revision: Option<u64>,
    pub(super) accepted: AcceptedLosses,
    /// The commit that `jaco history` shows.
    pub(super) commit: Option<SourceCommit>,
    promoted: Option<RunningImages>,
    /// The deployment whose stored variables were read, and their values.
    pub(super) stored: Option<(String, BTreeMap<String, String>)>,
}

impl<'a> LoadedProject<'a> {
    pub(super) async fn load(
        context: &'a Context,
        mut manifests: Manifests,
        files: &'a ComposeFiles,
        args: &InputArgs,
        purpose: BundlePurpose,
    ) -> Result<Self, Failure> {
        let commit = git::commit(&manifests.directory()).await?;
        manifests.inputs_mut().commit = commit.as_ref().map(|commit| commit.id.clone());

        let required = manifests
            .required_inputs()
            .map_err(|report| diagnostics::refused(context, &manifests, report))?;
        if let Some(deployment) = &required.variables_of {
            fetch_variables(context, deployment, purpose, manifests.inputs_mut()).await?;
        }
        let stored = required
            .variables_of
            .zip(manifests.inputs_mut().cluster.clone());

        let permitted = match purpose {
            BundlePurpose::PlanWithoutSecrets => PermittedCommands::None,
            _ if args.allow_commands => PermittedCommands::All,
            _ => PermittedCommands::Confirmed,
        };
        value_commands::run(&mut manifests, required.commands, permitted).await?;
        manifests = manifests.with_listed_files()?;

        let commands = manifests
            .commands_of_secrets(&files.profiles)
            .map_err(|report| diagnostics::refused(context, &manifests, report))?;
        value_commands::run(&mut manifests, commands, permitted).await?;

        let promoted = match &args.images_from {
            Some(source) => Some(fetch_images(context, source).await?),
            None => None,
        };
        Ok(Self {
            manifests,
            context,
            profiles: &files.profiles,
            expected_revision: args.if_revision,
            accepted: args.accepted_losses(),
            commit,
            promoted,
            stored,
        })
    }

    /// Returns the images of the services with `build:`, if `--images-from` supplies them.
    pub(super) fn promoted_builds(&self) -> Result<Option<BTreeMap<String, String>>, Failure> {
        let Some(promoted) = &self.promoted else {
            return Ok(None);
        };

        let builds = self
            .manifests
            .builds(self.profiles)
            .map_err(|report| diagnostics::refused(self.context, &self.manifests, report))?;
        Ok(Some(promoted.built(&builds)?))
    }

    /// Resolves the manifests, and prints notices and violations. Returns the bundle to send and
    /// the notices.
    pub(super) fn resolve(
        &self,
        strict: bool,
        built_images: &BTreeMap<String, String>,
    ) -> Result<(Bundle, Vec<Notice>), Failure> {
        let resolved = self
            .manifests
            .resolve(self.profiles, strict, Builds::Done(built_images));
        let mut notices: Vec<Notice> = resolved.notices.iter().map(Notice::from).collect();
        self.context.printer.notices(&notices);

        let Some((mut bundle, spec)) = resolved.bundle.zip(resolved.spec) else {
            return Err(diagnostics::refused(
                self.context,
                &self.manifests,
                resolved.report,
            ));
        };
        bundle.accepted = self.accepted.clone();
        if let Some(revision) = self.expected_revision {
            bundle.facts.expected_revision = Some(revision);
        }
        if let Some(commit) = &self.commit {
            bundle.facts.commit = Some(commit.clone());
        }
        if let Some(promoted) = &self.promoted {
            let of_images = promoted.promote(&spec, &mut bundle)?;
            self.context.printer.notices(&of_images);
            notices.extend(of_images);
        }

        Ok((bundle, notices))
    }
}

async fn fetch_variables(
    context: &Context,
    deployment: &str,
    purpose: BundlePurpose,
    inputs: &mut ProjectInputs,
) -> Result<(), Failure> {
    let mut without_values = async || {
        let current = find_deployment(context, deployment).await?;
        inputs.current_compose = Some(current.map(|detail| detail.compose).unwrap_or_default());
        stored_variables(context, deployment, false).await
    };

    let list = if purpose == BundlePurpose::PlanWithoutSecrets {
        without_values().await?
    } else {
        match stored_variables(context, deployment, true).await {
            Err(Failure::Error(error))
                if error.code == ErrorCode::PermissionDenied && purpose == BundlePurpose::Plan =>
            {
                without_values().await?
            }
            list => list?,
        }
    };

    if list.variables.is_empty() {
        let notice = Notice::NoStoredVariables {
            deployment: deployment.to_string(),
        };
        context.printer.notice(&notice);
    }
    inputs.cluster = Some(list.into_values());
    Ok(())
}

async fn fetch_images(context: &Context, source: &str) -> Result<RunningImages, Failure> {
    let client = client(&context.global)?;
    let request = messages::NameRequest {
        name: source.to_owned(),
        consistent: true,
    };
    let images = with_retries(|| client.running_images(request.clone())).await?;

    let note = format!(
        "Using the images of {source} at revision {}",
        images.revision
    );
    context.printer.note(&note);
    Ok(images)
}

pub(super) async fn stored_variables(
    context: &Context,
    deployment: &str,
    show_secrets: bool,
) -> Result<VariableList, Failure> {
    let client = client(&context.global)?;
    let request = messages::VariablesRequest {
        deployment: deployment.to_owned(),
        show_secrets,
    };

    with_retries(|| client.variables(request.clone())).await
}
