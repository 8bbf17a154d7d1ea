//! Tests that `jaco init` converts the settings of proxies to the keys of routes.

use jaco_core::manifest::{Starter, starter};
use jaco_testkit::manifests::Sample;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::manifest::starter_access::labels;
use crate::support::lines;

const HOST: &str = "traefik.http.routers.a.rule=Host(`a.test`)";
const SITE: [&str; 2] = ["caddy=a.test", "caddy.reverse_proxy={{upstreams}}"];

/// Runs `jaco init` for the service `app`, and asserts that the result is valid.
#[track_caller]
fn init(app: &str) -> Starter {
    let others = "sso: {image: s}, proxy: {image: traefik, ports: ['80:80', '443:443'], \
                  command: '--providers.docker --entrypoints.web.address=:80 \
                  --entrypoints.websecure.address=:443 \
                  --entrypoints.websecure.http.tls=true', volumes: ['/srv/auth:/auth:ro']}";
    let compose = format!("name: shop\nservices: {{{others}, app: {{image: a, {app}}}}}");
    let sample = Sample::new("", compose);
    let written = sample.with_request(|it| starter(it, None, &sample));
    let written = written.unwrap();
    let resolved = sample.with("jaco.yaml", &written.text).resolve();
    assert_eq!(lines(&resolved.report), "", "{}", written.text);
    written
}

/// Returns the routes without their `service` and `port`.
fn routes(written: &Starter) -> Value {
    let mut file: Value = serde_saphyr::from_str(&written.text).unwrap();
    for route in file["routes"].as_array_mut().into_iter().flatten() {
        let route = route.as_object_mut().unwrap();
        route.retain(|key, _| !matches!(key.as_str(), "service" | "port"));
    }
    file["routes"].take()
}

/// Asserts that the only route is for `a.test` and has exactly `keys`.
#[track_caller]
fn assert_keys(written: &Starter, mut keys: Value) {
    keys["domain"] = json!("a.test");
    assert_eq!(routes(written), json!([keys]), "{}", written.text);
}

/// Runs `jaco init` for a router with the middleware `m`.
fn traefik(rule: &str, middlewares: &[&str]) -> Starter {
    let defined = middlewares.iter();
    let defined = defined.map(|it| format!("traefik.http.middlewares.{it}"));
    let defined: Vec<String> = defined.collect();
    let mut all = vec![rule, "traefik.http.routers.a.middlewares=m"];
    all.extend(defined.iter().map(String::as_str));
    init(&labels(&all))
}

#[test]
fn traefik_middlewares_become_keys() {
    let sso = "m.forwardauth.address=http://sso:9091/verify";
    let url = "http://sso:9091/verify";
    for (middlewares, keys) in [
        (
            &["m.ipWhiteList.sourceRange=192.0.2.7/24, ::1"][..],
            json!({"allow": ["192.0.2.7/24", "::1"]}),
        ),
        (&[sso], json!({"forward_auth": {"url": url, "headers": []}})),
        (
            &[sso, "m.forwardauth.authResponseHeaders=X-A, X-B"],
            json!({"forward_auth": {"url": url, "headers": ["X-A", "X-B"]}}),
        ),
        (
            &["m.ratelimit.average=100"],
            json!({"rate_limit": {"rate": "100/s", "burst": 1}}),
        ),
        (
            &[
                "m.ratelimit.average=6",
                "m.ratelimit.period=10m",
                "m.ratelimit.burst=3",
            ],
            json!({"rate_limit": {"rate": "6/10m", "burst": 3}}),
        ),
        (&["m.ratelimit.average=0"], json!({})),
        (
            &["m.buffering.maxRequestBodyBytes=2000"],
            json!({"max_body": 2000}),
        ),
        (&["m.compress=true"], json!({})),
        (&["m.redirectscheme.scheme=https"], json!({})),
        (
            &[
                "m.headers.stsSeconds=60",
                "m.headers.stsPreload=true",
                "m.headers.frameDeny=true",
                "m.headers.customFrameOptionsValue=SAMEORIGIN",
                "m.headers.contentTypeNosniff=false",
                "m.headers.customResponseHeaders.Server=",
                "m.headers.customRequestHeaders.X-Team=a: b # c",
            ],
            json!({
                "request_headers": {"X-Team": "a: b # c"},
                "response_headers": {
                    "Server": "",
                    "Strict-Transport-Security": "max-age=60; preload",
                    "X-Frame-Options": "SAMEORIGIN",
                },
            }),
        ),
        (
            &[
                "m.chain.middlewares=outer,inner@docker",
                "outer.headers.customRequestHeaders.A=outer",
                "outer.headers.customResponseHeaders.A=outer",
                "inner.headers.customRequestHeaders.A=inner",
                "inner.headers.customResponseHeaders.A=inner",
            ],
            json!({"request_headers": {"A": "inner"}, "response_headers": {"A": "outer"}}),
        ),
    ] {
        let written = traefik(HOST, middlewares);
        assert_keys(&written, keys);
        assert!(!written.text.contains("Not converted"), "{}", written.text);
    }
}

