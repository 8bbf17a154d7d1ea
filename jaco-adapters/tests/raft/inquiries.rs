//! Tests of inquiries between members about unknown keys and new commands, over mutual TLS on
//! loopback.

use std::sync::Arc;
use std::time::{Duration, Instant};

use jaco_adapters::metrics::Metrics;
use jaco_adapters::raft::{self, MemberGate, RaftConsensus};
use jaco_adapters::seal::AesSealer;
use jaco_adapters::system::SystemClock;
use jaco_adapters::transport::gate::Gate;
use jaco_adapters::transport::incoming::{self, Connection, PeerCertificate};
use jaco_adapters::transport::{pki, tls};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::id::NodeName;
use jaco_testkit::builders::Cluster;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::Server;

const DEADLINE: Duration = Duration::from_secs(30);

/// Returns `n1`, which has no leader and has seen the removal of `n3` but not the join of `n4`. It
/// can reach `n2`, which has seen both and serves `routes`.
async fn stale_member(dir: &TempDir, routes: fn(&RaftConsensus) -> Routes) -> RaftConsensus {
    let (ca, ca_key) = pki::new_authority("test").unwrap();
    let (key, request) = pki::new_request("n").unwrap();
    let authority = pki::Authority {
        cert: &ca,
        key: &ca_key,
    };
    let (leaf, _) = pki::sign_node(authority, &request, "n", &["127.0.0.1".to_owned()]).unwrap();
    let identity = pki::TlsIdentity {
        chain: leaf + &ca,
        key,
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (n2, address) = (
        NodeName::new("n2"),
        listener.local_addr().unwrap().to_string(),
    );
    let open = async |member: u64, state: ClusterState| {
        let dir = dir.path().join(member.to_string());
        let sealer = || Arc::new(AesSealer::new(&[7; 32]));
        raft::seed(&dir, sealer(), state, 1, (2, &n2, &address))
            .await
            .unwrap();
        let tls = tls::member_client(&ca, &identity, Arc::new(|_, _| false)).unwrap();
        let (clock, meter) = (Arc::new(SystemClock), Arc::new(Metrics::new()));
        raft::open(&dir, member, sealer(), clock, meter, Arc::new(tls.into()))
            .await
            .unwrap()
    };
    let mut cluster = Cluster::of(3);
    Arc::make_mut(&mut cluster.state.nodes[&n2]).cluster_address = address.clone();
    cluster.must(Command::NodeRemove {
        node: NodeName::new("n3"),
        force: true,
        is_compromised: false,
    });
    let stale = open(1, cluster.state.clone()).await;
    cluster.join("n4");
    let current = open(2, cluster.state).await;
    let tls = tls::member_server(&ca, &identity, Arc::new(|_, _| false)).unwrap();
    let incoming = incoming::tls(listener, Arc::new(tls.into()), Arc::new(|_| true), 8);
    tokio::spawn(
        Server::builder()
            .add_routes(routes(&current))
            .serve_with_incoming(incoming),
    );
    stale
}

async fn may_append(gate: &MemberGate, key_hash: &str) -> bool {
    let certificate = Some(PeerCertificate {
        key_hash: key_hash.into(),
        serial: "01".into(),
    });
    let request = http::Request::post("/jaco.internal.v1.Raft/Append")
        .extension(Connection {
            address: None,
            certificate,
        })
        .body(Body::empty());
    gate.admit(request.unwrap()).await.is_ok()
}

#[tokio::test]
async fn leaderless_member_accepts_only_vouched_keys() {
    let dir = TempDir::new().unwrap();
    let member = stale_member(&dir, |it| Routes::new(it.service())).await;
    let (gate, begin) = (member.gate(), Instant::now());
    let mut accepted = 0;
    while accepted < 10 {
        assert!(!may_append(&gate, "self-signed").await);
        accepted += u32::from(may_append(&gate, "key-n4").await);
        assert!(begin.elapsed() < DEADLINE, "n4 is still rejected");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
