//! `jaco apply` and `jaco preview up`, which resolve the files with the variables of the cluster.

use std::collections::BTreeMap;

use jaco_core::access::Rights;
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::deployments::view::previews::{self, PreviewState};
use jaco_core::error::Error;
use jaco_core::id::DeploymentName;
use jaco_core::manifest::inputs::ProjectInputs;
use jaco_core::manifest::resolve::required_inputs;
use jaco_core::manifest::{self, Builds, Bundle, ResolveRequest, Source};
use jaco_core::ports::control_plane::DeployOptions;
use jaco_core::use_cases::variables;

use super::session::{StepResult, UserSession, shop};
use crate::sim::story::app::files::AppFiles;
use crate::sim::story::app::folder::AppFolder;
use crate::sim::story::script::action::UserAction;
use crate::sim::story::script::words::{PREVIEW, PREVIEW_NAME, ProjectFeature};

impl UserSession<'_> {
    pub(super) async fn apply(&self) -> StepResult<AppliedRevision> {
        let action = self.step.action;
        let mut bundle = self
            .resolve(self.files.compose(), ProjectInputs::default())
            .await?;
        if action == UserAction::ApplyStale {
            // A deleted deployment has no revision, which 0 stands for.
            let state = self.read().await?;
            let deployment = state.deployment(&shop())?;
            bundle.facts.expected_revision =
                Some(deployment.current - u64::from(!deployment.deleting));
        }

        let options = DeployOptions {
            dry_run: action == UserAction::ApplyDryRun,
            pull: action == UserAction::ApplyPull,
            ..DeployOptions::default()
        };
        self.deploy(bundle, options).await
    }

    pub(super) async fn preview_up(&mut self) -> StepResult {
        // Most pull requests leave out the secret of the cluster, as a preview must.
        let mut features = self.files.features.clone();
        if !self.operator.cluster.dice.one_in(4) {
            features.remove(&ProjectFeature::Secret);
        }
        let compose = AppFiles {
            features: &features,
            checkout: self.files.checkout,
        }
        .compose();

        let inputs = ProjectInputs {
            preview: Some(PREVIEW_NAME.to_owned()),
            ..ProjectInputs::default()
        };
        let bundle = self.resolve(compose, inputs).await?;
        let applied = self
            .deploy(
                bundle,
                DeployOptions {
                    pull: true,
                    ..DeployOptions::default()
                },
            )
            .await?;

        self.await_copies().await?;
        self.follow(&PREVIEW.into(), applied.revision).await
    }

    /// Waits until all previews and rehearsals have their data.
    pub(super) async fn await_copies(&self) -> StepResult {
        self.watch(|state| {
            let list = previews::list(state, &Rights::every(), Some(&shop()));
            let is_copying = list
                .previews
                .iter()
                .any(|row| row.state == PreviewState::Copying);
            Ok((!is_copying).then_some(()))
        })
        .await
    }

    pub(super) async fn variables(
        &self,
        of: DeploymentName,
    ) -> StepResult<BTreeMap<String, String>> {
        self.call(|api, caller| async move {
            Ok(variables::list(&*api, &caller, &of, true)
                .await?
                .into_values())
        })
        .await
    }

    async fn deploy(&self, bundle: Bundle, options: DeployOptions) -> StepResult<AppliedRevision> {
        self.call(move |api, caller| async move { api.deploy(&caller, bundle, options).await })
            .await
    }

    pub(super) async fn resolve(
        &self,
        compose: String,
        inputs: ProjectInputs,
    ) -> StepResult<Bundle> {
        let jaco = Source {
            name: "jaco.yaml".to_owned(),
            text: self.files.jaco(),
        };
        let compose = Source {
            name: "compose.yaml".to_owned(),
            text: compose,
        };

        let mut folder = AppFolder {
            inputs,
            rotations: self.files.checkout.rotations,
        };
        let required = required_inputs(&jaco, &folder).map_err(Error::from)?;
        if let Some(owner) = required.variables_of {
            folder.inputs.cluster = Some(self.variables(owner.into()).await?);
        }

        let request = ResolveRequest {
            jaco: &jaco,
            compose: &compose,
            overrides: &[],
            compose_has_base_dir: true,
            profiles: &[],
            strict: false,
            builds: Builds::Refused,
        };
        let resolved = manifest::resolve(&request, &folder);
        resolved
            .bundle
            .ok_or_else(|| Error::from(resolved.report).into())
    }
}