#[test]
fn harmless_setting_without_a_key_gets_a_comment() {
    for (middleware, name) in [
        ("m.retry.attempts=3", "m.retry"),
        (
            "m.headers.accessControlMaxAge=9",
            "m.headers.accesscontrolmaxage",
        ),
        (
            "m.headers.customResponseHeaders.Upgrade=a",
            "m.headers.Upgrade",
        ),
        ("m.ratelimit.average=many", "m.ratelimit"),
    ] {
        let written = traefik(HOST, &[middleware]);
        assert_keys(&written, json!({}));
        let comment = format!("# Not converted: {name}\n");
        assert!(written.text.contains(&comment), "{}", written.text);
    }
}

#[test]
fn users_move_to_a_secret() {
    let users = "m.basicauth.users=ann:$$2y$$05$$x, o'neil:$$apr1$$y";
    let written = traefik(HOST, &[users, "m.basicauth.realm=Our shop"]);
    let login = json!({"secret": "shop-m", "realm": "Our shop"});
    assert_keys(&written, json!({"basic_auth": login}));
    assert!(!written.text.contains("apr1"), "{}", written.text);
    assert_eq!(
        written.secrets[0].command,
        r#"printf '%s\n' 'ann:$2y$05$x' "o'neil:"'$apr1$y' | jaco secret set shop-m"#
    );

    let unused = "unused.basicauth.users=ann:{SHA}x";
    let written = traefik(HOST, &["m.basicauth.usersFile=/auth/users", unused]);
    let commands: Vec<_> = written.secrets.iter().map(|it| &it.command).collect();
    assert_eq!(commands, ["jaco secret set shop-m /srv/auth/users"]);
}

#[test]
fn logins_with_similar_names_get_separate_secrets() {
    let written = init(&labels(&[
        HOST,
        "traefik.http.routers.a.middlewares=x-y",
        "traefik.http.routers.b.rule=Host(`b.test`)",
        "traefik.http.routers.b.middlewares=x_y",
        "traefik.http.middlewares.x-y.basicauth.users=ann:{SHA}x",
        "traefik.http.middlewares.x_y.basicauth.users=bob:{SHA}y",
    ]));
    let expected = json!([
        {"domain": "a.test", "basic_auth": "shop-x-y"},
        {"domain": "b.test", "basic_auth": "shop-x-y.2"},
    ]);
    assert_eq!(routes(&written), expected);
    assert_eq!(written.secrets.len(), 2);
}

#[test]
fn redirect_regex_is_evaluated_for_each_host() {
    let rule = "traefik.http.routers.a.rule=Host(`a.test`) || Host(`www.a.test`)";
    let (bare, www) = (Some("https://a.test"), Some("https://www.a.test"));
    for (regex, replacement, targets) in [
        (r"^https?://www\.(.+)", "https://$${1}", [None, bare]),
        (r"^https:\/\/www\.a\.test", "https://a.test", [None, bare]),
        (
            r"^https?://(?:www\.)?(.+)",
            "https://www.$${1}",
            [www, None],
        ),
        (
            r"^https://(www\.)?a\.test/(.*)$$",
            "https://a.test/$$2",
            [None, bare],
        ),
        (
            "^https://a.test/(.*)",
            "https://b.test/a/$${1}",
            [Some("https://b.test/a/*"), None],
        ),
        (
            "^https://a.test/.*",
            "https://b.test",
            [Some("https://b.test/"), None],
        ),
        ("^http://(.*)", "https://$${1}", [None, None]),
    ] {
        let written = traefik(
            rule,
            &[
                &format!("m.redirectregex.regex={regex}"),
                &format!("m.redirectregex.replacement={replacement}"),
                "m.redirectregex.permanent=true",
            ],
        );
        let routes = routes(&written);
        assert_eq!(routes.as_array().map(Vec::len), Some(2), "{}", written.text);
        let found = [0, 1].map(|index| routes[index]["redirect"].as_str());
        assert_eq!(found, targets, "{regex}");
    }
}

#[test]
fn redirect_ends_the_middlewares() {
    let written = traefik(
        HOST,
        &[
            "m.chain.middlewares=limit,moved,sso@file",
            "limit.buffering.maxRequestBodyBytes=9",
            "moved.redirectregex.regex=^https?://a.test/(.*)",
            "moved.redirectregex.replacement=https://b.test/$${1}",
        ],
    );
    let redirect = json!({"to": "https://b.test", "permanent": false});
    assert_keys(&written, json!({"redirect": redirect}));
}

