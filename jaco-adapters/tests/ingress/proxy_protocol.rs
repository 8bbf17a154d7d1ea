//! Tests of the PROXY protocol, from trusted load balancers and to replicas that request it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use jaco_adapters::ingress::{IngressLimits, IngressSettings};
use jaco_core::id::Domain;
use jaco_core::ingress::trust::{ProxyHeaderPolicy, TrustedPeers, TrustedProxy};

use super::support::{
    Authority, Rig, TlsClient, Upstream, Wire, addresses, free_port, get, port, route, sealer,
    secure, tcp,
};

/// A version 2 header for the client address 192.0.2.7.
const V2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x07\x0a\0\0\x01\x30\x39\0\x50";
const V1: &[u8] = b"PROXY TCP4 192.0.2.7 10.0.0.1 12345 80\r\n";

pub(super) fn balancers(blocks: &[&str], proxy: ProxyHeaderPolicy) -> TrustedPeers {
    let entry = |from: &&str| TrustedProxy {
        from: (*from).to_owned(),
        proxy: Some(proxy),
    };
    TrustedPeers::read(&Vec::from_iter(blocks.iter().map(entry))).unwrap()
}

/// Starts an ingress behind balancers that send a PROXY header.
fn rig(trusted: &[&str], limits: IngressLimits) -> Rig {
    rig_of(balancers(trusted, ProxyHeaderPolicy::Required), limits)
}

/// Starts an ingress behind balancers that speak HTTP.
fn http_rig(trusted: &[&str]) -> Rig {
    rig_of(
        balancers(trusted, ProxyHeaderPolicy::Off),
        IngressLimits::default(),
    )
}

fn rig_of(trusted: TrustedPeers, limits: IngressLimits) -> Rig {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    Rig::start(IngressSettings {
        workers: 1,
        limits,
        trusted,
        ..IngressSettings::new(any, any, Arc::new(sealer()))
    })
}

/// Sends a request and returns the client address that the upstream behind `a.test` received.
fn forwarded_for(rig: &Rig, before: &[u8], more: &str) -> String {
    let upstream = Upstream::text("one");
    rig.change(|table| {
        let routes = vec![route("", false, &addresses(&[&upstream]))];
        table.domains.insert(Domain::from("a.test"), routes);
    });
    let mut client = rig.client();
    client.write(before).unwrap();
    client.send(&format!("GET / HTTP/1.1\r\nHost: a.test\r\n{more}\r\n"));
    assert_eq!(client.response().text(), "one");
    upstream.request().header("x-forwarded-for").join(" | ")
}

#[test]
fn trusted_balancer_supplies_client_address() {
    let rig = rig(&["127.0.0.0/8"], IngressLimits::default());
    let local_v2 = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0";
    let v6 = b"PROXY TCP6 2001:db8::7 2001:db8::1 1 2\r\n";
    for (header, address) in [
        (V1, "192.0.2.7"),
        (V2, "192.0.2.7"),
        (v6.as_slice(), "2001:db8::7"),
        // The balancer connects on its own behalf, for a health check.
        (local_v2, "127.0.0.1"),
        (b"PROXY UNKNOWN\r\n", "127.0.0.1"),
    ] {
        assert_eq!(forwarded_for(&rig, header, ""), address, "{header:?}");
    }
}

#[test]
fn proxy_header_may_arrive_in_fragments() {
    let rig = rig(&["127.0.0.1"], IngressLimits::default());
    let upstream = Upstream::text("one");
    rig.route("a.test", "", &[&upstream]);
    for header in [V1, V2] {
        let mut client = rig.client();
        for byte in header {
            client.write(&[*byte]).unwrap();
            std::thread::yield_now();
        }
        client.send(&get("a.test", "/"));
        assert_eq!(client.response().text(), "one");
    }
    for request in upstream.requests() {
        assert_eq!(request.header("x-forwarded-for"), ["192.0.2.7"]);
    }
}

