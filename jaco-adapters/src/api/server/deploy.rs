//! The `Deploy` service: applies manifests and reports the status of deployments.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use jaco_client::calls::GetKinds;
use jaco_client::transport::archive::ReceivedArchive;
use jaco_client::transport::convert::{JsonReply, answer, document};
use jaco_core::access::{Caller, Role, limits};
use jaco_core::cluster::addresses::Scope;
use jaco_core::cluster::deployment::Maintenance;
use jaco_core::cluster::update_action::UpdateAction;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::deployments::losses;
use jaco_core::deployments::rollouts::report::{self, RolloutReport};
use jaco_core::deployments::view::changes::AppliedRevision;
use jaco_core::deployments::view::deployment::DeploymentDetail;
use jaco_core::deployments::view::history::{self, History};
use jaco_core::deployments::view::promotion::{RunningImages, running_images};
use jaco_core::deployments::view::revision_diff::{RevisionDiff, RevisionRange};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::forecast::Forecast;
use jaco_core::id::{DeploymentName, Domain, NodeName, ReplicaId, ServiceName};
use jaco_core::images::push::PushedImage;
use jaco_core::images::view::image::ImagePush;
use jaco_core::images::view::image_transfer::{ImageEvent, PushPlan};
use jaco_core::ingress::view::cert::{self, CertList};
use jaco_core::ingress::view::route::{self, DomainDetail};
use jaco_core::manifest::bundle::AcceptedLosses;
use jaco_core::network::view::network::{self, NetworkDetail};
use jaco_core::ports::ControlPlane;
use jaco_core::ports::control_plane::DeployOptions;
use jaco_core::status::image_updates;
use jaco_core::status::overview::{self, DeploymentList, ReplicaList, RouteList};
use jaco_core::status::replica::{self, ReplicaDetail};
use jaco_core::use_cases::receipt::{
    self, CertificateImported, CertificateOrdering, CertificateRemoved, DeploymentDeleting,
    RunStarted,
};
use jaco_core::use_cases::{PlanQuery, UseCases, way_back};
use jaco_upgrade::read_bundle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Streaming, async_trait};

use super::permits::{MANIFEST_PERMITS, ManifestExecutor, READER_PERMITS};
use super::releases::rollback_order;
use super::streams::JsonStream;
use super::{Api, backlog, non_empty, refuse};
use crate::transport::Reply;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::deploy_server::Deploy;

#[async_trait]
impl Deploy for Api {
    async fn apply(&self, request: Request<proto::ApplyRequest>) -> JsonReply<AppliedRevision> {
        let _active = backlog::activate(request.extensions()).await?;
        let (caller, request) = self.authenticated(request)?;
        let options = DeployOptions {
            dry_run: request.dry_run,
            pull: request.pull,
            skips_save: request.no_save,
            ..DeployOptions::default()
        };
        let mut bundle = MANIFEST_PERMITS
            .run(move || read_bundle(&request.bundle))
            .await
            .map_err(refuse)?;
        bundle.accepted = AcceptedLosses {
            subjects: request.accept_loss.into_iter().collect(),
            data: request.start_empty,
        };

        let applied = self.control_plane.deploy(&caller, bundle, options).await;
        answer(&applied.map_err(refuse)?)
    }

    async fn running_images(
        &self,
        request: Request<proto::NameRequest>,
    ) -> JsonReply<RunningImages> {
        let (caller, request) = self.authenticated(request)?;
        let name = DeploymentName::new(request.name);
        self.require(&caller, Role::Read, &name).await?;

        let state = self.visible_state(&caller, request.consistent).await?;
        answer(&running_images(&state, &name).map_err(refuse)?)
    }

    async fn outdated_images(
        &self,
        request: Request<proto::NameRequest>,
    ) -> JsonReply<image_updates::TagList> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;
        let only = non_empty(request.name);

