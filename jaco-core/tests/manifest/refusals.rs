//! Tests the code, message and position of every manifest validation error.

use jaco_core::manifest::output::ValidateOutput;

use crate::support;
use crate::support::{JACO, Project, TWO_SERVICES, check_compose, check_jaco, check_service};

#[test]
fn all_violations_are_reported_together() {
    let jaco = "\
deployment: Shop
colour: blue
routes:
  - {domain: shop.example, service: wbe, port: 80}
";
    let compose = "\
services:
  web:
    image: w
    ports: ['80:80']
    networks: [front]
    net: host
    foo: 1
";
    let output = ValidateOutput::from(Project::default().resolve(jaco, compose));
    assert!(!output.valid);
    let got: Vec<String> = output
        .violations
        .iter()
        .map(|v| format!("{} {} {}", v.file, v.code, v.path))
        .collect();
    assert_eq!(
        got,
        [
            "jaco.yaml validation_failed deployment",
            "jaco.yaml validation_failed colour",
            "jaco.yaml unknown_service routes[0].service",
            "compose.yaml reserved_port services.web.ports[0]",
            "compose.yaml unknown_network services.web.networks[0]",
            "compose.yaml legacy_compose_field services.web.net",
            "compose.yaml validation_failed services.web.foo",
        ]
    );
}

#[test]
fn jaco_yaml_rejects_unknown_keys_and_wrong_types() {
    check_jaco(
        "deployment: shop\nroutes:\n- domain: a.b\n  service: web\n  port: 1\n  tsl: off\n",
        &[
            "jaco.yaml:6:3 validation_failed routes[0].tsl: unknown key \"tsl\" at routes[0].tsl; \
           did you mean \"tls\"?",
        ],
    );
    for timeout in ["999ms", "25h"] {
        let route = "{domain: a.b, service: web, port: 1, response_timeout: ";
        check_jaco(
            &format!("deployment: shop\nroutes:\n- {route}{timeout}}}\n"),
            &[&format!(
                "jaco.yaml:3:58 validation_failed routes[0].response_timeout: \
                 routes[0].response_timeout must be between 1s and 24h, got {timeout}"
            )],
        );
    }
    check_jaco(
        "deployment: shop\nservices: [{name: web, replica: 1}]\n",
        &["jaco.yaml:2:24 validation_failed services[0].replica: \
           unknown key \"replica\" at services[0].replica; did you mean \"replicas\"?"],
    );
    check_jaco(
        "routes: []\n",
        &["jaco.yaml:1:1 validation_failed deployment: deployment is missing"],
    );
    check_jaco(
        "",
        &["jaco.yaml:1:1 validation_failed : the document must be a mapping"],
    );
    check_jaco(
        "deployment: shop\nx-own: 1\n",
        &["jaco.yaml:2:1 validation_failed x-own: unknown key \"x-own\" at x-own"],
    );
    check_jaco(
        "deployment: shop\nroutes: {}\n",
        &["jaco.yaml:2:9 validation_failed routes: routes must be a list"],
    );
}

#[test]
fn invalid_names_and_domains_are_rejected() {
    for name in ["Shop", "-shop", "shop-", "a_b", &"a".repeat(41), " "] {
        let got = Project::default().refused(&format!("deployment: \"{name}\"\n"), TWO_SERVICES);
        let expect = format!(
            "jaco.yaml:1:13 validation_failed deployment: deployment name {name:?} must be a DNS \
             label of at most 40 characters: lower-case letters, digits and inner hyphens"
        );
        assert_eq!(got, expect);
    }
    for domain in [
        "shop",
        "a..b",
        "-a.b",
        "10.0.0.256",
        "*.example",
        "a.*.example",
        "a.b/c",
    ] {
        let jaco = format!(
            "deployment: shop\nroutes:\n- {{domain: \"{domain}\", service: web, port: 80}}\n"
        );
        let expect = format!(
            "jaco.yaml:3:12 validation_failed routes[0].domain: domain {domain:?} must be a fully \
             qualified domain name"
        );
        check_jaco(&jaco, &[&expect]);
    }
    check_jaco(
        "deployment: shop\nacme_email: nobody\n",
        &["jaco.yaml:2:13 validation_failed acme_email: acme_email must be an email address"],
    );
}

