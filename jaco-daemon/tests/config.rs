//! Parsing and validation of `jacod.yaml`.

use std::time::Duration;

use jaco_core::cidr::Block;
use jaco_core::error::ErrorCode;
use jaco_core::ingress::trust::ProxyHeaderPolicy;
use jaco_daemon::config::{HostEnvironment, parse};
use proptest::prelude::*;

fn environment() -> HostEnvironment {
    HostEnvironment {
        hostname: "node-1".to_owned(),
        ..HostEnvironment::default()
    }
}

#[test]
fn every_key_has_a_default() {
    let config = parse("", &environment()).unwrap();
    assert_eq!(config.hostname, "node-1");
    assert_eq!(config.listen.to_string(), "0.0.0.0:7000");
    assert_eq!(config.cluster.to_string(), "0.0.0.0:7001");
    assert_eq!(config.advertise, None);
    assert_eq!(config.ipam_pool.to_string(), "10.244.0.0/16");
    assert_eq!(config.audit_retention, 10_000);
    assert_eq!(config.dns_timeout, Duration::from_secs(2));
    assert_eq!(config.node_status_interval, Duration::from_secs(30));
}

#[test]
fn go_version_values_are_accepted() {
    let text = "listen_addr: ':7100'\nnode_status_interval: 1m30s\ndns: {forwarder_timeout: 500ms}";
    let config = parse(text, &environment()).unwrap();
    assert_eq!(config.listen.to_string(), "0.0.0.0:7100");
    assert_eq!(config.node_status_interval, Duration::from_secs(90));
    assert_eq!(config.dns_timeout, Duration::from_millis(500));
    assert!(parse("dns: {forwarder_timeout: soon}", &environment()).is_err());
}

#[test]
fn unusable_floating_addresses_are_rejected() {
    let read = |entry: &str, other: &str| {
        parse(
            &format!("floating_addresses: [{{address: {entry}}}]\n{other}"),
            &environment(),
        )
    };
    assert!(read("'2001:db8::1', interface: eth1, command: [/hook]", "").is_ok());

    for (entry, other, reason) in [
        ("192.0.2.1/24", "", "invalid IP address"),
        ("127.0.0.1", "", "clients can connect"),
        ("10.244.0.9", "", "ipam_pool"),
        ("192.0.2.1}, {address: 192.0.2.1", "", "twice"),
        ("192.0.2.1, command: []", "", "absolute path"),
        ("192.0.2.1, interface: ''", "", "interface name"),
        ("192.0.2.1", "advertise_addr: 192.0.2.1", "of this node"),
        ("192.0.2.1", "http_addr: 192.0.2.2:80", "all addresses"),
        ("'2001:db8::1'", "http_addr: 0.0.0.0:80", "all addresses"),
    ] {
        let report = read(entry, other).unwrap_err();
        assert!(report.violations[0].message.contains(reason), "{report:?}");
    }
}

#[test]
fn collector_must_be_a_url() {
    let mut environment = environment();
    for (url, is_one) in [("http://c.example:4318", true), ("c.example:4318", false)] {
        environment.collector = Some(url.to_owned());
        assert_eq!(parse("", &environment).is_ok(), is_one, "{url}");
    }
}

#[test]
fn reference_lists_every_setting_with_its_default() {
    let page = include_str!("../../docs/reference/jacod.md");
    let (_, rest) = page.split_once("```yaml\n").unwrap();
    let (listed, _) = rest.split_once("```").unwrap();
    let [listed, default] = [listed, ""].map(|text| parse(text, &environment()).unwrap());
    assert_eq!(format!("{listed:?}"), format!("{default:?}"));
    let source = include_str!("../src/config/file.rs");
    let fields = source.lines().filter_map(|line| {
        let field = line.strip_prefix("    pub(super) ")?;
        field.split_once(": ")
    });
    for (key, _) in fields {
        assert!(page.contains(&format!("{key}:")), "{key} is missing");
    }
}

#[test]
fn documented_dns_providers_are_valid_and_redacted() {
    let page = include_str!("../../docs/concepts/certificates.md");
    let rest = &page[page.find("\nacme_dns:\n").unwrap()..];
    let (example, _) = rest.split_once("```").unwrap();
    let zones = parse(example, &environment()).unwrap().acme.zones;
    assert_eq!(zones.len(), 5);
    assert!(!format!("{zones:?}").contains("SECRET"));
}