        let list = self.control_plane.outdated_images(&state, only.as_ref());
        answer(&list.await.map_err(refuse)?)
    }

    async fn missing(&self, request: Request<proto::ContentList>) -> Reply<proto::ContentList> {
        let (caller, request) = self.authenticated(request)?;
        let proto::ContentList { deployment, hashes } = request;
        let name = DeploymentName::new(&deployment);
        self.require(&caller, Role::Deploy, &name).await?;
        let hashes = hashes.into_iter().collect();
        let missing = self.control_plane.missing(&caller, &name, hashes).await;
        let hashes = missing.map_err(refuse)?.into_iter().collect();
        Ok(Response::new(proto::ContentList { deployment, hashes }))
    }

    async fn send(&self, request: Request<Streaming<proto::ContentPiece>>) -> Reply<proto::Empty> {
        let (caller, request) = self.authenticated(request)?;
        let _permit = self.uploads.acquire().await;
        let mut chunks = request;
        let (mut bytes, mut total) = (Vec::new(), 0);
        while let Some(chunk) = chunks.next().await {
            let proto::ContentPiece { data, last } = chunk?;
            total += data.len();
            limits::check_upload_size(total).map_err(refuse)?;
            bytes.extend(data);
            if last {
                let blob = std::mem::take(&mut bytes);
                self.control_plane
                    .send(&caller, blob)
                    .await
                    .map_err(refuse)?;
            }
        }
        Ok(Response::new(proto::Empty {}))
    }

    async fn uploaded(&self, _: Request<proto::Empty>) -> Reply<proto::ContentList> {
        let hashes = self.control_plane.uploaded().await.map_err(refuse)?;
        Ok(Response::new(proto::ContentList {
            deployment: String::new(),
            hashes: hashes.into_iter().collect(),
        }))
    }

    type PushImageStream = JsonStream<ImagePush>;

    async fn push_image(
        &self,
        request: Request<Streaming<proto::ImagePiece>>,
    ) -> Reply<Self::PushImageStream> {
        // Admins only: an archive can assign any name to any image.
        let (caller, mut chunks) = self.authenticated(request)?;
        let first = chunks.next().await.transpose()?.unwrap_or_default();
        let image = PushedImage {
            name: first.name,
            id: first.id,
            arch: first.arch,
            to: first.to.into_iter().map(NodeName::new).collect(),
        };
        let record = Command::ImagePush {
            image: image.name.clone(),
            id: image.id.clone(),
        };
        self.write(&caller, record).await?;
        let (sender, receiver) = mpsc::channel(1);
        let control_plane = Arc::clone(&self.control_plane);
        let permits = Arc::clone(&self.pushes);
        // Start the response immediately, because a push may take longer than the request timeout.
        tokio::spawn(async move {
            let _permit = permits.acquire_owned().await;
            let pushed = control_plane.push_image(image, Box::new(ReceivedArchive(chunks)));
            let pushed = pushed.await.map_err(refuse);
            let _ = sender
                .send(pushed.and_then(|pushed| document(&pushed)))
                .await;
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn plan_push(&self, request: Request<proto::ImagePiece>) -> JsonReply<PushPlan> {
        self.serve_offer(request).await
    }

    type PushLayersStream = JsonStream<ImageEvent>;

    async fn push_layers(
        &self,
        request: Request<Streaming<proto::ImagePiece>>,
    ) -> Reply<Self::PushLayersStream> {
        self.serve_push(request).await
    }

    type BuildImageStream = JsonStream<ImageEvent>;

    async fn build_image(
        &self,
        request: Request<Streaming<proto::ImagePiece>>,
    ) -> Reply<Self::BuildImageStream> {
        self.serve_build(request).await
    }

    async fn plan(&self, request: Request<proto::PlanRequest>) -> JsonReply<Forecast> {
        let _active = backlog::activate(request.extensions()).await?;
        let (caller, request) = self.authenticated(request)?;
        let json = Some(request.bundle).filter(|json| !json.is_empty());
        let bundle = MANIFEST_PERMITS
            .run(move || json.as_deref().map(read_bundle).transpose())
            .await
            .map_err(refuse)?;
        let query = PlanQuery {
            bundle,
            lose: non_empty(request.lose),
            pull: request.pull,
            accept_loss: request.accept_loss.into_iter().collect(),
        };
        let forecast = self.control_plane.plan(&caller, query, &ManifestExecutor);
        answer(&forecast.await.map_err(refuse)?)
    }

    async fn delete(&self, request: Request<proto::NameRequest>) -> JsonReply<DeploymentDeleting> {
        let (caller, request) = self.authenticated(request)?;
        let deployment = DeploymentName::new(request.name);
        let command = Command::Delete {
            deployment: deployment.clone(),
        };
        self.write(&caller, command).await?;
        answer(&DeploymentDeleting {
            deployment,
            deleting: true,
        })
    }

    async fn rollback(
        &self,
        request: Request<proto::RollbackRequest>,
    ) -> JsonReply<AppliedRevision> {
        let (caller, request) = self.authenticated(request)?;
        let order = rollback_order(&request);

        let applied = way_back::roll_back(&*self.control_plane, &caller, &order);
        answer(&applied.await.map_err(refuse)?)
    }

    async fn rollout(&self, request: Request<proto::NameRequest>) -> JsonReply<RolloutReport> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;

        let report = report::report(&state, &DeploymentName::new(request.name));
        answer(&report.map_err(refuse)?)
    }

    async fn promote_rollout(
        &self,
        request: Request<proto::PromoteRequest>,
    ) -> JsonReply<AppliedRevision> {
        let (caller, request) = self.authenticated(request)?;
        let deployment = DeploymentName::new(request.name);
        let action = request
            .if_revision
            .map_or(UpdateAction::Promote, UpdateAction::PromoteRevision);

        let applied = self
            .control_plane
            .steer_update(&caller, &deployment, action);
        answer(&applied.await.map_err(refuse)?)
    }

    async fn abort_rollout(
        &self,
        request: Request<proto::NameRequest>,
    ) -> JsonReply<AppliedRevision> {
        let (caller, request) = self.authenticated(request)?;
        let deployment = DeploymentName::new(request.name);

        let applied = self
            .control_plane
            .steer_update(&caller, &deployment, UpdateAction::Abort);
        answer(&applied.await.map_err(refuse)?)
    }

    async fn scale(&self, request: Request<proto::ScaleRequest>) -> JsonReply<AppliedRevision> {
        let (caller, request) = self.authenticated(request)?;
        let deployment = DeploymentName::new(request.deployment);
        let mut sizes = vec![(request.service.into(), request.replicas)];
        for other in request.others {
            sizes.push((other.service.into(), other.replicas));
        }

        let applied = self.control_plane.scale(&caller, &deployment, sizes);
        answer(&applied.await.map_err(refuse)?)
    }

    async fn restart(&self, request: Request<proto::RestartRequest>) -> JsonReply<AppliedRevision> {
        let (caller, request) = self.authenticated(request)?;
        let deployment = DeploymentName::new(request.deployment);
        let service = non_empty(request.service);

        // The answer would confirm the guessed content of a secret file.
        if !request.expected_files.is_empty() && caller.rights.has(Role::Deploy, Some(&deployment))
        {
            let state = self.visible_state(&caller, true).await?;
            let running = state.deployment(&deployment).map_err(refuse)?;
            losses::check_unedited(running, &request.expected_files).map_err(refuse)?;
        }

        let applied = self
            .control_plane
            .restart(&caller, &deployment, service, request.recreate);
        answer(&applied.await.map_err(refuse)?)
    }

    async fn maintenance(
        &self,
        request: Request<proto::MaintenanceRequest>,
    ) -> JsonReply<receipt::MaintenanceSet> {
        let (caller, request) = self.authenticated(request)?;
        let deployment = DeploymentName::new(request.deployment);
        let mode = request.on.then(|| Maintenance {
            message: request.message,
            hold: Some(Duration::from_secs(request.hold_seconds)).filter(|it| !it.is_zero()),
        });
        let set = self
            .control_plane
            .set_maintenance(&caller, deployment, mode);
        answer(&set.await.map_err(refuse)?)
    }

    async fn lock(&self, request: Request<proto::LockRequest>) -> JsonReply<receipt::LockSet> {
        let (caller, request) = self.authenticated(request)?;
        let deployment = DeploymentName::new(request.deployment);

        self.write(&caller, Command::Lock(deployment.clone(), request.message))
            .await?;
        answer(&receipt::LockSet {
            deployment,
            locked: true,
        })
    }

    async fn unlock(&self, request: Request<proto::UnlockRequest>) -> JsonReply<receipt::LockSet> {
        let (caller, request) = self.authenticated(request)?;
        let deployment = DeploymentName::new(request.deployment);
        let command = Command::Unlock {
            deployment: deployment.clone(),
            force: request.force,
        };

        self.write(&caller, command).await?;
        answer(&receipt::LockSet {
            deployment,
            locked: false,
        })
    }

    async fn run_detached(&self, request: Request<proto::ExecStart>) -> JsonReply<RunStarted> {
        let (caller, start) = self.authenticated(request)?;
        let (target, wanted) = crate::api::exec::one_off_request(start)?;

        let started = self.control_plane.run_detached(&caller, target, wanted);
        answer(&started.await.map_err(refuse)?)
    }

    async fn cancel_run(
        &self,
        request: Request<proto::CancelRunRequest>,
    ) -> JsonReply<receipt::RunCancelled> {
        let (caller, request) = self.authenticated(request)?;
        let replica = ReplicaId::new(request.replica);

        self.write(
            &caller,
            Command::CancelRun(request.deployment.as_str().into(), replica.clone()),
        )
        .await?;
        answer(&receipt::RunCancelled { replica })
    }

    async fn run_now(&self, request: Request<proto::RunRequest>) -> JsonReply<RunStarted> {
        let (caller, request) = self.authenticated(request)?;
        let deployment = DeploymentName::new(request.deployment);
        let service = ServiceName::new(request.service);
        let started = self.control_plane.run_now(&caller, &deployment, service);
        answer(&started.await.map_err(refuse)?)
    }

    async fn status(
        &self,
        request: Request<proto::StatusRequest>,
    ) -> JsonReply<overview::StatusReport> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;
        let deployment = non_empty(request.deployment);
        let service = non_empty(request.service);
        let consensus = self.control_plane.consensus();

        let report = overview::report(&state, &consensus, deployment.as_ref(), service.as_ref());
        answer(&report.map_err(refuse)?)
    }

    async fn get(&self, request: Request<proto::GetRequest>) -> Reply<proto::Document> {
        let (caller, request) = self.authenticated(request)?;
        let handler = GetHandler {
            control_plane: &*self.control_plane,
            state: self.visible_state(&caller, request.consistent).await?,
            caller,
            request: &request,
        };
        handler.get(&request.kind).await.map(Response::new)
    }

    async fn renew_certificate(
        &self,
        request: Request<proto::RenewCertificateRequest>,
    ) -> JsonReply<CertificateOrdering> {
        let (caller, request) = self.authenticated(request)?;
        let domain = Domain::new(request.domain.to_ascii_lowercase());
        let command = Command::CertificateRenew {
            domain: domain.clone(),
        };
        self.write(&caller, command).await?;
        answer(&CertificateOrdering {
            domain,
            ordering: true,
        })
    }

    async fn import_certificate(
        &self,
        request: Request<proto::ImportCertificateRequest>,
    ) -> JsonReply<CertificateImported> {
        let (caller, request) = self.authenticated(request)?;
        let (chain, key) = (request.chain, request.key.into());
        let imported = self.control_plane.import_certificate(&caller, chain, key);
        answer(&imported.await.map_err(refuse)?)
    }

    async fn remove_certificate(
        &self,
        request: Request<proto::NameRequest>,
    ) -> JsonReply<CertificateRemoved> {
        let (caller, request) = self.authenticated(request)?;
        let domain = Domain::new(request.name.to_ascii_lowercase());
        let name = domain.clone();
        self.write(&caller, Command::CertificateRemove { name })
            .await?;
        answer(&CertificateRemoved {
            domain,
            removed: true,
        })
    }

    async fn history(&self, request: Request<proto::NameRequest>) -> JsonReply<History> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;
        let history = history::history(&state, &DeploymentName::new(request.name));
        answer(&history.map_err(refuse)?)
    }

    async fn diff(&self, request: Request<proto::DiffRequest>) -> JsonReply<RevisionDiff> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;
        let name = DeploymentName::new(request.deployment);
        let range = RevisionRange {
            from: request.from,
            to: request.to,
        };

        let _permit = READER_PERMITS.acquire().await;
        let diff = self.control_plane.diff(
            &caller,
            &state,
            &name,
            range,
            request.show_secrets,
            &ManifestExecutor,
        );
        answer(&diff.await.map_err(refuse)?)
    }
}

