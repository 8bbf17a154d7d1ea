//! Tests that malformed messages between members are rejected without any effect.

use std::sync::Arc;
use std::time::{Duration, Instant};

use jaco_adapters::metrics::Metrics;
use jaco_adapters::raft::{self, RaftConsensus, Types};
use jaco_adapters::seal::AesSealer;
use jaco_adapters::system::SystemClock;
use jaco_adapters::transport::proto::internal::raft_client::RaftClient;
use jaco_adapters::transport::proto::internal::{Chunk, Frame};
use jaco_adapters::transport::{pki, tls};
use jaco_core::access::Author;
use jaco_core::cluster::Command;
use jaco_core::id::{Identity, NodeName};
use jaco_core::log;
use jaco_core::ports::{Consensus, ConsensusError};
use jaco_core::time::Timestamp;
use jaco_testkit::builders::Cluster;
use openraft::alias::{EntryOf, LeaderIdOf, LogIdOf, SnapshotMetaOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};
use openraft::vote::RaftLeaderId;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::{Channel, Server};
use tonic::{Code, Status};

const CASES: usize = 300;
const DEADLINE: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(20);

/// A single-member raft group, with a client such as another member would have.
struct Member {
    consensus: RaftConsensus,
    client: RaftClient<Channel>,
    _dir: TempDir,
}

impl Member {
    async fn start() -> Self {
        let dir = TempDir::new().unwrap();
        let (ca, ca_key) = pki::new_authority("test").unwrap();
        let (key, request) = pki::new_request("n1").unwrap();
        let authority = pki::Authority {
            cert: &ca,
            key: &ca_key,
        };
        let (leaf, _) = pki::sign_node(authority, &request, "n1", &[]).unwrap();
        let chain = leaf + &ca;
        let identity = pki::TlsIdentity { chain, key };
        let nobody: tls::Refused = Arc::new(|_, _| false);
        let tls = tls::member_client(&ca, &identity, nobody).unwrap();
        let sealer = Arc::new(AesSealer::new(&[7; 32]));
        let consensus = raft::open(
            dir.path(),
            1,
            sealer,
            Arc::new(SystemClock),
            Arc::new(Metrics::new()),
            Arc::new(tls.into()),
        );
        let consensus = consensus.await.unwrap();
        let node = NodeName::new("n1");
        consensus.initialize(&node, "127.0.0.1:1").await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let serve = Server::builder()
            .add_service(consensus.service())
            .serve_with_incoming(TcpListenerStream::new(listener));
        tokio::spawn(serve);
        let channel = Channel::from_shared(address).unwrap().connect_lazy();
        let client = RaftClient::new(channel);
        Self {
            consensus,
            client,
            _dir: dir,
        }
    }

    /// Waits until the member decides a write as the leader, and returns its term.
    async fn write(&self) -> u64 {
        let (author, command) = (Author::Token("a".to_owned()), command());
        let begin = Instant::now();
        while begin.elapsed() < DEADLINE {
            let written = self.consensus.write(&author, command.clone());
            match written.await {
                Err(ConsensusError::NoLeader) => tokio::time::sleep(POLL).await,
                // There is no cluster, so the leader rejects the command.
                done => {
                    assert!(done.unwrap().is_err());
                    assert_eq!(self.consensus.snapshot().index, 0);
                    return self.consensus.status().term;
                }
            }
        }
        panic!("the member did not become leader");
    }
}

fn command() -> Command {
    Command::TokenRevoke {
        name: Identity::new("nobody"),
        force: true,
    }
}

/// Generates arbitrary bytes, and JSON with a part overwritten, removed or duplicated.
fn corrupted(json: Vec<u8>) -> impl Strategy<Value = Vec<u8>> {
    let part = prop::collection::vec(any::<u8>(), 0..8);
    let corrupted = (any::<Index>(), 0..40usize, part).prop_map(move |(at, length, part)| {
        let from = at.index(json.len());
        let to = (from + length).min(json.len());
        let mut bytes = json.clone();
        bytes.splice(from..to, part);
        bytes
    });
    prop_oneof![corrupted, prop::collection::vec(any::<u8>(), 0..200)]
}

/// Generates frames that do not decode as a `T`.
fn malformed<T: DeserializeOwned>(json: Vec<u8>) -> Vec<Vec<u8>> {
    let (mut runner, strategy) = (TestRunner::default(), corrupted(json));
    let draw = |_| strategy.new_tree(&mut runner).unwrap().current();
    let drawn: Vec<Vec<u8>> = (0..CASES).map(draw).collect();
    let no_t = |bytes: &Vec<u8>| serde_json::from_slice::<T>(bytes).is_err();
    drawn.into_iter().filter(no_t).collect()
}

