//! Tests that `jaco init` writes a valid file that exposes no more than the compose file does.

use jaco_core::manifest::starter;
use jaco_testkit::manifests::Sample;
use serde_json::json;

use crate::support::lines;

const HOST: &str = "traefik.http.routers.a.rule=Host(`a.test`)";
/// A login that no key can express.
const LOGIN: &str = "traefik.http.middlewares.login.digestauth.users=me:realm:hash";
const OFFICE: &str = "traefik.http.middlewares.office.ipallowlist.sourcerange=192.0.2.0/24";

/// Asserts the routes of `app` behind `proxy`, and that the reasons for withheld routes contain
/// `reason`.
#[track_caller]
fn check(app: &str, proxy: &str, routes: &[&str], reason: &str) {
    let image = if proxy.contains("--") { "traefik" } else { "p" };
    let compose =
        format!("services: {{proxy: {{image: {image}, {proxy}}}, app: {{image: a, {app}}}}}");
    let sample = Sample::new("", compose).with("x.jar", "\0");
    let written = sample
        .with_request(|it| starter(it, Some("own.test"), &sample))
        .unwrap();
    let resolved = sample.with("jaco.yaml", &written.text).resolve();
    assert_eq!(lines(&resolved.report), "", "{}", written.text);
    let found = resolved.spec.unwrap().routes.into_iter();
    let found = found.map(|it| format!("{}{} {}", it.domain, it.path, it.service));
    assert_eq!(found.collect::<Vec<_>>(), routes, "{}", written.text);
    let reasons = written.withheld_routes.concat();
    assert_eq!(reasons.is_empty(), reason.is_empty(), "{}", written.text);
    assert!(reasons.contains(reason), "{}", written.text);
}

pub fn labels(labels: &[&str]) -> String {
    format!("labels: {}", json!(labels))
}

#[test]
fn disabled_service_gets_no_route() {
    check(&labels(&[HOST, "traefik.enable=false"]), "", &[], "");
    let opt_in = "ports: ['80:80'], command: [--providers.docker.exposedByDefault=false]";
    check(&labels(&[HOST]), opt_in, &[], "it is a proxy");
    check(
        &labels(&[HOST, "traefik.enable=true"]),
        opt_in,
        &["a.test app"],
        "",
    );
}

#[test]
fn rule_that_routes_cannot_express_is_withheld() {
    for (rule, routes, reason) in [
        (
            "Host(`a.test`) && !PathPrefix(`/admin`)",
            &[][..],
            "!PathPrefix(`/admin`)",
        ),
        (
            "Host(`a.test`) && ClientIP(`192.0.2.0/24`)",
            &[],
            "ClientIP",
        ),
        ("Host(`a.test`) && Path(`/`)", &[], "Path(`/`)"),
        (
            "HostRegexp(`.+`) || Host(`a.test`)",
            &["a.test app"],
            "HostRegexp",
        ),
        ("Host(`a.test`) &&\nacme: off", &[], "cannot match"),
        (
            "Host(`a.test`) && PathPrefix(`/a`) || Host(`b.test`) && PathPrefix(`/b`)",
            &["a.test/a app", "b.test/b app"],
            "",
        ),
    ] {
        check(
            &labels(&[&format!("traefik.http.routers.a.rule={rule}")]),
            "",
            routes,
            reason,
        );
    }
}

#[test]
fn protected_router_is_withheld() {
    for (setting, reason) in [
        ("middlewares=login@docker", "digestauth"),
        ("middlewares=office@file", "office@file"),
        ("entrypoints=vpn", "`vpn` may be private"),
        ("tls.options=mtls@file", "client certificates"),
        ("service=api@internal", "api@internal"),
    ] {
        let setting = format!("traefik.http.routers.a.{setting}");
        check(&labels(&[HOST, &setting]), &labels(&[LOGIN]), &[], reason);
    }
    let for_all = "command: --providers.docker --entrypoints.http.http.middlewares=login";
    check(&labels(&[HOST, LOGIN]), for_all, &[], "digestauth");
}

