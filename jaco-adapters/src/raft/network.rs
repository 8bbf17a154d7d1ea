//! Sends consensus messages to the other members over mutual TLS.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use jaco_core::cluster::ClusterState;
use jaco_core::id::MemberId;
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, v2::RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use parking_lot::Mutex;
use rustls::ClientConfig;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::types::{AppendReply, RaftPeer, Snapshot, Types, Vote};
use crate::transport::connect;
use crate::transport::proto::internal::raft_client::RaftClient;
use crate::transport::proto::internal::{Chunk, Frame};

/// Maximum size of a state that a member sends, in a snapshot or for a restore.
pub(super) const MAX_STATE_BYTES: usize = 1 << 30;

const SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;

/// Time for a follower to receive entries and sync them to disk. openraft would allow only that of
/// a heartbeat, and send the same entries again and again over a slow link or to a slow disk.
const APPEND_TIMEOUT: Duration = Duration::from_secs(5);

/// Channels to the other members by address, shared by all member-to-member calls.
#[derive(Clone)]
pub struct Peers {
    tls: Arc<ArcSwap<ClientConfig>>,
    channels: Arc<Mutex<BTreeMap<String, Channel>>>,
    bulk_channels: Arc<Mutex<BTreeMap<String, Channel>>>,
    state: Option<watch::Receiver<Arc<ClusterState>>>,
    /// The member that has last refused this one's log, because it has applied other entries.
    pub(super) objector: Arc<Mutex<Option<MemberId>>>,
}

impl Peers {
    /// Creates an empty set of channels. Each connection uses the TLS configuration that is current
    /// when it is opened.
    pub fn new(tls: Arc<ArcSwap<ClientConfig>>) -> Self {
        Self {
            tls,
            channels: Arc::default(),
            bulk_channels: Arc::default(),
            state: None,
            objector: Arc::default(),
        }
    }

    pub(super) fn with_addresses_from(self, state: watch::Receiver<Arc<ClusterState>>) -> Self {
        Self {
            state: Some(state),
            ..self
        }
    }

    /// Returns a member's current address. The raft group has the one with which it joined.
    pub(super) fn address_of(&self, member: MemberId, peer: &RaftPeer) -> String {
        let current = self
            .state
            .as_ref()
            .and_then(|state| Some(state.borrow().member(member)?.cluster_address.clone()));

        current.unwrap_or_else(|| peer.address.clone())
    }

    /// Returns a channel to a member's raft listener.
    ///
    /// # Errors
    ///
    /// Fails if the address is not `host:port`.
    pub fn channel(&self, address: &str) -> Result<Channel, tonic::transport::Error> {
        let mut channels = self.channels.lock();
        if let Some(channel) = channels.get(address) {
            return Ok(channel.clone());
        }
        let channel = connect::tls(address, &[], Arc::clone(&self.tls))?;
        channels.insert(address.to_owned(), channel.clone());
        Ok(channel)
    }

    /// Returns a second channel to a member, for logs and copies of volumes. Neither their size nor
    /// their slow readers may delay consensus.
    ///
    /// # Errors
    ///
    /// Fails if the address is not `host:port`.
    pub fn bulk_channel(&self, address: &str) -> Result<Channel, tonic::transport::Error> {
        let mut channels = self.bulk_channels.lock();
        if let Some(channel) = channels.get(address) {
            return Ok(channel.clone());
        }
        let channel = connect::tls_for_streams(address, Arc::clone(&self.tls))?;
        channels.insert(address.to_owned(), channel.clone());
        Ok(channel)
    }

    /// Returns true if the member at `address` rejects this node because it was removed.
    pub async fn is_revoked_by(&self, address: &str) -> bool {
        connect::is_revoked(address, &self.tls).await
    }

    pub(super) fn client(&self, address: &str) -> Result<RaftClient<Channel>, UnreachablePeer> {
        let channel = self
            .channel(address)
            .map_err(|error| unreachable_peer(&error))?;
        Ok(RaftClient::new(channel)
            .max_decoding_message_size(MAX_STATE_BYTES)
            .max_encoding_message_size(MAX_STATE_BYTES))
    }
}

