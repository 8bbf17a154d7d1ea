//! Tests of HTTP/2 from clients to HTTP/1.1 upstreams.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use futures::stream;
use http::{HeaderMap, HeaderName, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use jaco_adapters::ingress::IngressLimits;
use jaco_core::id::Domain;
use tokio_stream::wrappers::ReceiverStream;

use super::support::{
    Authority, Body, DEADLINE, Rig, Upstream, large, ok, secure, speak, speak_with_window,
};

/// Creates a rig with one upstream behind `a.test` over TLS.
fn rig(authority: &Authority, upstream: &Upstream, limits: IngressLimits) -> Rig {
    let rig = Rig::with_limits(limits);
    rig.add("a.test", secure(upstream));
    let served = authority.issue("a.test", 1);
    rig.change(|table| {
        table
            .certificates
            .insert(Domain::from("a.test"), Arc::new(served));
    });
    rig
}

fn request(method: &str, path: &str, body: Body) -> Request<Body> {
    let uri = format!("https://a.test{path}");
    Request::builder()
        .method(method)
        .uri(uri)
        .body(body)
        .unwrap()
}

fn empty() -> Body {
    Full::default().boxed_unsync()
}

async fn text(response: Response<Incoming>) -> String {
    let body = response.into_body().collect().await.unwrap().to_bytes();
    String::from_utf8(body.to_vec()).unwrap()
}

#[test]
fn http2_request_is_forwarded_as_http1() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let rig = rig(&authority, &upstream, IngressLimits::default());
    speak(&rig, &authority, |mut sender| async move {
        let mut request = request("GET", "/x?y", empty());
        for cookie in ["a=1", "b=2"] {
            request
                .headers_mut()
                .append("cookie", cookie.parse().unwrap());
        }
        let response = sender.send_request(request).await.unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        assert_eq!(text(response).await, "one");
    });
    let seen = upstream.request();
    assert_eq!(seen.first(), "GET /x?y HTTP/1.1");
    for (name, value) in [
        ("host", "a.test"),
        ("x-forwarded-host", "a.test"),
        ("x-forwarded-proto", "https"),
        ("cookie", "a=1; b=2"),
    ] {
        assert_eq!(seen.header(name), [value], "{name}");
    }
}

#[test]
fn regression_over_a_hundred_headers_pass_over_http2() {
    let authority = Authority::new();
    let fields: String = (0..200).map(|n| format!("X-{n}: {n}\r\n")).collect();
    let answer = format!("HTTP/1.1 200 OK\r\n{fields}Content-Length: 0\r\n\r\n");
    let upstream = Upstream::answering(move |_| Some(answer.clone()));
    let rig = rig(&authority, &upstream, IngressLimits::default());
    speak(&rig, &authority, |mut sender| async move {
        let mut request = request("GET", "/", empty());
        for n in 0..200_u16 {
            let name = HeaderName::try_from(format!("x-{n}")).unwrap();
            request.headers_mut().insert(name, n.into());
        }
        let response = sender.send_request(request).await.unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        assert_eq!(response.headers()["x-199"], "199");
    });
    assert_eq!(upstream.request().header("x-199"), ["199"]);
}

#[test]
fn oversized_cookies_get_431_and_keep_the_connection() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let rig = rig(&authority, &upstream, IngressLimits::default());

    speak(&rig, &authority, |mut sender| async move {
        for (cookies, status) in [(18, 431), (1, 200)] {
            let mut request = request("GET", "/", empty());
            for number in 0..cookies {
                let cookie = format!("c{number}={}", "x".repeat(4_000));
                request
                    .headers_mut()
                    .append("cookie", cookie.parse().unwrap());
            }

            assert_eq!(sender.send_request(request).await.unwrap().status(), status);
        }
    });
}

#[test]
fn upload_can_end_after_an_early_refusal() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let rig = rig(&authority, &upstream, IngressLimits::default());

    speak(&rig, &authority, |mut sender| async move {
        let discard_ends = Instant::now() + Duration::from_secs(2);
        let (chunks, body) = tokio::sync::mpsc::channel(1);
        let body = StreamBody::new(ReceiverStream::new(body)).boxed_unsync();
        let upload = Request::post("https://unrouted.test/").body(body).unwrap();
        let response = sender.send_request(upload).await.unwrap();
        assert_eq!(response.status(), StatusCode::NOT_FOUND);

        // A reset of the stream would arrive before this response, and close the channel.
        let other = sender.send_request(request("GET", "/", empty())).await;
        assert_eq!(text(other.unwrap()).await, "one");
        for _ in 0..4 {
            let sent = chunks.send(Ok(Frame::data(Bytes::from("more")))).await;
            assert!(sent.is_ok() || Instant::now() >= discard_ends);
        }
    });
}

