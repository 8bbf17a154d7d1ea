//! Tests of replica selection and retries.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use jaco_adapters::ingress::IngressLimits;

use super::support::{
    DEADLINE, Rig, Upstream, addresses, closed_address, get, ok, post, route, until,
};

/// Creates an upstream that reads a request and closes without responding.
fn silent() -> Upstream {
    Upstream::answering(|_| None)
}

/// Creates an upstream that responds once per connection and closes it on the next request.
fn forgetful() -> Upstream {
    Upstream::raw(|mut wire| {
        if let Some(request) = wire.request() {
            wire.send(&ok(request.first()));
            wire.request();
        }
    })
}

#[test]
fn unreachable_replica_is_skipped() {
    let upstream = Upstream::text("one");
    let rig = Rig::new();
    rig.add(
        "a.test",
        route("", false, &[closed_address(), upstream.address]),
    );
    for _ in 0..20 {
        assert_eq!(rig.get("/").text(), "one");
        assert_eq!(rig.ask(&post("nothing was sent")).text(), "one");
    }
}

#[test]
fn unreachable_replica_is_temporarily_ejected() {
    let limits = IngressLimits {
        ejection: Duration::from_millis(500),
        ..IngressLimits::default()
    };
    let rig = Rig::with_limits(limits);
    let other = Upstream::text("other");
    let gone = closed_address();
    rig.add("a.test", route("", false, &[gone, other.address]));
    let start = Instant::now();
    // Send enough requests that one of them picks the unreachable replica first.
    for _ in 0..40 {
        assert_eq!(rig.get("/").text(), "other");
    }
    let _back = Upstream::at(gone, "back");
    until("the replica is tried again", || {
        rig.get("/").text() == "back"
    });
    // The ejection began after `start`, so this holds on a machine of any speed.
    assert!(start.elapsed() > Duration::from_millis(450));
}

#[test]
fn lost_request_is_retried_only_if_idempotent() {
    for (method, repeated) in [
        ("GET", true),
        ("DELETE", true),
        ("POST", false),
        ("PATCH", false),
    ] {
        let (silent, other) = (silent(), Upstream::text("other"));
        let rig = Rig::new();
        rig.route("a.test", "", &[&silent, &other]);
        let mut lost = 0;
        while silent.requests().is_empty() {
            let request = format!("{method} / HTTP/1.1\r\nHost: a.test\r\n\r\n");
            let status = rig.ask(&request).status();
            lost += usize::from(status == 502);
            assert!(repeated || status == 200 || lost == 1, "{method}: {status}");
        }
        assert_eq!(lost == 0, repeated, "{method}");
    }
}

#[test]
fn request_tries_at_most_three_replicas() {
    let upstreams: Vec<_> = (0..5).map(|_| silent()).collect();
    let rig = Rig::new();
    let all: Vec<_> = upstreams.iter().collect();
    rig.route("a.test", "", &all);
    let answer = rig.get("/");
    assert_eq!(answer.status(), 502);
    assert_eq!(answer.header("retry-after"), ["1"]);
    let asked: Vec<_> = upstreams.iter().map(|one| one.requests().len()).collect();
    assert_eq!(asked.iter().sum::<usize>(), 3, "{asked:?}");
    assert!(asked.iter().all(|&count| count <= 1), "{asked:?}");
}

#[test]
fn partially_sent_body_is_not_retried() {
    let upstreams = [silent(), silent()];
    let rig = Rig::new();
    rig.route("a.test", "", &[&upstreams[0], &upstreams[1]]);
    let put = "PUT / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 4\r\n\r\nbody";
    assert_eq!(rig.ask(put).status(), 502);
    let asked: usize = upstreams.iter().map(|one| one.requests().len()).sum();
    assert_eq!(asked, 1);
}

