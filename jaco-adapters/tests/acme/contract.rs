//! Tests ordering from a real CA: Pebble on loopback, configured to treat every challenge as valid.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use jaco_adapters::acme::AcmeAuthority;
use jaco_adapters::dns::UpstreamLookup;
use jaco_core::cluster::certs::AccountKey;
use jaco_core::ports::CertificateAuthority;
use jaco_testkit::bed::{SOON, poll_until};
use jaco_testkit::contract::certificate_authority::{World, suite};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use tempfile::TempDir;

/// A Pebble process that is killed on drop.
struct Pebble {
    child: Child,
    directory: String,
}

/// The external account binding of a CA that requires one.
const KID: &str = "kid-1";
const HMAC_KEY: &str = "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W";

impl Pebble {
    /// Starts Pebble. It keeps accounts and orders only in memory.
    fn start(dir: &Path, port: u16) -> Self {
        Self::start_with(dir, port, false)
    }

    /// Starts Pebble. If `is_bound` is set, it requires external account binding.
    fn start_with(dir: &Path, port: u16, is_bound: bool) -> Self {
        let config = serde_json::json!({ "pebble": {
            "listenAddress": format!("127.0.0.1:{port}"),
            "certificate": dir.join("cert.pem"),
            "privateKey": dir.join("key.pem"),
            "httpPort": 5002,
            "tlsPort": 5001,
            "ocspResponderURL": "",
            "externalAccountBindingRequired": is_bound,
            "externalAccountMACKeys": {KID: HMAC_KEY},
        }});
        let file = dir.join("pebble.json");
        fs::write(&file, config.to_string()).unwrap();
        let child = Command::new("pebble")
            .arg("-config")
            .arg(&file)
            .env("PEBBLE_VA_ALWAYS_VALID", "1")
            .env("PEBBLE_VA_NOSLEEP", "1")
            .env("PEBBLE_WFE_NONCEREJECT", "0")
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let answers = || TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok();
        poll_until(SOON, "Pebble listens", answers).unwrap();
        let directory = format!("https://localhost:{port}/dir");
        Self { child, directory }
    }
}

impl Drop for Pebble {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Writes Pebble's TLS certificate and the root that issued it.
fn make_certificates(dir: &Path) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let root = params.self_signed(&key).unwrap();
    let issuer = Issuer::new(params, key);
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    let leaf = params.signed_by(&key, &issuer).unwrap();
    for (name, text) in [
        ("root.pem", root.pem()),
        ("cert.pem", leaf.pem()),
        ("key.pem", key.serialize_pem()),
    ] {
        fs::write(dir.join(name), text).unwrap();
    }
}

fn free_port() -> u16 {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    listener.local_addr().unwrap().port()
}

#[tokio::test(flavor = "multi_thread")]
async fn external_account_binding_is_used() {
    let dir = TempDir::new().unwrap();
    make_certificates(dir.path());
    let authority = || {
        let lookup = Arc::new(UpstreamLookup::new(Vec::new(), Duration::from_secs(1)));
        AcmeAuthority::new(Some(&dir.path().join("root.pem")), lookup).unwrap()
    };
    let pebble = Pebble::start_with(dir.path(), free_port(), true);
    let account = AccountKey {
        directory: pebble.directory.clone(),
        contact: None,
    };
    assert!(authority().register(&account).await.is_err());
    // Some CAs issue the key in padded standard base64.
    let padded = format!("{}==", HMAC_KEY.replace('-', "+").replace('_', "/"));
    let bound = authority().bound_to(KID, &padded).unwrap();
    bound.register(&account).await.unwrap();
    assert!(authority().bound_to(KID, "?").is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn authority_satisfies_contract() {
    let dir = TempDir::new().unwrap();
    make_certificates(dir.path());
    // Without upstream resolvers, names are resolved by the system resolver.
    let lookup = Arc::new(UpstreamLookup::new(Vec::new(), Duration::from_secs(1)));
    let root = dir.path().join("root.pem");
    let authority = AcmeAuthority::new(Some(&root), lookup).unwrap();
    let port = free_port();
    let forgetful = Pebble::start(dir.path(), port);
    let account = AccountKey {
        directory: forgetful.directory.clone(),
        contact: None,
    };
    let unknown_credentials = authority.register(&account).await.unwrap();
    drop(forgetful);
    let pebble = Pebble::start(dir.path(), port);
    let world = World {
        directory: pebble.directory.clone(),
        nowhere: format!("https://localhost:{}/dir", free_port()),
        unknown_credentials,
    };
    suite(&authority, &world).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_response_is_a_brief_failure() {
    let dir = TempDir::new().unwrap();
    make_certificates(dir.path());
    let leaf = CertificateDer::from_pem_file(dir.path().join("cert.pem")).unwrap();
    let key = PrivateKeyDer::from_pem_file(dir.path().join("key.pem")).unwrap();
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let config = ServerConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![leaf], key);
    let session = ServerConnection::new(Arc::new(config.unwrap())).unwrap();

    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        let mut tls = StreamOwned::new(session, listener.accept().unwrap().0);
        assert!(tls.read(&mut [0; 4_096]).unwrap() > 0);
        tls.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{")
            .unwrap();
    });

    let lookup = Arc::new(UpstreamLookup::new(Vec::new(), Duration::from_secs(1)));
    let authority = AcmeAuthority::new(Some(&dir.path().join("root.pem")), lookup).unwrap();
    let account = AccountKey {
        directory: format!("https://localhost:{port}/dir"),
        contact: None,
    };
    let refusal = authority.register(&account).await.unwrap_err();

    assert!(refusal.reason.contains("incomplete response"), "{refusal}");
    assert!(refusal.retry_at.is_some());
}
