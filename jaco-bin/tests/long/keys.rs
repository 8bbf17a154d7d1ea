//! Rotates the cluster's keys during writes, and checks that the old keys are useless afterwards.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use jaco_adapters::raft::{Peers, StoppedMember};
use jaco_adapters::seal::AesSealer;
use jaco_adapters::transport::pki::{self, Authority};
use jaco_adapters::transport::proto::internal::Frame;
use jaco_adapters::transport::proto::internal::raft_client::RaftClient;
use jaco_adapters::transport::tls;
use jaco_core::hash::unhex;
use jaco_core::members::keys::CA_KEY;
use jaco_core::ports::Sealer;
use jaco_testkit::bed::{Bed, Host, SOON, poll_until};
use jaco_testkit::project::Project;
use serde_json::Value;
use tempfile::TempDir;
use tonic::Code;

use crate::support::{apply, bed, refusal};

/// Strings that must never appear unencrypted on disk.
const SECRETS: [&str; 3] = ["correct-horse", "battery-staple", "PRIVATE KEY"];

fn state_key(host: &Host) -> [u8; 32] {
    let text = std::fs::read_to_string(host.daemon().state_key()).unwrap();
    let active = Vec::from_iter(text.lines().filter(|line| !line.starts_with("retired=")));
    assert_eq!(active.len(), 1, "one key is in use");
    unhex(active[0]).unwrap().try_into().unwrap()
}

fn copy_of(host: &Host) -> TempDir {
    let copy = TempDir::new().unwrap();
    for file in std::fs::read_dir(host.daemon().data().join("raft")).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
    }
    copy
}

/// Returns true if a stolen copy of the host's data can be decrypted with a key.
fn opens(host: &Host, key: &[u8; 32]) -> bool {
    let copy = copy_of(host);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let survivor = StoppedMember::open(copy.path(), Arc::new(AesSealer::new(key)));
    let survivor = runtime.block_on(survivor);
    survivor.is_ok_and(|survivor| survivor.state().cluster.is_some())
}

/// Signs a certificate with a stolen state key and disk, calls a member with it, and returns the
/// status code.
fn impersonate(bed: &Bed, key: &[u8; 32]) -> Code {
    let sealer = Arc::new(AesSealer::new(key));
    let copy = copy_of(bed.host(1));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let survivor = runtime.block_on(StoppedMember::open(copy.path(), Arc::clone(&sealer) as _));
    let survivor = survivor.unwrap();
    let cluster = survivor.state().cluster.as_ref().unwrap();
    let ca_key = sealer.open(CA_KEY, &unhex(&cluster.ca_key_sealed).unwrap());
    let authority = Authority {
        cert: &cluster.ca_cert,
        key: &String::from_utf8(ca_key.unwrap()).unwrap(),
    };
    let (key, request) = pki::new_request("node-9").unwrap();
    let (leaf, _) = pki::sign_node(authority, &request, "node-9", &[]).unwrap();
    let chain = leaf + &cluster.ca_cert;
    let nobody: tls::Refused = Arc::new(|_, _| false);
    let identity = pki::TlsIdentity { chain, key };
    let client = tls::member_client(&cluster.ca_cert, &identity, nobody).unwrap();
    let address = format!("{}:7001", bed.host(2).address());
    let ask = || {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        runtime.block_on(async {
            let channel = Peers::new(Arc::new(client.into()))
                .channel(&address)
                .unwrap();
            let frame = Frame {
                json: b"null".to_vec(),
            };
            RaftClient::new(channel)
                .propose(frame)
                .await
                .unwrap_err()
                .code()
        })
    };
    bed.host(3).enter(ask).unwrap()
}

fn search(path: &Path) {
    for entry in std::fs::read_dir(path).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            search(&path);
            continue;
        }
        let bytes = std::fs::read(&path).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        for secret in SECRETS {
            assert!(!text.contains(secret), "{} holds {secret}", path.display());
        }
    }
}

fn deploy(bed: &Bed) -> Project {
    let project = Project::new("web").unwrap();
    let compose = format!(
        "services:\n  web:\n    image: {}\n    environment: {{PASSWORD: correct-horse}}\n    \
         secrets: [token]\nsecrets: {{token: {{file: token}}}}\n",
        bed.image("web:1")
    );
    project
        .write("jaco.yaml", "deployment: web\n")
        .unwrap()
        .write("token", "battery-staple")
        .unwrap()
        .write("compose.yaml", &compose)
        .unwrap();
    apply(bed.host(1), &project);
    project
}

