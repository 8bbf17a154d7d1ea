//! Clients and upstreams that are too slow or too large.

use std::time::{Duration, Instant};

use jaco_adapters::ingress::IngressLimits;
use jaco_core::node::ingress::Route;

use super::support::{DEADLINE, Rig, Upstream, get, post, route};

const SHORT: Duration = Duration::from_millis(300);
const LONG: Duration = Duration::from_secs(3600);

/// Nothing is limited but what a test sets.
fn patient() -> IngressLimits {
    IngressLimits {
        header_read: LONG,
        idle: LONG,
        response_header: LONG,
        ..IngressLimits::default()
    }
}

fn rig(limits: IngressLimits, upstream: &Upstream) -> Rig {
    let rig = Rig::with_limits(limits);
    rig.route("a.test", "", &[upstream]);
    rig
}

fn at_least(limit: Duration, start: Instant) {
    let took = start.elapsed();
    assert!(took >= limit && took < DEADLINE, "{took:?}");
}

#[test]
fn a_head_that_is_too_large_is_refused() {
    let upstream = Upstream::text("one");
    let rig = Rig::single(&upstream);
    let request = |size| {
        let padding = "x".repeat(size);
        format!("GET / HTTP/1.1\r\nHost: a.test\r\nX: {padding}\r\n\r\n")
    };
    assert_eq!(rig.ask(&request(60_000)).text(), "one");
    assert_eq!(rig.ask(&request(65_536)).status(), 431);
    let many = "X: y\r\n".repeat(10_000);
    let many = format!("GET / HTTP/1.1\r\nHost: a.test\r\n{many}\r\n");
    assert_eq!(rig.ask(&many).status(), 431);
}

#[test]
fn a_head_that_does_not_end_is_closed() {
    let limits = IngressLimits {
        header_read: SHORT,
        ..patient()
    };
    let upstream = Upstream::text("one");
    let rig = rig(limits, &upstream);
    let mut client = rig.client();
    client.send(&get("a.test", "/"));
    assert_eq!(client.response().text(), "one");
    let start = Instant::now();
    client.send("GET / HTTP/1.1\r\nHost: a.t");
    assert!(client.ended());
    at_least(SHORT, start);
}

#[test]
fn a_connection_without_a_request_is_closed() {
    let limits = IngressLimits {
        idle: SHORT,
        ..patient()
    };
    let upstream = Upstream::text("one");
    let rig = rig(limits, &upstream);
    let mut client = rig.client();
    for used in [false, true] {
        if used {
            client = rig.client();
            client.send(&get("a.test", "/"));
            assert_eq!(client.response().text(), "one");
        }
        let start = Instant::now();
        assert!(client.ended());
        at_least(SHORT / 2, start);
    }
}

#[test]
fn a_client_that_stops_in_its_body_is_closed() {
    let limits = IngressLimits {
        idle: SHORT,
        ..patient()
    };
    let upstream = Upstream::text("one");
    let rig = rig(limits, &upstream);
    let mut client = rig.client();
    client.send("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 5\r\n\r\nab");
    assert!(client.ended());
    assert!(upstream.requests().is_empty());
}

#[test]
fn a_response_may_pause_for_longer_than_a_client_may_idle() {
    let limits = IngressLimits {
        idle: SHORT,
        ..patient()
    };
    let upstream = Upstream::raw(|mut wire| {
        wire.request();
        wire.send("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\na");
        wire.stream().set_read_timeout(Some(4 * SHORT)).unwrap();
        let _ = wire.stream().peek(&mut [0]);
        wire.send("b");
    });
    assert_eq!(rig(limits, &upstream).get("/").text(), "ab");
}

#[test]
fn an_upstream_that_does_not_answer_is_a_gateway_timeout() {
    let limits = IngressLimits {
        response_header: SHORT,
        ..patient()
    };
    let upstream = Upstream::raw(|mut wire| {
        wire.request();
        wire.rest();
    });
    let rig = rig(limits, &upstream);
    for request in [get("a.test", "/"), post("body")] {
        let start = Instant::now();
        let answer = rig.ask(&request);
        assert_eq!(answer.status(), 504);
        assert_eq!(answer.header("server"), ["jaco"]);
        at_least(SHORT, start);
    }
}

#[test]
fn an_upstream_s_time_runs_from_the_end_of_the_request() {
    let limits = IngressLimits {
        response_header: SHORT,
        ..patient()
    };
    let upstream = Upstream::answering(|_| Some(super::support::ok("late")));
    let rig = rig(limits, &upstream);
    let mut client = rig.client();
    client.send("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 6\r\n\r\n");
    for byte in ["a", "b", "c", "d", "e", "f"] {
        client.stream().set_read_timeout(Some(SHORT / 3)).unwrap();
        assert!(client.stream().peek(&mut [0]).is_err(), "answered early");
        client.send(byte);
    }
    client.stream().set_read_timeout(Some(DEADLINE)).unwrap();
    assert_eq!(client.response().text(), "late");
}

#[test]
fn a_route_can_set_the_time_until_its_response_begins() {
    let limits = IngressLimits {
        response_header: 2 * SHORT,
        ..patient()
    };
    let upstream = Upstream::raw(|mut wire| {
        while wire.request().is_some() {
            std::thread::sleep(4 * SHORT);
            wire.send(&super::support::ok("late"));
        }
    });
    let rig = rig(limits, &upstream);
    for (path, response_timeout) in [("/short", SHORT), ("/long", LONG)] {
        let route = Route {
            response_timeout: Some(response_timeout),
            ..route(path, false, &[upstream.address])
        };
        rig.add("a.test", route);
    }
    assert_eq!(rig.get("/").status(), 504);
    assert_eq!(rig.get("/short").status(), 504);
    assert_eq!(rig.get("/long").text(), "late");
}

#[test]
fn response_body_is_cut_off_only_when_idle() {
    let tcp_idle = Duration::from_secs(1);
    let upstream = Upstream::raw(move |mut wire| {
        wire.request();
        wire.send("HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n");
        for _ in 0..30 {
            std::thread::sleep(tcp_idle / 20);
            wire.send("x");
        }
        // Closing the connection would end the response too.
        std::thread::sleep(LONG);
    });
    let rig = rig(
        IngressLimits {
            tcp_idle,
            ..patient()
        },
        &upstream,
    );
    let mut client = rig.client();
    client.send(&get("a.test", "/"));
    assert_eq!(client.bodiless().status(), 200);
    assert_eq!(client.take(30), [b'x'; 30]);
    assert!(client.ended());
}
