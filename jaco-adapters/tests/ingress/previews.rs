//! Tests of the login of previews, and of requests from their containers.

use std::net::Ipv4Addr;
use std::sync::Arc;

use jaco_core::ingress::previews::{PreviewClients, PreviewLogin};
use jaco_core::ports::IngressProxy;
use jaco_testkit::routes::policy;

use super::rules::{blob, request, with_policy};
use super::support::{Rig, Upstream, get};

/// The header that logs in as `ada:secret`.
const PASSWORD: &str = "Authorization: Basic YWRhOnNlY3JldA==\r\n";

fn preview(upstream: &Upstream) -> Rig {
    let mut login = PreviewLogin {
        cookie: "jaco_preview_a".to_owned(),
        zone: "test".to_owned(),
        ..PreviewLogin::default()
    };
    login.hosts.insert("a--web.test".to_owned());

    let mut policy = policy("basic_auth: users");
    policy.blobs.insert(String::new(), blob("ada:secret"));
    policy.preview_login = Some(Arc::new(login));
    let mut route = with_policy(&[upstream], policy);
    route.deployment = "shop.a".into();

    let rig = Rig::new();
    rig.add("a.test", route);
    rig
}

#[test]
fn bearer_token_passes_with_the_cookie_of_a_login() {
    let upstream = Upstream::text("inside");
    let rig = preview(&upstream);
    let call = |cookie: &str| {
        let cookies = format!("Cookie: own=1; {cookie}; jaco_preview_b=2");
        rig.ask(&request(&format!(
            "Authorization: Bearer app\r\n{cookies}\r\n"
        )))
    };

    let page = rig.ask(&request(PASSWORD));
    let (cookie, attributes) = page.header("set-cookie")[0].split_once(';').unwrap();
    assert!(attributes.contains("Domain=test") && attributes.contains("HttpOnly"));
    assert!(upstream.request().header("authorization").is_empty());

    assert_eq!(call("").status(), 401);
    assert_eq!(call(&cookie.replace('=', "=9")).status(), 401);
    assert_eq!(call(cookie).header("cache-control"), ["private"]);
    let forwarded = &upstream.requests()[1];
    assert_eq!(forwarded.header("authorization"), ["Bearer app"]);
    assert_eq!(forwarded.header("cookie"), ["own=1"]);
    assert_eq!(forwarded.header("x-forwarded-user"), ["ada"]);
}

#[test]
fn only_pages_of_the_preview_pass_a_preflight() {
    let upstream = Upstream::text("inside");
    let rig = preview(&upstream);
    let preflight = |origin: &str| {
        rig.ask(&format!(
            "OPTIONS / HTTP/1.1\r\nHost: a.test\r\nOrigin: {origin}\r\n\
             Access-Control-Request-Method: PUT\r\nConnection: close\r\n\
             Access-Control-Request-Headers: authorization\r\n\r\n"
        ))
    };

    let allowed = preflight("http://a--web.test");
    assert_eq!(allowed.status(), 204);
    assert_eq!(
        allowed.header("access-control-allow-origin"),
        ["http://a--web.test"]
    );
    assert_eq!(allowed.header("access-control-allow-credentials"), ["true"]);
    assert_eq!(
        allowed.header("access-control-allow-headers"),
        ["authorization"]
    );
    assert_eq!(preflight("http://b.test").status(), 401);
    assert!(upstream.requests().is_empty());
}

#[test]
fn container_of_a_preview_gets_only_its_own_routes() {
    let upstream = Upstream::text("inside");
    let rig = preview(&upstream);

    for (owner, expected) in [("shop.a", [200, 404]), ("shop.b", [404, 404])] {
        let mut clients = PreviewClients::default();
        clients.gateways.insert(Ipv4Addr::LOCALHOST, owner.into());
        rig.ingress.confine_previews(&clients);
        rig.route("shop.test", "", &[&upstream]);

        let statuses = ["a.test", "shop.test"].map(|host| rig.ask(&get(host, "/")).status());
        assert_eq!(statuses, expected, "{owner}");
    }
}
