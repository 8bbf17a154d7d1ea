//! Tests of TLS: certificate selection, certificate replacement and redirects from plain HTTP.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use jaco_adapters::ingress::{IngressLimits, IngressSettings};
use jaco_core::cluster::certs::Issued;
use jaco_core::id::Domain;
use jaco_core::ingress::route_rules::RoutePolicy;
use jaco_core::manifest::route_rules::OnDemand;
use jaco_core::ports::IngressProxy;
use rustls::version::{TLS12, TLS13};

use super::support::{
    Authority, DEADLINE, Message, Rig, TlsClient, Upstream, Wire, free_port, get, large, sealer,
    secure, until,
};

fn show(rig: &Rig, domain: &str, served: Issued) {
    rig.change(|table| {
        table
            .certificates
            .insert(Domain::from(domain), Arc::new(served));
    });
}

/// Creates a rig with one upstream behind `a.test` and a certificate with serial 1.
fn rig(authority: &Authority, upstream: &Upstream) -> Rig {
    let rig = Rig::new();
    rig.add("a.test", secure(upstream));
    show(&rig, "a.test", authority.issue("a.test", 1));
    rig
}

fn connect_tls(rig: &Rig, authority: &Authority) -> TlsClient {
    let address = rig.ingress.https_address().unwrap();
    TlsClient::connect(address, "a.test", authority.client(&["http/1.1"])).unwrap()
}

fn ask(rig: &Rig, authority: &Authority, request: &str) -> Message {
    let mut wire = connect_tls(rig, authority).wire();
    wire.send(request);
    wire.response()
}

#[test]
fn tls_1_2_and_1_3_work_and_set_forwarded_proto() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let rig = rig(&authority, &upstream);
    for version in [&TLS12, &TLS13] {
        let config = authority.client_of(&[version], &[]);
        let address = rig.ingress.https_address().unwrap();
        let client = TlsClient::connect(address, "a.test", config).unwrap();
        assert_eq!(client.serial(), "01");
        let mut wire = client.wire();
        wire.send(&get("a.test", "/"));
        assert_eq!(wire.response().text(), "one");
    }
    for request in upstream.requests() {
        assert_eq!(request.header("x-forwarded-proto"), ["https"]);
    }
}

#[test]
fn certificate_is_selected_by_server_name() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let rig = rig(&authority, &upstream);
    rig.add("b.test", secure(&upstream));
    show(&rig, "b.test", authority.issue("b.test", 2));
    let address = rig.ingress.https_address().unwrap();
    for (host, serial) in [("a.test", "01"), ("b.test", "02"), ("B.test", "02")] {
        let client = TlsClient::connect(address, host, authority.client(&[])).unwrap();
        assert_eq!(client.serial(), serial);
    }
    for host in ["c.test", "127.0.0.1"] {
        assert!(
            TlsClient::connect(address, host, authority.client(&[])).is_err(),
            "{host}"
        );
    }
}

#[test]
fn regression_new_certificate_is_served_without_restart() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let rig = rig(&authority, &upstream);
    let mut open = connect_tls(&rig, &authority).wire();
    for serial in 2..5 {
        show(&rig, "a.test", authority.issue("a.test", serial));
        assert_eq!(
            connect_tls(&rig, &authority).serial(),
            format!("{serial:02}")
        );
        // Existing connections stay open.
        open.send(&get("a.test", "/"));
        assert_eq!(open.response().text(), "one");
    }
}

#[test]
fn tls_is_served_only_while_certificate_exists() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let rig = Rig::new();
    rig.add("a.test", secure(&upstream));
    assert_eq!(rig.ingress.https_address(), None);
    // Without a usable certificate, no request reaches the service in clear text.
    assert_eq!(rig.get("/").status(), 503);
    let mut broken = authority.issue("a.test", 1);
    broken.key_sealed = authority.issue("b.test", 1).key_sealed;
    show(&rig, "a.test", broken);
    assert_eq!(rig.ingress.https_address(), None);
    assert_eq!(rig.get("/").status(), 503);
    show(&rig, "a.test", authority.issue("a.test", 2));
    assert_eq!(ask(&rig, &authority, &get("a.test", "/")).text(), "one");
    assert_eq!(rig.get("/").status(), 308);
    let address = rig.ingress.https_address().unwrap();
    rig.change(|table| table.certificates.clear());
    until("TLS is no longer served", || {
        TcpStream::connect(address).is_err()
    });
    assert_eq!(rig.get("/").status(), 503);
}

