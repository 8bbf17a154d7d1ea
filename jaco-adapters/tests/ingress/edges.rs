//! Tests of what real clients and servers expect beyond the usual request.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Empty};
use jaco_adapters::ingress::{IngressLimits, IngressSettings};
use jaco_adapters::transport::any_issuer;
use jaco_core::cluster::deployment::Maintenance;
use jaco_core::ingress::Route;
use jaco_core::ingress::trust::ProxyHeaderPolicy;
use jaco_testkit::routes::policy;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::proxy_protocol::balancers;
use super::rules::{blob, request, rig, with_policy};
use super::support::{
    Authority, Rig, TlsClient, Upstream, Wire, get, ok, post, sealer, secure, speak,
    speak_with_window,
};

fn responding(response: &'static str) -> Upstream {
    Upstream::answering(move |_| Some(format!("HTTP/1.1 {response}")))
}

pub(super) fn with_certificate(rig: &Rig, authority: &Authority, name: &str, serial: u8) {
    let issued = Arc::new(authority.issue(name, serial));
    rig.change(|table| drop(table.certificates.insert(name.into(), issued)));
}

#[test]
fn caching_headers_do_not_apply_to_errors() {
    let keys = "response_headers: {Cache-Control: 'max-age=31536000', X-Team: shop}";
    let failing = responding("500 Oops\r\nCache-Control: no-store\r\nContent-Length: 0\r\n\r\n");

    let error = rig(&failing, policy(keys)).get("/");
    assert_eq!(error.header("cache-control"), ["no-store"]);
    assert_eq!(error.header("x-team"), ["shop"]);

    let success = rig(&Upstream::text("ok"), policy(keys)).get("/");
    assert_eq!(success.header("cache-control"), ["max-age=31536000"]);
}

#[test]
fn json_error_is_replaced_only_for_a_browser() {
    let upstream = responding(
        "422 No\r\nContent-Type: application/json\r\nContent-Disposition: attachment\r\n\
         Content-Length: 2\r\n\r\n{}",
    );
    let mut policy = policy("compress: false");
    policy.rules.error_pages.insert("4xx".into(), "hash".into());
    policy.blobs.insert("hash".into(), blob("<p>Sorry"));
    let rig = rig(&upstream, policy);
    let ask = |accept: &str| rig.ask(&request(&format!("Accept: {accept}\r\n")));

    assert_eq!(ask("application/json, text/html;q=0").text(), "{}");
    assert_eq!(
        ask("text/html, image/gif, image/jpeg, *; q=.2").text(),
        "{}"
    );
    let page = ask("text/html,application/xhtml+xml,*/*;q=0.8");
    assert_eq!(page.text(), "<p>Sorry");
    assert_eq!(page.header("vary"), ["Accept"]);
    assert!(page.header("content-disposition").is_empty());
}

#[test]
fn unread_error_responses_share_their_page() {
    let (authority, upstream, rig) = (Authority::new(), Upstream::text("one"), Rig::new());
    let page = blob(&"x".repeat(1 << 20));
    let mut policy = policy("allow: 192.0.2.1");
    policy.rules.error_pages.insert("4xx".into(), "hash".into());
    policy.blobs.insert("hash".into(), Arc::clone(&page));
    let route = with_policy(&[&upstream], policy);
    rig.add("a.test", Route { tls: true, ..route });
    with_certificate(&rig, &authority, "a.test", 1);
    let owners = Arc::strong_count(&page);

    speak_with_window(&rig, &authority, 1_024, async |mut sender| {
        let mut unread = Vec::new();
        for _ in 0..8 {
            let request = Request::get("https://a.test/").header("accept", "text/html");
            let request = request.body(Empty::<Bytes>::new()).unwrap();
            unread.push(sender.send_request(request).await.unwrap());
        }

        assert_eq!(Arc::strong_count(&page), owners + unread.len());
    });
}

#[test]
fn not_modified_varies_like_the_compressed_response() {
    let upstream = responding("304 Not Modified\r\nETag: \"1\"\r\n\r\n");
    let rig = Rig::single(&upstream);
    let mut client = rig.client();

    client.send(&request(
        "Accept-Encoding: gzip\r\nIf-None-Match: \"1\"\r\n",
    ));

    let response = client.bodiless();
    assert_eq!(response.header("etag"), ["\"1\""]);
    assert_eq!(response.header("vary"), ["Accept-Encoding"]);
}

#[test]
fn connection_is_not_used_after_its_announced_timeout() {
    let upstream = responding("200 OK\r\nKeep-Alive: timeout=1\r\nContent-Length: 0\r\n\r\n");
    let rig = Rig::single(&upstream);

    rig.get("/");
    sleep(Duration::from_millis(600));
    rig.get("/");

    assert_eq!(upstream.connections(), 2);
}