/// The handler of one `Deploy.Get` call.
struct GetHandler<'a> {
    control_plane: &'a dyn ControlPlane,
    /// The part of the state that is visible to the caller.
    state: Arc<ClusterState>,
    caller: Caller,
    request: &'a proto::GetRequest,
}

#[async_trait]
impl GetKinds for GetHandler<'_> {
    async fn get_deployments(&self) -> Result<DeploymentList, Error> {
        let deployments = overview::status(&self.state, None, None)?.deployments;
        Ok(DeploymentList { deployments })
    }

    async fn get_replicas(&self) -> Result<ReplicaList, Error> {
        let replicas = overview::status(&self.state, None, None)?.replicas;
        Ok(ReplicaList { replicas })
    }

    async fn get_routes(&self) -> Result<RouteList, Error> {
        let routes = overview::status(&self.state, None, None)?.routes;
        Ok(RouteList { routes })
    }

    async fn get_certs(&self) -> Result<CertList, Error> {
        Ok(cert::list(&self.state))
    }

    async fn get_deployment(&self) -> Result<DeploymentDetail, Error> {
        let name = DeploymentName::new(&self.request.name);

        let _permit = READER_PERMITS.acquire().await;
        self.control_plane
            .describe(
                &self.caller,
                &self.state,
                &name,
                self.request.show_secrets,
                &ManifestExecutor,
            )
            .await
    }

    async fn get_replica(&self) -> Result<ReplicaDetail, Error> {
        let id = replica::why_target(&self.state, &self.request.name)?;
        replica::detail(&self.state, &id)
    }

    async fn get_route(&self) -> Result<DomainDetail, Error> {
        let domain = Domain::new(self.request.name.to_ascii_lowercase());
        route::detail(&self.state, &self.control_plane.node(), &domain)
    }

    async fn get_network(&self) -> Result<NetworkDetail, Error> {
        let name = &self.request.name;
        let scope = Scope::parse(name).ok_or_else(|| {
            let message = format!("\"{name}\" is not <deployment>/<network>");
            Error::new(ErrorCode::ValidationFailed, message).with("field", "name")
        })?;
        network::detail(&self.state, &scope)
    }
}