#[test]
fn open_router_does_not_bypass_a_protected_one() {
    let below = "traefik.http.routers.b.rule=Host(`a.test`) && PathPrefix(`/b`)";
    let with = |router: &str, middleware: &str| {
        let used = format!("traefik.http.routers.{router}.middlewares={middleware}");
        let redirect = "traefik.http.middlewares.tls.redirectscheme.scheme=https";
        labels(&[HOST, below, LOGIN, redirect, &used])
    };
    check(&with("b", "login"), "", &[], "digestauth");
    check(&with("a", "login"), "", &["a.test/b app"], "digestauth");
    check(&with("a", "tls"), "", &["a.test/b app"], "");
}

#[test]
fn inexact_middleware_withholds_the_route() {
    let auth = "m.forwardauth.address=http://proxy:80/";
    for (middlewares, reason) in [
        (
            &["m.basicauth.users=me:$apr1$salt$hash"][..],
            "with $$ for each $",
        ),
        (
            &[
                "m.basicauth.users=me:{SHA}x",
                "m.basicauth.headerField=X-User",
            ],
            "basicauth",
        ),
        (&["m.basicauth.usersfile=/not/mounted"], "basicauth"),
        (&["m.ipallowlist.sourcerange=private"], "ipallowlist"),
        (&["m.ipallowlist.sourcerange="], "ipallowlist"),
        (
            &[
                "m.ipallowlist.sourcerange=::1",
                "m.ipallowlist.ipstrategy.depth=1",
            ],
            "ipallowlist",
        ),
        (
            &[
                "m.chain.middlewares=office,n",
                "n.ipallowlist.sourcerange=::1",
            ],
            "`allow` twice",
        ),
        (&["m.chain.middlewares=m"], "more than 256"),
        (&["m.chain.middlewares=sso@file"], "sso@file"),
        (
            &["m.forwardauth.address=https://sso.example/"],
            "forwardauth",
        ),
        (
            &[auth, "m.forwardauth.authResponseHeadersRegex=^X-"],
            "forwardauth",
        ),
        (&[auth, "m.compress=true"], "middleware `m`"),
        (&["m.headers.allowedhosts=b.test"], "headers"),
        (&["m.headers.customrequestheaders.Upgrade="], "headers"),
        (
            &[
                "m.redirectregex.regex=/admin",
                "m.redirectregex.replacement=/",
            ],
            "redirectregex",
        ),
    ] {
        let defined = middlewares
            .iter()
            .map(|it| format!("traefik.http.middlewares.{it}"));
        let defined: Vec<String> = defined.collect();
        let mut all = vec![HOST, OFFICE, "traefik.http.routers.a.middlewares=m"];
        all.extend(defined.iter().map(String::as_str));
        check(&labels(&all), "", &[], reason);
    }
}

#[test]
fn forward_auth_must_see_the_original_request() {
    for (first, reason) in [
        ("stripprefix.prefixes=/b", "stripped path"),
        ("headers.customrequestheaders.X-Team=a", "request headers"),
    ] {
        let app = labels(&[
            "traefik.http.routers.a.rule=Host(`a.test`) && PathPrefix(`/b`)",
            "traefik.http.routers.a.middlewares=first,sso",
            "traefik.http.middlewares.sso.forwardauth.address=http://proxy:80/",
            &format!("traefik.http.middlewares.first.{first}"),
        ]);
        check(&app, "", &[], reason);
    }
}

#[test]
fn open_router_does_not_bypass_a_converted_guard() {
    for (rule, routes, reason) in [
        (
            "Host(`a.test`) && PathPrefix(`/b/`)",
            &["a.test app", "a.test/b app"][..],
            "",
        ),
        (
            "Host(`a.test`) && PathPrefix(`/b`)",
            &["a.test/b app"],
            "/b.php",
        ),
        ("Host(`a.test`) && Path(`/b`)", &[], "Path(`/b`)"),
        ("Host(`a.test`)", &["a.test app"], "applies `allow`"),
    ] {
        let rule = format!("traefik.http.routers.b.rule={rule}");
        let guarded = "traefik.http.routers.b.middlewares=office";
        check(&labels(&[HOST, OFFICE, &rule, guarded]), "", routes, reason);
    }
}