#[test]
fn closed_pooled_connection_is_replaced() {
    // One upstream closes its idle connection, and the other closes on the next request.
    let closing = Upstream::raw(|mut wire| {
        if let Some(request) = wire.request() {
            wire.send(&ok(request.first()));
        }
    });
    for upstream in [closing, forgetful()] {
        let rig = Rig::single(&upstream);
        for round in 0..10 {
            let response = rig.get(&format!("/{round}"));
            assert_eq!(response.text(), format!("GET /{round} HTTP/1.1"));
        }
    }
}

#[test]
fn post_survives_stale_pooled_connection() {
    let ended = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&ended);
    let upstream = Upstream::raw(move |mut wire| {
        if wire.request().is_some() {
            wire.send(&ok("one"));
            drop(wire);
            count.fetch_add(1, Ordering::SeqCst);
        }
    });
    let rig = Rig::single(&upstream);
    for round in 1..=10 {
        assert_eq!(rig.ask(&post("body")).text(), "one");
        until("the connection is closed", || {
            ended.load(Ordering::SeqCst) == round
        });
    }
}

#[test]
fn requests_are_balanced_by_load() {
    let (free, waiting) = (
        std::sync::mpsc::channel::<()>(),
        Arc::new(AtomicUsize::new(0)),
    );
    let release = std::sync::Mutex::new(free.1);
    let count = Arc::clone(&waiting);
    let slow = Upstream::answering(move |_| {
        count.fetch_add(1, Ordering::SeqCst);
        let _ = release.lock().unwrap().recv_timeout(DEADLINE);
        Some(ok("slow"))
    });
    let quick = Upstream::text("quick");
    let rig = Rig::new();
    rig.add("a.test", route("", false, &addresses(&[&slow, &quick])));
    let mut stuck = rig.client();
    while waiting.load(Ordering::SeqCst) == 0 {
        stuck = rig.client();
        stuck.send(&get("a.test", "/"));
        let _ = stuck
            .stream()
            .set_read_timeout(Some(Duration::from_millis(50)));
        let mut byte = [0];
        let _ = stuck.stream().peek(&mut byte);
    }
    for _ in 0..30 {
        assert_eq!(rig.get("/").text(), "quick");
    }
    stuck.stream().set_read_timeout(Some(DEADLINE)).unwrap();
    free.0.send(()).unwrap();
    assert_eq!(stuck.response().text(), "slow");
}

#[test]
fn unrequested_protocol_switch_is_502() {
    let upstream = Upstream::answering(|_| {
        Some("HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n".into())
    });
    assert_eq!(Rig::single(&upstream).get("/").status(), 502);
}

#[test]
fn malformed_upstream_response_is_502() {
    for nonsense in [
        "nonsense\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab",
        "HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n",
        "HTTP/1.1 200 OK\r\nno colon\r\n\r\n",
    ] {
        let upstream = Upstream::answering(move |_| Some(nonsense.to_owned()));
        let answer = Rig::single(&upstream).ask(&post("x"));
        assert_eq!(answer.status(), 502, "{nonsense}");
        assert_eq!(answer.header("server"), ["jaco"]);
    }
}

/// Creates an upstream that responds with the last credentials that it got on the connection.
fn remembering_logins() -> Upstream {
    Upstream::raw(|mut wire| {
        let mut user = String::new();
        while let Some(request) = wire.request() {
            let credentials = request.header("authorization").concat();
            if !credentials.is_empty() {
                user = credentials;
            }
            wire.send(&ok(&format!("user {user}")));
        }
    })
}

#[test]
fn authenticated_connection_serves_only_its_client() {
    let rig = Rig::new();
    rig.route(
        "a.test",
        "",
        &[&remembering_logins(), &remembering_logins()],
    );

    for login in ["NTLM ada", "negotiate bob"] {
        let mut client = rig.client();
        client.send(&format!(
            "GET / HTTP/1.1\r\nHost: a.test\r\nAuthorization: {login}\r\n\r\n"
        ));

        for _ in 0..20 {
            assert_eq!(client.response().text(), format!("user {login}"));
            assert_eq!(rig.get("/").text(), "user ");
            client.send(&get("a.test", "/"));
        }
    }
}
