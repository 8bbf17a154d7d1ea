//! Tests settings of Docker Engine 29 against a stub of its API, since Debian does not package it.

use std::convert::Infallible;
use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};

use http::Response;
use http_body_util::BodyExt;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use jaco_adapters::docker::DockerRuntime;
use jaco_core::network::bridges;
use jaco_core::ports::{BridgeNetworks, ContainerRuntime};
use jaco_testkit::builders::{Cluster, deployment, service};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::UnixListener;

/// A stub engine that has no networks.
struct StubEngine {
    runtime: DockerRuntime,
    /// The bodies of the requests that it received.
    bodies: Receiver<Value>,
    /// The number of requests for its version.
    negotiations: Arc<AtomicUsize>,
    _directory: TempDir,
}

impl StubEngine {
    fn with_info(info: Value) -> Self {
        let directory = TempDir::new().unwrap();
        let socket = directory.path().join("docker.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        let (sender, bodies) = channel();
        let negotiations = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&negotiations);
        let service = service_fn(move |request: http::Request<hyper::body::Incoming>| {
            let answer = match request.uri().path().rsplit('/').next() {
                Some("version") => {
                    counter.fetch_add(1, Ordering::Relaxed);
                    json!({"ApiVersion": "1.52"})
                }
                Some("info") => info.clone(),
                Some("create") => json!({"Id": "1", "Warning": ""}),
                _ => json!([]),
            };
            let sender = sender.clone();
            async move {
                let body = request.collect().await.unwrap().to_bytes();
                if let Ok(body) = serde_json::from_slice(&body) {
                    sender.send(body).unwrap();
                }
                Ok::<_, Infallible>(Response::new(answer.to_string()))
            }
        });
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let server = http1::Builder::new();
                tokio::spawn(server.serve_connection(TokioIo::new(stream), service.clone()));
            }
        });
        Self {
            runtime: DockerRuntime::connect(socket.to_str().unwrap(), directory.path().into()),
            bodies,
            negotiations,
            _directory: directory,
        }
    }
}

#[tokio::test]
async fn networks_accept_mesh_on_nftables_backend() {
    let mut cluster = Cluster::of(1);
    let spec = deployment("shop", [("web", service(1, "a"))]);
    cluster.deploy(spec).unwrap();
    cluster.settle();
    let mut bridges = bridges::desired(&cluster.state, &"n1".into());
    let (_, bridge) = bridges.pop_first().unwrap();
    for (driver, mode) in [("nftables", Some("nat-unprotected")), ("iptables", None)] {
        let engine = StubEngine::with_info(json!({"FirewallBackend": {"Driver": driver}}));
        engine.runtime.ensure(&bridge).await.unwrap();
        let options = &engine.bodies.try_recv().unwrap()["Options"];
        let sent = &options["com.docker.network.bridge.gateway_mode_ipv4"];
        assert_eq!(sent.as_str(), mode);
    }
}

#[tokio::test]
async fn containerd_disk_counts_when_it_stores_images() {
    // Use a mount namespace that only this thread sees.
    unshare(CloneFlags::CLONE_NEWNS).unwrap();
    let (none, tmpfs) = (None::<&str>, Some("tmpfs"));
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).unwrap();
    for disk in ["/var/lib", "/var/lib/docker", "/var/lib/containerd"] {
        fs::create_dir_all(disk).unwrap();
        mount(tmpfs, disk, tmpfs, MsFlags::empty(), Some("size=1m")).unwrap();
    }
    fs::write("/var/lib/containerd/layer", vec![1; 512 << 10]).unwrap();
    for (driver, used) in [("io.containerd.snapshotter.v1", 512 << 10), ("extfs", 0)] {
        let engine = StubEngine::with_info(json!({
            "DockerRootDir": "/var/lib/docker",
            "DriverStatus": [["driver-type", driver]],
        }));
        assert_eq!(engine.runtime.disk().await.unwrap().used, used, "{driver}");
    }
}

#[tokio::test]
async fn concurrent_calls_share_one_negotiation() {
    let engine = StubEngine::with_info(json!({}));
    let calls = (0..4).map(|_| engine.runtime.is_on_nftables());

    futures::future::try_join_all(calls).await.unwrap();
    assert_eq!(engine.negotiations.load(Ordering::Relaxed), 1);
}
