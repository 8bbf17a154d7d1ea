//! Handles consensus messages from other members.

use std::sync::Arc;

use futures::StreamExt;
use jaco_core::access::{Author, entry};
use jaco_core::cluster::fork::ClusterFork;
use jaco_core::cluster::{Applied, Command, version_skew, vouching};
use jaco_core::id::NodeName;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::{Request, Response, Status, Streaming};

use super::consensus::{LeaderRefusal, RaftShared};
use super::gate::CallingMember;
use super::lineage::{contradicts, excludes};
use super::state_machine::read_state;
use super::types::{AppendReply, LogId, Snapshot, SnapshotMeta, Types, Vote};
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

impl Handler {
    fn require_unforked(&self) -> Result<(), Status> {
        match self.shared.fork.get() {
            None => Ok(()),
            Some(fork @ ClusterFork::AheadOf(_)) => Err(Status::data_loss(fork.problem())),
            Some(fork) => Err(failed(fork.problem())),
        }
    }

    /// Returns the last applied entry, which the log of a leader with this vote must have. A leader
    /// from before that entry need not, and raft rejects it.
    fn expected_of(&self, leader: &Vote) -> Option<LogId> {
        let applied = self.shared.raft.metrics().borrow_watched().last_applied;

        applied.filter(|id| leader.leader_id >= *id.committed_leader_id())
    }

    fn object_to(&self, leader: &Vote) {
        let member = self
            .shared
            .state
            .borrow()
            .member(leader.leader_id.node_id)
            .cloned();
        let name = member.map_or_else(|| NodeName::new("the leader"), |node| node.name.clone());

        self.shared.record_fork(&ClusterFork::AheadOf(name));
    }
}

#[tonic::async_trait]
impl Service for Handler {
    async fn append(&self, request: Request<Frame>) -> Reply<Frame> {
        let rpc: AppendEntriesRequest<Types> = decode(&request.into_inner())?;
        if let Some(applied) = self.expected_of(&rpc.vote)
            && contradicts(&rpc, applied, &self.shared.log)
                .await
                .map_err(failed)?
        {
            self.object_to(&rpc.vote);
        }
        self.require_unforked()?;

        let answer = self.shared.raft.append_entries(rpc).await;
        let answer = AppendReply::of(answer.map_err(failed)?);
        // A sender with an older vote is no longer the leader.
        if !matches!(answer, AppendReply::HigherVote(_)) {
            self.shared.record_leader_contact();
        }
        encode(&answer)
    }

    async fn vote(&self, request: Request<Frame>) -> Reply<Frame> {
        self.require_unforked()?;
        let rpc = decode(&request.into_inner())?;
        encode(&self.shared.raft.vote(rpc).await.map_err(failed)?)
    }

    async fn pre_vote(&self, request: Request<Frame>) -> Reply<Frame> {
        self.require_unforked()?;
        let rpc = decode(&request.into_inner())?;
        encode(&self.shared.raft.pre_vote(rpc).await.map_err(failed)?)
    }

    async fn transfer_leader(&self, request: Request<Frame>) -> Reply<Frame> {
        self.require_unforked()?;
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

        if meta
            .last_log_id
            .zip(self.expected_of(&vote))
            .is_some_and(|(theirs, applied)| excludes(theirs, applied))
        {
            self.object_to(&vote);
        }
        self.require_unforked()?;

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
