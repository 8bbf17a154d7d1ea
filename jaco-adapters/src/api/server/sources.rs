//! The `Source` service: the git branches that deployments follow.

use std::time::Duration;

use jaco_client::transport::convert::{JsonReply, answer};
use jaco_core::cluster::sources::{GitSource, SourceAction};
use jaco_core::id::DeploymentName;
use jaco_core::use_cases;
use jaco_core::view::sources::{self, SourceList};
use tonic::{Request, async_trait};

use super::{Api, non_empty, refuse};
use crate::transport::proto::v1 as proto;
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
        let mut source = GitSource::default();
        source.url = request.url;
        source.branch = request.branch;
        source.path = request.path;
        source.environment = non_empty(request.environment);
        source.every = Duration::from_secs(request.every_seconds);
        source.username = non_empty(request.username);
        source.host_keys = request.host_keys;
        source.allow_host = request.allow_host;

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
}

impl Api {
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
