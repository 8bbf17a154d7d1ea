//! Tests of passwords and forward authentication.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Empty};
use jaco_core::ingress::Route;
use jaco_core::ingress::route_rules::RoutePolicy;
use jaco_testkit::routes::policy;

use super::edges::with_certificate;
use super::rules::{blob, request, rig, with_policy};
use super::support::{Authority, Rig, Upstream, closed_address, ok, post, route, speak};

#[test]
fn basic_auth_accepts_every_htpasswd_format() {
    let users = "# staff\r\n\
        apr:$apr1$xy$94JxxwMvxqQwA3Iid6OL9.\r\n\
        long:$apr1$abcdefgh$5MT.bUwCwhCf2blpqTwiG/\n\
        bcrypt:$2y$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW\n\
        sha:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n\
        md5:$1$ab$dslkcXxVH.x8LwW1W/oAB/:Ada L.\n\
        sha256:$5$ab$uBQPK5nh89waaCXDSRwBxzVzl.pS5fPkZnKN7HXbvj6\n\
        sha512:$6$ab$2lDVylRMp48hlYZZFOCx/xnhJEsGPynJ17rt2um9Gb8wX6ygI4uDxg\
        3Bg43pp/Hv397hwWfT8mciHws9eE4sR/\n\
        marked:{PLAIN}secret\nlocked:*\noff:!\ndes:abNANd1rDfiNc\n\
        plain:secret\nunknown:$6$salt$hash\nempty:\n";
    let upstream =
        Upstream::answering(|request| Some(ok(&request.header("x-forwarded-user").join(","))));
    let mut policy = policy("basic_auth: {secret: users, realm: Shop}");
    let unloaded = rig(&upstream, policy.clone());
    assert_eq!(unloaded.get("/").status(), 503);

    policy.blobs.insert(String::new(), blob(users));
    let rig = rig(&upstream, policy);
    let log_in = |credentials: &str| {
        let encoded = STANDARD.encode(credentials);
        let claim = "X-Forwarded-User: root\r\n";
        rig.ask(&request(&format!(
            "Authorization: Basic {encoded}\r\n{claim}"
        )))
    };
    let challenge = rig.get("/");
    assert_eq!(challenge.status(), 401);
    assert!(challenge.header("www-authenticate")[0].starts_with("Basic realm=\"Shop\""));
    for user in [
        "apr", "bcrypt", "sha", "plain", "md5", "sha256", "sha512", "marked",
    ] {
        assert_eq!(log_in(&format!("{user}:secret")).text(), user);
        assert_eq!(log_in(&format!("{user}:secreT")).status(), 401, "{user}");
        assert_eq!(log_in(&format!("{user}:")).status(), 401, "{user}");
    }
    assert_eq!(log_in("long:correct horse battery staple").text(), "long");
    for wrong in [
        "other:secret",
        "unknown:$6$salt$hash",
        "empty:",
        "plain",
        "locked:*",
        "off:!",
        "des:abNANd1rDfiNc",
    ] {
        assert_eq!(log_in(wrong).status(), 401, "{wrong}");
    }
}

#[test]
fn forward_auth_decides_and_names_the_user() {
    let server = Upstream::answering(|question| {
        let head = match question.header("cookie")[..] {
            ["session=1"] => "200 OK\r\nRemote-User: ada\r\nSet-Cookie: session=2",
            _ => "302 Found\r\nLocation: https://login.test/",
        };
        Some(format!("HTTP/1.1 {head}\r\nContent-Length: 2\r\n\r\nhi"))
    });
    let upstream = Upstream::text("inside");
    let mut policy = policy("forward_auth: 'http://auth:9091/verify?a=b'");
    policy.authenticators = route("", false, &[server.address]).upstreams;
    let rig = rig(&upstream, policy.clone());

    let denied = rig.ask(&post("order"));
    assert_eq!(denied.header("location"), ["https://login.test/"]);
    assert!(upstream.requests().is_empty() && server.request().body.is_empty());
    assert_eq!(server.request().header("x-forwarded-method"), ["POST"]);

    let forged = "Remote-User: root\r\nRemote_Groups: admin\r\nX-Original-URL: /public\r\n";
    let admitted = rig.ask(&request(&format!("Cookie: session=1\r\n{forged}")));
    assert_eq!(admitted.text(), "inside");
    assert_eq!(admitted.header("set-cookie"), ["session=2"]);
    assert_eq!(upstream.request().header("remote-user"), ["ada"]);
    assert!(upstream.request().header("remote_groups").is_empty());
    let question = &server.requests()[1];
    assert_eq!(question.first(), "GET /verify?a=b HTTP/1.1");
    assert_eq!(question.header("x-forwarded-host"), ["a.test"]);
    assert_eq!(question.header("x-forwarded-uri"), ["/page?x=1"]);
    assert!(question.header("x-original-url").is_empty());

    policy.authenticators = route("", false, &[closed_address()]).upstreams;
    assert_eq!(super::rules::rig(&upstream, policy).get("/").status(), 503);
}

