//! The `Volume` and `Imports` services, which list, copy, move and remove volumes.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use jaco_client::transport::archive::ReceivedArchive;
use jaco_client::transport::convert::{JsonReply, answer, document};
use jaco_core::access::{Caller, Role};
use jaco_core::cluster::volume_copies::CopyStep;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::deployments::way_back::plan::RollbackPlan;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::DeploymentName;
use jaco_core::notice::Notice;
use jaco_core::ports::control_plane::BackupOptions;
use jaco_core::time::Timestamp;
use jaco_core::use_cases::receipt::VolumeRemoved;
use jaco_core::volumes::restores::RestoreRequest;
use jaco_core::volumes::snapshots::SnapshotChoice;
use jaco_core::volumes::store::{SnapshotHistory, StoreRequest};
use jaco_core::volumes::view::volume::{VolumeList, VolumeRow};
use jaco_core::volumes::view::volume_copies::{self, CopyStatus, StoreReceipt};
use jaco_core::volumes::{Wanted, transfers};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming, async_trait};

use super::archives::Messages;
use super::cluster::destination;
use super::streams::JsonStream;
use super::{Api, non_empty, refuse};
use crate::transport::Reply;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::imports_server::Imports;
use crate::transport::proto::v1::volume_server::Volume;

fn wanted(request: proto::VolumeRequest) -> Wanted {
    Wanted {
        deployment: DeploymentName::new(request.deployment),
        key: request.volume,
        node: non_empty(request.node),
    }
}

pub(super) fn choice(snapshot: &str, at: &str) -> Result<SnapshotChoice, Error> {
    match (snapshot, at) {
        ("" | "latest", "") => Ok(SnapshotChoice::Latest),
        (id, "") => Ok(SnapshotChoice::Id(id.to_owned())),
        (_, at) => Timestamp::parse(at).map(SnapshotChoice::At).ok_or_else(|| {
            let message = format!("{at:?} is not a time in the format of RFC 3339");
            Error::new(ErrorCode::ValidationFailed, message).with("field", "at")
        }),
    }
}

fn restore_request(request: proto::SnapshotRequest) -> Result<RestoreRequest, Error> {
    let choice = choice(&request.snapshot, &request.at)?;
    let wanted = Wanted {
        deployment: DeploymentName::new(request.deployment),
        key: request.volume,
        node: non_empty(request.node),
    };

    let mut restore = RestoreRequest::new(wanted, choice);
    restore.into = non_empty(request.into);
    restore.terms.takes_old_values = request.old_values;
    restore.terms.accepted.extend(request.accept_loss);
    restore.terms.options.skips_save = request.no_save;
    restore.terms.options.overwrites = request.overwrite;
    restore.terms.if_plan = Some(request.if_plan).filter(|id| !id.is_empty());
    Ok(restore)
}

/// The revision that has the volume of an upload.
enum UploadTarget {
    Declared,
    Upcoming,
}