#[test]
fn status_interval_is_between_5s_and_5m() {
    for (text, seconds) in [("5s", 5), ("90s", 90), ("5m", 300), ("0", 30), ("0s", 30)] {
        let config = parse(&format!("node_status_interval: {text}"), &environment()).unwrap();
        assert_eq!(config.node_status_interval, Duration::from_secs(seconds));
    }
}

#[test]
fn image_retention_settings_are_validated() {
    let images = |text: &str| parse(text, &environment()).map(|config| config.images);
    let days = |days: u64| Duration::from_secs(days * 86_400);
    let default = images("").unwrap();
    assert_eq!((default.keep, default.disk), (days(14), 80));
    let own = images("images: {keep: 48h, disk: 95%}").unwrap();
    assert_eq!((own.keep, own.disk), (days(2), 95));
    for wrong in [
        "keep: 0d",
        "keep: soon",
        "disk: 80",
        "disk: 101%",
        "size: 1",
    ] {
        let report = images(&format!("images: {{{wrong}}}")).unwrap_err();
        assert_eq!(report.violations.len(), 1, "{wrong}");
    }
}

#[test]
fn staging_is_used_for_lets_encrypt_only() {
    let settings = |text: &str| parse(text, &environment()).unwrap().acme.settings;
    let default = settings("");
    assert!(default.enabled && default.staging.is_some());
    assert_eq!(default.email, None);
    assert_eq!(settings("acme_skip_staging: true").staging, None);
    let own = settings("acme_ca: https://ca.test/dir\nacme_email: a@b.test");
    assert_eq!(
        (own.staging, own.production.as_str()),
        (None, "https://ca.test/dir")
    );
    assert_eq!(own.email.as_deref(), Some("a@b.test"));
    assert!(!settings("acme_enabled: false").enabled);
}

#[test]
fn trusted_proxies_are_addresses_and_blocks() {
    let text = "ingress: {trusted_proxies: [{from: 192.0.2.0/24, proxy: off}, \
                {from: '2001:db8::1', proxy: off}]}";
    let trusted = parse(text, &environment()).unwrap().trusted_proxies;
    assert!(trusted.contains("192.0.2.7".parse().unwrap()));
    assert!(!trusted.contains("192.0.3.7".parse().unwrap()));
    let default = parse("", &environment()).unwrap().trusted_proxies;
    assert!(!default.contains("127.0.0.1".parse().unwrap()));
}

#[test]
fn forwarders_default_to_the_hosts_resolvers() {
    let mut environment = environment();
    environment.resolv_conf = "nameserver 127.0.0.11\nnameserver 192.0.2.7\n".to_owned();
    let of = |text: &str| {
        let config = parse(text, &environment).unwrap();
        let addresses = config.dns_upstreams.addresses.iter();
        let addresses: Vec<_> = addresses.map(ToString::to_string).collect();
        (addresses, config.dns_upstreams.warnings.len())
    };
    assert_eq!(of(""), (vec!["192.0.2.7".to_owned()], 1));
    let configured = "dns: {forwarders: [192.0.2.8], timeout: 3s}";
    assert_eq!(of(configured), (vec!["192.0.2.8".to_owned()], 0));
}

#[test]
fn regression_looping_forwarder_is_rejected_at_start() {
    for (pool, address) in [
        ("10.244.0.0/16", "127.0.0.11"),
        ("10.244.0.0/16", "10.244.3.1"),
        ("10.9.0.0/16", "10.9.0.1"),
    ] {
        let text = format!("ipam_pool: {pool}\ndns: {{forwarders: [{address}]}}");
        let report = parse(&text, &environment()).unwrap_err();
        assert!(report.violations[0].span.is_some(), "{report:?}");
        let error = report.to_error().unwrap();
        assert_eq!(error.code, ErrorCode::ConfigInvalid);
        let start = format!("dns.forwarders[0]: {address} is ");
        assert!(error.message.starts_with(&start), "{}", error.message);
        let end = "configuring it as an upstream would create a forwarding loop";
        assert!(error.message.ends_with(end), "{}", error.message);
    }
}

