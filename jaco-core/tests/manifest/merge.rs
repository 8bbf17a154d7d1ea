//! Merging of compose files, and the meaning of null and empty values.

use jaco_core::manifest::spec::{Protocol, ServiceSpec};

use crate::support::{JACO, Project, service};

/// Returns the service that results from merging `over` onto `base`.
fn merged(base: &str, over: &str) -> ServiceSpec {
    let base = format!("services:\n  base:\n    image: w\n    {base}\n");
    let over = format!("extends: {{file: base.yaml, service: base}}\n    {over}");
    let compose = format!("services:\n  web:\n    {over}\n");
    Project::default()
        .file("base.yaml", &base)
        .web(JACO, &compose)
}

#[test]
fn regression_list_and_mapping_forms_merge() {
    for (base, over, whole) in [
        (
            "environment: {A: 1, B: 1}",
            "environment: [B=2]",
            "environment: {A: 1, B: 2}",
        ),
        (
            "environment: [A=1]",
            "environment: {A: }",
            "environment: {}",
        ),
        ("labels: [a=1]", "labels: {b: 1}", "labels: {a: 1, b: 1}"),
        (
            "annotations: {a: 1}",
            "annotations: [b=1]",
            "annotations: {a: 1, b: 1}",
        ),
        ("sysctls: [a=1]", "sysctls: {a: 2}", "sysctls: [a=2]"),
        (
            "extra_hosts: ['a:1.1.1.1']",
            "extra_hosts: {b: [::1]}",
            "extra_hosts: [a=1.1.1.1, b=::1]",
        ),
        (
            "extra_hosts: {a: 1.1.1.1}",
            "extra_hosts: ['a:1.1.1.1']",
            "extra_hosts: [a=1.1.1.1]",
        ),
        ("dns: 1.1.1.1", "dns: [2.2.2.2]", "dns: [1.1.1.1, 2.2.2.2]"),
        (
            "group_add: [1000]",
            "group_add: ['1000', 5]",
            "group_add: [1000, 5]",
        ),
        (
            "ulimits: {nofile: 10}",
            "ulimits: {nofile: {soft: 1, hard: 2}}",
            "ulimits: {nofile: {soft: 1, hard: 2}}",
        ),
        (
            "devices: [/dev/a]",
            "devices: [{source: /dev/a}]",
            "devices: [/dev/a]",
        ),
        (
            "volumes: ['/a:/x']",
            "volumes: [{type: bind, source: /b, target: /x/}]",
            "volumes: ['/b:/x']",
        ),
        (
            "ports: ['9000:80']",
            "ports: [{target: 80, published: 9000}, '9000:80/UDP']",
            "ports: ['9000:80', '9000:80/udp']",
        ),
    ] {
        let expect = Project::default().web(JACO, &service(whole));
        assert_eq!(merged(base, over), expect, "{base} under {over}");
    }
}

#[test]
fn regression_null_is_ignored_when_merging() {
    for keys in [
        "command: [a]",
        "environment: {A: 1}",
        "healthcheck: {test: a, interval: 5s}",
        "logging: {driver: local, options: {max-size: 1m}}",
        "ports: ['9000:80']",
        "user: '1000'",
        "volumes: [/a]",
    ] {
        let expect = Project::default().web(JACO, &service(keys));
        let (key, _) = keys.split_once(':').unwrap();
        assert_eq!(merged(keys, &format!("{key}:")), expect, "{key}");
    }
    let interval = merged(
        "healthcheck: {test: a, interval: 5s}",
        "healthcheck: {interval: }",
    );
    let expect = service("healthcheck: {test: a, interval: 5s}");
    assert_eq!(interval, Project::default().web(JACO, &expect));
}

#[test]
fn regression_empty_values_count_as_absent() {
    let absent = Project::default().web(JACO, &service(""));
    for key in [
        "platform",
        "user",
        "mem_limit",
        "cpus",
        "hostname",
        "working_dir",
        "network_mode",
        "pull_policy",
        "privileged",
        "pids_limit",
        "stop_grace_period",
        "ports",
        "dns",
        "ipc",
        "env_file",
    ] {
        for keys in [
            format!("{key}: ''"),
            format!("{key}: ${{NOT_SET}}"),
            format!("{key}:"),
        ] {
            assert_eq!(
                Project::default().web(JACO, &service(&keys)),
                absent,
                "{keys}"
            );
        }
    }
    let cleared = Project::default().web(JACO, &service("command: ''\nentrypoint: ''"));
    assert_eq!(cleared.container.command, Some(Vec::new()));
    assert_eq!(cleared.container.entrypoint, Some(Vec::new()));
}

