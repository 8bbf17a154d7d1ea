//! Tests of the size limits and timeouts for clients and upstreams.

use std::time::{Duration, Instant};

use jaco_adapters::ingress::IngressLimits;
use jaco_core::ingress::Route;

use super::support::{DEADLINE, Rig, Upstream, get, post, route};

const SHORT: Duration = Duration::from_millis(300);
const LONG: Duration = Duration::from_secs(3600);

/// Returns limits that never apply, so that each test can set only its own.
fn no_limits() -> IngressLimits {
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
fn oversized_head_is_rejected() {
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
fn incomplete_head_times_out() {
    let limits = IngressLimits {
        header_read: SHORT,
        ..no_limits()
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
fn idle_connection_is_closed() {
    let limits = IngressLimits {
        idle: SHORT,
        ..no_limits()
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
fn stalled_request_body_times_out() {
    let limits = IngressLimits {
        idle: SHORT,
        ..no_limits()
    };
    let upstream = Upstream::text("one");
    let rig = rig(limits, &upstream);
    let mut client = rig.client();
    client.send("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 5\r\n\r\nab");
    assert!(client.ended());
    assert!(upstream.requests().is_empty());
}

#[test]
fn response_may_pause_longer_than_idle_timeout() {
    let limits = IngressLimits {
        idle: SHORT,
        ..no_limits()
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
fn unresponsive_upstream_is_504() {
    let limits = IngressLimits {
        response_header: SHORT,
        ..no_limits()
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
fn response_timeout_starts_at_end_of_request() {
    let limits = IngressLimits {
        response_header: SHORT,
        ..no_limits()
    };
    let upstream = Upstream::answering(|_| Some(super::support::ok("late")));
    let rig = rig(limits, &upstream);
    let mut client = rig.client();
    client.send("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 6\r\n\r\n");
    for byte in ["a", "b", "c", "d", "e", "f"] {
        client.stream().set_read_timeout(Some(SHORT / 3)).unwrap();
        assert!(
            client.stream().peek(&mut [0]).is_err(),
            "the response came too early"
        );
        client.send(byte);
    }
    client.stream().set_read_timeout(Some(DEADLINE)).unwrap();
    assert_eq!(client.response().text(), "late");
}

#[test]
fn route_overrides_response_timeout() {
    let limits = IngressLimits {
        response_header: 2 * SHORT,
        ..no_limits()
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
            policy: None,
            ..route(path, false, &[upstream.address])
        };
        rig.add("a.test", route);
    }
    assert_eq!(rig.get("/").status(), 504);
    assert_eq!(rig.get("/short").status(), 504);
    assert_eq!(rig.get("/long").text(), "late");
}

#[test]
fn response_body_times_out_only_when_idle() {
    let tcp_idle = Duration::from_secs(1);
    let upstream = Upstream::raw(move |mut wire| {
        wire.request();
        wire.send("HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\n");
        for _ in 0..30 {
            std::thread::sleep(tcp_idle / 20);
            wire.send("x");
        }
        // Keep the connection open, since closing it would also end the response.
        std::thread::sleep(LONG);
    });
    let rig = rig(
        IngressLimits {
            tcp_idle,
            ..no_limits()
        },
        &upstream,
    );
    let mut client = rig.client();
    client.send(&get("a.test", "/"));
    assert_eq!(client.bodiless().status(), 200);
    assert_eq!(client.take(30), [b'x'; 30]);
    assert!(client.ended());
}