#[test]
fn invalid_values_and_unknown_keys_are_named() {
    let cases = [
        ("colour: red", "colour"),
        ("metrics_addr: localhost", "metrics_addr"),
        ("wg_port: 70000", "wg_port"),
        ("mesh_pool: 10.245.0.0/30", "mesh_pool"),
        ("mesh_pool: 10.244.7.0/24", "mesh_pool"),
        ("listen_addr: nonsense", "listen_addr"),
        ("listen_addr: 10.1.2.3:7001", "cluster_addr"),
        ("cluster_addr: 10.1.2.3", "cluster_addr"),
        ("http_addr: nowhere", "http_addr"),
        ("https_addr: nowhere", "https_addr"),
        ("acme_ca: http://ca.test/dir", "acme_ca"),
        ("acme_email: nobody", "acme_email"),
        ("acme_eab: {kid: a, hmac_key: '?'}", "acme_eab"),
        ("acme_dns: [{zone: a.test}]", "provider"),
        ("acme_dns: [{zone: a.test, provider: {bind: {}}}]", "bind"),
        (
            "acme_dns: [{zone: '*.a', provider: {command: [/a]}}]",
            "zone",
        ),
        (
            "acme_dns: [{zone: a, provider: {command: [a]}}]",
            "absolute",
        ),
        (
            "acme_dns: [{zone: a, wait: 1h, provider: {command: [/a]}}]",
            "wait",
        ),
        (
            "acme_dns: [{zone: a, provider: {hetzner: {token: ''}}}]",
            "token",
        ),
        (
            "acme_dns: [{zone: a, provider: {rfc2136: {server: a, \
             key_name: k, key_secret: AAAA}}}]",
            "server",
        ),
        (
            "acme_dns: [{zone: a, provider: {command: [/a]}}, \
             {zone: A., provider: {command: [/a]}}]",
            "twice",
        ),
        ("acme_enabled: maybe", "acme_enabled"),
        ("docker_host: tcp://10.0.0.1:2375", "docker_host"),
        ("ipam_pool: 10.244.0.0/24", "ipam_pool"),
        ("node_status_interval: 4s", "node_status_interval"),
        ("node_status_interval: 6m", "node_status_interval"),
        ("node_status_interval: 30", "node_status_interval"),
        ("node_status_interval: [1]", "node_status_interval"),
        ("node_unreachable_after: soon", "node_unreachable_after"),
        ("node_unreachable_after: 0s", "node_unreachable_after"),
        ("dns: {timeout: 2}", "dns"),
        ("dns: {timeout: 0s}", "dns.timeout"),
        ("dns: {servers: [192.0.2.1]}", "servers"),
        ("dns: {forwarders: [dns.example.com]}", "dns.forwarders[0]"),
        (
            "ingress: {trusted_proxies: [lb]}",
            "ingress.trusted_proxies[0]",
        ),
        ("ingress: {trusted_proxies: 10.0.0.1}", "ingress"),
        ("ingress: {proxies: []}", "proxies"),
        ("hostname: 'a b'", "hostname"),
        ("log_level: loud", "log_level"),
        ("node_labels: {jaco.voter: never}", "node_labels"),
    ];
    for (text, key) in cases {
        let report = parse(text, &environment()).unwrap_err();
        let error = report.to_error().unwrap();
        assert_eq!(error.code, ErrorCode::ConfigInvalid, "{text}");
        assert!(error.message.contains(key), "{text}: {}", error.message);
    }
}

#[test]
fn every_violation_has_a_position() {
    let text = "colour: red\nlog_level: loud\naudit_retention: many\n\nlisten_addr: nonsense\n\
                docker_host: {a: b}\nipam_pool: none\n";
    let report = parse(text, &environment()).unwrap_err();
    let reported: Vec<String> = report
        .violations
        .iter()
        .map(|violation| {
            let span = violation.span.unwrap();
            assert_eq!(violation.code, ErrorCode::ConfigInvalid);
            format!("{}:{} {}", span.line, span.column, violation.path)
        })
        .collect();
    assert_eq!(
        reported,
        [
            "1:1 colour",
            "2:1 log_level",
            "3:1 audit_retention",
            "5:1 listen_addr",
            "6:1 docker_host",
            "7:1 ipam_pool",
        ]
    );
}