#[test]
fn body_of_unknown_length_and_trailers_arrive() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let rig = rig(&authority, &upstream, IngressLimits::default());
    speak(&rig, &authority, |mut sender| async move {
        let mut trailers = HeaderMap::new();
        trailers.insert("x-sum", "7".parse().unwrap());
        let frames = [
            Frame::data(Bytes::from("ab")),
            Frame::data(Bytes::from("cd")),
            Frame::trailers(trailers),
        ];
        let body = StreamBody::new(stream::iter(frames.map(Ok::<_, Infallible>)));
        let mut request = request("POST", "/", body.boxed_unsync());
        let names = request.headers_mut();
        names.insert("trailer", "x-sum".parse().unwrap());
        names.insert("te", "trailers".parse().unwrap());
        let response = sender.send_request(request).await.unwrap();
        assert_eq!(text(response).await, "one");
    });
    let seen = upstream.request();
    assert_eq!(seen.text(), "abcd");
    assert_eq!(seen.header("transfer-encoding"), ["chunked"]);
    assert!(seen.trailers.contains("X-Sum: 7"), "{}", seen.trailers);
}

#[test]
fn upstream_trailers_reach_client() {
    let authority = Authority::new();
    let upstream = Upstream::answering(|_| {
        let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: x-sum\r\n\r\n";
        Some(format!("{head}3\r\none\r\n0\r\nx-sum: 9\r\n\r\n"))
    });
    let rig = rig(&authority, &upstream, IngressLimits::default());
    let sum = speak(&rig, &authority, |mut sender| async move {
        let response = sender.send_request(request("GET", "/", empty())).await;
        let body = response.unwrap().into_body().collect().await.unwrap();
        let sum = body.trailers().map(|trailers| trailers["x-sum"].clone());
        (sum, body.to_bytes())
    });
    assert_eq!(sum.1, "one");
    assert_eq!(sum.0.unwrap(), "9");
}

#[test]
fn server_sent_events_are_not_buffered() {
    let authority = Authority::new();
    let (step, steps) = mpsc::channel::<()>();
    let steps = Mutex::new(steps);
    let upstream = Upstream::raw(move |mut wire| {
        wire.request();
        wire.send("HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n");
        wire.send("Transfer-Encoding: chunked\r\n\r\n");
        for _ in 0..3 {
            steps.lock().unwrap().recv_timeout(DEADLINE).unwrap();
            wire.send("7\r\ndata: x\r\n");
        }
        wire.send("0\r\n\r\n");
    });
    let rig = rig(&authority, &upstream, IngressLimits::default());
    speak(&rig, &authority, |mut sender| async move {
        let response = sender.send_request(request("GET", "/", empty())).await;
        let mut body = response.unwrap().into_body();
        for _ in 0..3 {
            step.send(()).unwrap();
            let frame = body.frame().await.unwrap().unwrap();
            assert_eq!(frame.into_data().unwrap(), "data: x");
        }
        assert!(body.collect().await.unwrap().to_bytes().is_empty());
    });
}

#[test]
fn http2_requests_run_concurrently() {
    const COUNT: usize = 20;
    let authority = Authority::new();
    // The upstream responds only after all requests have arrived.
    let all = Arc::new(std::sync::Barrier::new(COUNT));
    let upstream = Upstream::answering(move |request| {
        all.wait();
        Some(ok(request.first().split(' ').nth(1).unwrap()))
    });
    let rig = rig(&authority, &upstream, IngressLimits::default());
    let answers = speak(&rig, &authority, |sender| async move {
        let ask = |number: usize| {
            let mut sender = sender.clone();
            async move {
                let request = request("GET", &format!("/{number}"), empty());
                text(sender.send_request(request).await.unwrap()).await
            }
        };
        join_all((0..COUNT).map(ask)).await
    });
    let expected: Vec<String> = (0..COUNT).map(|number| format!("/{number}")).collect();
    assert_eq!(answers, expected);
}

