//! Handles consensus messages from other members.

use std::sync::Arc;

use futures::StreamExt;
use jaco_core::access::{Author, entry};
use jaco_core::cluster::{Applied, Command};
use jaco_core::error::Error;
use jaco_core::id::NodeName;
use jaco_core::json::dropped_field;
use jaco_core::members::fork::ClusterFork;
use jaco_core::members::vouching;
use jaco_upgrade::Machine;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::{Request, Response, Status, Streaming};

use super::consensus::{LeaderRefusal, RaftShared};
use super::gate::CallingMember;
use super::lineage::{contradicts, excludes};
use super::network::MAX_STATE_BYTES;
use super::types::{AppendReply, LogId, Snapshot, SnapshotMeta, Types, Vote};
use crate::transport::Reply;
use crate::transport::proto::internal::raft_server::{Raft as Service, RaftServer};
use crate::transport::proto::internal::{Chunk, Frame, Proposed};

/// Creates the service for the raft listener.
pub(super) fn service(shared: Arc<RaftShared>) -> RaftServer<Handler> {
    RaftServer::new(Handler { shared })
        .max_decoding_message_size(MAX_STATE_BYTES)
        .max_encoding_message_size(MAX_STATE_BYTES)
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

/// Checks a forwarded command. An operator's must not take effect in part, so it is refused if a
/// newer member has added a field. A member's report can lose one.
fn check_forwarded(
    member: &NodeName,
    sent: &Frame,
    author: &Author,
    command: &Command,
) -> Result<(), Error> {
    entry::may_forward(member, author, command)?;

    if !matches!(author, Author::Member(_))
        && dropped_field(
            &(author, command),
            &serde_json::from_slice(&sent.json).unwrap_or_default(),
        )
        .is_some()
    {
        return Err(entry::newer_than_leader());
    }
    Ok(())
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
            if data.len() > MAX_STATE_BYTES {
                return Err(Status::resource_exhausted("the snapshot is too large"));
            }
        }
        // Validate the snapshot first, because a failed install would stop this member.
        let (data, read) = tokio::task::spawn_blocking(move || {
            let read = Machine::from_snapshot(&data)
                .and_then(|machine| machine.state())
                .map(drop);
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
        let CallingMember(member) =
            member.ok_or_else(|| Status::unauthenticated("only a member can propose"))?;
        let sent = request.into_inner();

        let answer: Result<Applied, LeaderRefusal> = if self.shared.awaits_upgrade() {
            self.shared
                .lead_former_write(&sent.json, Some(&member))
                .await
        } else {
            let (author, command): (Author, Command) = decode(&sent)?;
            match check_forwarded(&member, &sent, &author, &command) {
                Err(refused) => Ok(Err(refused)),
                Ok(()) => self.shared.lead_write(&author, command).await,
            }
        };
        let Frame { json } = encode(&answer)?.into_inner();
        let index = self.shared.progress.borrow().index;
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

    async fn understands(&self, _: Request<Frame>) -> Reply<Frame> {
        encode(&true)
    }
}
