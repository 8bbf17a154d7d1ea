//! The member-to-member API for volumes.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use jaco_client::transport::archive::{ReceivedArchive, send};
use jaco_client::transport::convert::root_cause;
use jaco_core::cluster::volumes::VolumeId;
use jaco_core::manifest::spec::VolumeSpec;
use jaco_core::ports::container_runtime::Archive;
use jaco_core::ports::volume_copies::{FileCall, MAX_FILE_BYTES, RepositoryFiles};
use jaco_core::ports::volume_store::{LocalVolume, NodeVolumes};
use jaco_core::ports::{BackupStoreError, NodeApi};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status, Streaming};

use crate::transport::Reply;
use crate::transport::proto::internal as proto;
use crate::transport::proto::internal::volumes_client::VolumesClient;
use crate::transport::proto::internal::volumes_server::{Volumes, VolumesServer};

type VolumeChunks = ReceiverStream<Result<proto::VolumePiece, Status>>;

/// Timeout for listing a member's volumes.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for a file of a repository.
const FILE_TIMEOUT: Duration = Duration::from_secs(60);

/// Creates the service for the raft listener.
pub fn service(node: &dyn NodeApi) -> VolumesServer<impl Volumes + use<>> {
    VolumesServer::new(VolumesService(node.volumes(), node.repositories()))
        .max_decoding_message_size(MAX_FILE_BYTES)
}

struct VolumesService(Arc<dyn NodeVolumes>, Arc<dyn RepositoryFiles>);

fn read<T: DeserializeOwned>(json: &[u8]) -> Result<T, Status> {
    serde_json::from_slice(json).map_err(|error| Status::invalid_argument(error.to_string()))
}

fn written(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}

#[tonic::async_trait]
impl Volumes for VolumesService {
    type ReadStream = VolumeChunks;

    async fn list(&self, _: Request<proto::VolumesRequest>) -> Reply<proto::Frame> {
        let volumes = self.0.list().await.map_err(Status::unavailable)?;
        let json = written(&volumes);
        Ok(Response::new(proto::Frame { json }))
    }

    async fn labels(&self, request: Request<proto::VolumeRequest>) -> Reply<proto::Frame> {
        let labels = self.0.labels(&read(&request.into_inner().id)?).await;
        let json = written(&labels.map_err(Status::unavailable)?);
        Ok(Response::new(proto::Frame { json }))
    }

    async fn read(&self, request: Request<proto::VolumeRequest>) -> Reply<VolumeChunks> {
        let request = request.into_inner();
        let archive = self.0.read(&read(&request.id)?, request.live).await;
        let mut archive = archive.map_err(Status::unavailable)?;
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let message = |data| proto::VolumePiece {
                data,
                ..proto::VolumePiece::default()
            };
            while let Some(chunk) = archive.next().await {
                let chunk = chunk.map(message).map_err(Status::aborted);
                if sender.send(chunk).await.is_err() {
                    return;
                }
            }
            let _ = sender.send(Ok(message(Vec::new()))).await;
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }

    async fn fill(
        &self,
        request: Request<Streaming<proto::VolumePiece>>,
    ) -> Reply<proto::KeepReply> {
        let mut chunks = request.into_inner();
        let first = chunks.next().await.transpose()?.unwrap_or_default();
        let (id, volume): (_, VolumeSpec) = (read(&first.id)?, read(&first.spec)?);
        let volumes = Arc::clone(&self.0);
        // Use a separate task, so that a disconnecting caller does not cancel the cleanup.
        let filled = tokio::spawn(async move {
            let archive = Box::new(ReceivedArchive(chunks));
            volumes.fill(&id, &volume, archive).await
        });
        let filled = filled.await.unwrap_or_else(|error| Err(error.to_string()));
        filled.map_err(Status::unavailable)?;
        Ok(Response::new(proto::KeepReply {}))
    }