#[test]
fn invalid_routes_are_rejected() {
    let route = |rest: &str| format!("deployment: shop\nroutes:\n- {{domain: a.b, {rest}}}\n");
    check_jaco(
        &route("service: api, port: 80"),
        &["jaco.yaml:3:26 unknown_service routes[0].service: \
           service \"api\" is not declared; declared services: db, web"],
    );
    check_jaco(
        &route("service: web, port: 0"),
        &["jaco.yaml:3:37 validation_failed routes[0].port: \
           routes[0].port must be an integer from 1 to 65535"],
    );
    check_jaco(
        &route("service: web"),
        &["jaco.yaml:3:3 validation_failed routes[0].port: routes[0].port is missing"],
    );
    check_jaco(
        &route("service: web, port: 80, tls: maybe"),
        &["jaco.yaml:3:46 validation_failed routes[0].tls: routes[0].tls must be auto or off"],
    );
    check_jaco(
        &route("service: web, port: 80, path: /admin*"),
        &["jaco.yaml:3:47 validation_failed routes[0].path: \
             path \"/admin*\" is a literal prefix, without patterns or variables; write one such \
             as /admin, which covers everything below it"],
    );
    check_jaco(
        &route("service: web, port: 80, path: api"),
        &["jaco.yaml:3:47 validation_failed routes[0].path: \
           path \"api\" must be empty, or start with / and contain no query or whitespace"],
    );
    check_jaco(
        "deployment: shop\nroutes:\n- {domain: a.b, service: web, port: 1, path: /x}\n\
         - {domain: A.B, service: db, port: 2, path: /x/}\n",
        &["jaco.yaml:4:3 validation_failed routes[1]: \
           two routes have the domain \"a.b\" and the path \"/x\""],
    );
    check_jaco(
        "deployment: shop\nroutes:\n- {domain: a.b, service: web, port: 1, tls: off}\n\
         - {domain: a.b, service: web, port: 1, path: /x}\n",
        &["jaco.yaml:4:3 route_tls_mixed routes[1]: \
           domain \"a.b\" has routes with tls: auto and with tls: off"],
    );
    let got = Project::default().refused(
        &route("service: web, port: 80"),
        "services:\n  web: {image: w, network_mode: none}\n",
    );
    assert_eq!(
        got,
        "jaco.yaml:3:26 validation_failed routes[0].service: \
         route to service \"web\", which sets network_mode and so has no address"
    );
    let on_host = "services:\n  web: {image: w, network_mode: host}\n  \
                   db: {image: d, ports: ['9000:1', '9001:1/udp']}\n";
    for (port, expected) in [
        (
            443,
            "reserved_port {}; 80 and 443 are used by JACO's HTTP/S ingress",
        ),
        (9000, "port_conflict {}; service \"db\" publishes it"),
    ] {
        let got =
            Project::default().refused(&route(&format!("service: web, port: {port}")), on_host);
        let at = format!(
            "routes[0]: route to port {port} of service \"web\", which is on the host's network"
        );
        assert_eq!(
            got,
            format!("jaco.yaml:3:3 {}", expected.replace("{}", &at))
        );
    }
    let accepted = Project::default().spec(&route("service: web, port: 9001"), on_host);
    assert_eq!(accepted.routes[0].port, 9_001);
}

#[test]
fn invalid_service_overrides_are_rejected() {
    let entry = |rest: &str| format!("deployment: shop\nservices:\n- {{name: web, {rest}}}\n");
    check_jaco(
        "deployment: shop\nservices: [{name: api}]\n",
        &["jaco.yaml:2:19 unknown_service services[0].name: \
           service \"api\" is not declared; declared services: db, web"],
    );
    check_jaco(
        "deployment: shop\nservices: [{name: web}, {name: web}]\n",
        &["jaco.yaml:2:32 validation_failed services[1].name: service \"web\" has two entries"],
    );
    check_jaco(
        "deployment: shop\nservices: [{compose_service: web}]\n",
        &[
            "jaco.yaml:2:30 validation_failed services[0].compose_service: \
           compose_service is now called name",
        ],
    );
    check_jaco(
        &entry("placement: global, replicas: 2"),
        &["jaco.yaml:3:44 validation_failed services[0].replicas: \
           service \"web\" uses placement=global; remove replicas"],
    );
    check_jaco(
        &entry("placement: hosts"),
        &["jaco.yaml:3:26 validation_failed services[0].placement: \
           service \"web\" uses placement=hosts; list its hosts"],
    );
    check_jaco(
        &entry("hosts: [n1]"),
        &["jaco.yaml:3:22 validation_failed services[0].hosts: \
           service \"web\" lists hosts, which need placement: hosts"],
    );
    check_jaco(
        &entry("placement: hosts, hosts: []"),
        &["jaco.yaml:3:40 validation_failed services[0].hosts: service \"web\" lists no hosts"],
    );
    check_jaco(
        &entry("placement: hosts, hosts: [n1, n1]"),
        &["jaco.yaml:3:40 validation_failed services[0].hosts: \
           service \"web\" lists a host twice"],
    );
    check_jaco(
        &entry("placement: hosts, hosts: [n1, n2], replicas: 3"),
        &[
            "jaco.yaml:3:60 replicas_exceed_pinned_hosts services[0].replicas: \
           cannot place 3 replicas on 2 pinned hosts",
        ],
    );
    check_jaco(
        &entry("placement: everywhere"),
        &[
            "jaco.yaml:3:26 validation_failed services[0].placement: services[0].placement must be \
           one of spread, pack, hosts, global, not \"everywhere\"",
        ],
    );
    check_jaco(
        &entry("replicas: -1"),
        &["jaco.yaml:3:25 validation_failed services[0].replicas: \
           services[0].replicas must be an integer from 0 to 4294967295"],
    );
    check_jaco(
        &entry("networks: [front]"),
        &["jaco.yaml:3:26 unknown_network services[0].networks[0]: \
           network \"front\" is not declared; declared networks: none"],
    );
}

