//! The exposed API behind a balancer that has only TLS 1.2, and alternates between two nodes.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http::{Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use jaco_adapters::api::exposed::{ExposedApi, OpenTunnels};
use jaco_client::transport::tunnel::{ID_HEADER, MAX_CHUNK, OFFSET_HEADER, PATH};
use jaco_client::{CallError, Client, Trust, messages};
use jaco_core::error::ErrorCode;
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::body::Body;
use tonic::transport::{Channel, Server};

use super::exposed::{EmptyPages, request, with_header};
use super::rights::daemon;

/// The preface of HTTP/2, and an empty SETTINGS frame.
const HANDSHAKE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

struct Balancer {
    nodes: [ExposedApi; 2],
    turn: AtomicUsize,
    passes: fn(&Request<Incoming>) -> bool,
    max_body: usize,
    protocols: &'static [&'static str],
}

fn node() -> ExposedApi {
    ExposedApi::new(daemon(), Box::new(EmptyPages), "secret".to_owned())
}

fn is_plain(request: &Request<Incoming>) -> bool {
    request.headers()["content-type"] != "application/grpc"
}

impl Balancer {
    async fn new(passes: fn(&Request<Incoming>) -> bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let first = Channel::from_shared(format!("http://{}", listener.local_addr().unwrap()));
        let first = first.unwrap().connect_lazy();

        let tunnels: [Arc<OpenTunnels>; 2] = Default::default();
        let members = Server::builder().add_service(tunnels[0].join(|_| None));
        tokio::spawn(members.serve_with_incoming(TcpListenerStream::new(listener)));
        tunnels[1].join(move |_| Some(first.clone()));

        Self {
            nodes: tunnels.map(|tunnels| node().with_tunnels(tunnels)),
            turn: AtomicUsize::new(0),
            passes,
            max_body: 1 << 20,
            protocols: &["h2", "http/1.1"],
        }
    }

    async fn answer(&self, request: Request<Incoming>) -> Response<Body> {
        let page = |status: u16| {
            let head = Response::builder()
                .status(status)
                .header("server", "balancer");
            head.body(Body::new("<html>".to_owned())).unwrap()
        };
        if !(self.passes)(&request) {
            return page(403);
        }

        let (head, body) = request.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        if body.len() > self.max_body {
            return page(413);
        }
        let request = Request::from_parts(head, Body::new(Full::new(body)));
        let request = with_header(request, "x-jaco-ingress", "secret");
        let request = with_header(request, "x-forwarded-proto", "https");

        // It loses the response to one chunk that has arrived.
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let response = self.nodes[turn % 2].answer(request).await;
        if turn == 3 { page(502) } else { response }
    }

    async fn client(self, token: &str) -> Client {
        let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = PrivatePkcs8KeyDer::from(issued.signing_key.serialize_der());
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut tls = rustls::ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS12])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![issued.cert.der().clone()], key.into())
            .unwrap();
        tls.alpn_protocols = self.protocols.iter().map(|&name| name.into()).collect();

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(Arc::new(self).serve(listener, Arc::new(tls).into()));
        Client::exposed(&[address], Trust::Certificate(&issued.cert.pem()), token).unwrap()
    }

    async fn serve(self: Arc<Self>, listener: TcpListener, tls: tokio_rustls::TlsAcceptor) {
        while let Ok((socket, _)) = listener.accept().await {
            let socket = tls.accept(socket).await.unwrap();
            let balancer = Arc::clone(&self);
            let service = hyper::service::service_fn(move |request| {
                let balancer = Arc::clone(&balancer);
                async move { Ok::<_, Infallible>(balancer.answer(request).await) }
            });

            if socket.get_ref().1.alpn_protocol() == Some(b"h2") {
                let server = http2::Builder::new(TokioExecutor::new());
                tokio::spawn(server.serve_connection(TokioIo::new(socket), service));
            } else {
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
            }
        }
    }
}

/// Sends a request of 3 MiB, which the daemon answers only after it has decoded all of it.
async fn send_large(client: &Client) -> Result<(), CallError> {
    let request = messages::NameRequest {
        name: "x".repeat(3 << 20),
        consistent: false,
    };
    client.previews(request).await.map(drop)
}

