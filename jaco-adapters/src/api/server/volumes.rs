//! The `Volume` service: lists, backs up, restores and removes volumes.

use std::sync::Arc;

use futures::StreamExt;
use jaco_core::access::{Caller, Role};
use jaco_core::error::ErrorCode;
use jaco_core::id::DeploymentName;
use jaco_core::ports::control_plane::BackupOptions;
use jaco_core::view::receipt::VolumeRemoved;
use jaco_core::view::volume::{VolumeList, VolumeRow};
use jaco_core::volumes::Wanted;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Streaming, async_trait};

use super::archives::Messages;
use super::streams::JsonStream;
use super::{Api, non_empty, refuse};
use crate::api::archive::ReceivedArchive;
use crate::api::convert::{JsonReply, answer, document};
use crate::transport::Reply;
use crate::transport::proto::v1 as proto;
use crate::transport::proto::v1::volume_server::Volume;

fn wanted(request: proto::VolumeRequest) -> Wanted {
    Wanted {
        deployment: DeploymentName::new(request.deployment),
        key: request.volume,
        node: non_empty(request.node),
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
        let options = BackupOptions {
            live: request.live,
            sealed: request.sealed,
        };
        let wanted = wanted(request);
        self.require(&caller, Role::Deploy, &wanted.deployment)
            .await?;
        let archive = self.control_plane.read_volume(&caller, &wanted, options);
        let archive = archive.await.map_err(refuse)?;
        let chunk = |data| proto::VolumePiece { volume: None, data };
        Ok(self.stream_archive(caller, archive, ErrorCode::DockerError, chunk))
    }

    async fn restore(
        &self,
        request: Request<Streaming<proto::VolumePiece>>,
    ) -> Reply<Self::RestoreStream> {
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
            let filled = control_plane.fill_volume(&caller, &wanted, archive).await;
            let filled = filled.map_err(refuse).and_then(|row| document(&row));
            let _ = sender.send(filled).await;
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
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
}