impl Api {
    async fn receive(
        &self,
        request: Request<Streaming<proto::VolumePiece>>,
        target: UploadTarget,
    ) -> Reply<JsonStream<VolumeRow>> {
        let (caller, mut chunks) = self.authenticated(request)?;
        let first = chunks.next().await.transpose()?.unwrap_or_default();
        let wanted = wanted(first.volume.unwrap_or_default());
        self.require(&caller, Role::Deploy, &wanted.deployment)
            .await?;
        let (sender, receiver) = mpsc::channel(1);
        let control_plane = Arc::clone(&self.control_plane);
        // Start the response immediately, because a restore may take longer than the request
        // timeout.
        tokio::spawn(async move {
            let archive = Box::new(ReceivedArchive(chunks));
            let filled = match target {
                UploadTarget::Declared => {
                    control_plane.fill_volume(&caller, &wanted, archive).await
                }
                UploadTarget::Upcoming => {
                    control_plane
                        .prepare_volume(&caller, &wanted, archive)
                        .await
                }
            };
            let filled = filled.map_err(refuse).and_then(|row| document(&row));
            let _ = sender.send(filled).await;
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    /// Begins or previews a restore. That of a deployment with its release may set cluster secrets.
    async fn restore_from_store(
        &self,
        caller: &Caller,
        request: &RestoreRequest,
    ) -> Result<RollbackPlan, Status> {
        let has_release = request.wanted.key.is_empty() && request.into.is_none();
        let role = if has_release {
            Role::Admin
        } else {
            Role::Deploy
        };
        for deployment in request.into.iter().chain([&request.wanted.deployment]) {
            self.require(caller, role, deployment).await?;
        }

        let plan = self.control_plane.restore_from_store(caller, request);
        plan.await.map_err(refuse)
    }

    async fn begin_restore(
        &self,
        caller: &Caller,
        request: &RestoreRequest,
    ) -> JsonReply<CopyStatus> {
        let plan = self.restore_from_store(caller, request).await?;
        self.copy_status(caller, &plan.deployment, plan.notices)
            .await
    }

    /// Commits the step that `plan` returns for a volume.
    async fn commit_step(
        &self,
        request: Request<proto::VolumeRequest>,
        plan: fn(&ClusterState, &Wanted) -> Result<CopyStep, Error>,
    ) -> JsonReply<CopyStatus> {
        let (caller, request) = self.authenticated(request)?;
        let wanted = wanted(request);
        self.require(&caller, Role::Deploy, &wanted.deployment)
            .await?;
        let state = self.control_plane.state(true).await.map_err(refuse)?;
        let command = Command::VolumeCopies(plan(&state, &wanted).map_err(refuse)?);
        self.control_plane
            .write(&caller, command)
            .await
            .map_err(refuse)?;
        self.copy_status(&caller, &wanted.deployment, Vec::new())
            .await
    }

    async fn copy_status(
        &self,
        caller: &Caller,
        deployment: &DeploymentName,
        notices: Vec<Notice>,
    ) -> JsonReply<CopyStatus> {
        let state = self.visible_state(caller, false).await?;
        answer(&CopyStatus {
            notices,
            ..volume_copies::status(&state, Some(deployment))
        })
    }
}

#[async_trait]
impl Volume for Api {
    type BackupStream = Messages<proto::VolumePiece>;
    type RestoreStream = JsonStream<VolumeRow>;

    async fn list(&self, request: Request<proto::ReadRequest>) -> JsonReply<VolumeList> {
        let (caller, _) = self.authenticated(request)?;
        let mut list = self.control_plane.volumes().await.map_err(refuse)?;
        let is_seen = |name: &DeploymentName| caller.rights.covers(name);
        list.volumes.retain(|row| is_seen(&row.deployment));
        answer(&list)
    }

    async fn backup(&self, request: Request<proto::VolumeRequest>) -> Reply<Self::BackupStream> {
        let (caller, request) = self.authenticated(request)?;
        let is_stored = !request.snapshot.is_empty() || !request.at.is_empty();
        let snapshot = is_stored.then(|| choice(&request.snapshot, &request.at));
        let options = BackupOptions {
            snapshot: snapshot.transpose().map_err(refuse)?,
            live: request.live,
            sealed: request.sealed,
        };
        let wanted = wanted(request);
        self.require(&caller, Role::Deploy, &wanted.deployment)
            .await?;
        let archive = self.control_plane.read_volume(&caller, &wanted, options);
        let archive = archive.await.map_err(refuse)?;
        let chunk = |data| proto::VolumePiece { volume: None, data };
        Ok(self.stream_archive(caller, archive, ErrorCode::VolumeCopyFailed, chunk))
    }

    async fn restore(
        &self,
        request: Request<Streaming<proto::VolumePiece>>,
    ) -> Reply<Self::RestoreStream> {
        self.receive(request, UploadTarget::Declared).await
    }

    async fn remove(&self, request: Request<proto::VolumeRequest>) -> JsonReply<VolumeRemoved> {
        let (caller, request): (Caller, _) = self.authenticated(request)?;
        let wanted = wanted(request);
        self.require(&caller, Role::Deploy, &wanted.deployment)
            .await?;
        let removed = self.control_plane.remove_volume(&caller, &wanted).await;
        let row = removed.map_err(refuse)?;
        answer(&VolumeRemoved {
            deployment: row.deployment,
            volume: row.volume,
            node: row.node,
        })
    }

    async fn status(&self, request: Request<proto::StatusRequest>) -> JsonReply<CopyStatus> {
        let (caller, request) = self.authenticated(request)?;
        let state = self.visible_state(&caller, request.consistent).await?;
        let only: Option<DeploymentName> = non_empty(request.deployment);
        if let Some(name) = &only {
            state.deployment(name).map_err(refuse)?;
        }
        answer(&volume_copies::status(&state, only.as_ref()))
    }

    async fn set_store(
        &self,
        request: Request<proto::VolumeStoreRequest>,
    ) -> JsonReply<StoreReceipt> {
        let (caller, request) = self.authenticated(request)?;
        let wanted = store_request(request);
        let before = self.control_plane.state(false).await.map_err(refuse)?;

        let set = self.control_plane.set_store(&caller, wanted.clone());
        let password = set.await.map_err(refuse)?.to_string();
        answer(&StoreReceipt::new(&wanted, password).after(&before))
    }

    async fn snapshots(
        &self,
        request: Request<proto::SnapshotRequest>,
    ) -> JsonReply<SnapshotHistory> {
        let (caller, request) = self.authenticated(request)?;
        let deployment = DeploymentName::new(request.deployment);
        self.require(&caller, Role::Deploy, &deployment).await?;

        let history = self.control_plane.snapshot_history(&deployment).await;
        answer(&history.map_err(refuse)?)
    }

    async fn snapshot(&self, request: Request<proto::VolumeRequest>) -> JsonReply<CopyStatus> {
        self.commit_step(request, transfers::plan_backup).await
    }

    async fn preview_restore(
        &self,
        request: Request<proto::SnapshotRequest>,
    ) -> JsonReply<RollbackPlan> {
        let (caller, request) = self.authenticated(request)?;
        let mut request = restore_request(request).map_err(refuse)?;

        request.is_preview = true;
        answer(&self.restore_from_store(&caller, &request).await?)
    }

    async fn restore_snapshot(
        &self,
        request: Request<proto::SnapshotRequest>,
    ) -> JsonReply<CopyStatus> {
        let (caller, request) = self.authenticated(request)?;
        let request = restore_request(request).map_err(refuse)?;

        if request.wanted.key.is_empty() && request.into.is_none() {
            let error = Error::new(ErrorCode::ValidationFailed, "the request names no volume");
            return Err(refuse(error.with("field", "volume")));
        }
        self.begin_restore(&caller, &request).await
    }

    async fn restore_deployment(
        &self,
        request: Request<proto::SnapshotRequest>,
    ) -> JsonReply<CopyStatus> {
        let (caller, request) = self.authenticated(request)?;
        let mut request = restore_request(request).map_err(refuse)?;

        (request.wanted.key, request.wanted.node) = (String::new(), None);
        self.begin_restore(&caller, &request).await
    }

    async fn move_to(&self, request: Request<proto::VolumeRequest>) -> JsonReply<CopyStatus> {
        self.commit_step(request, transfers::plan_move).await
    }

    async fn promote(&self, request: Request<proto::VolumeRequest>) -> JsonReply<CopyStatus> {
        self.commit_step(request, transfers::plan_promotion).await
    }

    async fn cancel(&self, request: Request<proto::VolumeRequest>) -> JsonReply<CopyStatus> {
        self.commit_step(request, transfers::plan_cancel).await
    }
}

#[async_trait]
impl Imports for Api {
    type PrepareStream = JsonStream<VolumeRow>;

    async fn prepare(
        &self,
        request: Request<Streaming<proto::VolumePiece>>,
    ) -> Reply<Self::PrepareStream> {
        self.receive(request, UploadTarget::Upcoming).await
    }
}

pub(super) fn store_request(request: proto::VolumeStoreRequest) -> StoreRequest {
    let store = request.store.unwrap_or_default();

    let mut wanted = StoreRequest::new(destination(&store), store.secret_key.into());
    wanted.password = (!request.password.is_empty()).then(|| request.password.into());
    wanted.is_new = request.is_new;
    wanted.is_read_only = request.is_read_only;
    wanted.min_age = request.min_age_seconds.map(Duration::from_secs);
    wanted
}
