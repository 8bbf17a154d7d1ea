//! Tests of the HTTP providers against local mocks, and of the hook. `bed/ingress/certs.rs` tests
//! RFC 2136 against a real name server.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use jaco_core::ingress::dns_records::RecordSetKind::{A, Aaaa, Alias, Mx, Ns, Txt};
use jaco_core::ingress::dns_records::{RecordSet, RecordSetChange};
use jaco_core::ports::DnsProvider;
use jaco_core::time::Timestamp;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::cloudflare::{self, Cloudflare};
use super::hetzner::Hetzner;
use super::hook::DnsHook;
use super::pacing::RequestLimit;
use super::rest::{ApiAccount, JsonApi};
use super::route53::{API, LIMIT, Route53, basic_format};

const NAME: &str = "_acme-challenge.shop.example.com";

/// A server that expects a fixed series of requests.
struct MockApi {
    url: String,
    /// The `Authorization` header and the body of each request.
    seen: Arc<Mutex<Vec<(String, String)>>>,
}

impl MockApi {
    /// Takes the expected method and target of each request, with the status and body to return.
    async fn start(script: &[(&str, u16, &str)]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let seen = Arc::new(Mutex::new(Vec::new()));
        let owned = |&(line, status, body): &(&str, u16, &str)| {
            (line.to_owned(), status, Bytes::from(body.to_owned()))
        };
        let (script, log): (Vec<_>, _) = (script.iter().map(owned).collect(), Arc::clone(&seen));
        tokio::spawn(async move {
            for (line, status, reply) in &script {
                let log = &log;
                let respond = service_fn(|request: Request<Incoming>| async move {
                    let (head, body) = request.into_parts();
                    assert_eq!(format!("{} {}", head.method, head.uri), *line);
                    let body = body.collect().await.unwrap().to_bytes().to_vec();
                    let key = head.headers["authorization"].to_str().unwrap().to_owned();
                    log.lock().push((key, String::from_utf8(body).unwrap()));
                    let response = Response::builder().status(*status);
                    Ok::<_, Infallible>(response.body(Full::new(reply.clone())).unwrap())
                });
                let stream = TokioIo::new(listener.accept().await.unwrap().0);
                let mut server = http1::Builder::new();
                let served = server.keep_alive(false).serve_connection(stream, respond);
                served.await.unwrap();
            }
        });
        Self { url, seen }
    }

    fn api(&self) -> JsonApi {
        json_api(&self.url, cloudflare::LIMIT)
    }

    fn json(&self, request: usize) -> Value {
        let (authorization, body) = &self.seen.lock()[request];
        assert_eq!(authorization, "Bearer token");
        serde_json::from_str(body).unwrap()
    }
}

pub(super) fn json_api(url: &str, limit: RequestLimit) -> JsonApi {
    JsonApi {
        url: url.to_owned(),
        token: "token".to_owned().into(),
        account: ApiAccount::new(limit),
    }
}

async fn failure(provider: &dyn DnsProvider) -> String {
    provider.add(NAME, "v").await.unwrap_err().to_string()
}