#[test]
fn router_with_higher_priority_is_not_bypassed() {
    for (middleware, routes, reason) in [
        ("office", &["a.test app"][..], "applies `allow`"),
        ("login", &[], "digestauth"),
    ] {
        let app = labels(&[
            HOST,
            LOGIN,
            OFFICE,
            &format!("traefik.http.routers.a.middlewares={middleware}"),
            "traefik.http.routers.a.priority=100",
            "traefik.http.routers.b.rule=Host(`a.test`) && PathPrefix(`/b`)",
        ]);
        check(&app, "", routes, reason);
    }
}

#[test]
fn router_that_only_redirects_to_https_serves_nothing() {
    for (entry_point, routes) in [
        ("web", &["a.test/b app"][..]),
        ("web,websecure", &["a.test app", "a.test/b app"]),
    ] {
        let app = labels(&[
            HOST,
            &format!("traefik.http.routers.a.entrypoints={entry_point}"),
            "traefik.http.routers.a.middlewares=tls",
            "traefik.http.routers.b.rule=Host(`a.test`) && PathPrefix(`/b`)",
            "traefik.http.middlewares.tls.redirectregex.regex=^https?://(.*)",
            "traefik.http.middlewares.tls.redirectregex.replacement=https://$${1}",
        ]);
        check(&app, "", routes, "");
    }
}

#[test]
fn wildcard_does_not_bypass_a_withheld_host() {
    let app = labels(&[
        LOGIN,
        "traefik.http.routers.a.rule=Host(`admin.a.test`)",
        "traefik.http.routers.a.middlewares=login",
        "traefik.http.routers.b.rule=HostRegexp(`.+.a.test`)",
    ]);
    check(&app, "", &[], "digestauth");
}

#[test]
fn restrictions_of_other_proxies_are_kept() {
    let (site, api) = (
        "caddy=https://a.test",
        "caddy.reverse_proxy=/api/* {{upstreams}}",
    );
    check(&labels(&[site, api]), "", &["a.test/api app"], "");
    for (directives, reason) in [
        (["caddy.basic_auth.me=hash", "a=b"], "hashes"),
        (
            ["caddy.basic_auth=/x/*", "caddy.basic_auth.me={SHA}x"],
            "basic_auth",
        ),
        (
            ["caddy.forward_auth=sso:80", "caddy.forward_auth.uri=/"],
            "forward_auth",
        ),
        (["caddy.redir=/old https://b.test", "a=b"], "redir"),
        (
            ["caddy.reverse_proxy.header_up=X-User {user}", "a=b"],
            "header_up",
        ),
    ] {
        check(
            &labels(&[[site, api], directives].concat()),
            "",
            &[],
            reason,
        );
    }
    let login = labels(&["caddy=a.test", "caddy.import=login"]);
    check(&labels(&[site, api]), &login, &[], "import");
    check("environment: [VIRTUAL_HOST=a.*]", "", &[], "a.*");
    check(
        "environment: [VIRTUAL_HOST=a.test, NETWORK_ACCESS=internal]",
        "volumes: ['/srv:/etc/nginx/network_internal.conf']",
        &[],
        "network_internal.conf",
    );
    let passwords = "volumes: ['/srv:/etc/nginx/htpasswd']";
    check(
        "environment: [VIRTUAL_HOST=a.test]",
        passwords,
        &[],
        "password",
    );
    check("ports: ['127.0.0.1:80:80']", "", &[], "loopback");
}

#[test]
fn chained_proxies_produce_one_route() {
    let proxy = "ports: ['80:80'], environment: [VIRTUAL_HOST=a.test]";
    check(&labels(&[HOST]), proxy, &["a.test app"], "");
}

#[test]
fn binary_file_is_declared_a_config() {
    check("volumes: ['./x.jar:/x.jar']", "", &[], "");
}
