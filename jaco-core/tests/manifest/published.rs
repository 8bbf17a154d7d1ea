//! Idioms of published compose files, each with the result that its author expects.

use std::assert_matches;

use jaco_core::manifest::host_access::{Allowed, demands};
use jaco_core::manifest::spec::{DeploymentSpec, MountSource, NetworkMode, ServiceSpec};
use jaco_core::manifest::{TextError, decode_text};
use jaco_testkit::manifests::{Sample, corpus};

use crate::support::{JACO, Project, lines, service};

fn sample(name: &str) -> Sample {
    corpus().into_iter().find(|it| it.name == name).expect(name)
}

fn spec(name: &str) -> DeploymentSpec {
    let resolved = sample(name).resolve();
    assert_eq!(lines(&resolved.report), "");
    resolved.spec.unwrap()
}

fn web(name: &str) -> ServiceSpec {
    spec(name).services["web"].clone()
}

fn environment(service: &ServiceSpec) -> String {
    let pairs = service.container.environment.iter();
    let pairs: Vec<_> = pairs
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    pairs.join(",")
}

#[track_caller]
fn check_refusal(sample: &Sample, expected: &str) {
    let refusal = lines(&sample.resolve().report);
    assert!(refusal.contains(expected), "{refusal}");
}

#[track_caller]
fn check_notice(sample: &Sample, expected: &str) {
    let resolved = sample.resolve();
    assert_eq!(lines(&resolved.report), "");
    let notices = resolved.notices;
    assert!(
        notices.iter().any(|it| it.message.contains(expected)),
        "{notices:?}"
    );
}