#[test]
fn large_bodies_pass_both_ways() {
    const SIZE: usize = 5_000_000;
    let authority = Authority::new();
    let upstream = large(SIZE);
    let rig = rig(&authority, &upstream, IngressLimits::default());
    let length = speak(&rig, &authority, |mut sender| async move {
        let body = Full::from("x".repeat(SIZE)).boxed_unsync();
        let response = sender.send_request(request("POST", "/", body)).await;
        text(response.unwrap()).await.len()
    });
    assert_eq!(length, SIZE);
}

#[test]
fn unforwardable_requests_get_local_error() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let rig = rig(&authority, &upstream, IngressLimits::default());
    rig.route("plain.test", "", &[&upstream]);
    speak(&rig, &authority, |mut sender| async move {
        for uri in ["https://nobody.test/", "https://plain.test/"] {
            let request = Request::get(uri).body(empty()).unwrap();
            let response = sender.send_request(request).await.unwrap();
            assert_eq!(response.status(), StatusCode::NOT_FOUND, "{uri}");
            assert_eq!(response.headers()["server"], "jaco");
        }
    });
}

#[test]
fn idle_http2_connection_is_closed() {
    let authority = Authority::new();
    let upstream = Upstream::text("one");
    let limits = IngressLimits {
        idle: Duration::from_millis(200),
        ..IngressLimits::default()
    };
    let rig = rig(&authority, &upstream, limits);
    speak(&rig, &authority, |mut sender| async move {
        let response = sender.send_request(request("GET", "/", empty())).await;
        assert_eq!(text(response.unwrap()).await, "one");
        while !sender.is_closed() {
            tokio::task::yield_now().await;
        }
    });
}

/// Stall timeout for clients in these tests.
const SHORT: Duration = Duration::from_millis(500);

fn short_limits() -> IngressLimits {
    IngressLimits {
        idle: SHORT,
        ..IngressLimits::default()
    }
}

#[test]
fn stalled_http2_stream_is_reset_alone() {
    let authority = Authority::new();
    let upstream = Upstream::answering(|request| match request.first() {
        "GET /paused HTTP/1.1" => Some("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\na".to_owned()),
        _ => Some(ok(&"x".repeat(16 << 20))),
    });
    let rig = rig(&authority, &upstream, short_limits());
    speak(&rig, &authority, |mut sender| async move {
        // Without an open response, the connection would be idle whenever a sleep takes too long.
        let paused = sender.send_request(request("GET", "/paused", empty()));
        let _paused = paused.await.unwrap();

        let stuck = sender
            .send_request(request("GET", "/", empty()))
            .await
            .unwrap();
        // Keep using the connection, so that it answers pings.
        for _ in 0..8 {
            tokio::time::sleep(SHORT / 2).await;
            let other = sender
                .send_request(request("GET", "/", empty()))
                .await
                .unwrap();
            let body = other.into_body().collect().await.unwrap().to_bytes();
            assert_eq!(body.len(), 16 << 20);
        }
        assert!(
            stuck.into_body().collect().await.is_err(),
            "the stream was not reset"
        );
    });
}

#[test]
fn stream_survives_upstream_pause() {
    let authority = Authority::new();
    let upstream = Upstream::raw(|mut wire| {
        wire.request();
        wire.send("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\na");
        std::thread::sleep(4 * SHORT);
        wire.send("b");
    });
    let rig = rig(&authority, &upstream, short_limits());
    speak(&rig, &authority, |mut sender| async move {
        let response = sender
            .send_request(request("GET", "/", empty()))
            .await
            .unwrap();
        assert_eq!(text(response).await, "ab");
    });
}

#[test]
fn slowly_read_stream_is_not_reset() {
    let authority = Authority::new();
    let upstream = Upstream::answering(|_| Some(ok(&"x".repeat(1 << 20))));
    let rig = rig(&authority, &upstream, short_limits());
    // Allow one HTTP/2 frame at a time.
    let window = 16 * 1024;
    speak_with_window(&rig, &authority, window, |mut sender| async move {
        let response = sender
            .send_request(request("GET", "/", empty()))
            .await
            .unwrap();
        let mut body = response.into_body();
        let mut taken = 0;
        while let Some(frame) = body.frame().await {
            taken += frame.unwrap().into_data().unwrap().len();
            tokio::time::sleep(SHORT / 10).await;
        }
        assert_eq!(taken, 1 << 20);
    });
}