#[test]
fn plain_http_is_redirected_to_https() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let port = free_port();
    let local = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let rig = Rig::start(IngressSettings {
        workers: 1,
        ..IngressSettings::new(local(0), local(port), Arc::new(sealer()))
    });
    rig.add("a.test", secure(&upstream));
    rig.route("plain.test", "", &[&upstream]);
    show(&rig, "a.test", authority.issue("a.test", 1));
    let to = |request: &str| {
        let response = rig.ask(request);
        assert_eq!(response.status(), 308, "{}", response.head);
        response.header("location")[0].to_owned()
    };
    let at = format!("https://a.test:{port}");
    assert_eq!(
        to(&get("a.test", "/x/y?q=%2f&r")),
        format!("{at}/x/y?q=%2f&r")
    );
    assert_eq!(to(&get("a.test:8080", "/")), format!("{at}/"));
    let post = "POST /f HTTP/1.1\r\nHost: a.test\r\nContent-Length: 2\r\n\r\nhi";
    assert_eq!(to(post), format!("{at}/f"));
    // A domain without TLS is served only over plain HTTP.
    assert_eq!(rig.ask(&get("plain.test", "/")).text(), "one");
    assert_eq!(ask(&rig, &authority, &get("plain.test", "/")).status(), 404);
}

#[test]
fn regression_challenge_precedes_routes_and_redirects() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let rig = rig(&authority, &upstream);
    rig.change(|table| {
        table
            .challenges
            .insert("tok-1".to_owned(), "tok-1.print".to_owned());
    });
    for host in ["a.test", "nobody.test"] {
        let path = "/.well-known/acme-challenge/tok-1";
        let response = rig.ask(&get(host, path));
        assert_eq!((response.status(), response.text()), (200, "tok-1.print"));
    }
    assert_eq!(upstream.requests().len(), 0);
    // An unknown challenge may belong to the service itself, so it is forwarded.
    let other = "/.well-known/acme-challenge/tok-2";
    assert_eq!(ask(&rig, &authority, &get("a.test", other)).text(), "one");
    assert_eq!(rig.ask(&get("nobody.test", other)).status(), 404);
}

#[test]
fn incomplete_handshake_times_out() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let rig = Rig::with_limits(IngressLimits {
        header_read: Duration::from_millis(200),
        ..IngressLimits::default()
    });
    rig.add("a.test", secure(&upstream));
    show(&rig, "a.test", authority.issue("a.test", 1));
    let mut silent = Wire::connect(rig.ingress.https_address().unwrap());
    assert!(silent.ended());
}

#[test]
fn close_notify_cancels_upstream_request() {
    let authority = Authority::new();
    let (left, leaves) = mpsc::channel();
    let upstream = Upstream::raw(move |mut wire| {
        wire.request();
        left.send(()).unwrap();
        assert!(wire.ended());
        left.send(()).unwrap();
    });
    let rig = rig(&authority, &upstream);
    let mut stream = connect_tls(&rig, &authority).stream;
    stream.write_all(get("a.test", "/").as_bytes()).unwrap();
    leaves.recv_timeout(DEADLINE).unwrap();
    stream.conn.send_close_notify();
    stream.flush().unwrap();
    leaves.recv_timeout(DEADLINE).unwrap();
}

#[test]
fn websocket_passes_through_tls() {
    let authority = Authority::new();
    let upstream = Upstream::raw(|mut wire| {
        if wire.head().is_some() {
            wire.send("HTTP/1.1 101 Switching Protocols\r\n");
            wire.send("Connection: upgrade\r\nUpgrade: websocket\r\n\r\n");
            let said = wire.take(4);
            wire.write(&said).unwrap();
        }
    });
    let rig = rig(&authority, &upstream);
    let mut wire = connect_tls(&rig, &authority).wire();
    wire.send("GET / HTTP/1.1\r\nHost: a.test\r\nConnection: upgrade\r\n");
    wire.send("Upgrade: websocket\r\n\r\n");
    let head = wire.head().unwrap();
    assert!(head.starts_with("HTTP/1.1 101 "), "{head}");
    wire.send("ping");
    assert_eq!(wire.take(4), b"ping");
}

#[test]
fn large_bodies_pass_both_ways() {
    const SIZE: usize = 5_000_000;
    let authority = Authority::new();
    let upstream = large(SIZE);
    let rig = rig(&authority, &upstream);
    let body = "x".repeat(SIZE);
    let head = format!("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: {SIZE}\r\n\r\n");
    let response = ask(&rig, &authority, &(head + &body));
    assert_eq!(response.body.len(), SIZE);
}

#[test]
fn handshake_waits_for_a_certificate_on_demand() {
    let (authority, upstream, rig) = (Authority::new(), Upstream::text("one"), Rig::new());
    let mut policy = RoutePolicy::default();
    policy.rules.on_demand = Some(OnDemand {
        service: "web".into(),
        port: 80,
        path: "/".to_owned(),
        limit: 1,
    });
    let mut route = secure(&upstream);
    route.policy = Some(Arc::new(policy));
    rig.add("*", route);
    let address = rig.ingress.https_address().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    for (host, serial) in [("a.test", Some(1)), ("declined.test", None)] {
        let config = authority.client(&[]);
        let client = std::thread::spawn(move || {
            let connected = TlsClient::connect(address, host, config);
            connected.ok().map(|client| client.serial())
        });
        let demanded = runtime.block_on(rig.ingress.demanded_host());
        assert_eq!(demanded.as_str(), host);
        if let Some(serial) = serial {
            show(&rig, host, authority.issue(host, serial));
        }
        rig.ingress.resume_handshakes(&demanded);
        assert_eq!(client.join().unwrap(), serial.map(|it| format!("{it:02}")));
    }
}