fn refused<T>(answer: Result<T, Status>) {
    let status = answer.err().expect("a malformed frame is rejected");
    assert_eq!(status.code(), Code::InvalidArgument, "{status}");
}

#[tokio::test]
async fn malformed_frames_are_rejected_without_effect() {
    let member = Member::start().await;
    let before = member.write().await;
    let mut client = member.client.clone();
    let vote = VoteOf::<Types>::new(9, 2);
    let request = serde_json::to_vec(&VoteRequest::<Types>::new(vote, None)).unwrap();
    for json in malformed::<VoteRequest<Types>>(request) {
        refused(client.vote(Frame { json: json.clone() }).await);
        refused(client.pre_vote(Frame { json }).await);
    }
    let request = AppendEntriesRequest::<Types> {
        vote,
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    let request = serde_json::to_vec(&request).unwrap();
    for json in malformed::<AppendEntriesRequest<Types>>(request) {
        refused(client.append(Frame { json }).await);
    }
    let request = serde_json::to_vec(&TransferLeaderRequest::<Types>::new(vote, 2, None)).unwrap();
    for json in malformed::<TransferLeaderRequest<Types>>(request) {
        refused(client.transfer_leader(Frame { json }).await);
    }
    let proposal = (Identity::new("a"), command());
    for json in malformed::<(Identity, Command)>(serde_json::to_vec(&proposal).unwrap()) {
        let status = client.propose(Frame { json }).await.unwrap_err();
        assert_eq!(status.code(), Code::Unauthenticated);
    }
    assert_eq!(member.write().await, before);
}

#[tokio::test]
async fn malformed_snapshots_are_rejected_without_effect() {
    let member = Member::start().await;
    let before = member.write().await;
    let mut client = member.client.clone();
    let head = (
        VoteOf::<Types>::new(9, 2),
        SnapshotMetaOf::<Types>::default(),
    );
    let head = serde_json::to_vec(&head).unwrap();
    let state = serde_json::to_vec(&*member.consensus.snapshot()).unwrap();
    for head in malformed::<(VoteOf<Types>, SnapshotMetaOf<Types>)>(head.clone()) {
        let data = state.clone();
        let chunks = futures::stream::iter([Chunk { head, data }]);
        refused(client.snapshot(chunks).await);
    }
    for data in malformed::<jaco_core::cluster::ClusterState>(state) {
        let head = head.clone();
        let (first, rest) = data.split_at(data.len() / 2);
        let (first, rest) = (first.to_vec(), rest.to_vec());
        let chunks = [
            Chunk { head, data: first },
            Chunk {
                head: Vec::new(),
                data: rest,
            },
        ];
        refused(client.snapshot(futures::stream::iter(chunks)).await);
    }
    refused(client.snapshot(futures::stream::empty()).await);
    assert_eq!(member.write().await, before);
}

/// Decodes corrupted copies of `seed` as its own type, so that its nested fields are reached.
fn decode_corrupted<T: Serialize + DeserializeOwned>(seed: &T) {
    let json = serde_json::to_vec(seed).unwrap();
    assert!(serde_json::from_slice::<T>(&json).is_ok());

    let outcome = TestRunner::default().run(&corrupted(json), |bytes| {
        let _ = serde_json::from_slice::<T>(&bytes);
        Ok(())
    });
    outcome.unwrap();
}

#[test]
fn frame_decoding_never_panics() {
    let vote = VoteOf::<Types>::new(9, 2);
    let log_id = |index| LogIdOf::<Types>::new(LeaderIdOf::<Types>::new(9, 2), index);
    let entries = log::entries(&Cluster::of(1).state, &Cluster::of(2).state, Timestamp(1));
    let record = raft::RaftRecord::from(&entries[0]);

    decode_corrupted(&record);
    decode_corrupted(&VoteRequest::<Types>::new(vote, Some(log_id(1))));
    decode_corrupted(&AppendEntriesRequest::<Types> {
        vote,
        prev_log_id: Some(log_id(1)),
        entries: vec![EntryOf::<Types>::new_normal(log_id(2), record)],
        leader_commit: Some(log_id(1)),
    });
    decode_corrupted(&SnapshotMetaOf::<Types> {
        last_log_id: Some(log_id(2)),
        ..Default::default()
    });
}