#[test]
fn compose_variables_in_env_file_take_effect() {
    let services = spec("profiles-of-the-variables").services;
    assert!(services.keys().map(|it| it.as_str()).eq(["web", "worker"]));
    assert_eq!(web("files-with-a-separator").container.image, "b");
    for (name, project) in [
        ("project-name-of-the-variables", "market"),
        ("project-name-of-the-file", "store"),
        (r#"user: "${COMPOSE_PROJECT_NAME}""#, "shop"),
    ] {
        assert_eq!(web(name).container.user.unwrap(), project);
    }
}

#[test]
fn profile_flag_replaces_compose_profiles() {
    let project = Project::default()
        .file(".env", "COMPOSE_PROFILES=a")
        .profile("b");
    let refusal = project.refused(
        "deployment: a\nenvironment: .env",
        &service("profiles: [a, c]"),
    );
    assert!(
        refusal.contains("--profile") && refusal.ends_with("profiles: a, c"),
        "{refusal}"
    );
}

#[test]
fn variables_resolve_like_docker_compose() {
    for (name, expected) in [
        ("env_file: [a.env, b.env]", "A=one,B=one value"),
        (
            "env_file: b.env, environment: {A: own}",
            "A=own,B=own value",
        ),
        ("env_file: [a.env, names.env]", "A=one,SET=value"),
        ("env_file: a.env, environment: [A, UNSET]", ""),
        ("environment: [SET, UNSET, EMPTY]", "EMPTY=,SET=value"),
        ("merged-lists", "A=1,B=3"),
        ("literal-block-at-the-end", "KEPT=line\n,LAST=one\ntwo"),
        (
            r#"environment: {A: True, B: TRUE, C: False, D: FALSE, E: true, F: "True"}"#,
            "A=true,B=true,C=false,D=false,E=true,F=True",
        ),
    ] {
        assert_eq!(environment(&web(name)), expected, "{name}");
    }
    check_refusal(&sample("environment: [DEBUG = true]"), "without spaces");
}

#[test]
fn included_services_can_be_changed_and_extended() {
    let changed = &spec("changes-an-included-service").services["app"];
    assert_eq!(environment(changed), "A=1,B=3");
    let extended = spec("extends-an-included-service").services;
    assert_eq!(environment(&extended["worker"]), "DATABASE=main,QUEUE=mail");
    assert_eq!(environment(&extended["app"]), "DATABASE=main");
}

#[test]
fn duplicate_and_bare_ports_are_not_republished() {
    for (name, expected) in [
        (
            r#"ports: ["127.0.0.1:993:993", "[::1]:993:993"]"#,
            &[(993, true)][..],
        ),
        (
            r#"ports: ["0.0.0.0:2525:25", "[::]:2525:25"]"#,
            &[(2525, false)],
        ),
        (
            r#"ports: [":5672", "${UNSET}:5673", "127.0.0.1::5674"]"#,
            &[],
        ),
    ] {
        let ports: Vec<_> = web(name)
            .ports
            .iter()
            .map(|it| (it.host, it.is_local))
            .collect();
        assert_eq!(ports, expected, "{name}");
    }
}

#[test]
fn imprecise_mounts_are_accepted() {
    let once = web(r#"volumes: ["data:/data"]"#);
    assert_eq!(web(r#"volumes: ["data:/data", "data:/data"]"#), once);
    let repeated = r#"volumes: ["/srv:/data", "data:/data"]"#;
    assert_eq!(web(repeated), once);
    check_notice(&sample(repeated), "the later one is used");
    check_refusal(
        &sample(r#"volumes: ["data:/data:roz"]"#),
        r#"did you mean "ro,z"?"#,
    );

    let read_only = r#"volumes: ["./a.env:/a"], read_only: true"#;
    assert!(web(read_only).container.mounts[0].read_only);
    check_notice(&sample(read_only), "is mounted read-only");
}

#[test]
fn alternative_spellings_are_equivalent() {
    assert_eq!(web("merge-tag").container.image, "a");
    assert_eq!(web("scale: 3").replicas, 3);
    check_refusal(&sample("scale: 2, deploy: {replicas: 3}"), "keep one");
    let mode = web("network_mode: container:my-db").network_mode;
    assert_eq!(mode, NetworkMode::Service("db".into()));
    assert_eq!(spec("volumes").volumes["cc"].engine_name, "old");
    assert_eq!(web("label_file: a.env").container.labels["A"], "one");
}

#[test]
fn merged_dependencies_are_printed_with_a_condition() {
    let printed = sample("merged-lists").resolve().document.unwrap().printed();
    assert_eq!(
        printed["services"]["web"]["depends_on"]["cache"]["condition"],
        "service_started"
    );
}

#[test]
fn rejections_suggest_an_alternative() {
    let script = Sample::new("", service("command: |\n  A=(1)\n  run \"${ARGS[@]}\""));
    check_refusal(
        &script,
        r#"line 6 col 12: invalid template "${ARGS[@]}"; write $$"#,
    );
    check_refusal(
        &Sample::new("", service("pre_start: [{command: a, per_replica: true}]")),
        "entrypoint",
    );
    for (keys, advice) in [
        ("cpus: 1\ncpu_quota: 5000", "conflicts with cpus"),
        ("memswap_limit: 1g", "set a mem_limit"),
        ("device_cgroup_rules: [all]", "c 189:* rwm"),
    ] {
        check_refusal(&Sample::new("", service(keys)), advice);
    }
}

#[test]
fn fixed_address_is_rejected_only_if_used() {
    check_refusal(&sample("fixed-address-in-use"), r#"use the name "dns""#);
    let keys = "networks: {default: {ipv4_address: 172.20.0.2}}\ndns: 172.20.0.22";
    check_notice(&Sample::new("", service(keys)), "ipv4_address is ignored");
}

#[test]
fn home_and_absolute_binds_follow_jaco_yaml() {
    let project = Project::default()
        .file("~/conf/a", "a")
        .file("/srv/conf/a", "a");
    let compose = |path| service(&format!("volumes: ['{path}:/c:ro']"));
    assert!(
        project
            .refused(JACO, &compose("~/conf"))
            .contains("not sent by default")
    );
    check_notice(&sample(r#"volumes: ["~/missing:/data"]"#), "starts empty");
    for path in ["~/conf", "/srv/conf"] {
        let jaco = |kind| format!("{JACO}services: [{{name: web, binds: {{{path}: {kind}}}}}]");
        let source = |kind| {
            project
                .web(&jaco(kind), &compose(path))
                .container
                .mounts
                .remove(0)
                .source
        };
        assert_matches!(source("data"), MountSource::Volume { .. });
        assert_matches!(source("config"), MountSource::Files(_));
        let notices = project.resolve(&jaco("config"), &compose(path)).notices;
        assert!(
            notices[0].message.contains("outside the project"),
            "{notices:?}"
        );
    }
}

#[test]
fn host_priority_settings_require_a_right() {
    for (keys, count) in [
        (
            "oom_score_adj: 500\ncpu_quota: 5000\nstorage_opt: {size: 1G}",
            0,
        ),
        ("oom_score_adj: -1\noom_kill_disable: true", 2),
        ("device_cgroup_rules: ['b *:* rwm']\ncpu_rt_runtime: 1ms", 2),
    ] {
        let spec = Project::default().spec(JACO, &service(keys));
        let demands = demands(&spec, &spec.services["web"], &Allowed::default());
        assert_eq!(demands.len(), count, "{keys}");
    }
}

#[test]
fn byte_order_mark_names_the_encoding() {
    let text = "\u{feff}A=é😀\r\n";
    let utf16 = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect();

    for bytes in [
        text.into(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
    ] {
        let project = Project::default().file_with_mode("a.env", 0o644, bytes);
        assert_eq!(
            environment(&project.web(JACO, &service("env_file: a.env"))),
            "A=é😀"
        );
    }
    assert_eq!(decode_text(b"a\n\xe9"), Err(TextError::NotUtf8(2)));
    assert_eq!(decode_text(b"\xff\xfea"), Err(TextError::NotUtf16));
}

#[test]
fn backslashes_of_a_command_are_read_as_by_compose() {
    let keys = r#"command: echo "a\nb\.c" \t 'd\n'"#;
    let web = Project::default().web(JACO, &service(keys));
    assert_eq!(
        web.container.command.unwrap(),
        ["echo", "a\nb.c", "\t", r"d\n"]
    );

    let stored = jaco_core::manifest::Bundle {
        jaco: JACO.to_owned(),
        compose: service(keys),
        ..Default::default()
    };
    let spec = jaco_core::manifest::parse(&stored).unwrap();
    let command = spec.services["web"].container.command.clone();
    assert_eq!(command.unwrap(), ["echo", r"a\nb\.c", "t", r"d\n"]);
}

#[test]
fn env_file_accepts_cr_line_endings() {
    let project = Project::default().file("a.env", "A=1\rB=2\r");
    let web = project.web(JACO, &service("env_file: a.env"));
    assert_eq!(environment(&web), "A=1,B=2");
}

#[test]
fn template_of_swarm_in_a_host_name_gets_a_notice() {
    let compose = "services: {web: {image: web, hostname: 'web-{{.Task.Slot}}'}}";
    let notices = Project::default().resolve(JACO, compose).notices;

    assert!(
        notices
            .iter()
            .any(|notice| notice.message.contains("not expanded"))
    );
}
