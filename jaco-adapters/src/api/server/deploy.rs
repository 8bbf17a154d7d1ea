//! `Deploy`: manifests in, status out.

use std::sync::Arc;

use futures::StreamExt;
use jaco_core::access::{Caller, Role};
use jaco_core::cluster::addresses::Scope;
use jaco_core::cluster::apply::{admits, rollback_target};
use jaco_core::cluster::{ClusterState, Command, Outcome, precheck};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::{DeploymentName, Domain, NodeName, ReplicaId, ServiceName};
use jaco_core::images::push::PushedImage;
use jaco_core::manifest::bounds::MAX_CONTENTS;
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::manifest::{Bundle, parse};
use jaco_core::ports::ControlPlane;
use jaco_core::ports::control_plane::DeployOptions;
use jaco_core::scheduler::forecast::{self, Forecast, Scenario};
use jaco_core::view;
use jaco_core::view::cert::CertList;
use jaco_core::view::changes::Applied;
use jaco_core::view::deployment::{DeploymentDetail, History};
use jaco_core::view::image::ImagePush;
use jaco_core::view::network::NetworkDetail;
use jaco_core::view::receipt::{CertificateOrdering, DeploymentDeleting, RunStarted};
use jaco_core::view::replica::ReplicaDetail;
use jaco_core::view::route::DomainDetail;
use jaco_core::view::status::{DeploymentList, ReplicaList, RouteList};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Streaming, async_trait};

use super::streams::Documents;
use super::{Api, backlog, given, refuse};
use crate::api::archive::Received;
use crate::api::calls::GetKinds;
use crate::api::convert::{JsonReply, answer, document, invalid};
use crate::transport::Reply;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::deploy_server::Deploy;

fn bundle(bytes: &[u8]) -> Result<Bundle, Error> {
    serde_json::from_slice(bytes).map_err(|error| {
        let message = format!("the bundle is malformed: {error}");
        Error::new(ErrorCode::ValidationFailed, message).with("field", "bundle")
    })
}

/// The manifests of a bundle, for a caller who may read the deployment and could apply them.
fn readable(
    state: &ClusterState,
    caller: &Caller,
    bytes: &[u8],
) -> Result<(Bundle, DeploymentSpec), Error> {
    let bundle = bundle(bytes)?;
    let spec = parse(&bundle)?;
    caller.require(state, Role::Read, Some(&spec.name))?;
    admits(state, &spec, &caller.rights)?;
    precheck::check_revision(state, &spec, &caller.rights)?;
    Ok((bundle, spec))
}

#[async_trait]
impl Deploy for Api {
    async fn apply(&self, request: Request<proto::ApplyRequest>) -> JsonReply<Applied> {
        let _active = backlog::activate(request.extensions()).await?;
        let (caller, request) = self.open(request)?;
        let options = DeployOptions {
            dry_run: request.dry_run,
            pull: request.pull,
        };
        let bundle = self.apart(move || bundle(&request.bundle)).await?;
        let applied = self.control_plane.deploy(&caller, bundle, options).await;
        answer(&applied.map_err(refuse)?)
    }

    async fn missing(&self, request: Request<proto::ContentList>) -> Reply<proto::ContentList> {
        let (caller, request) = self.open(request)?;
        let proto::ContentList { deployment, hashes } = request;
        let name = DeploymentName::new(&deployment);
        self.require(&caller, Role::Deploy, &name).await?;
        let hashes = hashes.into_iter().collect();
        let missing = self.control_plane.missing(&caller, &name, hashes).await;
        let hashes = missing.map_err(refuse)?.into_iter().collect();
        Ok(Response::new(proto::ContentList { deployment, hashes }))
    }