fn remote(host: &Host, project: &Project) -> Vec<String> {
    let status = host.jaco_json(&["cluster", "status"]).unwrap();
    let ca = status["ca_cert"].as_str().unwrap();
    project.write("ca.pem", ca).unwrap();
    let issue = ["token", "issue", "--name", "dev", "--role", "admin"];
    let token = host.jaco_json(&issue).unwrap()["token"].clone();
    let server = format!("{}:7000", host.address());
    let flags = ["--server", &server, "--ca-cert", &project.path("ca.pem")];
    let flags = flags.iter().map(|flag| (*flag).to_owned());
    let token = ["--token".to_owned(), token.as_str().unwrap().to_owned()];
    flags.chain(token).collect()
}

/// Writes through two hosts until `is_over` is set, and returns the number of writes.
fn write_on(bed: &Bed, is_over: &AtomicBool, failures: &AtomicUsize) -> usize {
    let mut writes = 0;
    while !is_over.load(Ordering::SeqCst) {
        let host = bed.host(1 + writes % 2);
        let label = format!("round={writes}");
        let output = host.jaco(&["node", "label", "node-1", &label]).unwrap();
        if !output.status.success() {
            eprintln!("{}", String::from_utf8_lossy(&output.stderr));
            failures.fetch_add(1, Ordering::SeqCst);
        }
        writes += 1;
    }
    writes
}

fn with<'a>(words: &[&'a str], flags: &'a [String]) -> Vec<&'a str> {
    let flags = flags.iter().map(String::as_str);
    words.iter().copied().chain(flags).collect()
}

#[test]
fn keys_rotate_during_writes() {
    let bed = bed("keys", 3);
    bed.form_cluster().unwrap();
    let host = bed.host(1);
    let project = deploy(&bed);
    let flags = remote(host, &project);
    let old_key = state_key(host);
    assert!(opens(host, &old_key));
    let answer = impersonate(&bed, &old_key);
    assert_eq!(
        answer,
        Code::Unauthenticated,
        "a key that belongs to no member is rejected"
    );
    let (is_over, failures) = (AtomicBool::new(false), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| write_on(&bed, &is_over, &failures));
        for words in [&["cluster", "rotate-ca"][..], &["cluster", "rotate-key"]] {
            let done = bed.host(2).jaco_json(words).unwrap();
            assert_eq!(done["rotated"], true, "{done}");
        }
        is_over.store(true, Ordering::SeqCst);
        assert!(writer.join().unwrap() > 1);
    });
    assert_eq!(
        failures.load(Ordering::SeqCst),
        0,
        "no write fails during the rotation"
    );
    for host in bed.hosts() {
        let key = state_key(host);
        assert_ne!(key, old_key);
        assert!(!opens(host, &old_key), "the old key decrypts nothing");
        assert!(opens(host, &key));
        search(&host.daemon().data());
    }
    // A client that trusts the old CA accepts the new one.
    let words = with(&["node", "list"], &flags);
    bed.host(2).jaco_json(&words).unwrap();
    for host in bed.hosts() {
        host.daemon().stop().unwrap();
    }
    bed.start_daemons().unwrap();
    let is_back = || {
        host.jaco(&["scale", "web/web=2"])
            .is_ok_and(|it| it.status.success())
    };
    poll_until(SOON * 4, "it writes again", is_back).unwrap();
    lose(&bed, &flags);
}

/// Removes node-3 as compromised, and checks that its keys are useless afterwards.
fn lose(bed: &Bed, flags: &[String]) {
    let (host, lost) = (bed.host(1), bed.host(3));
    let stolen_key = state_key(lost);
    let remove = ["node", "remove", "node-3", "--force", "--compromised"];
    let removed = host.jaco_json(&remove).unwrap();
    assert!(removed["exposed"].to_string().contains("web"), "{removed}");
    poll_until(SOON * 4, "its keys are replaced", || {
        let status = host.jaco_json(&["cluster", "status"]).unwrap_or_default();
        status["cluster_id"].is_string() && status["rotations"].is_null()
    })
    .unwrap();
    assert_ne!(state_key(host), stolen_key);
    assert!(!opens(host, &stolen_key));
    let error = refusal(host, &with(&["node", "list"], flags));
    assert_eq!(error["code"], "tls_untrusted", "{error}");
    let audit: Value = host.jaco_json(&["audit"]).unwrap();
    for event in ["ca_rotated", "state_key_rotated"] {
        assert!(audit.to_string().contains(event), "{event}");
    }
    poll_until(SOON * 4, "the removed node deletes its keys", || {
        let daemon = lost.daemon();
        !daemon.state_key().exists() && !daemon.data().join("node.json").exists()
    })
    .unwrap();
}
