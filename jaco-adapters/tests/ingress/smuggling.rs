//! Tests of requests that two servers could parse differently, and of invalid input.

use std::net::{Ipv4Addr, SocketAddr};

use jaco_adapters::ingress::IngressLimits;
use jaco_testkit::routes::{BROWSER_HEADERS, ERROR_PAGE, with_all_rules};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use super::support::{DEADLINE, Rig, Upstream, ok, route};

/// Ambiguous headers to follow a valid request line and host. Each has a body that a server reading
/// the length differently would treat as a second request.
const AMBIGUOUS: [&str; 22] = [
    "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    "Transfer-Encoding: chunked\r\nContent-Length: 5\r\n\r\n0\r\n\r\n",
    "transfer-encoding: chunked\r\nX: y\r\ncontent-length: 0\r\n\r\n0\r\n\r\n",
    "Content-Length: 5\r\nContent-Length: 6\r\n\r\nabcde",
    "Content-Length: 5\r\nContent-Length: 5\r\n\r\nabcde",
    "Content-Length: 5, 5\r\n\r\nabcde",
    "Content-Length: +5\r\n\r\nabcde",
    "Content-Length: 0x5\r\n\r\nabcde",
    "Content-Length: -1\r\n\r\nabcde",
    "Content-Length: \r\n\r\nabcde",
    "Content-Length: 99999999999999999999\r\n\r\nabcde",
    "Content-Length : 5\r\n\r\nabcde",
    "Transfer-Encoding : chunked\r\n\r\n0\r\n\r\n",
    "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    "Transfer-Encoding: gzip\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    "Transfer-Encoding: xchunked\r\n\r\n0\r\n\r\n",
    "Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n",
    "Transfer-Encoding: chunked, identity\r\n\r\n0\r\n\r\n",
    "X: y\r\n Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    " X: y\r\n\r\n",
    "X: y\rTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    "X\0: y\r\n\r\n",
];

/// Starts one ingress with a plain route, and one with every rule and an approving authentication
/// server.
fn rigs(upstream: &Upstream) -> [Rig; 2] {
    let SocketAddr::V4(authenticator) = Upstream::text("").address else {
        panic!("upstreams listen on IPv4")
    };
    let (plain, with_rules) = (route("", false, &[upstream.address]), Rig::new());
    with_rules.add("a.test", with_all_rules(plain, authenticator));
    [Rig::single(upstream), with_rules]
}

/// Formats a request that every rule admits, so that a smuggled one would reach the upstream.
fn request(line: &str, rest: &str) -> String {
    format!("{line}\r\n{BROWSER_HEADERS}Host: a.test\r\n{rest}")
}

fn get(path: &str) -> String {
    request(&format!("GET {path} HTTP/1.1"), "\r\n")
}

fn post(rest: &str) -> String {
    request("POST / HTTP/1.1", rest)
}

#[test]
fn corpus_runs_with_authentication_and_error_pages() {
    let upstream = Upstream::text("inside");
    let [_, rig] = rigs(&upstream);
    let anonymous = get("/").replace("Authorization", "X-Other");
    let denied = rig.ask(&anonymous);
    assert_eq!((denied.status(), denied.text()), (401, ERROR_PAGE));
    let forged = request("GET / HTTP/1.1", "Remote-User: root\r\n\r\n");
    assert_eq!(rig.ask(&forged).text(), "inside");
    assert_eq!(upstream.request().header("x-forwarded-user"), ["ada"]);
    // Only forward authentication removes this header.
    assert!(upstream.request().header("remote-user").is_empty());
}

#[test]
fn ambiguous_lengths_are_rejected_and_connection_closed() {
    let upstream = Upstream::text("smuggled");
    for rig in rigs(&upstream) {
        for headers in AMBIGUOUS {
            let mut client = rig.client();
            client.send(&format!("{}{}", post(headers), get("/smuggled")));
            assert_eq!(client.response().status(), 400, "{headers:?}");
            assert!(client.ended(), "{headers:?}");
        }
    }
    assert!(upstream.requests().is_empty(), "{:?}", upstream.requests());
}

#[test]
fn ambiguous_request_is_rejected_at_any_read_boundary() {
    let upstream = Upstream::answering(|request| Some(ok(request.first())));
    let request = post(AMBIGUOUS[0]);
    for rig in rigs(&upstream) {
        for cut in (1..request.len() - 5).step_by(7) {
            let mut client = rig.client();
            let (first, second) = request.split_at(cut);
            client.send(&format!("{}{first}", get("/before")));
            assert_eq!(client.response().text(), "GET /before HTTP/1.1");
            client.send(second);
            assert_eq!(client.response().status(), 400, "cut at {cut}");
            assert!(client.ended());
        }
    }
}

#[test]
fn requests_before_ambiguous_one_are_served() {
    let upstream = Upstream::answering(|request| Some(ok(request.first())));
    for rig in rigs(&upstream) {
        let mut client = rig.client();
        client.send(&[get("/1"), get("/2"), post(AMBIGUOUS[1])].concat());
        assert_eq!(client.response().text(), "GET /1 HTTP/1.1");
        assert_eq!(client.response().text(), "GET /2 HTTP/1.1");
        assert_eq!(client.response().status(), 400);
        assert!(client.ended());
    }
}

#[test]
fn transfer_encoding_is_rejected_for_http_1_0() {
    let chunked = "Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n";
    for rig in rigs(&Upstream::text("smuggled")) {
        assert_eq!(rig.ask(&request("POST / HTTP/1.0", chunked)).status(), 400);
    }
}