    async fn send(&self, request: Request<Streaming<proto::ContentPiece>>) -> Reply<proto::Empty> {
        let (caller, request) = self.open(request)?;
        let _turn = self.uploads.acquire().await;
        let mut pieces = request;
        let (mut bytes, mut total) = (Vec::new(), 0);
        while let Some(piece) = pieces.next().await {
            let proto::ContentPiece { data, last } = piece?;
            total += data.len();
            if total > MAX_CONTENTS {
                let message = format!("more than {MAX_CONTENTS} bytes of contents");
                return Err(invalid("contents", message));
            }
            bytes.extend(data);
            if last {
                let whole = std::mem::take(&mut bytes);
                self.control_plane
                    .send(&caller, whole)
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

    type PushImageStream = Documents<ImagePush>;

    async fn push_image(
        &self,
        request: Request<Streaming<proto::ImagePiece>>,
    ) -> Reply<Self::PushImageStream> {
        // Who may load an archive may give any image any name: that is for admins.
        let (caller, mut pieces) = self.open(request)?;
        let first = pieces.next().await.transpose()?.unwrap_or_default();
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
        let turns = Arc::clone(&self.pushes);
        // The answer begins at once: an image may take longer than a call may be silent.
        tokio::spawn(async move {
            let _turn = turns.acquire_owned().await;
            let pushed = control_plane.push_image(image, Box::new(Received(pieces)));
            let pushed = pushed.await.map_err(refuse);
            let _ = sender
                .send(pushed.and_then(|pushed| document(&pushed)))
                .await;
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn plan(&self, request: Request<proto::PlanRequest>) -> JsonReply<Forecast> {
        let _active = backlog::activate(request.extensions()).await?;
        let (caller, request) = self.open(request)?;
        let proto::PlanRequest { bundle, lose, pull } = request;
        let state = self.seen(&caller, false).await?;
        let mut scenario = Scenario {
            change: None,
            loss: given(lose),
        };
        let mut notices = Vec::new();
        if !bundle.is_empty() {
            let (seen, reader) = (Arc::clone(&state), caller.clone());
            let read = self.apart(move || readable(&seen, &reader, &bundle));
            let (bundle, mut spec) = read.await?;
            let pinned = self
                .control_plane
                .pin_images(&caller, &state, &mut spec, pull);
            notices = pinned.await;
            let apply = Command::Apply {
                bundle: Arc::new(bundle),
                spec: Arc::new(spec),
                privileged: caller.rights.allow_privileged,
            };
            scenario.change = Some((caller.identity.clone(), apply));
        }
        let forecast = self.apart(move || forecast::predict(&state, &scenario, state.clock));
        let forecast = Forecast {
            notices,
            ..forecast.await?
        };
        answer(&forecast)
    }

    async fn delete(&self, request: Request<proto::NameRequest>) -> JsonReply<DeploymentDeleting> {
        let (caller, request) = self.open(request)?;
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

    async fn rollback(&self, request: Request<proto::RollbackRequest>) -> JsonReply<Applied> {
        let (caller, request) = self.open(request)?;
        let deployment = DeploymentName::new(request.deployment);
        let to = match request.to {
            Some(to) => to,
            None => {
                self.require(&caller, Role::Deploy, &deployment).await?;
                // A node that lags behind would take an earlier revision for the current one.
                let state = self.control_plane.state(true).await.map_err(refuse)?;
                rollback_target(&state, &deployment).map_err(refuse)?
            }
        };
        let command = Command::Rollback {
            deployment: deployment.clone(),
            to: Some(to),
        };
        self.revise(&caller, &deployment, command).await
    }

    async fn scale(&self, request: Request<proto::ScaleRequest>) -> JsonReply<Applied> {
        let (caller, request) = self.open(request)?;
        let deployment = DeploymentName::new(request.deployment);
        let command = Command::Scale {
            deployment: deployment.clone(),
            service: ServiceName::new(request.service),
            replicas: request.replicas,
        };
        self.revise(&caller, &deployment, command).await
    }

    async fn restart(&self, request: Request<proto::RestartRequest>) -> JsonReply<Applied> {
        let (caller, request) = self.open(request)?;
        let deployment = DeploymentName::new(request.deployment);
        let command = Command::Restart {
            deployment: deployment.clone(),
            service: given(request.service),
        };
        self.revise(&caller, &deployment, command).await
    }

    async fn run_now(&self, request: Request<proto::RestartRequest>) -> JsonReply<RunStarted> {
        let (caller, request) = self.open(request)?;
        let command = Command::RunNow {
            deployment: DeploymentName::new(request.deployment),
            service: ServiceName::new(request.service),
        };
        match self.write(&caller, command).await? {
            Outcome::OneOff { replica } => answer(&RunStarted { replica }),
            other => Err(refuse(Error::internal(format!(
                "unexpected outcome {other:?}"
            )))),
        }
    }

    async fn status(
        &self,
        request: Request<proto::StatusRequest>,
    ) -> JsonReply<view::status::Status> {
        let (caller, request) = self.open(request)?;
        let state = self.seen(&caller, request.consistent).await?;
        let deployment = given(request.deployment);
        let service = given(request.service);
        let status = view::status::status(&state, deployment.as_ref(), service.as_ref());
        answer(&status.map_err(refuse)?)
    }

    async fn get(&self, request: Request<proto::GetRequest>) -> Reply<proto::Document> {
        let (caller, request) = self.open(request)?;
        let handler = GetHandler {
            control_plane: &*self.control_plane,
            state: self.seen(&caller, request.consistent).await?,
            caller,
            request: &request,
        };
        handler.get(&request.kind).await.map(Response::new)
    }

    async fn renew_certificate(
        &self,
        request: Request<proto::RenewCertificateRequest>,
    ) -> JsonReply<CertificateOrdering> {
        let (caller, request) = self.open(request)?;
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

    async fn history(&self, request: Request<proto::NameRequest>) -> JsonReply<History> {
        let (caller, request) = self.open(request)?;
        let state = self.seen(&caller, request.consistent).await?;
        let history = view::deployment::history(&state, &DeploymentName::new(request.name));
        answer(&history.map_err(refuse)?)
    }
}

impl Api {
    /// Commits a command that makes a new revision, and says what it changes.
    async fn revise(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        command: Command,
    ) -> JsonReply<Applied> {
        let before = self.control_plane.state(false).await.map_err(refuse)?;
        let old = before
            .deployments
            .get(deployment)
            .map(|d| Arc::clone(d.spec()));
        let outcome = self.write(caller, command).await?;
        // The leader has applied it; this node may be a moment behind.
        let after = self.control_plane.state(true).await.map_err(refuse)?;
        let new = after.deployment(deployment).map_err(refuse)?.spec();
        let changes = view::changes(old.as_deref(), new);
        answer(&Applied::new(outcome, changes, Vec::new()).map_err(refuse)?)
    }
}

/// One call of `Deploy.Get`.
struct GetHandler<'a> {
    control_plane: &'a dyn ControlPlane,
    /// The part of the state that the caller may see.
    state: Arc<ClusterState>,
    caller: Caller,
    request: &'a proto::GetRequest,
}

#[async_trait]
impl GetKinds for GetHandler<'_> {
    async fn get_deployments(&self) -> Result<DeploymentList, Error> {
        let deployments = view::status::status(&self.state, None, None)?.deployments;
        Ok(DeploymentList { deployments })
    }

    async fn get_replicas(&self) -> Result<ReplicaList, Error> {
        let replicas = view::status::status(&self.state, None, None)?.replicas;
        Ok(ReplicaList { replicas })
    }

    async fn get_routes(&self) -> Result<RouteList, Error> {
        let routes = view::status::status(&self.state, None, None)?.routes;
        Ok(RouteList { routes })
    }

    async fn get_certs(&self) -> Result<CertList, Error> {
        Ok(view::cert::list(&self.state))
    }

    async fn get_deployment(&self) -> Result<DeploymentDetail, Error> {
        let name = DeploymentName::new(&self.request.name);
        let show_secrets = self.request.show_secrets;
        if show_secrets {
            let state = self.control_plane.state(false).await?;
            self.caller.require(&state, Role::Deploy, Some(&name))?;
            let deployment = name.clone();
            self.control_plane
                .write(&self.caller, Command::ShowSecrets { deployment })
                .await?;
        }
        let bundle = &self.state.deployment(&name)?.revision().bundle;
        let hashes = bundle.contents.keys().cloned().collect();
        let contents = self.control_plane.contents(hashes).await;
        view::deployment::detail(&self.state, &name, show_secrets, &contents)
    }

    async fn get_replica(&self) -> Result<ReplicaDetail, Error> {
        view::replica::detail(&self.state, &ReplicaId::new(&self.request.name))
    }

    async fn get_route(&self) -> Result<DomainDetail, Error> {
        let domain = Domain::new(self.request.name.to_ascii_lowercase());
        view::route::detail(&self.state, &self.control_plane.node(), &domain)
    }

    async fn get_network(&self) -> Result<NetworkDetail, Error> {
        let name = &self.request.name;
        let scope = Scope::parse(name).ok_or_else(|| {
            let message = format!("\"{name}\" is not <deployment>/<network>");
            Error::new(ErrorCode::ValidationFailed, message).with("field", "name")
        })?;
        view::network::detail(&self.state, &scope)
    }
}
