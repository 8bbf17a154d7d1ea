//! Tests of route rules: redirects, access, limits, headers, sticky sessions and maintenance.

use std::io::{ErrorKind, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use jaco_adapters::ingress::IngressSettings;
use jaco_core::cluster::deployment::Maintenance;
use jaco_core::ingress::Route;
use jaco_core::ingress::route_rules::RoutePolicy;
use jaco_core::ingress::trust::ProxyHeaderPolicy;
use jaco_core::manifest::spec::Content;
use jaco_core::ports::IngressProxy;
use jaco_testkit::routes::policy;

use super::proxy_protocol::balancers;
use super::support::{DEADLINE, Message, Rig, Upstream, addresses, post, route, sealer};

const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\n";

pub(super) fn with_policy(upstreams: &[&Upstream], policy: RoutePolicy) -> Route {
    Route {
        policy: Some(Arc::new(policy)),
        ..route("", false, &addresses(upstreams))
    }
}

pub(super) fn rig(upstream: &Upstream, policy: RoutePolicy) -> Rig {
    let rig = Rig::new();
    rig.add("a.test", with_policy(&[upstream], policy));
    rig
}

pub(super) fn request(headers: &str) -> String {
    format!("GET /page?x=1 HTTP/1.1\r\nHost: a.test\r\n{headers}\r\n")
}

pub(super) fn blob(text: &str) -> Arc<Content> {
    Arc::new(Content::of(text.as_bytes().to_vec()))
}

#[test]
fn redirect_keeps_path_and_method() {
    let upstream = Upstream::text("unused");
    let rig = rig(&upstream, policy("redirect: 'https://b.test'"));
    let moved = rig.get("/a/b?c=d");
    assert_eq!(moved.status(), 301);
    assert_eq!(moved.header("location"), ["https://b.test/a/b?c=d"]);
    assert_eq!(rig.ask(&post("x")).status(), 308);
    assert!(upstream.requests().is_empty());
}

#[test]
fn forwarded_address_counts_only_from_trusted_proxies() {
    let upstream = Upstream::text("inside");
    let allowed = || with_policy(&[&upstream], policy("allow: [203.0.113.0/24]"));
    let status = |rig: &Rig, chain: &str| {
        let request = request(&format!("X-Forwarded-For: {chain}\r\n"));
        rig.ask(&request).status()
    };
    let direct = Rig::new();
    direct.add("a.test", allowed());
    assert_eq!(status(&direct, "203.0.113.5"), 403);

    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let balanced = Rig::start(IngressSettings {
        trusted: balancers(&["127.0.0.1"], ProxyHeaderPolicy::Off),
        ..IngressSettings::new(any, any, Arc::new(sealer()))
    });
    balanced.add("a.test", allowed());
    assert_eq!(status(&balanced, "203.0.113.5"), 200);
    assert_eq!(status(&balanced, "203.0.113.5, 198.51.100.1"), 403);
    assert_eq!(status(&balanced, "203.0.113.5, unknown"), 403);
}

#[test]
fn unlisted_balancer_does_not_count_as_a_private_client() {
    let rig = rig(&Upstream::text("inside"), policy("allow: [private]"));

    assert_eq!(rig.ask(&request("")).status(), 200);
    for name in ["X-Forwarded-For: ", "X-Real-IP: ", "Forwarded: for="] {
        let forwarded = request(&format!("{name}203.0.113.5\r\n"));
        assert_eq!(rig.ask(&forwarded).status(), 403, "{name}");
    }
}

#[test]
fn headers_are_set_and_removed() {
    let response = "HTTP/1.1 200 OK\r\nServer: x\r\nX-Frame-Options: DENY\r\nContent-Length: 0";
    let upstream = Upstream::answering(move |_| Some(format!("{response}\r\n\r\n")));
    let keys = "request_headers: {X-Team: shop, X-Debug: ''}, security_headers: true, \
                response_headers: {Server: null, X-Robots-Tag: none}";
    let response = rig(&upstream, policy(keys)).ask(&request("X-Team: a\r\nX-Debug: 1\r\n"));
    assert_eq!(upstream.request().header("x-team"), ["shop"]);
    assert!(upstream.request().header("x-debug").is_empty());
    assert!(response.header("server").is_empty());
    assert_eq!(response.header("x-robots-tag"), ["none"]);
    assert_eq!(response.header("x-frame-options"), ["DENY"]);
    assert_eq!(response.header("x-content-type-options"), ["nosniff"]);
    assert!(response.header("strict-transport-security").is_empty());
}

#[test]
fn body_over_the_limit_is_rejected_however_it_is_framed() {
    let upstream = Upstream::text("stored");
    let rig = rig(&upstream, policy("max_body: 10"));
    assert_eq!(rig.ask(&post("0123456789")).status(), 200);
    assert_eq!(rig.ask(&post("0123456789a")).status(), 413);

    let reader = Upstream::raw(|mut wire| drop(wire.rest()));
    let rig = self::rig(&reader, policy("max_body: 10"));
    let head = "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n";
    let chunked = format!("{head}6\r\n012345\r\n6\r\n012345\r\n0\r\n\r\n");
    assert_eq!(rig.ask(&chunked).status(), 413);
}

#[test]
fn idle_timeout_closes_stalled_bodies_and_tunnels() {
    for (headers, status, response) in [
        ("", 200, "OK\r\nContent-Length: 100"),
        (UPGRADE, 101, "Switching Protocols\r\nUpgrade: websocket"),
    ] {
        let (closed, closes) = mpsc::channel();
        let upstream = Upstream::raw(move |mut wire| {
            wire.request();
            wire.send(&format!("HTTP/1.1 {status} {response}\r\n\r\nfirst\n"));
            // Only the ingress may end the connection.
            wire.stream().set_read_timeout(None).unwrap();
            let _ = closed.send(wire.rest());
        });
        let rig = rig(&upstream, policy("idle_timeout: 1s"));
        rig.route("a.test", "/default", &[&upstream]);
        let [patient, mut limited] = ["/default", "/"].map(|path| {
            let mut client = rig.client();
            client.send(&request(headers).replace("/page", path));
            assert_eq!(client.bodiless().status(), status);
            assert_eq!(client.line().unwrap(), "first");
            client
        });
        assert!(limited.ended(), "{status}");
        assert_eq!(closes.recv_timeout(DEADLINE).unwrap(), b"");

        // This connection has been idle for longer, on a route without the rule.
        patient.stream().set_nonblocking(true).unwrap();
        let pending = patient.stream().peek(&mut [0]).unwrap_err();
        assert_eq!(pending.kind(), ErrorKind::WouldBlock, "{status}");
    }
}

#[test]
fn rate_limit_counts_requests_of_other_nodes() {
    let upstream = Upstream::text("ok");
    let [first, second] = [(); 2].map(|()| rig(&upstream, policy("rate_limit: 3/h")));
    assert_eq!([(); 2].map(|()| first.get("/").status()), [200, 200]);
    let usage = first.ingress.take_rate_usage();
    second.ingress.add_rate_usage(&usage);
    assert_eq!(second.get("/").status(), 200);
    let rejected = second.get("/");
    assert_eq!(rejected.status(), 429);
    let wait: u32 = rejected.header("retry-after")[0].parse().unwrap();
    assert!((1..=1_200).contains(&wait), "{wait}");
}

#[test]
fn sticky_client_keeps_its_replica_until_it_is_gone() {
    let upstreams = [Upstream::text("0"), Upstream::text("1")];
    let rig = Rig::new();
    let sticky = |upstreams: &[&Upstream]| with_policy(upstreams, policy("sticky: true"));
    rig.add("a.test", sticky(&[&upstreams[0], &upstreams[1]]));
    let first = rig.get("/");
    let cookie = first.header("set-cookie")[0].split(';').next().unwrap();
    let again = request(&format!("Cookie: other=é; {cookie}\r\n"));
    for _ in 0..20 {
        let response = rig.ask(&again);
        assert_eq!(response.text(), first.text());
        assert!(response.header("set-cookie").is_empty());
    }
    let other = &upstreams[usize::from(first.text() == "0")];
    let routes = vec![sticky(&[other])];
    rig.change(|table| drop(table.domains.insert("a.test".into(), routes)));
    let moved = rig.ask(&again);
    assert_ne!(moved.text(), first.text());
    assert_eq!(moved.header("set-cookie").len(), 1);
}

#[test]
fn error_page_replaces_the_body_for_browsers_only() {
    let response = "HTTP/1.1 500 Oops\r\nContent-Encoding: gzip\r\nContent-Length: 2\r\n\r\n{}";
    let upstream = Upstream::answering(move |_| Some(response.to_owned()));
    let mut policy = policy("compress: false");
    policy.rules.error_pages.insert("5xx".into(), "hash".into());
    policy.blobs.insert("hash".into(), blob("<p>Sorry"));
    let rig = rig(&upstream, policy);
    assert_eq!(rig.get("/").text(), "{}");
    let page = rig.ask(&request("Accept: text/html,*/*\r\n"));
    assert_eq!((page.status(), page.text()), (500, "<p>Sorry"));
    assert!(page.header("content-encoding").is_empty());
}

fn maintenance(hold: Option<Duration>) -> RoutePolicy {
    let mut policy = RoutePolicy::default();
    let message = "Back <soon>".to_owned();
    policy.maintenance = Some(Maintenance { message, hold });
    policy
}

#[test]
fn maintenance_answers_503_after_the_hold() {
    let upstream = Upstream::text("open");
    for hold in [None, Some(Duration::from_millis(20))] {
        let rig = rig(&upstream, maintenance(hold));
        let response = rig.get("/");
        assert_eq!((response.status(), response.text()), (503, "Back <soon>\n"));
        let page = rig.ask(&request("Accept: text/html\r\n"));
        assert!(page.text().contains("<p>Back &lt;soon></p>"));
    }
    assert!(upstream.requests().is_empty());
}

#[test]
fn held_request_reaches_the_replica_that_serves_afterwards() {
    let (old, new) = (Upstream::text("old"), Upstream::text("new"));
    let rig = rig(&old, maintenance(Some(Duration::from_secs(600))));
    let mut client = rig.client();
    client.send(&post("order"));
    // The only worker has read the first request by the time it has answered a later one.
    assert_eq!(rig.ask(&super::support::get("b.test", "/")).status(), 404);
    rig.route("b.test", "", &[&old]);
    let open = route("", false, &[new.address]);
    rig.change(|table| drop(table.domains.insert("a.test".into(), vec![open])));
    assert_eq!(client.response().text(), "new");
    assert_eq!(new.request().text(), "order");
    assert!(old.requests().is_empty());
}

fn page(headers: &'static str) -> Upstream {
    Upstream::answering(move |_| {
        let head = format!("HTTP/1.1 200 OK\r\n{headers}\r\nETag: \"1\"\r\nContent-Length: 5000");
        Some(format!("{head}\r\n\r\n{}", "page ".repeat(1_000)))
    })
}

pub(super) fn decoder<'a>(coding: &str, bytes: &'a [u8]) -> Box<dyn Read + 'a> {
    match coding {
        "zstd" => Box::new(zstd::Decoder::new(bytes).unwrap()),
        "br" => Box::new(brotli::Decompressor::new(bytes, 4_096)),
        _ => Box::new(flate2::read::GzDecoder::new(bytes)),
    }
}