type UnreachablePeer = RPCError<Types>;

fn unreachable_peer<E: std::error::Error + 'static>(error: &E) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::new(error))
}

impl RaftNetworkFactory<Types> for Peers {
    type Network = Link;

    async fn new_client(&mut self, target: u64, node: &RaftPeer) -> Link {
        Link {
            peers: self.clone(),
            target,
            peer: node.clone(),
        }
    }
}

/// The raft network client for one member.
pub struct Link {
    peers: Peers,
    target: u64,
    peer: RaftPeer,
}

/// The unary calls of the consensus protocol.
#[derive(Clone, Copy)]
enum Call {
    Append,
    Vote,
    PreVote,
    TransferLeader,
}

impl Link {
    async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        call: Call,
        request: &Q,
        option: &RPCOption,
    ) -> Result<A, RPCError<Types>> {
        let mut client = self.client()?;
        let frame = encode(request)?;
        let answer = async {
            match call {
                Call::Append => client.append(frame).await,
                Call::Vote => client.vote(frame).await,
                Call::PreVote => client.pre_vote(frame).await,
                Call::TransferLeader => client.transfer_leader(frame).await,
            }
        };
        let limit = match call {
            Call::Append => APPEND_TIMEOUT,
            Call::Vote | Call::PreVote | Call::TransferLeader => option.hard_ttl(),
        };
        let answer = tokio::time::timeout(limit, answer)
            .await
            .map_err(|_| RPCError::Timeout(self.timed_out(limit)))?
            .map_err(|status| RPCError::Unreachable(self.failed(&status)))?;
        decode(&answer.into_inner())
    }

    fn client(&self) -> Result<RaftClient<Channel>, UnreachablePeer> {
        self.peers
            .client(&self.peers.address_of(self.target, &self.peer))
    }

    fn failed(&self, status: &Status) -> Unreachable<Types> {
        if status.code() == Code::DataLoss {
            *self.peers.objector.lock() = Some(self.target);
        }
        Unreachable::new(status)
    }

    fn timed_out(&self, timeout: Duration) -> Timeout<Types> {
        Timeout {
            action: RPCTypes::AppendEntries,
            id: 0,
            target: self.target,
            timeout,
        }
    }
}

pub(super) fn encode<T: Serialize>(value: &T) -> Result<Frame, RPCError<Types>> {
    let json =
        serde_json::to_vec(value).map_err(|error| RPCError::Network(NetworkError::new(&error)))?;
    Ok(Frame { json })
}

pub(super) fn decode<T: DeserializeOwned>(frame: &Frame) -> Result<T, RPCError<Types>> {
    serde_json::from_slice(&frame.json)
        .map_err(|error| RPCError::Network(NetworkError::new(&error)))
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let reply: AppendReply = self.call(Call::Append, &rpc, &option).await?;

        reply
            .into_result(&rpc)
            .ok_or_else(|| unreachable_peer(&Status::internal("conflict at the start of the log")))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.call(Call::Vote, &rpc, &option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.call(Call::PreVote, &rpc, &option).await
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        self.call(Call::TransferLeader, &rpc, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let mut client = self.client().map_err(StreamingError::from)?;
        let head = serde_json::to_vec(&(&vote, &snapshot.meta))
            .map_err(|error| StreamingError::Network(NetworkError::new(&error)))?;
        let mut chunks = vec![Chunk {
            head,
            data: Vec::new(),
        }];
        let data = snapshot.snapshot.chunks(SNAPSHOT_CHUNK_BYTES);
        chunks.extend(data.map(|data| Chunk {
            head: Vec::new(),
            data: data.to_vec(),
        }));
        let send = client.snapshot(futures::stream::iter(chunks));
        let answer = tokio::select! {
            answer = send => answer,
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        let answer = answer.map_err(|status| StreamingError::Unreachable(self.failed(&status)))?;
        decode(&answer.into_inner()).map_err(StreamingError::from)
    }
}