#[test]
fn invalid_chunks_close_connection() {
    let upstream = Upstream::text("smuggled");
    let rigs = rigs(&upstream);
    for chunks in [
        "x\r\n",
        "\r\n",
        "-1\r\na\r\n",
        "+1\r\na\r\n0\r\n\r\n",
        "0x1\r\na\r\n0\r\n\r\n",
        "1\na\r\n0\r\n\r\n",
        "1\r\nab\r\n0\r\n\r\n",
        "1\r\na0\r\n\r\n",
        "1;a\nb\r\na\r\n0\r\n\r\n",
        "fffffffffffffffff\r\na\r\n0\r\n\r\n",
        " 1\r\na\r\n0\r\n\r\n",
        "1 1\r\na\r\n0\r\n\r\n",
    ] {
        for rig in &rigs {
            let mut client = rig.client();
            let head = post("Transfer-Encoding: chunked\r\n\r\n");
            client.send(&format!("{head}{chunks}{}", get("/smuggled")));
            let answer = String::from_utf8(client.rest()).unwrap();
            assert!(!answer.contains(" 200 "), "{chunks:?}: {answer}");
            let requests = upstream.requests();
            assert!(requests.is_empty(), "{chunks:?}: {requests:?}");
        }
    }
}

#[test]
fn invalid_request_lines_are_rejected() {
    let upstream = Upstream::text("smuggled");
    let rigs = rigs(&upstream);
    for line in [
        "GET  / HTTP/1.1",
        "GET /\tx HTTP/1.1",
        "GET / HTTP/1.2",
        "GET / HTTP/2.0",
        "GET / http/1.1",
        "GET /",
        "GET / HTTP/1.1 x",
        "G\"T / HTTP/1.1",
        "GET x HTTP/1.1",
        "GET * HTTP/1.1",
        "\0",
    ] {
        for rig in &rigs {
            let mut client = rig.client();
            client.send(&request(line, "\r\n"));
            assert_eq!(client.response().status(), 400, "{line:?}");
            assert!(client.ended(), "{line:?}");
        }
    }
    assert!(upstream.requests().is_empty());
}

#[test]
fn response_transfer_encoding_overrides_length() {
    let upstream = Upstream::answering(|_| {
        Some(
            "HTTP/1.1 200 OK\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n\
             7\r\nwhole o\r\n2\r\nne\r\n0\r\n\r\n"
                .to_owned(),
        )
    });
    let response = Rig::single(&upstream).get("/");
    assert!(response.header("content-length").is_empty());
    assert_eq!(response.text(), "whole one");
}

#[test]
fn ingress_survives_arbitrary_bytes() {
    let upstream = Upstream::text("one");
    let http = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let rig = Rig::on(http, 2, IngressLimits::default());
    rig.route("a.test", "", &[&upstream]);
    let chunk = prop_oneof![
        proptest::collection::vec(any::<u8>(), 0..200),
        Just(get("/").into_bytes()),
        Just(b"POST / HTTP/1.1\r\nHost: a.test\r\n".to_vec()),
        Just(b"Transfer-Encoding: chunked\r\n\r\n".to_vec()),
        Just(b"Content-Length: 7\r\n\r\n".to_vec()),
        Just(b"Connection: upgrade\r\nUpgrade: x\r\nExpect: 100-continue\r\n".to_vec()),
        Just(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec()),
        Just(b"5\r\nabcde\r\n0\r\n\r\n".to_vec()),
    ];
    let config = Config {
        cases: 150,
        failure_persistence: None,
        ..Config::default()
    };
    let strategy = proptest::collection::vec(chunk, 0..6);
    let outcome = TestRunner::new(config).run(&strategy, |chunks| {
        let mut client = rig.client();
        for chunk in chunks {
            // The ingress may already have closed the connection, which is acceptable.
            let _ = client.write(&chunk);
        }
        client.finish();
        client.rest();
        prop_assert_eq!(rig.get("/").status(), 200);
        Ok(())
    });
    outcome.unwrap();
}

#[test]
fn upstream_connection_is_not_reused_after_an_unclear_end() {
    let injected = "HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\ninjected";
    for response in [
        format!("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok{injected}"),
        format!("HTTP/1.1 204 No Content\r\nContent-Length: 46\r\n\r\n{injected}"),
        "HTTP/1.1 200 OK\r\nContent-Length: 9\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"
            .into(),
        "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n".into(),
    ] {
        let sent = response.clone();
        let upstream = Upstream::answering(move |_| Some(sent.clone()));
        let rig = Rig::single(&upstream);
        let mut client = rig.client();
        for _ in 0..2 {
            client.send(&get("/"));
            let answer = if response.contains("204") {
                client.bodiless()
            } else {
                client.response()
            };
            assert_ne!(answer.text(), "injected", "{response}");
        }
        assert_eq!(upstream.connections(), 2, "{response}");
    }
}

#[test]
fn only_announced_and_harmless_trailers_reach_the_upstream() {
    let (sender, received) = std::sync::mpsc::channel();
    let upstream = Upstream::raw(move |mut wire| {
        wire.head();
        let lines = std::iter::from_fn(|| wire.line()).take_while(|it| !it.trim().is_empty());
        sender.send(lines.collect::<Vec<_>>().concat()).unwrap();
    });
    let rig = Rig::single(&upstream);
    let mut client = rig.client();
    client.send(
        "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\
         Trailer: X-Sum, Host\r\n\r\n0\r\nX-Sum: 1\r\nHost: b.test\r\nX-Other: 2\r\n\r\n",
    );
    let body = received.recv_timeout(DEADLINE).unwrap().to_lowercase();
    assert!(body.contains("x-sum: 1"), "{body}");
    assert!(
        !body.contains("b.test") && !body.contains("other"),
        "{body}"
    );
}