#[test]
fn text_is_compressed_by_default() {
    let upstream = page("Content-Type: text/html; charset=utf-8");
    let rig = Rig::single(&upstream);
    let mut client = rig.client();
    // More responses than a worker has encoders.
    for coding in ["zstd", "br", "gzip"].repeat(15) {
        client.send(&request(&format!("Accept-Encoding: {coding}\r\n")));
        let response = client.response();
        assert_eq!(response.header("content-encoding"), [coding]);
        assert_eq!(response.header("etag"), ["\"1\""]);
        assert_eq!(response.header("vary"), ["Accept-Encoding"]);
        let text = std::io::read_to_string(decoder(coding, &response.body)).unwrap();
        assert!(text == "page ".repeat(1_000) && response.body.len() < 200);
    }
    assert_eq!(upstream.connections(), 1);
}

#[test]
fn compression_is_skipped_where_it_would_harm() {
    let accept = "Accept-Encoding: gzip\r\n";
    let is_unchanged = |response: Message| response.body.len() == 5_000;
    for headers in [
        "Content-Type: image/png",
        "Content-Type: text/event-stream",
        "Content-Type: text/html\r\nContent-Encoding: br",
        "Content-Type: text/html\r\nCache-Control: public, no-transform",
        "Content-Type: text/html\r\nContent-Range: bytes 0-4999/5000",
    ] {
        let response = Rig::single(&page(headers)).ask(&request(accept));
        assert!(is_unchanged(response), "{headers}");
    }
    let html = page("Content-Type: text/html");
    for credentials in ["Cookie: a=b", "Authorization: Basic YTpi"] {
        let cross_site = format!("{accept}Sec-Fetch-Site: cross-site\r\n{credentials}\r\n");
        assert!(is_unchanged(Rig::single(&html).ask(&request(&cross_site))));
    }
    assert!(is_unchanged(Rig::single(&html).get("/")));
    let disabled = rig(&html, policy("compress: false"));
    assert!(is_unchanged(disabled.ask(&request(accept))));
}

#[test]
fn compressed_stream_is_not_delayed() {
    let upstream = Upstream::raw(|mut wire| {
        wire.request();
        let head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nTransfer-Encoding: chunked";
        wire.send(&format!("{head}\r\n\r\n5\r\nfirst\r\n"));
        wire.rest();
    });
    for coding in ["zstd", "br", "gzip"] {
        let rig = Rig::single(&upstream);
        let mut client = rig.client();
        client.send(&request(&format!("Accept-Encoding: {coding}\r\n")));
        assert_eq!(client.bodiless().header("content-encoding"), [coding]);
        let (mut received, mut text) = (Vec::new(), [0; 5]);
        while decoder(coding, &received).read_exact(&mut text).is_err() {
            received.extend(client.chunk().unwrap());
        }
        assert_eq!(&text, b"first");
    }
}
