//! Tests of query strings with characters that should have been percent-encoded.

use super::support::{Rig, Upstream, get, ok, post};

const PATH: &str = "/q\"{}?query=up{job=\"web\"}&size=<1>";
const PASSED: &str = "GET /q\"{}?query=up{job=%22web%22}&size=%3C1%3E HTTP/1.1";

fn repeating() -> (Upstream, Rig) {
    let upstream = Upstream::answering(|request| {
        let body = String::from_utf8_lossy(&request.body);
        Some(ok(&format!("{}{body}", request.first())))
    });
    let rig = Rig::single(&upstream);
    (upstream, rig)
}

#[test]
fn quotes_and_angle_brackets_are_encoded() {
    let (_upstream, rig) = repeating();
    let mut client = rig.client();
    let body = "GET /?\"<> HTTP/1.1\r\n\r\n";
    let requests = [get("a.test", PATH), post(body), get("a.test", PATH)];
    client.send(&requests.concat());
    assert_eq!(client.response().text(), PASSED);
    assert_eq!(client.response().text(), format!("POST / HTTP/1.1{body}"));
    assert_eq!(client.response().text(), PASSED);
}

#[test]
fn query_encoding_is_independent_of_read_boundaries() {
    let (_upstream, rig) = repeating();
    let mut client = rig.client();
    let request = get("a.test", PATH);
    for cut in 1..request.len() {
        let (first, second) = request.split_at(cut);
        client.send(first);
        std::thread::yield_now();
        client.send(second);
        assert_eq!(client.response().text(), PASSED, "cut at {cut}");
    }
}

#[test]
fn encoded_query_may_exceed_read_buffer() {
    let (_upstream, rig) = repeating();
    let quotes = "\"".repeat(15_000);
    let mut client = rig.client();
    client.send(&get("a.test", &format!("/?{quotes}")).repeat(2));
    for _ in 0..2 {
        let passed = client.response();
        let expected = format!("GET /?{} HTTP/1.1", "%22".repeat(15_000));
        assert!(passed.text() == expected, "{} bytes", passed.body.len());
    }
}
