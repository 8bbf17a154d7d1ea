//! The `Source` and `Commits` services: the git branches that deployments follow.

use std::sync::Arc;
use std::time::Duration;

use jaco_client::transport::convert::{JsonReply, answer, invalid};
use jaco_core::access::{Caller, Role};
use jaco_core::cluster::builds::BuildLimits;
use jaco_core::cluster::forge::ForgeEvent;
use jaco_core::cluster::sources::{GitSource, SourceAction};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::deployments::view::source_commits::{self, BuildOutput, CommitList, CommitPlan};
use jaco_core::deployments::view::sources::{self, SourceList};
use jaco_core::id::DeploymentName;
use jaco_core::use_cases;
use jaco_core::use_cases::forges::{self, ForgeRequest, WebhookSetup};
use tonic::{Request, Status, async_trait};

use super::{Api, non_empty, refuse};
use crate::system::SystemIds;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::commits_server::Commits;
use crate::transport::proto::v1::source_server::Source;

#[async_trait]
impl Source for Api {
    async fn list(&self, request: Request<proto::NameRequest>) -> JsonReply<SourceList> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;

        answer(&sources::list(&state, non_empty(request.name).as_ref()))
    }

    async fn add(&self, request: Request<proto::SourceRequest>) -> JsonReply<SourceList> {
        let (caller, request) = self.authenticated(request)?;
        let name = DeploymentName::new(request.deployment);
        let limits = BuildLimits {
            memory: request.build_memory_bytes,
            disk: request.build_disk_bytes,
            time: request.build_timeout_seconds.map(Duration::from_secs),
        };

        let state = self.visible_state(&caller, true).await?;
        let builder =
            use_cases::sources::builder(&state, &name, non_empty(request.build_on), limits);
        let source = GitSource {
            url: request.url,
            branch: request.branch,
            path: request.path,
            environment: non_empty(request.environment),
            every: Duration::from_secs(request.every_seconds),
            username: non_empty(request.username),
            host_keys: request.host_keys,
            allow_host: request.allow_host,
            builder: builder.map_err(refuse)?,
        };

        self.control_plane
            .add_source(&caller, &name, source, non_empty(request.credential))
            .await
            .map_err(refuse)?;
        answer(&sources::list(
            &*self.state_after_write().await?,
            Some(&name),
        ))
    }

    async fn remove(&self, request: Request<proto::NameRequest>) -> JsonReply<SourceList> {
        self.steer_source(request, SourceAction::Remove).await
    }

    async fn sync_now(&self, request: Request<proto::NameRequest>) -> JsonReply<SourceList> {
        self.steer_source(request, SourceAction::Sync).await
    }

    async fn pause(&self, request: Request<proto::NameRequest>) -> JsonReply<SourceList> {
        self.steer_source(request, SourceAction::Pause).await
    }

    async fn resume(&self, request: Request<proto::NameRequest>) -> JsonReply<SourceList> {
        self.steer_source(request, SourceAction::Resume).await
    }

    async fn connect_forge(
        &self,
        request: Request<proto::ForgeRequest>,
    ) -> JsonReply<WebhookSetup> {
        let (caller, request) = self.authenticated(request)?;
        let kind = serde_json::from_value(request.forge.into());
        let request = ForgeRequest {
            deployment: request.deployment.into(),
            kind: kind
                .map_err(|_| invalid("forge", "the forge must be github, gitlab or forgejo"))?,
            repository: non_empty(request.repository),
            token: non_empty(request.token),
        };

        let setup = forges::connect(&*self.control_plane, &SystemIds, &caller, request);
        answer(&setup.await.map_err(refuse)?)
    }

    async fn disconnect_forge(
        &self,
        request: Request<proto::NameRequest>,
    ) -> JsonReply<SourceList> {
        let (caller, request) = self.authenticated(request)?;
        let name = DeploymentName::new(request.name);

        self.write(
            &caller,
            Command::Forge(name.clone(), ForgeEvent::Disconnected),
        )
        .await?;
        answer(&sources::list(
            &*self.state_after_write().await?,
            Some(&name),
        ))
    }
}

#[async_trait]
impl Commits for Api {
    async fn list(&self, request: Request<proto::NameRequest>) -> JsonReply<CommitList> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;

        answer(&source_commits::list(&state, &request.name.into()))
    }

    async fn output(&self, request: Request<proto::CommitRequest>) -> JsonReply<BuildOutput> {
        let (caller, request) = self.authenticated(request)?;
        let name = DeploymentName::new(request.deployment);
        let state = self.state_for_deployer(&caller, &name).await?;

        answer(&source_commits::output(&state, &name, &request.commit).map_err(refuse)?)
    }

    async fn plan(&self, request: Request<proto::NameRequest>) -> JsonReply<CommitPlan> {
        let (caller, request) = self.authenticated(request)?;
        let name = DeploymentName::new(request.name);
        self.state_for_deployer(&caller, &name).await?;

        // Each plan downloads a commit.
        let _permit = self.deployment_pushes.acquire().await;
        answer(
            &self
                .control_plane
                .plan_head(&caller, &name)
                .await
                .map_err(refuse)?,
        )
    }

    async fn approve(&self, request: Request<proto::CommitRequest>) -> JsonReply<SourceList> {
        let (caller, request) = self.authenticated(request)?;
        let name = DeploymentName::new(request.deployment);

        self.write(&caller, use_cases::sources::approve(&name, request.commit))
            .await?;
        answer(&sources::list(
            &*self.state_after_write().await?,
            Some(&name),
        ))
    }
}

impl Api {
    async fn state_for_deployer(
        &self,
        caller: &Caller,
        name: &DeploymentName,
    ) -> Result<Arc<ClusterState>, Status> {
        let state = self.control_plane.state(false).await.map_err(refuse)?;
        caller
            .require(&state, Role::Deploy, Some(name))
            .map_err(refuse)?;

        Ok(state)
    }

    async fn steer_source(
        &self,
        request: Request<proto::NameRequest>,
        action: SourceAction,
    ) -> JsonReply<SourceList> {
        let (caller, request) = self.authenticated(request)?;
        let name = DeploymentName::new(request.name);

        self.write(&caller, use_cases::sources::steer(&name, action))
            .await?;
        answer(&sources::list(
            &*self.state_after_write().await?,
            Some(&name),
        ))
    }
}