#[test]
fn post_gets_a_connection_that_was_used_recently() {
    let upstream = Upstream::text("ok");
    let rig = Rig::single(&upstream);

    rig.get("/");
    sleep(Duration::from_millis(1_100));
    rig.get("/");
    assert_eq!(upstream.connections(), 1);

    sleep(Duration::from_millis(1_100));
    rig.ask(&post("order"));
    assert_eq!(upstream.connections(), 2);
}

#[test]
fn header_names_have_their_usual_spelling() {
    let upstream = responding(
        "101 Switching Protocols\r\nUpgrade: websocket\r\nsec-websocket-accept: b\r\n\r\n",
    );
    let rig = Rig::single(&upstream);
    let mut client = rig.client();

    client.send(&request(
        "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-key: a\r\nsoapaction: c\r\n",
    ));

    assert!(client.bodiless().head.contains("\nSec-WebSocket-Accept: b"));
    let head = upstream.request().head;
    for line in [
        "Sec-WebSocket-Key: a",
        "SOAPAction: c",
        "Host: a.test",
        "X-Real-IP: 127.0.0.1",
    ] {
        assert!(head.lines().any(|sent| sent == line), "{line} in {head}");
    }
}

#[test]
fn websocket_headers_are_spelled_without_an_upgrade() {
    let upstream = responding("200 OK\r\nsec-websocket-accept: b\r\nContent-Length: 0\r\n\r\n");

    let head = Rig::single(&upstream).get("/").head;

    assert!(head.contains("\nSec-WebSocket-Accept: b"), "{head}");
}

#[test]
fn port_of_the_host_is_kept() {
    let upstream = Upstream::text("ok");
    let moved = rig(&upstream, policy("redirect: /help/*")).ask(&get("a.test:8080", "/a"));
    assert_eq!(moved.header("location"), ["http://a.test:8080/help/a"]);

    Rig::single(&upstream).ask(&get("a.test:8080", "/"));
    assert_eq!(upstream.request().header("x-forwarded-port"), ["8080"]);
}

#[test]
fn real_ip_is_the_client_behind_a_trusted_balancer() {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let rig = Rig::start(IngressSettings {
        trusted: balancers(&["127.0.0.1"], ProxyHeaderPolicy::Off),
        ..IngressSettings::new(any, any, Arc::new(sealer()))
    });
    let upstream = Upstream::text("ok");
    rig.route("a.test", "", &[&upstream]);

    rig.ask(&request(
        "X-Real-IP: 10.0.0.1\r\nX-Forwarded-For: 10.0.0.1, [2001:db8::1]\r\n",
    ));

    assert_eq!(upstream.request().header("x-real-ip"), ["2001:db8::1"]);
}

#[test]
fn redirects_of_a_service_get_the_stripped_prefix() {
    let upstream = Upstream::answering(|request| {
        let location = request.header("x-to")[0];
        Some(format!(
            "HTTP/1.1 302 X\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n"
        ))
    });
    let policy = policy("path: /page, strip_path: true, prefix_redirects: true");
    let rig = Rig::new();
    let route = Route {
        path: "/page".to_owned(),
        strip_path: true,
        ..with_policy(&[&upstream], policy)
    };
    rig.add("a.test", route);

    assert_eq!(
        rig.get("/page?x=1").header("location"),
        ["http://a.test/page/?x=1"]
    );
    let listing = rig.ask(&request("X-To: a\r\n").replace("GET", "PROPFIND"));
    assert_eq!(listing.header("location"), ["a"]);

    for (sent, received) in [
        ("/dir/", "/page/dir/"),
        ("http://a.test:80/dir?a", "http://a.test:80/page/dir?a"),
        ("http://a.test?a", "http://a.test/page/?a"),
        ("http://a.test:8080/dir", "http://a.test:8080/dir"),
        ("/café", "/page/café"),
        ("/page/dir/", "/page/dir/"),
        ("//b.test/dir", "//b.test/dir"),
        ("dir/", "dir/"),
    ] {
        let response = rig.ask(&request(&format!("X-To: {sent}\r\n")).replace("/page?", "/page/?"));
        assert_eq!(response.header("location"), [received]);
    }
}

#[test]
fn download_is_not_resumed_in_another_coding() {
    let upstream = Upstream::answering(|request| Some(ok(&request.header("range").join(""))));
    let range_of = |keys: &str, lines: &str| {
        let resumed = request(&format!("Range: bytes=9-\r\n{lines}"));
        rig(&upstream, policy(keys)).ask(&resumed).text().to_owned()
    };
    let compressed = "If-Range: \"a\"\r\nAccept-Encoding: gzip\r\n";

    assert_eq!(range_of("sticky: true", compressed), "");
    assert_eq!(range_of("compress: false", compressed), "bytes=9-");
    assert_eq!(range_of("sticky: true", "If-Range: \"a\"\r\n"), "bytes=9-");
    assert_eq!(
        range_of("sticky: true", "Accept-Encoding: gzip\r\n"),
        "bytes=9-"
    );
}