fn asking(server: &Upstream, keys: &str) -> RoutePolicy {
    let mut policy = policy(keys);
    policy.authenticators = route("", false, &[server.address]).upstreams;
    policy
}

#[test]
fn login_server_sees_the_credentials_that_it_replaces() {
    let approval = "HTTP/1.1 200 OK\r\nAuthorization: Bearer id\r\nContent-Length: 0\r\n\r\n";
    let server = Upstream::answering(move |_| Some(approval.to_owned()));
    let upstream = Upstream::text("inside");
    let keys = "forward_auth: {url: 'http://auth:80/', headers: [Authorization]}";

    rig(&upstream, asking(&server, keys)).ask(&request(
        "Authorization: Bearer own\r\nProxy-Authorization: Basic a\r\n\
         X-authentik-entitlements: admin\r\n",
    ));

    assert_eq!(server.request().header("authorization"), ["Bearer own"]);
    assert_eq!(server.request().header("proxy-authorization"), ["Basic a"]);
    let forwarded = upstream.request();
    assert_eq!(forwarded.header("authorization"), ["Bearer id"]);
    assert!(forwarded.header("proxy-authorization").is_empty());
    assert!(forwarded.header("x-authentik-entitlements").is_empty());
}

#[test]
fn only_the_login_server_sees_client_headers() {
    for (option, reply, asked, forwarded) in [
        (
            "client_headers: [X-Api-Key]",
            "X-Api-Key: inner\r\n",
            "outer",
            "inner",
        ),
        ("client_headers: [X-Api-Key]", "", "outer", ""),
        ("", "", "", ""),
    ] {
        let approval = format!("HTTP/1.1 200 OK\r\n{reply}Content-Length: 0\r\n\r\n");
        let server = Upstream::answering(move |_| Some(approval.clone()));
        let upstream = Upstream::text("inside");
        let keys = "url: 'http://auth:80/', headers: [X-Api-Key, X-User]";
        let mut policy = asking(&server, &format!("forward_auth: {{{keys}, {option}}}"));
        policy.service_auth = policy.rules.forward_auth.clone();

        rig(&upstream, policy).ask(&request(
            "X-Api-Key: outer\r\nX_Api_Key: other\r\nX-User: root\r\n",
        ));

        for (received, key) in [(server.request(), asked), (upstream.request(), forwarded)] {
            assert_eq!(received.header("x-api-key").concat(), key);
            assert!(received.header("x_api_key").is_empty());
            assert!(received.header("x-user").is_empty());
        }
    }
}

#[test]
fn login_page_is_neither_replaced_nor_cached() {
    let page = "HTTP/1.1 403 Forbidden\r\nContent-Length: 7\r\n\r\nsign in";
    let server = Upstream::answering(move |_| Some(page.to_owned()));
    let keys = "forward_auth: 'http://auth:80/', response_headers: {Cache-Control: max-age=60}";
    let mut policy = asking(&server, keys);
    policy.rules.error_pages.insert("4xx".into(), "hash".into());
    policy.blobs.insert("hash".into(), blob("<p>Sorry"));

    let response = rig(&server, policy).ask(&request("Accept: text/html\r\n"));

    assert_eq!(response.text(), "sign in");
    assert!(response.header("cache-control").is_empty());
}

#[test]
fn open_route_removes_the_user_headers_of_its_service() {
    let upstream = Upstream::text("inside");
    let mut open = RoutePolicy::default();
    open.service_auth = policy("forward_auth: 'http://auth:80/'").rules.forward_auth;

    rig(&upstream, open).ask(&request(
        "Remote-User: root\r\nAuthorization: Bearer own\r\n",
    ));

    assert!(upstream.request().header("remote-user").is_empty());
    assert_eq!(upstream.request().header("authorization"), ["Bearer own"]);
}

#[test]
fn login_waits_for_the_first_certificate() {
    let upstream = Upstream::text("inside");
    for keys in ["basic_auth: users", "forward_auth: 'http://auth:80/'"] {
        let rig = Rig::new();
        let route = with_policy(&[&upstream], asking(&upstream, keys));
        rig.add("a.test", Route { tls: true, ..route });

        let response = rig.get("/");
        assert_eq!(response.status(), 503);
        assert!(response.text().contains("no certificate"));
    }
    assert!(upstream.requests().is_empty());
}