fn chunk(token: &str, opened: &Response<Body>, offset: &str, data: &[u8]) -> Request<Body> {
    let id = opened.headers()[ID_HEADER].to_str().unwrap();
    let head = with_header(request(PATH, token, &Value::Null), ID_HEADER, id);
    let body = Body::new(Full::<bytes::Bytes>::from(data.to_vec()));
    with_header(head, OFFSET_HEADER, offset).map(|_| body)
}

#[tokio::test]
async fn large_call_passes_a_balancer_without_grpc() {
    let client = Balancer::new(is_plain).await.client("scoped").await;

    assert_eq!(
        send_large(&client).await.map_err(|error| error.to_string()),
        Ok(())
    );
}

#[tokio::test]
async fn balancer_with_only_grpc_gets_the_https_scheme() {
    let balancer =
        Balancer::new(|call| !is_plain(call) && call.uri().scheme_str() == Some("https"));
    let client = balancer.await.client("read").await;

    assert_eq!(
        client.ping().await.map_err(|error| error.to_string()),
        Ok(())
    );
}

#[tokio::test]
async fn refusal_of_a_proxy_names_it_and_its_status() {
    let closed = Balancer::new(|_| false).await;
    let old = Balancer {
        protocols: &["http/1.1"],
        ..Balancer::new(|_| false).await
    };
    let strict = Balancer {
        max_body: 8 << 10,
        ..Balancer::new(is_plain).await
    };

    for (balancer, status) in [(closed, 403), (old, 403), (strict, 413)] {
        let error = send_large(&balancer.client("read").await)
            .await
            .unwrap_err()
            .to_string();
        assert!(
            error.contains(&format!("balancer answered with HTTP {status}")),
            "{error}"
        );
    }
}

#[tokio::test]
async fn tunnel_and_each_call_inside_need_a_token() {
    let refusals = BTreeMap::from([
        ("guess", ErrorCode::TokenInvalid),
        ("revoked", ErrorCode::TokenRevoked),
        ("admin", ErrorCode::PermissionDenied),
    ]);

    for (token, code) in refusals {
        for opener in [token, "read"] {
            let client = Balancer::new(is_plain).await.client(opener).await;
            let error = client.with_token(token).unwrap().ping().await.unwrap_err();
            assert!(
                matches!(&error, CallError::Refused(error) if error.code == code),
                "{error}"
            );
        }
    }
}

#[tokio::test]
async fn chunk_needs_its_token_its_turn_and_a_small_size() {
    let node = node();
    let opened = node.answer(request(PATH, "read", &Value::Null)).await;

    for (token, offset, data, status) in [
        ("", "0", &vec![0; MAX_CHUNK + 1][..], 401),
        ("read", "0", &vec![0; MAX_CHUNK + 1], 422),
        ("deploy", "0", HANDSHAKE, 422),
        ("read", "1", HANDSHAKE, 422),
        ("read", "0", HANDSHAKE, 204),
    ] {
        assert_eq!(
            node.answer(chunk(token, &opened, offset, data))
                .await
                .status(),
            status
        );
    }
}

#[tokio::test(start_paused = true)]
async fn silent_tunnel_carries_pings_and_ends_without_pongs() {
    let node = node();
    let opened = node.answer(request(PATH, "read", &Value::Null)).await;
    node.answer(chunk("read", &opened, "0", HANDSHAKE)).await;

    let all = Limited::new(opened.into_body(), 1 << 10).collect();
    let all = tokio::time::timeout(Duration::from_secs(3_600), all)
        .await
        .unwrap();
    let ping = b"\0\0\x08\x06\0\0\0\0\0";
    assert!(
        all.unwrap()
            .to_bytes()
            .windows(ping.len())
            .any(|frame| frame == ping)
    );
}

#[tokio::test]
async fn one_token_cannot_take_all_tunnels() {
    let node = node();
    let open = |token| node.answer(request(PATH, token, &Value::Null));

    let mut held = futures::future::join_all((0..300).map(|_| open("read"))).await;
    held.retain(|response| response.status() == 200);
    assert_eq!(held.len(), 64);
    assert_eq!(
        node.answer(chunk("read", &held[0], "0", HANDSHAKE))
            .await
            .status(),
        204
    );
    assert_eq!(open("deploy").await.status(), 200);

    held.pop();
    assert_eq!(open("read").await.status(), 200);
}