#[test]
fn replica_without_tls_is_named_as_the_cause() {
    let upstream = Upstream::raw(|mut wire| {
        wire.send("HTTP/1.1 400 Bad Request\r\n\r\n");
        let _ = std::io::copy(&mut wire.stream(), &mut std::io::sink());
    });

    let response = rig(&upstream, policy("upstream_tls: true")).get("/");

    assert_eq!(response.status(), 502);
    assert!(response.text().contains("upstream_tls"));
}

#[test]
fn maintenance_admits_listed_clients_and_holds_no_denied_one() {
    let upstream = Upstream::text("open");
    for (keys, status) in [
        ("maintenance_allow: private", 200),
        ("allow: 192.0.2.1", 403),
    ] {
        let mut policy = policy(keys);
        policy.maintenance = Some(Maintenance {
            message: String::new(),
            hold: Some(Duration::from_secs(600)),
        });

        assert_eq!(rig(&upstream, policy).get("/").status(), status);
    }
}

#[test]
fn processing_extends_the_timeout_and_hints_are_kept() {
    let upstream = Upstream::raw(|mut wire| {
        wire.request();
        wire.send("HTTP/1.1 103 Early Hints\r\nLink: </a.css>; rel=preload\r\n\r\n");
        for _ in 0..25 {
            wire.send("HTTP/1.1 102 Processing\r\n\r\n");
            sleep(Duration::from_millis(100));
        }
        wire.send(&ok("done"));
    });
    let rig = Rig::with_limits(IngressLimits {
        response_header: Duration::from_secs(2),
        ..IngressLimits::default()
    });
    rig.route("a.test", "", &[&upstream]);

    let response = rig.get("/");

    assert_eq!(response.text(), "done");
    assert_eq!(response.header("link"), ["</a.css>; rel=preload"]);
}

#[test]
fn client_without_a_server_name_gets_a_certificate() {
    let (authority, upstream, rig) = (Authority::new(), Upstream::text("one"), Rig::new());
    rig.add("a.test", secure(&upstream));
    with_certificate(&rig, &authority, "a.test", 1);
    let address = rig.ingress.https_address().unwrap();

    let client = TlsClient::connect(address, "127.0.0.1", any_issuer::client_config()).unwrap();
    assert_ne!(client.serial(), "01");
    let mut wire = client.wire();
    wire.send(&get("a.test", "/"));
    assert_eq!(wire.response().text(), "one");

    with_certificate(&rig, &authority, "127.0.0.1", 2);
    let verified = TlsClient::connect(address, "127.0.0.1", authority.client(&[])).unwrap();
    assert_eq!(verified.serial(), "02");
}

#[test]
fn replica_with_a_self_signed_certificate_is_reached_over_tls() {
    let generated = rcgen::generate_simple_self_signed(["other.test".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(generated.signing_key.serialize_der());
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let config = ServerConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![generated.cert.der().clone()], key.into());
    let config = Arc::new(config.unwrap());
    let upstream = Upstream::raw(move |plain| {
        let [tcp, other] = [(); 2].map(|()| plain.stream().try_clone().unwrap());
        let mut tls = StreamOwned::new(ServerConnection::new(Arc::clone(&config)).unwrap(), tcp);
        while tls.conn.is_handshaking() {
            tls.conn.complete_io(&mut tls.sock).unwrap();
        }

        let name = tls.conn.server_name().unwrap().to_owned();
        let mut wire = Wire::over(Box::new(tls), other);
        while let Some(request) = wire.request() {
            wire.send(&ok(&format!("{name} {}", request.text())));
        }
    });
    let rig = rig(&upstream, policy("upstream_tls: true"));

    let large = "x".repeat(3 << 20);
    assert!(rig.ask(&post(&large)).text() == format!("a.test {large}"));
    assert_eq!(rig.get("/").text(), "a.test ");
    assert_eq!(upstream.connections(), 1);
}

#[test]
fn grpc_caller_gets_a_status_for_a_password_prompt() {
    let (authority, upstream, rig) = (Authority::new(), Upstream::text("one"), Rig::new());
    let mut policy = policy("basic_auth: users");
    policy.blobs.insert(String::new(), blob("ada:secret"));
    rig.add(
        "a.test",
        Route {
            tls: true,
            ..with_policy(&[&upstream], policy)
        },
    );
    with_certificate(&rig, &authority, "a.test", 1);

    speak(&rig, &authority, async |mut sender| {
        let call = Request::post("https://a.test/a.B/C").header("content-type", "application/grpc");
        let response = sender
            .send_request(call.body(Empty::<Bytes>::new()).unwrap())
            .await
            .unwrap();

        assert_eq!(response.headers()["grpc-status"], "16");
        assert!(response.collect().await.unwrap().to_bytes().is_empty());
    });
}
