//! Tests that `jaco init` writes a valid file that exposes no more than the compose file does.

use jaco_core::manifest::starter;
use jaco_testkit::manifests::Sample;
use serde_json::json;

use crate::support::lines;

const HOST: &str = "traefik.http.routers.a.rule=Host(`a.test`)";
const LOGIN: &str = "traefik.http.middlewares.login.basicauth.users=me:hash";

/// Asserts the routes of `app` behind `proxy`, and that the reasons for withheld routes contain
/// `reason`.
#[track_caller]
fn check(app: &str, proxy: &str, routes: &[&str], reason: &str) {
    let compose = format!("services: {{proxy: {{image: p, {proxy}}}, app: {{image: a, {app}}}}}");
    let sample = Sample::new("", compose).with("x.jar", "\0");
    let written = sample
        .with_request(|it| starter(it, Some("own.test"), &sample))
        .unwrap();
    let resolved = sample.with("jaco.yaml", &written.text).resolve();
    assert_eq!(lines(&resolved.report), "", "{}", written.text);
    let found = resolved.spec.unwrap().routes.into_iter();
    let found = found.map(|it| format!("{}{} {}", it.domain, it.path, it.service));
    assert_eq!(found.collect::<Vec<_>>(), routes, "{}", written.text);
    let reasons: String = written.withheld_routes().collect();
    assert_eq!(reasons.is_empty(), reason.is_empty(), "{}", written.text);
    assert!(reasons.contains(reason), "{}", written.text);
}

fn labels(labels: &[&str]) -> String {
    format!("labels: {}", json!(labels))
}

#[test]
fn disabled_service_gets_no_route() {
    check(&labels(&[HOST, "traefik.enable=false"]), "", &[], "");
    let opt_in = "command: [--providers.docker.exposedByDefault=false]";
    check(&labels(&[HOST]), opt_in, &[], "");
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
        ("middlewares=login@docker", "basicauth"),
        ("middlewares=office@file", "office@file"),
        ("entrypoints=vpn", "`vpn` may be private"),
        ("tls.options=mtls@file", "client certificates"),
        ("service=api@internal", "api@internal"),
    ] {
        let setting = format!("traefik.http.routers.a.{setting}");
        check(&labels(&[HOST, &setting]), &labels(&[LOGIN]), &[], reason);
    }
    let for_all = "command: --entrypoints.web.http.middlewares=login";
    check(&labels(&[HOST, LOGIN]), for_all, &[], "basicauth");
}

#[test]
fn open_router_does_not_bypass_a_protected_one() {
    let below = "traefik.http.routers.b.rule=Host(`a.test`) && PathPrefix(`/b`)";
    let with = |router: &str, middleware: &str| {
        let used = format!("traefik.http.routers.{router}.middlewares={middleware}");
        let redirect = "traefik.http.middlewares.tls.redirectscheme.scheme=https";
        labels(&[HOST, below, LOGIN, redirect, &used])
    };
    check(&with("b", "login"), "", &[], "basicauth");
    check(&with("a", "login"), "", &["a.test/b app"], "basicauth");
    check(&with("a", "tls"), "", &["a.test/b app"], "");
}

#[test]
fn restrictions_of_other_proxies_are_kept() {
    let (site, api) = (
        "caddy=https://a.test",
        "caddy.reverse_proxy=/api/* {{upstreams}}",
    );
    check(&labels(&[site, api]), "", &["a.test/api app"], "");
    check(
        &labels(&[site, api, "caddy.basic_auth.me=hash"]),
        "",
        &[],
        "basic_auth",
    );
    check("environment: [VIRTUAL_HOST=*.a.test]", "", &[], "*.a.test");
    check(
        "environment: [VIRTUAL_HOST=a.test, NETWORK_ACCESS=internal]",
        "",
        &[],
        "private",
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
