//! Handles consensus messages from other members.

use std::sync::Arc;

use futures::StreamExt;
use jaco_core::access::{Author, entry};
use jaco_core::cluster::{Applied, Command, version_skew, vouching};
use openraft::raft::AppendEntriesResponse;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::{Request, Response, Status, Streaming};

use super::consensus::{LeaderRefusal, RaftShared};
use super::gate::CallingMember;
use super::state_machine::read_state;
use super::types::{Snapshot, SnapshotMeta, Vote};
use crate::transport::MAX_MESSAGE;
use crate::transport::Reply;
use crate::transport::proto::internal::raft_server::{Raft as Service, RaftServer};
use crate::transport::proto::internal::{Chunk, Frame, Proposed};

/// Maximum size in bytes of a snapshot received from another member.
const MAX_SNAPSHOT: usize = 1 << 30;

/// Creates the service for the raft listener.
pub(super) fn service(shared: Arc<RaftShared>) -> RaftServer<Handler> {
    RaftServer::new(Handler { shared })
        .max_decoding_message_size(MAX_MESSAGE)
        .max_encoding_message_size(MAX_MESSAGE)
}

/// A service that passes frames to openraft. Malformed frames are rejected without any effect.
pub struct Handler {
    shared: Arc<RaftShared>,
}

fn decode<T: DeserializeOwned>(frame: &Frame) -> Result<T, Status> {
    serde_json::from_slice(&frame.json)
        .map_err(|error| Status::invalid_argument(format!("malformed frame: {error}")))
}

fn encode<T: Serialize>(answer: &T) -> Reply<Frame> {
    let json = serde_json::to_vec(answer)
        .map_err(|error| Status::internal(format!("cannot encode response: {error}")))?;
    Ok(Response::new(Frame { json }))
}

fn failed<E: std::fmt::Display>(error: E) -> Status {
    Status::unavailable(error.to_string())
}

#[tonic::async_trait]
impl Service for Handler {
    async fn append(&self, request: Request<Frame>) -> Reply<Frame> {
        let rpc = decode(&request.into_inner())?;
        let answer = self.shared.raft.append_entries(rpc).await;
        let answer = answer.map_err(failed)?;
        // A sender with an older vote is no longer the leader.
        if !matches!(answer, AppendEntriesResponse::HigherVote(_)) {
            self.shared.record_leader_contact();
        }
        encode(&answer)
    }

    async fn vote(&self, request: Request<Frame>) -> Reply<Frame> {
        let rpc = decode(&request.into_inner())?;
        encode(&self.shared.raft.vote(rpc).await.map_err(failed)?)
    }

    async fn pre_vote(&self, request: Request<Frame>) -> Reply<Frame> {
        let rpc = decode(&request.into_inner())?;
        encode(&self.shared.raft.pre_vote(rpc).await.map_err(failed)?)
    }

    async fn transfer_leader(&self, request: Request<Frame>) -> Reply<Frame> {
        let rpc = decode(&request.into_inner())?;
        encode(
            &self
                .shared
                .raft
                .handle_transfer_leader(rpc)
                .await
                .map_err(failed)?,
        )
    }

    async fn snapshot(&self, request: Request<Streaming<Chunk>>) -> Reply<Frame> {
        let mut chunks = request.into_inner();
        let first = chunks.next().await.transpose()?;
        let first = first.ok_or_else(|| Status::invalid_argument("empty snapshot stream"))?;
        let (vote, meta): (Vote, SnapshotMeta) = serde_json::from_slice(&first.head)
            .map_err(|error| Status::invalid_argument(format!("malformed head: {error}")))?;
        let mut data = first.data;
        while let Some(chunk) = chunks.next().await {
            data.extend(chunk?.data);
            if data.len() > MAX_SNAPSHOT {
                return Err(Status::resource_exhausted("the snapshot is too large"));
            }
        }
        // Validate the snapshot first, because a failed install would stop this member.
        let (data, read) = tokio::task::spawn_blocking(move || {
            let read = read_state(&data).map(drop);
            (data, read)
        })
        .await
        .map_err(failed)?;
        read.map_err(|error| Status::invalid_argument(format!("malformed snapshot: {error}")))?;
        let snapshot = Snapshot {
            meta,
            snapshot: data,
        };
        let installed = self.shared.raft.install_full_snapshot(vote, snapshot).await;
        encode(&installed.map_err(failed)?)
    }

    async fn propose(&self, request: Request<Frame>) -> Reply<Proposed> {
        let member = request.extensions().get::<CallingMember>().cloned();
        let sent = request.into_inner();
        let (author, command): (Author, Command) = decode(&sent)?;
        let CallingMember(member) =
            member.ok_or_else(|| Status::unauthenticated("only a member can propose"))?;
        let checked = entry::may_forward(&member, &author, &command)
            .and_then(|()| version_skew::check_decoded(&sent.json, &author, &command));
        let answer: Result<Applied, LeaderRefusal> = match checked {
            Err(refused) => Ok(Err(refused)),
            Ok(()) => self.shared.lead_write(&author, command).await,
        };
        let Frame { json } = encode(&answer)?.into_inner();
        let index = self.shared.state.borrow().index;
        Ok(Response::new(Proposed { json, index }))
    }

    async fn read_index(&self, _: Request<Frame>) -> Reply<Frame> {
        encode(&self.shared.read_index().await)
    }

    async fn vouch(&self, request: Request<Frame>) -> Reply<Frame> {
        let (key_hash, serial): (String, String) = decode(request.get_ref())?;
        encode(&vouching::vouches(
            &self.shared.state.borrow(),
            &key_hash,
            &serial,
        ))
    }

    async fn understands(&self, request: Request<Frame>) -> Reply<Frame> {
        encode(&decode::<Command>(request.get_ref()).is_ok())
    }
}
