//! Reads and writes on a member that is slow or stops.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use jaco_adapters::metrics::Metrics;
use jaco_adapters::raft::{self, RaftConsensus};
use jaco_adapters::seal::AesSealer;
use jaco_adapters::system::SystemClock;
use jaco_adapters::transport::tls;
use jaco_core::access::Author;
use jaco_core::cluster::Command;
use jaco_core::id::NodeName;
use jaco_core::ports::{Consensus, ConsensusError};
use jaco_testkit::bed::{SOON, poll_ok};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

pub async fn only_voter(directory: &TempDir) -> RaftConsensus {
    let log = raft::open(
        directory.path(),
        1,
        Arc::new(AesSealer::new(&[7; 32])),
        Arc::new(SystemClock),
        Arc::new(Metrics::new()),
        Arc::new(tls::joining_client(&"0".repeat(64)).unwrap().into()),
    )
    .await
    .unwrap();

    let name = NodeName::new("n1");
    log.initialize(&name, "127.0.0.1:1").await.unwrap();
    log
}

#[test]
fn stalled_only_voter_does_not_lose_its_quorum() {
    let directory = TempDir::new().unwrap();
    let member = Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    let log = member.block_on(only_voter(&directory));

    let client = Runtime::new().unwrap();
    let read = || Ok(client.block_on(log.catch_up())?);
    poll_ok(SOON, "the member leads", read).unwrap();

    // Block the member's only thread for longer than the lease.
    let (stalled, has_stalled) = mpsc::channel();
    member.spawn(async move {
        stalled.send(()).unwrap();
        std::thread::sleep(Duration::from_secs(2));
    });
    has_stalled.recv().unwrap();

    read().unwrap();
}

#[test]
fn stopping_leader_returns_errors_that_clients_retry() {
    let directory = TempDir::new().unwrap();
    let runtime = Runtime::new().unwrap();
    let log = runtime.block_on(only_voter(&directory));
    let read = || runtime.block_on(log.catch_up());
    poll_ok(SOON, "the member leads", || Ok(read()?)).unwrap();

    runtime.block_on(log.shutdown());

    let author = Author::Member(NodeName::new("n1"));
    let written = runtime.block_on(log.write_leading(&author, Command::ImagePrune));
    assert_eq!(written.unwrap_err(), ConsensusError::NoLeader);
    assert!(
        jaco_core::error::Error::from(read().unwrap_err())
            .code
            .is_retryable()
    );
}