#[test]
fn forwarded_for_is_kept_only_from_trusted_balancer() {
    let before = "X-Forwarded-For: 1.2.3.4\r\nX-Forwarded-For: 5.6.7.8, 9.9.9.9\r\n";
    let open = http_rig(&["127.0.0.1"]);
    let chain = "1.2.3.4, 5.6.7.8, 9.9.9.9, 127.0.0.1";
    assert_eq!(forwarded_for(&open, b"", before), chain);
    // The client behind the balancer is not trusted.
    let tcp = rig(&["127.0.0.1"], IngressLimits::default());
    assert_eq!(forwarded_for(&tcp, V1, before), "192.0.2.7");
    let closed = rig(&["10.0.0.0/8"], IngressLimits::default());
    assert_eq!(forwarded_for(&closed, b"", before), "127.0.0.1");
}

#[test]
fn regression_tls_terminating_balancer_is_not_redirected() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let ask = |trusted: &[&str], proto: &str| {
        let rig = http_rig(trusted);
        rig.add("a.test", secure(&upstream));
        let served = Arc::new(authority.issue("a.test", 1));
        rig.change(|table| drop(table.certificates.insert(Domain::from("a.test"), served)));
        rig.ask(&format!(
            "GET / HTTP/1.1\r\nHost: a.test\r\nX-Forwarded-Proto: {proto}\r\n\
             X-Forwarded-Host: shop.test\r\nX-Forwarded-Port: 8443\r\n\
             X-Request-Id: theirs\r\n\r\n"
        ))
    };
    assert_eq!(ask(&["127.0.0.1"], "https").text(), "one");
    let request = upstream.request();
    for (name, value) in [
        ("x-forwarded-proto", "https"),
        ("x-forwarded-host", "shop.test"),
        ("x-forwarded-port", "8443"),
        ("x-request-id", "theirs"),
    ] {
        assert_eq!(request.header(name), [value], "{name}");
    }
    // The balancer's plain HTTP clients are redirected, as is an untrusted client that claims
    // HTTPS.
    assert_eq!(ask(&["127.0.0.1"], "http").status(), 308);
    assert_eq!(ask(&[], "https").status(), 308);
    assert_eq!(ask(&["127.0.0.1"], "ws").status(), 308);
    assert_eq!(ask(&["127.0.0.1"], "wss").status(), 200);
}

#[test]
fn proxy_headers_of_untrusted_peers_are_rejected() {
    let upstream = Upstream::text("one");
    for trusted in [&[][..], &["10.0.0.0/8"]] {
        let rig = rig(trusted, IngressLimits::default());
        rig.route("a.test", "", &[&upstream]);
        for header in [V1, V2] {
            let mut client = rig.client();
            client.write(header).unwrap();
            client.send(&get("a.test", "/"));
            // The header is parsed as HTTP, where it is an invalid request.
            let first = client.line().unwrap_or_default();
            assert!(first.is_empty() || first.contains("400"), "{first}");
        }
    }
    assert!(upstream.requests().is_empty());
}

#[test]
fn proxy_protocol_mode_is_enforced() {
    let upstream = Upstream::text("one");
    let served = |proxy, header: &[u8]| {
        let rig = rig_of(balancers(&["127.0.0.1"], proxy), IngressLimits::default());
        rig.route("a.test", "", &[&upstream]);
        let mut client = rig.client();
        client.write(header).unwrap();
        client.send("GET / HTTP/1.1\r\nHost: a.test\r\nX-Forwarded-For: 1.2.3.4\r\n\r\n");
        let first = client.line().unwrap_or_default();
        first.contains("200").then(|| {
            let requests = upstream.requests();
            requests.last().unwrap().header("x-forwarded-for").join("")
        })
    };
    let by_itself = Some("1.2.3.4, 127.0.0.1".to_owned());
    let connect_after = Some("192.0.2.7".to_owned());
    for (proxy, with, without) in [
        (ProxyHeaderPolicy::Required, connect_after, None),
        (ProxyHeaderPolicy::Off, None, by_itself),
    ] {
        assert_eq!(served(proxy, V1), with, "{proxy:?}");
        assert_eq!(served(proxy, V2), with, "{proxy:?}");
        assert_eq!(served(proxy, b""), without, "{proxy:?}");
    }
}