#[test]
fn router_with_tls_wins_over_the_one_for_http() {
    let written = init(&labels(&[
        HOST,
        "traefik.http.routers.a.entrypoints=web",
        "traefik.http.routers.b.rule=Host(`a.test`)",
        "traefik.http.routers.b.tls.certresolver=acme",
        "traefik.http.routers.b.middlewares=m",
        "traefik.http.middlewares.m.buffering.maxRequestBodyBytes=9",
    ]));
    assert_keys(&written, json!({"max_body": 9}));
}

#[test]
fn outranked_router_gets_a_comment() {
    let api = "traefik.http.routers.b.rule=Host(`a.test`) && PathPrefix(`/api`)";
    for (priority, is_outranked) in [(1, false), (100, true)] {
        let priority = format!("traefik.http.routers.a.priority={priority}");
        let text = init(&labels(&[HOST, api, &priority])).text;
        assert_eq!(text.contains("higher priority"), is_outranked, "{text}");
    }
}

#[test]
fn sticky_cookie_becomes_sticky() {
    let cookie = "traefik.http.services.web.loadbalancer.sticky.cookie=true";
    assert_keys(&init(&labels(&[HOST, cookie])), json!({"sticky": true}));
    let other = "traefik.http.routers.a.service=api";
    let api = "traefik.http.services.api.loadbalancer.server.port=81";
    assert_keys(&init(&labels(&[HOST, cookie, other, api])), json!({}));
}

#[test]
fn wildcards_become_domains() {
    let rule = |regex| {
        labels(&[&format!(
            "traefik.http.routers.a.rule=HostRegexp(`{regex}`)"
        )])
    };
    for app in [
        rule(r"^.+\.a\.test$$"),
        rule("{name:[a-z0-9-]+}.a.test"),
        labels(&["caddy=*.a.test", SITE[1]]),
        "environment: [VIRTUAL_HOST=*.a.test]".to_owned(),
    ] {
        assert_eq!(
            routes(&init(&app)),
            json!([{"domain": "*.a.test"}]),
            "{app}"
        );
    }
    assert_eq!(routes(&init(&rule(r"^[a-c]+\.a\.test"))), Value::Null);
}

#[test]
fn caddy_directives_become_keys() {
    for (directives, keys) in [
        (&["caddy.encode=gzip"][..], json!({})),
        (
            &["caddy.redir=https://b.test{uri} permanent"],
            json!({"redirect": "https://b.test"}),
        ),
        (
            &["caddy.redir=https://b.test"],
            json!({"redirect": {"to": "https://b.test/", "permanent": false}}),
        ),
        (
            &["caddy.basicauth=/*", "caddy.basicauth.Ann=$$2a$$14$$x"],
            json!({"basic_auth": "shop-app-users"}),
        ),
        (
            &[
                "caddy.0_request_header=-X-Debug",
                "caddy.forward_auth=sso:9091",
                "caddy.forward_auth.uri=/verify",
                "caddy.forward_auth.copy_headers=X-A X-B",
            ],
            json!({
                "forward_auth": {"url": "http://sso:9091/verify", "headers": ["X-A", "X-B"]},
                "request_headers": {"X-Debug": ""},
            }),
        ),
        (
            &[
                "caddy.header_0=X-A \"a b\"",
                "caddy.header_1.-Server=",
                "caddy.header_1.+X-B=b",
            ],
            json!({"response_headers": {"X-A": "a b", "Server": ""}}),
        ),
        (
            &["caddy.request_body.max_size=1.5MB"],
            json!({"max_body": 1_500_000}),
        ),
        (
            &["caddy.reverse_proxy.lb_policy=cookie"],
            json!({"sticky": true}),
        ),
    ] {
        assert_keys(&init(&labels(&[&SITE, directives].concat())), keys);
    }
}

#[test]
fn nginx_proxy_variables_become_keys() {
    let written =
        init("environment: [VIRTUAL_HOST=a.test, NETWORK_ACCESS=internal, HSTS=max-age=9]");
    let allow = [
        "127.0.0.0/8",
        "10.0.0.0/8",
        "172.16.0.0/12",
        "192.168.0.0/16",
        "fc00::/7",
    ];
    let headers = json!({"Strict-Transport-Security": "max-age=9"});
    assert_keys(
        &written,
        json!({"allow": allow, "response_headers": headers}),
    );
}

proptest! {
    #[test]
    fn any_option_value_gives_a_valid_file(
        option in prop::sample::select(&[
            "basicauth.users=a:{SHA}",
            "buffering.maxrequestbodybytes=",
            "forwardauth.address=http://sso/",
            "headers.customrequestheaders.",
            "headers.customresponseheaders.A=",
            "ipallowlist.sourcerange=::1",
            "ratelimit.average=",
            "retry.",
        ][..]),
        text in "[ -#%-~\n\té]{0,12}|null|~",
    ) {
        let written = traefik(HOST, &[&format!("m.{option}{text}")]);
        prop_assert!(routes(&written).as_array().map_or(0, Vec::len) <= 1);
    }
}