#[test]
fn config_must_be_a_mapping() {
    for text in [
        "- a",
        "just words",
        "a: [",
        "log_level: info\nlog_level: warn",
    ] {
        let report = parse(text, &environment()).unwrap_err();
        assert_eq!(
            report.violations[0].code,
            ErrorCode::ConfigInvalid,
            "{text}"
        );
    }
}

proptest! {
    #[test]
    fn parser_never_panics(text in "\\PC{0,200}") {
        let _ = parse(&text, &environment());
    }
}

#[test]
fn workload_and_isolation_settings_are_validated() {
    let config = parse("", &environment()).unwrap();
    let metadata = Block::read("169.254.169.254").unwrap();
    assert_eq!(config.isolation_deny, [metadata]);
    assert_eq!(config.workloads.pids_limit, 4_096);
    let text = "workloads: {allow_binds: [/srv]}\nisolation: {deny: [10.0.0.0/8, 192.0.2.1]}";
    let config = parse(text, &environment()).unwrap();
    assert_eq!(config.workloads.allowed().allow_binds, ["/srv"]);
    assert_eq!(config.isolation_deny.len(), 2);
    for wrong in [
        "workloads: {allow_binds: [srv]}",
        "workloads: {pids_limit: 0}",
        "workloads: {log_max_size: lots}",
        "workloads: {allow_caps: [ALL]}",
        "isolation: {deny: [10.0.0.1/8]}",
        "isolation: {deny: [10.0.0.0/0]}",
        "isolation: {deny: ['::1']}",
    ] {
        let report = parse(wrong, &environment()).unwrap_err();
        assert_eq!(
            report.violations[0].code,
            ErrorCode::ConfigInvalid,
            "{wrong}"
        );
    }
}

#[test]
fn trusted_proxy_has_a_proxy_protocol_mode() {
    let text = "ingress:\n  trusted_proxies:\n    \
                - {from: 10.0.0.0/8, proxy: required}\n    - {from: 10.1.0.0/16, proxy: off}\n";
    let trusted = parse(text, &environment()).unwrap().trusted_proxies;
    let preamble = |address: &str| trusted.preamble(address.parse().unwrap());
    assert_eq!(preamble("10.0.0.1"), Some(ProxyHeaderPolicy::Required));
    assert_eq!(preamble("10.1.0.1"), Some(ProxyHeaderPolicy::Off));
    for (entry, word) in [
        ("{from: 10.0.0.0/8, proxy: maybe}", "maybe"),
        ("{from: 10.0.0.0/8, port: 80}", "port"),
        ("{proxy: off}", "from"),
        ("{from: lb}", "lb"),
        ("192.0.2.1", "proxy: required"),
        ("{from: 192.0.2.1}", "proxy: required"),
        ("{from: 192.0.2.1, proxy: optional}", "optional"),
    ] {
        let text = format!("ingress: {{trusted_proxies: [{entry}]}}");
        let report = parse(&text, &environment()).unwrap_err();
        assert!(report.violations[0].message.contains(word), "{report:?}");
    }
}

#[test]
fn control_plane_allow_list_is_parsed() {
    let text = "control_plane: {allow: [203.0.113.0/24, '2001:db8::1']}";
    let config = parse(text, &environment()).unwrap();
    let rules = config.local_rules();
    assert_eq!(
        (rules.allow.len(), rules.control_ports),
        (2, vec![7_000, 7_001])
    );
    let report = parse("control_plane: {allow: [office]}", &environment()).unwrap_err();
    assert_eq!(report.violations[0].path, "control_plane.allow[0]");
    assert!(report.violations[0].span.is_some());
}

#[test]
fn containers_and_mesh_are_never_trusted_proxies() {
    let text = "ingress: {trusted_proxies: [{from: 10.0.0.0/8, proxy: off}]}";
    let trusted = parse(text, &environment()).unwrap().trusted_proxies;
    assert!(trusted.contains("10.1.2.3".parse().unwrap()));
    for inside in [
        "10.244.0.9",
        "10.244.255.1",
        "10.245.0.2",
        "::ffff:10.244.0.9",
    ] {
        assert!(!trusted.contains(inside.parse().unwrap()), "{inside}");
    }
}
