//! Sends generated requests through random rules to generated responses, over HTTP/1.1 and HTTP/2.
//!
//! hyper's clients must accept every answer, both protocols must agree, a request that is not
//! idempotent must reach the replica at most once, and a tag from the ingress must satisfy the
//! replica's `If-Match`. `PROPTEST_RNG_SEED` and `PROPTEST_CASES` choose other inputs.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use jaco_core::cluster::deployment::Maintenance;
use jaco_core::ingress::Route;
use jaco_testkit::routes::policy;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::test_runner::TestRunner;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::rules::{blob, decoder, with_policy};
use super::support::{Authority, DEADLINE, Message, Rig, Upstream, ok, route};

const TAG: &str = "\"v1\"";

const RULES: [&str; 8] = [
    "sticky: true",
    "security_headers: true",
    "compress: false",
    "max_body: 100",
    "cors: '*'",
    "forward_auth: 'http://auth:80/'",
    "request_headers: {X-Team: shop}",
    "response_headers: {Cache-Control: max-age=60, X-Team: shop}",
];
const REQUEST_HEADERS: [(&str, &str); 4] = [
    ("accept", "text/html"),
    ("authorization", "Basic YWRhOnNlY3JldA=="),
    ("cookie", "a=b"),
    ("origin", "https://b.test"),
];
const RESPONSE_HEADERS: [&str; 6] = [
    "Content-Type: text/plain\r\n",
    "Content-MD5: a\r\n",
    "Connection: close\r\n",
    "Keep-Alive: timeout=5\r\n",
    "Set-Cookie: a=1\r\nSet-Cookie: b=2\r\n",
    "X-Folded: a\r\n b\r\n",
];

/// The way in which the replica marks the end of its response.
#[derive(Clone, Copy, Debug)]
enum Framing {
    Length,
    RepeatedLength,
    Identity,
    Chunked,
    ChunkedWithLength,
    /// The head is invalid.
    Malformed,
    /// The replica closes the connection without a response.
    Missing,
}

#[derive(Clone, Debug)]
struct GeneratedRules {
    keys: Vec<&'static str>,
    /// A rule that may answer instead of the replica.
    gate: &'static str,
    has_error_pages: bool,
}

#[derive(Clone, Debug)]
struct GeneratedRequest {
    method: &'static str,
    headers: Vec<(&'static str, &'static str)>,
    coding: &'static str,
    size: usize,
}

#[derive(Clone, Debug)]
struct GeneratedResponse {
    interim: &'static str,
    status: u16,
    headers: Vec<&'static str>,
    framing: Framing,
    size: usize,
}

/// A response as a client sees it, without what belongs to one connection.
#[derive(Debug, PartialEq)]
struct Observed {
    status: u16,
    headers: BTreeMap<String, Vec<String>>,
    body: String,
}

fn rules() -> impl Strategy<Value = GeneratedRules> {
    let gates = [
        "",
        "",
        "",
        "",
        "basic_auth: users",
        "deny: private",
        "maintenance",
    ];
    let parts = (
        subsequence(&RULES[..], 0..=RULES.len()),
        select(gates.to_vec()),
        any::<bool>(),
    );
    parts.prop_map(|(keys, gate, has_error_pages)| GeneratedRules {
        keys,
        gate,
        has_error_pages,
    })
}

fn requests() -> impl Strategy<Value = GeneratedRequest> {
    let parts = (
        select(vec![
            "GET", "GET", "HEAD", "POST", "PATCH", "PUT", "OPTIONS",
        ]),
        subsequence(&REQUEST_HEADERS[..], 0..=REQUEST_HEADERS.len()),
        select(vec!["identity", "gzip", "br", "zstd"]),
        select(vec![0, 0, 3, 2_000]),
    );
    parts.prop_map(|(method, headers, coding, size)| GeneratedRequest {
        method,
        headers,
        coding,
        size,
    })
}

fn responses() -> impl Strategy<Value = GeneratedResponse> {
    use Framing::*;
    let parts = (
        select(vec![
            "",
            "",
            "HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n",
        ]),
        select(vec![200, 200, 200, 204, 302, 304, 404, 500]),
        subsequence(&RESPONSE_HEADERS[..], 0..=RESPONSE_HEADERS.len()),
        select(vec![
            Length,
            RepeatedLength,
            Identity,
            Chunked,
            ChunkedWithLength,
            Malformed,
            Missing,
        ]),
        select(vec![0, 5, 3_000, 70_000]),
    );
    parts.prop_map(
        |(interim, status, headers, framing, size)| GeneratedResponse {
            interim,
            status,
            headers,
            framing,
            size,
        },
    )
}

impl GeneratedRules {
    fn route(&self, upstream: &Upstream, login_server: &Upstream) -> Route {
        let gate = Some(self.gate).filter(|gate| gate.contains(':'));
        let keys: Vec<&str> = self.keys.iter().copied().chain(gate).collect();
        let mut policy = policy(&keys.join(", "));

        policy.authenticators = route("", false, &[login_server.address]).upstreams;
        policy.blobs.insert(String::new(), blob("ada:secret"));
        policy
            .blobs
            .insert("page".into(), blob(&"<p>Sorry".repeat(200)));
        policy.maintenance = (self.gate == "maintenance").then(|| Maintenance {
            message: String::new(),
            hold: None,
        });
        if self.has_error_pages {
            let pages = ["4xx", "5xx"].map(|class| (class.to_owned(), "page".to_owned()));
            policy.rules.error_pages.extend(pages);
        }
        Route {
            tls: true,
            ..with_policy(&[upstream], policy)
        }
    }
}

impl GeneratedResponse {
    fn body(&self) -> String {
        "x".repeat(self.size)
    }