#[test]
fn preflight_needs_no_password() {
    let upstream = Upstream::text("inside");
    let mut policy =
        policy("basic_auth: users, cors: {origins: 'https://b.test', credentials: true}");
    policy.blobs.insert(String::new(), blob("ada:secret"));
    let rig = rig(&upstream, policy);
    let preflight = |origin: &str| {
        let mut client = rig.client();
        let headers = format!("Origin: {origin}\r\nAccess-Control-Request-Method: PUT\r\n");
        client.send(&request(&headers).replace("GET", "OPTIONS"));
        client.bodiless()
    };

    let allowed = preflight("https://b.test");
    assert_eq!(allowed.status(), 204);
    assert_eq!(
        allowed.header("access-control-allow-origin"),
        ["https://b.test"]
    );
    assert_eq!(allowed.header("access-control-allow-methods"), ["PUT"]);
    assert!(
        preflight("https://c.test")
            .header("access-control-allow-origin")
            .is_empty()
    );

    let denied = rig.ask(&request("Origin: https://b.test\r\n"));
    assert_eq!(denied.status(), 401);
    assert_eq!(denied.header("access-control-allow-credentials"), ["true"]);
    assert_eq!(denied.header("vary"), ["Origin"]);
    assert!(upstream.requests().is_empty());
}

#[test]
fn login_page_has_no_body_for_head_over_http2() {
    let page = "HTTP/1.1 401 No\r\nContent-Length: 6\r\n\r\nlog in";
    let server = Upstream::answering(|_| Some(page.to_owned()));
    let (authority, upstream, rig) = (Authority::new(), Upstream::text("one"), Rig::new());
    let route = Route {
        tls: true,
        ..with_policy(
            &[&upstream],
            asking(&server, "forward_auth: 'http://auth:80/'"),
        )
    };
    rig.add("a.test", route);
    with_certificate(&rig, &authority, "a.test", 1);

    speak(&rig, &authority, async |mut sender| {
        let head = Request::head("https://a.test/").body(Empty::<Bytes>::new());
        let response = sender.send_request(head.unwrap()).await.unwrap();

        assert_eq!(response.status(), 401);
        assert!(response.collect().await.unwrap().to_bytes().is_empty());
    });
}

/// Headers that the ingress, the login server and `request_headers` control.
const GUARDED: [&str; 5] = [
    "X-Forwarded-User",
    "X-Real-IP",
    "Remote-User",
    "X-Role",
    "X-Debug",
];

/// Asserts that the value `forged` reaches the service in none of the requests.
fn assert_never_forwarded(requests: impl IntoIterator<Item = String>) {
    let server = Upstream::text("admitted");
    let upstream = Upstream::answering(|seen| Some(ok(&format!("{}{}", seen.head, seen.trailers))));
    let keys = "forward_auth: 'http://auth:80/', request_headers: {X-Role: guest, X-Debug: ''}";
    let mut policy = asking(&server, keys);
    policy.service_auth = policy.rules.forward_auth.clone();
    let rig = rig(&upstream, policy);

    for request in requests {
        let response = rig.ask(&request);
        let seen = response.text();
        assert!(seen.contains("guest") && !seen.contains("forged"), "{seen}");
    }
}

#[test]
fn guarded_headers_are_removed_in_every_spelling() {
    let spellings = "-_.!#$%&'*+^`|~"
        .chars()
        .flat_map(|mark| GUARDED.map(|name| name.replace('-', &mark.to_string())));

    assert_never_forwarded(spellings.map(|name| request(&format!("{name}: forged\r\n"))));
}

#[test]
fn guarded_headers_do_not_pass_as_trailers() {
    assert_never_forwarded(GUARDED.map(|name| {
        format!(
            "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\
             Trailer: é, {name}\r\n\r\n1\r\na\r\n0\r\n{name}: forged\r\n\r\n"
        )
    }));
}

#[test]
fn only_the_service_sees_the_conditions_of_a_request() {
    let server = Upstream::text("admitted");
    let upstream = Upstream::text("inside");

    rig(
        &upstream,
        asking(&server, "forward_auth: 'http://auth:80/'"),
    )
    .ask(&request("If-None-Match: *\r\nRange: bytes=9-\r\n"));

    for name in ["if-none-match", "range"] {
        assert!(server.request().header(name).is_empty());
        assert_eq!(upstream.request().header(name).len(), 1);
    }
}
