//! Turns each command of a story into calls of the control plane.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jaco_core::access::{Rights, Role};
use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::Maintenance;
use jaco_core::cluster::incidents::ReceiverKind;
use jaco_core::cluster::sources::{GitSource, SourceAction};
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::cluster::variables::VariableChange;
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope, RollbackTarget};
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::deployments::view::deployment;
use jaco_core::id::ServiceName;
use jaco_core::manifest::spec::FileKind;
use jaco_core::status::overview::status;
use jaco_core::use_cases::{SameThread, UseCases, releases, sources, variables, way_back};
use jaco_core::volumes::transfers;

use super::session::{StepFailure, StepResult, UserSession, shop, token_hash};
use crate::sample_image::SampleImage;
use crate::sim::operator::pushes::send_layers;
use crate::sim::story::app::state::number_in;
use crate::sim::story::script::action::UserAction;
use crate::sim::story::script::words::{
    AppRole, DEPLOYMENT, PREVIEW, ProjectFeature, StorySecret, StoryToken, TOKEN_SECONDS,
};
use crate::sim::story::transcript::StepExit;

impl UserSession<'_> {
    pub(super) async fn run(&mut self) -> StepResult {
        use UserAction::*;

        match self.step.action {
            Sleep(_) | Settle | Edit(_) | Commit | Host(_) => {
                unreachable!("the player takes this step")
            }
            Apply | ApplyPull | ApplyDryRun | ApplyStale => self.finish(self.apply().await?).await,
            UpdateImage => self.finish(self.update_image().await?).await,
            PushImage => self.push_image().await,
            PruneImages => self.prune_images().await,
            Promote => self.finish(self.steer(UpdateAction::Promote).await?).await,
            PromoteStale => self.steer(UpdateAction::PromoteRevision(1)).await.map(drop),
            Abort => self.finish(self.steer(UpdateAction::Abort).await?).await,
            Rollback => self.finish(self.rollback().await?).await,
            RollbackData => self.rollback_data().await,
            Scale(role, count) => self.finish(self.scale(service(role), count).await?).await,
            Restart(role) => self.finish(self.restart(role.map(service)).await?).await,
            Stop(role) => self.stop(role.map(service)).await,
            Start(role) => self.start(role.map(service)).await,
            Maintenance(is_on) => self.set_maintenance(is_on).await,
            RunNow => self.run_now().await,
            Delete => self.delete(DEPLOYMENT).await,
            Undelete => self.finish(self.undelete().await?).await,

            SetSecret(secret) => self.set_secret(secret).await,
            RemoveSecret(secret) => self.remove_secret(secret).await,
            SetVariable => self.set_variable("MODE").await,
            SetOtherVariable => self.set_variable("UNUSED").await,
            RemoveVariable => self.remove_variable("MODE").await,
            ApplyVariables => self.finish(self.apply_variables().await?).await,
            ShowVariables => self.show_variables().await,
            ShowFiles => self.show_files().await,
            ShowStatus => Ok(status(&*self.read().await?, Some(&shop()), None).map(drop)?),

            AddSource => self.add_source().await,
            SyncSource => self.steer_source(SourceAction::Sync).await,
            PauseSource => self.steer_source(SourceAction::Pause).await,
            ResumeSource => self.steer_source(SourceAction::Resume).await,
            RemoveSource => self.steer_source(SourceAction::Remove).await,
            PreviewUp => self.preview_up().await,
            Rehearse => self.rehearse().await,
            PreviewDown => self.delete(PREVIEW).await,

            SetStore => self.set_store().await,
            SnapshotVolume => self.snapshot().await,
            RestoreVolume => self.restore(self.data()).await,
            RestoreDeployment => self.restore_deployment().await,
            MoveVolume => self.transfer(transfers::plan_move).await,
            PromoteVolume => self.transfer(transfers::plan_promotion).await,
            CancelTransfer => self.commit_copy_step(transfers::plan_cancel).await,
            RemoveVolume => self.remove_volume().await,

            Drain(host) => self.drain(host, true).await,
            Undrain(host) => self.drain(host, false).await,
            AddReceiver => self.add_receiver().await,
            IssueToken(token) => self.issue_token(token).await,
            RevokeToken(token) => self.revoke_token(&token.to_string()).await,
            RevokeSourceToken => self.revoke_token("git:shop").await,
        }
    }

    /// Prints a revision, and waits for it if the command does.
    pub(super) async fn finish(&mut self, applied: AppliedRevision) -> StepResult {
        self.output.revision = Some(applied.revision);
        if self.step.waits || self.step.action == UserAction::Promote {
            self.follow(&shop(), applied.revision).await?;
        }
        Ok(())
    }

    async fn update_image(&self) -> StepResult<AppliedRevision> {
        let image = self.files.image();
        let web = service(AppRole::Web);

        self.call(|api, caller| async move {
            releases::update_image(&*api, &caller, &shop(), &web, Some(image.as_str())).await
        })
        .await
    }

    async fn push_image(&self) -> StepResult {
        let name = self.files.image();
        let image = SampleImage::new(&name, &[&name]);
        self.call(|api, caller| send_layers(api, caller, image, 0))
            .await
            .map(drop)
    }

    async fn prune_images(&self) -> StepResult {
        self.write(Command::ImagePrune).await?;
        self.call(|api, _| async move { api.images(true).await.map(drop) })
            .await
    }

    async fn steer(&self, action: UpdateAction) -> StepResult<AppliedRevision> {
        self.call(
            move |api, caller| async move { api.steer_update(&caller, &shop(), action).await },
        )
        .await
    }

    async fn rollback(&self) -> StepResult<AppliedRevision> {
        self.call(|api, caller| async move {
            let order = RollbackOrder::new(shop(), RollbackScope::Release, None);
            way_back::roll_back(&*api, &caller, &order).await
        })
        .await
    }

    async fn scale(&self, service: ServiceName, count: u32) -> StepResult<AppliedRevision> {
        // In a script, `jaco scale` refuses to split data without `--yes`.
        let detail = deployment::detail(&*self.read().await?, &shop(), false, &BTreeMap::new())?;
        let row = detail.services.iter().find(|row| row.service == service);
        if row.is_some_and(|row| row.data_per_replica && count as usize > row.wanted.max(1)) {
            return Err(StepFailure::new(StepExit::Refused, "pass --yes"));
        }

        self.call(move |api, caller| async move {
            api.scale(&caller, &shop(), vec![(service, count)]).await
        })
        .await
    }

    async fn restart(&self, service: Option<ServiceName>) -> StepResult<AppliedRevision> {
        self.call(|api, caller| async move { api.restart(&caller, &shop(), service, false).await })
            .await
    }

    async fn set_maintenance(&self, is_on: bool) -> StepResult {
        let mode = is_on.then(|| Maintenance {
            message: "Back soon".to_owned(),
            hold: None,
        });
        self.call(|api, caller| async move {
            api.set_maintenance(&caller, shop(), mode).await.map(drop)
        })
        .await
    }

    async fn run_now(&self) -> StepResult {
        let report = service(AppRole::Report);
        self.call(
            |api, caller| async move { api.run_now(&caller, &shop(), report).await.map(drop) },
        )
        .await
    }

    async fn delete(&self, name: &str) -> StepResult {
        self.write(Command::Delete {
            deployment: name.into(),
        })
        .await
    }

    async fn undelete(&self) -> StepResult<AppliedRevision> {
        self.call(|api, caller| async move {
            let order = RollbackOrder::of(shop(), RollbackTarget::Deleted);
            way_back::roll_back(&*api, &caller, &order).await
        })
        .await
    }

    async fn set_secret(&mut self, secret: StorySecret) -> StepResult {
        let name = secret.to_string();
        let value = format!("user:password-{}", self.number).into_bytes();

        self.call(|api, caller| async move {
            caller.require_all(&*api.state(false).await?)?;
            api.set_file(&caller, FileKind::Secret, name, value).await
        })
        .await?;

        if self.step.waits {
            self.follow_secret(&secret.to_string()).await?;
        }
        Ok(())
    }

    async fn remove_secret(&self, secret: StorySecret) -> StepResult {
        self.write(Command::FileRemove {
            kind: FileKind::Secret,
            name: secret.to_string(),
        })
        .await
    }

    async fn set_variable(&self, name: &str) -> StepResult {
        let values = [(name.to_owned(), format!("value-{}", self.number))];
        self.change_variables(VariableChange::new(values.into(), BTreeSet::new()))
            .await
    }

    async fn remove_variable(&self, name: &str) -> StepResult {
        let names = [name.to_owned()];
        self.change_variables(VariableChange::new(BTreeMap::new(), names.into()))
            .await
    }

    async fn change_variables(&self, change: VariableChange) -> StepResult {
        self.call(|api, caller| async move {
            variables::change(&*api, &caller, &shop(), &change)
                .await
                .map(drop)
        })
        .await
    }

    async fn apply_variables(&self) -> StepResult<AppliedRevision> {
        self.call(|api, caller| async move {
            releases::apply_variables(&*api, &caller, &shop(), &VariableChange::default()).await
        })
        .await
    }

    async fn show_variables(&mut self) -> StepResult {
        let values = self.variables(shop()).await?;
        self.output.variable = values
            .get("MODE")
            .and_then(|value| number_in(value.as_bytes()));
        Ok(())
    }

    async fn show_files(&self) -> StepResult {
        let visible = self.read().await?;
        self.call(|api, caller| async move {
            api.describe(&caller, &visible, &shop(), true, &SameThread)
                .await
                .map(drop)
        })
        .await
    }

    async fn add_source(&mut self) -> StepResult {
        let features = self.files.features;
        let source = GitSource {
            url: "https://git.test/shop".to_owned(),
            branch: "main".to_owned(),
            every: Duration::from_secs(5),
            allow_host: features.contains(&ProjectFeature::HostPath)
                || features.contains(&ProjectFeature::HostFile),
            ..GitSource::default()
        };

        self.call(
            |api, caller| async move { api.add_source(&caller, &shop(), source, None).await },
        )
        .await?;
        self.follow_source().await
    }

    async fn steer_source(&mut self, action: SourceAction) -> StepResult {
        self.write(sources::steer(&shop(), action)).await?;
        if action == SourceAction::Sync {
            self.follow_source().await?;
        }
        Ok(())
    }

    async fn drain(&self, host: u32, drain: bool) -> StepResult {
        let node = format!("n{host}").into();
        self.write(Command::NodeDrain { node, drain }).await
    }

    async fn add_receiver(&self) -> StepResult {
        self.call(|api, caller| async move {
            let address = "https://chat.test/ops".to_owned().into();
            api.add_receiver(&caller, "ops".into(), ReceiverKind::Webhook, address)
                .await
        })
        .await
    }

    async fn issue_token(&self, token: StoryToken) -> StepResult {
        let limited_to = |scope: &str| Rights {
            deployments: Some([scope.into()].into()),
            ..Rights::of(Role::Deploy)
        };
        let rights = match token {
            StoryToken::Admin => Rights::every(),
            StoryToken::Ci | StoryToken::Temporary => limited_to(DEPLOYMENT),
            StoryToken::Reader => Rights::of(Role::Read),
            // A name that is a prefix of the other catches a comparison that is too loose.
            StoryToken::OtherTeam => limited_to("sho"),
            StoryToken::PullRequests => limited_to(&format!("previews:{DEPLOYMENT}")),
        };

        self.write(Command::TokenIssue {
            hash: token_hash(token),
            name: token.to_string().into(),
            rights,
            ttl: (token == StoryToken::Temporary).then_some(Duration::from_secs(TOKEN_SECONDS)),
        })
        .await
    }

    async fn revoke_token(&self, name: &str) -> StepResult {
        self.write(Command::TokenRevoke {
            name: name.into(),
            force: false,
        })
        .await
    }
}

fn service(role: AppRole) -> ServiceName {
    role.to_string().into()
}