#[tokio::test]
async fn cloudflare_changes_only_its_own_record() {
    let zones = "GET /zones?name=example.com";
    let zone = (zones, 200, r#"{"result":[{"id":"z"}]}"#);
    let list = format!("GET /zones/z/dns_records?type=TXT&name.exact={NAME}");
    let both = r#"{"result":[{"id":"1","content":"other"},{"id":"2","content":"\"v\""}]}"#;
    let mock = MockApi::start(&[
        zone,
        (&list, 200, r#"{"result":[{"id":"1","content":"other"}]}"#),
        ("POST /zones/z/dns_records", 200, "{}"),
        zone,
        (&list, 200, both),
        zone,
        (&list, 200, both),
        ("DELETE /zones/z/dns_records/2", 200, "{}"),
        (zones, 200, r#"{"result":[]}"#),
        (zones, 403, r#"{"errors":[{"message":"Invalid token"}]}"#),
    ])
    .await;
    let (api, zone) = (mock.api(), "example.com".to_owned());
    let provider = Cloudflare { api, zone };
    provider.add(NAME, "v").await.unwrap();
    let record = json!({"type": "TXT", "name": NAME, "content": "\"v\"", "ttl": 60});
    assert_eq!(mock.json(2), record);
    provider.add(NAME, "v").await.unwrap();
    provider.remove(NAME, "v").await.unwrap();
    assert!(failure(&provider).await.contains("no access to the zone"));
    assert_eq!(failure(&provider).await, "403 Forbidden: Invalid token");
}

#[tokio::test]
async fn hetzner_waits_for_its_action() {
    let actions = "POST /zones/example.com/rrsets/_acme-challenge.shop/TXT/actions";
    let [add, remove] = ["add", "remove"].map(|verb| format!("{actions}/{verb}_records"));
    let done = r#"{"action":{"id":7,"status":"success"}}"#;
    let failed = r#"{"action":{"status":"error","error":{"message":"locked"}}}"#;
    let list = "GET /zones/example.com/rrsets?name=_acme-challenge.shop&type=TXT";
    let none = (list, 200, r#"{"rrsets":[]}"#);
    let mock = MockApi::start(&[
        none,
        (&add, 201, r#"{"action":{"id":7,"status":"running"}}"#),
        (
            "GET /actions?id=7",
            200,
            r#"{"actions":[{"id":7,"status":"success"}]}"#,
        ),
        (&remove, 201, done),
        (list, 200, r#"{"rrsets":[{"ttl":120}]}"#),
        (&add, 201, done),
        none,
        (&add, 201, failed),
        (list, 404, r#"{"error":{"message":"zone not found"}}"#),
        none,
        (&add, 502, "<html>"),
    ])
    .await;
    let (api, zone) = (mock.api(), "example.com".to_owned());
    let provider = Hetzner { api, zone };
    provider.add(NAME, "v").await.unwrap();
    provider.remove(NAME, "v").await.unwrap();
    let records = json!([{"value": "\"v\""}]);
    assert_eq!(mock.json(1), json!({"records": records, "ttl": 60}));
    assert_eq!(mock.json(3), json!({"records": records}));
    // Existing records keep their TTL.
    provider.add(NAME, "v").await.unwrap();
    assert_eq!(mock.json(5), json!({"records": records}));
    assert_eq!(failure(&provider).await, "an action has failed: locked");
    assert_eq!(failure(&provider).await, "404 Not Found: zone not found");
    assert_eq!(failure(&provider).await, "502 Bad Gateway");
}

/// Returns a client with the example credentials from the documentation of AWS.
pub(super) fn route53(api: &str) -> Route53 {
    Route53 {
        api: api.to_owned(),
        account: ApiAccount::new(LIMIT),
        hosted_zone_id: "Z1".to_owned(),
        access_key_id: "AKIDEXAMPLE".to_owned(),
        secret_access_key: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".to_owned().into(),
    }
}

#[test]
fn route53_signature_matches_the_aws_test_suite() {
    let time = basic_format(Timestamp::parse("2015-08-30T12:36:00.5Z").unwrap());
    // The case `post-vanilla`. Nothing is sent.
    assert_eq!(
        route53("https://example.amazonaws.com").authorization(
            "service",
            &Method::POST,
            "/",
            &time,
            ""
        ),
        "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, \
         SignedHeaders=host;x-amz-date, \
         Signature=5da7c1a2acd57cee7505fc6676e4e544621c30862966e37dddb68e92efbe5d6b"
    );
}

#[tokio::test]
async fn route53_upserts_and_deletes_the_record() {
    let post = "POST /2013-04-01/hostedzone/Z1/rrset/";
    let denied = "<ErrorResponse><Error><Message>denied</Message></Error></ErrorResponse>";
    let mock = MockApi::start(&[(post, 200, ""), (post, 200, ""), (post, 403, denied)]).await;
    let provider = route53(&mock.url);
    provider.add(NAME, "v").await.unwrap();
    provider.remove(NAME, "v").await.unwrap();
    assert_eq!(failure(&provider).await, "403 Forbidden: denied");
    for ((authorization, body), action) in mock.seen.lock().iter().zip(["UPSERT", "DELETE"]) {
        assert!(authorization.contains("/us-east-1/route53/aws4_request"));
        let change = format!("<Action>{action}</Action><ResourceRecordSet><Name>{NAME}.</Name>");
        assert!(
            body.contains(&change) && body.contains("<Value>\"v\"</Value>"),
            "{body}"
        );
    }
}

#[tokio::test]
async fn route53_request_matches_that_of_botocore() {
    let path = "/2013-04-01/hostedzone/Z1/rrset/";
    let mock = MockApi::start(&[(&format!("POST {path}"), 200, "")]).await;
    route53(&mock.url).add(NAME, "v").await.unwrap();
    let (_, body) = &mock.seen.lock()[0];
    // botocore 1.45.8 computes this for the same change. The signature covers the host, the path
    // and the body. Nothing is sent to this host.
    let signature = "51bf292d551321eebeb974e72384ea93fb7eaca3db2a6424f41f6162cfb2b61a";
    let signed =
        route53(API).authorization("route53", &Method::POST, path, "20150830T123600Z", body);
    assert!(signed.ends_with(signature), "{signed} {body}");
}

#[tokio::test]
async fn failed_hook_reports_its_last_line() {
    let words = [
        "/bin/sh",
        "-c",
        "echo first >&2; echo \"$*\" >&2; exit 3",
        "hook",
    ];
    let hook = DnsHook(words.map(str::to_owned).into());
    let expected = format!("/bin/sh failed (exit status: 3): present {NAME}. v");
    assert_eq!(failure(&hook).await, expected);
    let missing = DnsHook(vec!["/missing/hook".to_owned()]);
    assert!(
        failure(&missing)
            .await
            .starts_with("cannot run /missing/hook")
    );
}

const APEX: &str = "example.com";

fn addresses(ttl: u32, old: &[&str], new: &[&str]) -> [Vec<RecordSetChange>; 1] {
    [vec![RecordSetChange::new(
        RecordSet::new(APEX, A, ttl, old),
        60,
        new,
    )]]
}

async fn listing(provider: &dyn DnsProvider) -> Option<Vec<RecordSet>> {
    provider.record_sets(&[APEX.to_owned()].into()).await.ok()
}

const CLOUDFLARE_ZONE: (&str, u16, &str) = (
    "GET /zones?name=example.com",
    200,
    r#"{"result":[{"id":"z"}]}"#,
);

/// Returns a page of A records with an automatic TTL. Each has its address as its ID.
fn cloudflare_page(addresses: &[&str], proxied: bool, pages: u32) -> String {
    let record = |address| {
        json!({
            "id": address, "name": APEX, "type": "A",
            "content": address, "ttl": 1, "proxied": proxied,
        })
    };
    let records: Value = addresses.iter().map(record).collect();
    json!({"result": records, "result_info": {"total_pages": pages}}).to_string()
}

#[tokio::test]
async fn cloudflare_lists_every_page() {
    let [first, second] =
        [1, 2].map(|page| format!("GET /zones/z/dns_records?page={page}&per_page=500"));
    let mock = MockApi::start(&[
        CLOUDFLARE_ZONE,
        (&first, 200, &cloudflare_page(&["192.0.2.1"], false, 2)),
        (&second, 200, &cloudflare_page(&["192.0.2.2"], true, 2)),
        CLOUDFLARE_ZONE,
        (&first, 200, r#"{"result":null}"#),
    ])
    .await;
    let provider = Cloudflare {
        api: mock.api(),
        zone: APEX.to_owned(),
    };

    let expected = [
        RecordSet::new(APEX, A, 300, ["192.0.2.1"]),
        RecordSet::new(APEX, A, 0, ["192.0.2.2"]),
    ];
    assert_eq!(listing(&provider).await.unwrap(), expected);
    assert_eq!(listing(&provider).await, None);
}

#[tokio::test]
async fn cloudflare_adds_before_it_deletes_and_keeps_the_proxy() {
    let list = "GET /zones/z/dns_records?page=1&per_page=500";
    let batch = ("POST /zones/z/dns_records/batch", 200, "{}");
    let mock = MockApi::start(&[
        CLOUDFLARE_ZONE,
        (list, 200, &cloudflare_page(&["192.0.2.1"], true, 1)),
        batch,
        batch,
        CLOUDFLARE_ZONE,
        (list, 200, &cloudflare_page(&["192.0.2.2"], false, 1)),
        batch,
        CLOUDFLARE_ZONE,
        (list, 200, &cloudflare_page(&["192.0.2.9"], false, 1)),
    ])
    .await;
    let provider = Cloudflare {
        api: mock.api(),
        zone: APEX.to_owned(),
    };

    let moved = addresses(0, &["192.0.2.1"], &["192.0.2.2"]);
    provider.apply(&moved).await.unwrap();
    assert_eq!(
        mock.json(2)["posts"][0],
        json!({"type": "A", "name": APEX, "content": "192.0.2.2", "ttl": 1, "proxied": true})
    );
    assert_eq!(mock.json(3), json!({"deletes": [{"id": "192.0.2.1"}]}));

    provider
        .apply(&addresses(300, &["192.0.2.2"], &["192.0.2.2"]))
        .await
        .unwrap();
    assert_eq!(
        mock.json(6),
        json!({"patches": [{"id": "192.0.2.2", "ttl": 60}]})
    );
    assert!(
        provider
            .apply(&moved)
            .await
            .unwrap_err()
            .0
            .contains("have changed")
    );
}

#[tokio::test]
async fn hetzner_lists_creates_replaces_and_deletes_sets() {
    let done = r#"{"action":{"id":7,"status":"success"}}"#;
    let first = r#"{"meta":{"pagination":{"next_page":2}},"rrsets":[
        {"name":"@","type":"A","ttl":null,"records":[{"value":"192.0.2.1"}]},
        {"name":"@","type":"MX","ttl":60,"records":[{"value":"1 mail"}]}]}"#;
    let second = r#"{"meta":{"pagination":{"next_page":null}},"rrsets":[
        {"name":"_m","type":"TXT","ttl":60,"records":[{"value":"\"v\""}]}]}"#;
    let mock = MockApi::start(&[
        (
            "GET /zones/example.com/rrsets?page=1&per_page=50",
            200,
            first,
        ),
        (
            "GET /zones/example.com/rrsets?page=2&per_page=50",
            200,
            second,
        ),
        ("POST /zones/example.com/rrsets", 201, done),
        (
            "POST /zones/example.com/rrsets/@/A/actions/set_records",
            201,
            done,
        ),
        (
            "POST /zones/example.com/rrsets/@/A/actions/change_ttl",
            201,
            done,
        ),
        ("DELETE /zones/example.com/rrsets/@/A", 201, done),
    ])
    .await;
    let provider = Hetzner {
        api: mock.api(),
        zone: APEX.to_owned(),
    };

    let expected = [
        RecordSet::new(APEX, A, u32::MAX, ["192.0.2.1"]),
        RecordSet::new(APEX, Mx, 60, ["1 mail"]),
        RecordSet::new("_m.example.com", Txt, 60, ["v"]),
    ];
    assert_eq!(listing(&provider).await.unwrap(), expected);
    for change in [
        addresses(60, &[], &["192.0.2.2"]),
        addresses(3_600, &["192.0.2.1"], &["192.0.2.2"]),
        addresses(60, &["192.0.2.2"], &[]),
    ] {
        provider.apply(&change).await.unwrap();
    }

    let records = json!([{"value": "192.0.2.2"}]);
    assert_eq!(
        mock.json(2),
        json!({"name": "@", "type": "A", "ttl": 60, "records": records})
    );
    assert_eq!(mock.json(3), json!({"records": records}));
    assert_eq!(mock.json(4), json!({"ttl": 60}));
}

#[tokio::test]
async fn route53_lists_pages_wildcards_and_aliases() {
    let first = r"<?xml version='1.0'?>
        <ListResourceRecordSetsResponse xmlns='https://route53.amazonaws.com/doc/2013-04-01/'>
        <ResourceRecordSets><ResourceRecordSet><Name>example.com.</Name><Type>A</Type>
        <AliasTarget><DNSName>lb.test.</DNSName></AliasTarget></ResourceRecordSet>
        </ResourceRecordSets><IsTruncated>true</IsTruncated>
        <NextRecordName>\052.example.com.</NextRecordName><NextRecordType>A</NextRecordType>
        </ListResourceRecordSetsResponse>";
    let second = r"<ListResourceRecordSetsResponse>
        <ResourceRecordSets><ResourceRecordSet><Name>\052.example.com.</Name>
        <Type>TXT</Type><TTL>300</TTL><ResourceRecords><ResourceRecord><Value>&quot;v&quot;</Value>
        </ResourceRecord></ResourceRecords></ResourceRecordSet></ResourceRecordSets>
        <IsTruncated>false</IsTruncated></ListResourceRecordSetsResponse>";
    let start = "GET /2013-04-01/hostedzone/Z1/rrset";
    let next = "/2013-04-01/hostedzone/Z1/rrset?name=%5C052.example.com.&type=A";
    let mock = MockApi::start(&[
        (start, 200, first),
        (&format!("GET {next}"), 200, second),
        (start, 200, "<html>"),
    ])
    .await;

    let expected = [
        RecordSet::new(APEX, Alias, 0, None::<&str>),
        RecordSet::new("*.example.com", Txt, 300, ["v"]),
    ];
    assert_eq!(listing(&route53(&mock.url)).await.unwrap(), expected);
    assert_eq!(listing(&route53(&mock.url)).await, None);

    // botocore 1.45.11 computes this for the second request. Nothing is sent to this host.
    let signature = "1a7945d2decaaecc2654d20f8d5098119300df636bb97d541c655ec2ede1c5fc";
    let signed = route53(API).authorization("route53", &Method::GET, next, "20150830T123600Z", "");
    assert!(signed.ends_with(signature), "{signed}");
}

#[tokio::test]
async fn route53_replaces_a_set_in_one_batch() {
    let mock = MockApi::start(&[("POST /2013-04-01/hostedzone/Z1/rrset/", 200, "")]).await;
    let change = addresses(300, &["192.0.2.1"], &["192.0.2.2", "192.0.2.3"]);
    route53(&mock.url).apply(&change).await.unwrap();

    // botocore 1.45.11 writes a body with this hash for a DELETE and a CREATE of these sets.
    let hash = "a8289d7d1f0cc3cb8f693c65bbc6f3471be8d906d18c43edee266e56bc26c491";
    let (_, body) = &mock.seen.lock()[0];
    assert_eq!(jaco_core::hash::sha256_hex(body.as_bytes()), hash, "{body}");
}

#[tokio::test]
async fn hook_lists_and_sets_records() {
    let hook = |script| DnsHook(["/bin/sh", "-c", script, "hook"].map(str::to_owned).into());

    let lists =
        hook(r#"[ "$*" = "list example.com." ] && printf 'SRV a\nNS b\n\nAAAA 2001:db8::1\n'"#);
    assert_eq!(
        listing(&lists).await.unwrap(),
        [
            RecordSet::new(APEX, Ns, 0, ["b"]),
            RecordSet::new(APEX, Aaaa, 0, ["2001:db8::1"])
        ]
    );
    assert_eq!(listing(&hook("echo 192.0.2.1")).await, None);
    assert_eq!(
        listing(&hook("echo example.com. 60 IN A 192.0.2.1")).await,
        None
    );

    let sets = hook(r#"[ "$*" = "set example.com. A 60 192.0.2.1 192.0.2.2" ]"#);
    assert_eq!(
        sets.apply(&addresses(0, &[], &["192.0.2.1", "192.0.2.2"]))
            .await,
        Ok(())
    );
}