#[test]
fn regression_wildcard_ports_open_on_every_node() {
    for entry in [
        "':9000:80/udp'",
        "'0.0.0.0:9000:80/Udp', '[::]:9000:80/UDP'",
        "{target: 80, published: 9000, protocol: UDP, host_ip: ''}",
        "{target: 80, published: 9000, protocol: udp, host_ip: 0.0.0.0}, 9000:80/udp",
    ] {
        let web = Project::default().web(JACO, &service(&format!("ports: [{entry}]")));
        let opened = web
            .ports
            .iter()
            .map(|port| (port.host, port.container, port.protocol));
        assert_eq!(
            opened.collect::<Vec<_>>(),
            [(9000, 80, Protocol::Udp)],
            "{entry}"
        );
    }
}

#[test]
fn regression_trailing_slash_or_star_is_ignored() {
    for (path, expect) in [
        ("/api", "/api"),
        ("/api/", "/api"),
        ("/api/*", "/api"),
        ("/", ""),
        ("/*", ""),
        ("''", ""),
    ] {
        let jaco = format!(
            "deployment: shop\nroutes: [{{domain: a.b, service: web, port: 1, path: {path}}}]"
        );
        let spec = Project::default().spec(&jaco, &service(""));
        assert_eq!(spec.routes[0].path, expect, "{path}");
    }
}

#[test]
fn later_compose_files_override_earlier_ones() {
    let base = "services:\n  web: {image: a, environment: {A: 1, B: 1}, ports: ['9000:80'],\n    \
                command: [x], user: '5'}\n  gone: {image: g}\n";
    let project = Project::default()
        .merge_over(
            "compose.override.yaml",
            "services:\n  web:\n    image: b\n    environment: [B=2]\n    ports: ['9001:81']\n    \
             user: !reset null\n  gone: !reset null\n",
        )
        .merge_over(
            "prod.yaml",
            "services:\n  web: {ports: !override ['9002:82'], extends: {service: more}}\n  \
             more: {image: c, working_dir: /w}\n",
        );
    let spec = project.spec(JACO, base);
    assert!(!spec.services.contains_key("gone"));
    let expect = "services:\n  web: {image: c, environment: {A: 1, B: 2}, ports: ['9002:82'],\n    \
                  command: [x], working_dir: /w}\n  more: {image: c, working_dir: /w}\n";
    assert_eq!(spec, Project::default().spec(JACO, expect));
}

#[test]
fn error_names_the_file_that_contains_it() {
    let project = Project::default()
        .merge_over("one.yaml", "services:\n  web: {imag: b}\n")
        .merge_over("two.yaml", "services: {web: {image: [}}\n");
    let refused = project.refused(JACO, "services: {web: {image: a}}\n");
    assert!(refused.contains("two.yaml:1"), "{refused}");
    let project = Project::default().merge_over("one.yaml", "services:\n  web: {imag: b}\n");
    let refused = project.refused(JACO, "services: {web: {image: a}}\n");
    assert!(refused.contains("one.yaml:2"), "{refused}");
}

#[test]
fn jaco_yaml_ports_replace_compose_ports() {
    let compose = "services: {web: {image: a, ports: ['80:80', '443:443']}}\n";
    let jaco = |ports: &str| format!("{JACO}services: [{{name: web, ports: {ports}}}]\n");
    let project = Project::default();
    assert!(project.refused(JACO, compose).contains("reserved"));
    assert_eq!(project.web(&jaco("[]"), compose).ports, []);
    let ports = project.web(&jaco("['8080:80']"), compose).ports;
    assert_eq!((ports.len(), ports[0].host), (1, 8080));
    let refused = project.refused(&jaco("['80:80']"), compose);
    assert!(refused.contains("jaco.yaml:2"), "{refused}");
}

#[test]
fn loopback_address_keeps_port_local_to_each_node() {
    let port = |text: &str| {
        Project::default()
            .web(JACO, &service(&format!("ports: [{text}]")))
            .ports
    };
    for text in [
        "'127.0.0.1:9000:80'",
        "'[::1]:9000:80'",
        "{host_ip: 127.0.0.1, target: 80, published: 9000}",
    ] {
        assert!(port(text)[0].is_local, "{text}");
    }
    for text in [
        "'9000:80'",
        "':9000:80'",
        "'0.0.0.0:9000:80', '[::]:9000:80'",
    ] {
        assert!(!port(text)[0].is_local, "{text}");
    }
}
