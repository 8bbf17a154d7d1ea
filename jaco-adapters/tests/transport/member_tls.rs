//! Tests of TLS between members: every connection performs a full handshake, revoked keys are
//! rejected, and a CA rotation locks out no member.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use jaco_adapters::transport::pki::{self, Authority};
use jaco_adapters::transport::tls;
use rustls::HandshakeKind;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};

fn member(ca: &str, ca_key: &str, name: &str) -> pki::TlsIdentity {
    let (key, request) = pki::new_request(name).unwrap();
    let sans = ["127.0.0.1".to_owned()];
    let authority = Authority {
        cert: ca,
        key: ca_key,
    };
    let (leaf, _) = pki::sign_node(authority, &request, name, &sans).unwrap();
    let chain = leaf + ca;
    pki::TlsIdentity { chain, key }
}

fn refuses_none() -> tls::Refused {
    Arc::new(|_, _| false)
}

/// Returns true if a member that trusts `client.0` and one that trusts `server.0` accept each
/// other.
async fn reaches(client: (&str, &pki::TlsIdentity), server: (&str, &pki::TlsIdentity)) -> bool {
    let acceptor =
        TlsAcceptor::from(tls::member_server(server.0, server.1, refuses_none()).unwrap());
    let connector =
        TlsConnector::from(tls::member_client(client.0, client.1, refuses_none()).unwrap());
    let (near, far) = tokio::io::duplex(1 << 16);
    let name = "127.0.0.1".try_into().unwrap();
    let accept = async {
        let mut stream = acceptor.accept(far).await?;
        stream.write_all(b"x").await?;
        stream.flush().await
    };
    let connect = async {
        let mut stream = connector.connect(name, near).await?;
        stream.read_exact(&mut [0]).await
    };
    let (accepted, connected) = tokio::join!(accept, connect);
    accepted.is_ok() && connected.is_ok()
}

#[tokio::test]
async fn members_of_old_and_new_ca_accept_each_other() {
    let (first, first_key) = pki::new_authority("test").unwrap();
    let (second, second_key) = pki::new_authority("test").unwrap();
    let (third, third_key) = pki::new_authority("test").unwrap();
    let old = member(&first, &first_key, "n1");
    let vouch = |cert: &str, key: &str, next: &str| {
        pki::cross_sign("test", Authority { cert, key }, next).unwrap()
    };
    let first_for_second = vouch(&first, &first_key, &second_key);
    let second_for_third = vouch(&second, &second_key, &third_key);
    let renewed = |cert: &str, key: &str, chain: String| {
        let leaf = pki::renew_node(Authority { cert, key }, &old, "n1", None).unwrap();
        pki::TlsIdentity {
            chain: leaf + &chain + cert,
            key: old.key.clone(),
        }
    };
    let new = renewed(&second, &second_key, first_for_second.clone());
    let newest = renewed(&third, &third_key, second_for_third + &first_for_second);
    let both = format!("{second}{first}");
    let all = format!("{third}{both}");
    assert!(reaches((&first, &old), (&both, &new)).await);
    assert!(reaches((&both, &new), (&first, &old)).await);
    assert!(reaches((&first, &old), (&all, &newest)).await);
    assert!(reaches((&all, &newest), (&first, &old)).await);
    // Once every member has a new certificate, those from the old CA are no longer trusted.
    assert!(!reaches((&first, &old), (&second, &new)).await);
    let authority = pki::authority(&new.chain).unwrap();
    assert_eq!(authority.1, second);
    let (from, to) = pki::validity(&new.chain).unwrap();
    assert_eq!(to.since(from).as_secs().div_ceil(86_400), 91);
}

#[tokio::test]
async fn sessions_are_never_resumed() {
    let (ca, ca_key) = pki::new_authority("test").unwrap();
    let (server, client) = (member(&ca, &ca_key, "n1"), member(&ca, &ca_key, "n2"));
    let is_refused = Arc::new(AtomicBool::new(false));
    let asked = Arc::clone(&is_refused);
    let refused: tls::Refused = Arc::new(move |_, _| asked.load(Ordering::SeqCst));
    let server = TlsAcceptor::from(tls::member_server(&ca, &server, refused).unwrap());
    let client = TlsConnector::from(tls::member_client(&ca, &client, refuses_none()).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        loop {
            let (tcp, _) = listener.accept().await.unwrap();
            if let Ok(mut stream) = server.accept(tcp).await {
                let _ = stream.write_all(b"x").await;
            }
        }
    });
    let dial = async || -> std::io::Result<HandshakeKind> {
        let tcp = TcpStream::connect(address).await?;
        let name = "127.0.0.1".try_into().unwrap();
        let mut stream = client.connect(name, tcp).await?;
        // A session ticket or a rejection would arrive with the first byte.
        stream.read_exact(&mut [0]).await?;
        Ok(stream.get_ref().1.handshake_kind().unwrap())
    };
    for _ in 0..3 {
        assert_ne!(dial().await.unwrap(), HandshakeKind::Resumed);
    }
    is_refused.store(true, Ordering::SeqCst);
    assert!(
        dial().await.is_err(),
        "the revoked key is rejected despite any cached session"
    );
}