#[test]
fn member_address_is_never_trusted() {
    let upstream = Upstream::text("one");
    let rig = rig(&["127.0.0.0/8", "192.0.2.0/24"], IngressLimits::default());
    rig.route("a.test", "", &[&upstream]);
    let forwarded_for = |header: &[u8]| {
        let mut client = rig.client();
        client.write(header).unwrap();
        client.send("GET / HTTP/1.1\r\nHost: a.test\r\nX-Forwarded-For: 1.2.3.4\r\n\r\n");
        assert_eq!(client.response().text(), "one");
        let requests = upstream.requests();
        requests.last().unwrap().header("x-forwarded-for").join("")
    };
    assert_eq!(forwarded_for(b"PROXY UNKNOWN\r\n"), "1.2.3.4, 127.0.0.1");
    assert_eq!(forwarded_for(V1), "1.2.3.4, 192.0.2.7");
    // A member's containers share its address, even behind a balancer.
    let member: IpAddr = [192, 0, 2, 7].into();
    rig.change(|table| table.members.extend([member]));
    assert_eq!(forwarded_for(V1), "192.0.2.7");
    rig.change(|table| table.members.extend([IpAddr::from(Ipv4Addr::LOCALHOST)]));
    assert_eq!(forwarded_for(b""), "127.0.0.1");
}

#[test]
fn invalid_or_slow_proxy_header_closes_connection() {
    let limits = IngressLimits {
        header_read: Duration::from_millis(200),
        ..IngressLimits::default()
    };
    let rig = rig(&["127.0.0.1"], limits);
    rig.route("a.test", "", &[&Upstream::text("one")]);
    for wrong in [
        &b"PROXY TCP4 a b c d\r\n"[..],
        b"PROXY TCP4 1.2.3.4",
        b"\r\n\r\n\0\r\nQUIT\n\x31\x11\0\x0c",
        b"\r\n\r\n\0\r\nQUIT\n\x21\x11\xff\xff",
    ] {
        let mut client = rig.client();
        client.write(wrong).unwrap();
        assert!(client.ended(), "{wrong:?}");
    }
}

#[test]
fn proxy_header_precedes_tls_handshake() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let rig = rig(&["127.0.0.1"], IngressLimits::default());
    rig.add("a.test", secure(&upstream));
    let served = Arc::new(authority.issue("a.test", 1));
    rig.change(|table| drop(table.certificates.insert(Domain::from("a.test"), served)));
    let address = rig.ingress.https_address().unwrap();
    for (header, expected) in [(V2, "192.0.2.7"), (b"PROXY UNKNOWN\r\n", "127.0.0.1")] {
        let before = upstream.requests().len();
        let client = TlsClient::connect_after(address, "a.test", authority.client(&[]), header);
        let mut wire = client.unwrap().wire();
        wire.send(&get("a.test", "/"));
        assert_eq!(wire.response().text(), "one");
        let request = &upstream.requests()[before];
        assert_eq!(request.header("x-forwarded-for"), [expected]);
    }
}

#[test]
fn replica_receives_proxy_header_when_configured() {
    let upstream = Upstream::raw(|mut wire| {
        let mut header = [0; 28];
        wire.read_exact(&mut header);
        wire.send(&format!("{header:?}\n"));
        let line = wire.line().unwrap();
        wire.send(&format!("{line}\n"));
    });
    let rig = Rig::new();
    let number = free_port();
    rig.change(|table| {
        let mut route = port(&[upstream.address]);
        route.proxy_protocol = true;
        table.ports.insert(tcp(number), route);
    });
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, number)).unwrap();
    let from = stream.local_addr().unwrap();
    let mut client = Wire::new(stream);
    client.send("hello\n");
    let IpAddr::V4(address) = from.ip() else {
        panic!("{from} is not IPv4")
    };
    let mut expected = V2[..16].to_vec();
    expected.extend(address.octets());
    expected.extend(Ipv4Addr::LOCALHOST.octets());
    expected.extend(from.port().to_be_bytes());
    expected.extend(number.to_be_bytes());
    assert_eq!(client.line().unwrap(), format!("{expected:?}"));
    assert_eq!(client.line().unwrap(), "hello");
}