    fn text(&self, request: &Message) -> Option<String> {
        match request.header("if-match")[..] {
            [] => {}
            [TAG] => return Some(ok("stored")),
            _ => return Some("HTTP/1.1 412 No\r\nContent-Length: 0\r\n\r\n".to_owned()),
        }

        let length = format!("Content-Length: {}\r\n", self.size);
        let chunked = "Transfer-Encoding: chunked\r\n";
        let chunks = match self.size {
            0 => "0\r\n\r\n".to_owned(),
            size => format!("{size:x}\r\n{}\r\n0\r\n\r\n", self.body()),
        };
        let (framing, mut body) = match self.framing {
            Framing::Length => (length, self.body()),
            Framing::RepeatedLength => (length.repeat(2), self.body()),
            Framing::Identity => (length + "Transfer-Encoding: identity\r\n", self.body()),
            Framing::Chunked => (chunked.to_owned(), chunks),
            Framing::ChunkedWithLength => (length + chunked, chunks),
            Framing::Malformed => ("Bad name: a\r\n".to_owned(), String::new()),
            Framing::Missing => return None,
        };
        if request.first().starts_with("HEAD") || matches!(self.status, 204 | 304) {
            body.clear();
        }

        let (interim, status, headers) = (self.interim, self.status, self.headers.concat());
        Some(format!(
            "{interim}HTTP/1.1 {status} X\r\nETag: {TAG}\r\n{headers}{framing}\r\n{body}"
        ))
    }
}

/// Sends a request on a new connection. Panics if the client rejects the response.
async fn send(
    rig: &Rig,
    authority: &Authority,
    protocol: &str,
    request: Request<Full<Bytes>>,
) -> Observed {
    let tcp = TcpStream::connect(rig.ingress.https_address().unwrap())
        .await
        .unwrap();
    tcp.set_nodelay(true).unwrap();
    let connector = TlsConnector::from(Arc::new(authority.client(&[protocol])));
    let io = TokioIo::new(
        connector
            .connect("a.test".try_into().unwrap(), tcp)
            .await
            .unwrap(),
    );
    let is_head = request.method() == "HEAD";

    let response = if protocol == "h2" {
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), io).await.unwrap();
        tokio::spawn(connection);
        sender.send_request(request).await
    } else {
        let (mut sender, connection) = http1::handshake(io).await.unwrap();
        tokio::spawn(connection);
        sender.send_request(request).await
    };
    let (head, body) = response.unwrap().into_parts();
    let bytes = body.collect().await.unwrap().to_bytes();
    assert!(bytes.is_empty() || !is_head);

    let mut body = String::new();
    match head.headers.get("content-encoding") {
        Some(coding) => decoder(coding.to_str().unwrap(), &bytes).read_to_string(&mut body),
        None => (&bytes[..]).read_to_string(&mut body),
    }
    .unwrap();

    let mut headers: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, value) in &head.headers {
        if !["connection", "content-length", "date", "transfer-encoding"].contains(&name.as_str()) {
            headers
                .entry(name.to_string())
                .or_default()
                .push(value.to_str().unwrap().to_owned());
        }
    }
    Observed {
        status: head.status.as_u16(),
        headers,
        body,
    }
}

fn build(generated: &GeneratedRequest, tag: Option<&str>) -> Request<Full<Bytes>> {
    let mut request = Request::builder()
        .method(generated.method)
        .uri("https://a.test/page")
        .header("host", "a.test")
        .header("accept-encoding", generated.coding);
    for (name, value) in generated
        .headers
        .iter()
        .copied()
        .chain(tag.map(|value| ("if-match", value)))
    {
        request = request.header(name, value);
    }
    request
        .body(Full::new(vec![b'y'; generated.size].into()))
        .unwrap()
}

#[test]
fn both_protocols_agree_on_generated_exchanges() {
    let current: Arc<Mutex<Option<GeneratedResponse>>> = Arc::default();
    let scripted = Arc::clone(&current);
    let upstream =
        Upstream::answering(move |request| scripted.lock().unwrap().as_ref()?.text(request));
    let (login_server, authority, rig) = (Upstream::text(""), Authority::new(), Rig::new());
    let certificate = Arc::new(authority.issue("a.test", 1));
    rig.change(|table| drop(table.certificates.insert("a.test".into(), certificate)));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let ask = |protocol: &str, request| {
        let sent = async {
            tokio::time::timeout(DEADLINE, send(&rig, &authority, protocol, request)).await
        };
        runtime.block_on(sent).unwrap()
    };

    let cases = (rules(), requests(), responses());
    let result = TestRunner::default().run(&cases, |(rules, request, response)| {
        let routes = vec![rules.route(&upstream, &login_server)];
        rig.change(|table| drop(table.domains.insert("a.test".into(), routes)));
        *current.lock().unwrap() = Some(response.clone());

        let [first, second] = ["http/1.1", "h2"].map(|protocol| {
            let before = upstream.requests().len();
            let observed = ask(protocol, build(&request, None));
            let executions = upstream.requests().len() - before;
            assert!(executions <= 1 || !matches!(request.method, "POST" | "PATCH"));
            observed
        });
        prop_assert_eq!(&first, &second);

        if first.status == 200 && request.method != "HEAD" {
            prop_assert_eq!(&first.body, &response.body());
            let is_encoded = first.headers.contains_key("content-encoding");
            prop_assert!(!is_encoded || !first.headers.contains_key("content-md5"));

            let update = GeneratedRequest {
                method: "PUT",
                ..request
            };
            let stored = ask("h2", build(&update, Some(&first.headers["etag"][0])));
            prop_assert_eq!(stored.body, "stored");
        }
        Ok(())
    });
    result.unwrap();
}