    async fn remove(&self, request: Request<proto::VolumeRequest>) -> Reply<proto::KeepReply> {
        let removed = self.0.remove(&read(&request.into_inner().id)?).await;
        removed.map_err(Status::unavailable)?;
        Ok(Response::new(proto::KeepReply {}))
    }

    async fn repository(&self, call: Request<proto::RepositoryCall>) -> Reply<proto::ContentPiece> {
        let proto::RepositoryCall { call, data } = call.into_inner();
        let answer = self.1.call(&read(&call)?, data).await;
        let data = answer.map_err(|error| {
            if error.is_full() {
                Status::resource_exhausted(error.to_string())
            } else {
                Status::unavailable(error.to_string())
            }
        })?;
        Ok(Response::new(proto::ContentPiece { data }))
    }
}

/// A client for the volumes of another member.
pub struct RemoteVolumes(pub Channel);

impl RemoteVolumes {
    fn client(&self) -> VolumesClient<Channel> {
        VolumesClient::new(self.0.clone())
    }
}

#[async_trait]
impl NodeVolumes for RemoteVolumes {
    async fn list(&self) -> Result<Vec<LocalVolume>, String> {
        let mut client = self.client();
        let answer = client.list(proto::VolumesRequest {});
        let answer = tokio::time::timeout(LIST_TIMEOUT, answer).await;
        let answer = answer.map_err(|_| "no response".to_owned())?;
        let frame = answer.map_err(|status| root_cause(&status))?.into_inner();
        read(&frame.json).map_err(|status| status.message().to_owned())
    }

    async fn labels(&self, id: &VolumeId) -> Result<Option<BTreeMap<String, String>>, String> {
        let request = proto::VolumeRequest {
            id: written(id),
            live: false,
        };
        let answer = self.client().labels(request).await;
        let frame = answer.map_err(|status| root_cause(&status))?.into_inner();
        read(&frame.json).map_err(|status| status.message().to_owned())
    }

    async fn read(&self, id: &VolumeId, live: bool) -> Result<Box<dyn Archive>, String> {
        let id = written(id);
        let request = proto::VolumeRequest { id, live };
        let chunks = self.client().read(request).await;
        let chunks = chunks.map_err(|status| root_cause(&status))?;
        Ok(Box::new(ReceivedArchive(chunks.into_inner())))
    }

    async fn fill(
        &self,
        id: &VolumeId,
        volume: &VolumeSpec,
        archive: Box<dyn Archive>,
    ) -> Result<(), String> {
        let first = proto::VolumePiece {
            id: written(id),
            spec: written(volume),
            data: Vec::new(),
        };
        let chunk = |data| proto::VolumePiece {
            data,
            ..proto::VolumePiece::default()
        };
        let mut client = self.client();
        let filled = send(first, archive, chunk, async |it| client.fill(it).await).await?;
        filled.map(drop).map_err(|status| root_cause(&status))
    }

    async fn remove(&self, id: &VolumeId) -> Result<(), String> {
        let (id, live) = (written(id), false);
        let removed = self
            .client()
            .remove(proto::VolumeRequest { id, live })
            .await;
        removed.map(drop).map_err(|status| root_cause(&status))
    }
}

#[async_trait]
impl RepositoryFiles for RemoteVolumes {
    async fn call(&self, call: &FileCall, data: Vec<u8>) -> Result<Vec<u8>, BackupStoreError> {
        let mut client = self.client().max_decoding_message_size(MAX_FILE_BYTES);
        let call = written(call);
        let answer = client.repository(proto::RepositoryCall { call, data });
        let answer = tokio::time::timeout(FILE_TIMEOUT, answer).await;
        let answer = answer.map_err(|_| BackupStoreError::Connection("no response".to_owned()))?;
        let answer = answer.map_err(|status| match status.code() {
            Code::ResourceExhausted => {
                io::Error::new(io::ErrorKind::StorageFull, status.message()).into()
            }
            _ => BackupStoreError::Connection(root_cause(&status)),
        })?;
        Ok(answer.into_inner().data)
    }
}