#[test]
fn regression_replicas_cannot_exceed_pinned_hosts() {
    let jaco = "deployment: shop\nservices: [{name: web, placement: hosts, hosts: [a]}]\n";
    let compose = "services:\n  web: {image: w, deploy: {replicas: 2}}\n";
    assert_eq!(
        Project::default().refused(jaco, compose),
        "jaco.yaml:2:49 replicas_exceed_pinned_hosts services[0].hosts: \
         cannot place 2 replicas on 1 pinned hosts"
    );
}

#[test]
fn global_mode_rejects_replicas() {
    check_service(
        "deploy: {mode: global, replicas: 2}",
        &[
            "compose.yaml:4:38 validation_failed services.web.deploy.replicas: \
           service \"web\" uses placement=global; remove replicas",
        ],
    );
}

#[test]
fn compose_file_rejects_unknown_and_missing_keys() {
    check_compose(
        "services:\n  web: {image: w}\nvolume: {}\n",
        &[
            "compose.yaml:3:1 validation_failed volume: unknown key \"volume\" at volume; \
           did you mean \"volumes\"?",
        ],
    );
    check_compose(
        "x-any: 1\nservices:\n  web: {image: w, x-more: {a: 1}, deploy: {x-b: 1}}\n",
        &[],
    );
    check_service(
        "mac_address: a",
        &[
            "compose.yaml:4:5 validation_failed services.web.mac_address: \
           unsupported key \"mac_address\" (JACO assigns addresses) at services.web.mac_address",
        ],
    );
    check_service(
        "deploy:\n  ports: {}",
        &[
            "compose.yaml:5:7 validation_failed services.web.deploy.ports: \
           unknown key \"ports\" at services.web.deploy.ports",
        ],
    );
    check_compose(
        "{}",
        &["compose.yaml:1:1 validation_failed services: services is missing"],
    );
    check_compose(
        "services: {}",
        &["compose.yaml:1:11 validation_failed services: the compose file declares no services"],
    );
    check_compose(
        "services:\n  web: {}\n",
        &["compose.yaml:2:8 validation_failed services.web.image: \
           service \"web\" needs an `image`"],
    );
    check_compose(
        "services:\n  we b: {image: w}\n",
        &[
            "compose.yaml:2:3 validation_failed services.we b: service name \"we b\" must be 1 \
            to 63 \
           letters, digits, `.`, `_` or `-`, and start with a letter or digit",
        ],
    );
}

#[test]
fn legacy_keys_name_their_replacement() {
    let table = [
        ("log_driver", "logging.driver"),
        ("log_opt", "logging.options"),
        ("net", "network_mode"),
        (
            "volume_driver",
            "no direct equivalent; use long-form `volumes:` with `driver:`",
        ),
        ("dockerfile", "build.dockerfile"),
    ];
    for (key, modern) in table {
        let resolved = Project::default().resolve(JACO, &support::service(&format!("{key}: x")));
        let violation = &resolved.report.violations[0];
        assert_eq!(violation.code.as_str(), "legacy_compose_field");
        assert_eq!(violation.details["field"], key);
        assert_eq!(violation.details["modern_equivalent"], modern);
        let span = violation.span.unwrap();
        assert_eq!((span.line, span.column), (4, 5));
    }
}
