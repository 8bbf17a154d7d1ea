//! Files that set nothing behave as under docker compose, or are refused.

use jaco_core::manifest::spec::{MountSource, RestartCondition, UpdateOrder};

use crate::support::{JACO, Project};

const PASSWORD: &str = "services: {web: {image: w, environment: ['A=${PASSWORD:-admin}']}}";
const ROUTE: &str = "routes: [{domain: shop.test, service: web, port: 80}]";

fn with_shell(mut project: Project, name: &str, value: &str) -> Project {
    project.inputs.shell = Some([(name.to_owned(), value.to_owned())].into());
    project
}

fn password(project: &Project, settings: &str) -> String {
    let web = project.web(&format!("{JACO}{settings}"), PASSWORD);
    web.container.environment["A"].clone()
}

#[test]
fn dot_env_is_read_unless_environment_is_set() {
    let project = Project::default().file(".env", "\u{feff}PASSWORD=strong\r\n");

    assert_eq!(password(&project, ""), "strong");
    assert_eq!(password(&project, "environment: []"), "admin");
    assert_eq!(password(&Project::default(), ""), "admin");
}

#[test]
fn dot_env_outside_the_compose_folder_needs_a_decision() {
    let nested = |outer: &str| {
        let mut project = Project::default().file(".env", outer);
        project.compose_folder = "docker/";
        project
    };

    let project = nested("PASSWORD=outer");
    let refusal = project.refused(JACO, PASSWORD);
    let line = refusal.split('`').nth(1).unwrap();
    assert_eq!(password(&project, line), "outer");

    let both = project.file("docker/.env", "PASSWORD=inner");
    assert_eq!(password(&both, ""), "inner");
    assert_eq!(password(&nested("UNUSED=1"), ""), "admin");

    let choosing = nested("PASSWORD=outer\nCOMPOSE_FILE=docker/compose.yaml");
    assert_eq!(password(&choosing, ""), "outer");
}

#[test]
fn other_value_in_the_shell_is_refused_or_read() {
    for file in ["", "PASSWORD=strong"] {
        let files = Project::default().file(".env", file);
        let project = with_shell(files, "PASSWORD", "typed");

        let refusal = project.refused(JACO, PASSWORD);
        assert!(refusal.starts_with("compose.yaml:1:"), "{refusal}");
        assert!(!refusal.contains("typed"), "{refusal}");

        let line = refusal.split('`').nth(1).unwrap();
        assert_eq!(password(&project, line), "typed");
    }

    let files = Project::default().file(".env", "PASSWORD=strong");
    for (name, value) in [("PASSWORD", "strong"), ("UNUSED", "x")] {
        assert_eq!(
            password(&with_shell(files.clone(), name, value), ""),
            "strong"
        );
    }
}

#[test]
fn shell_is_compared_for_bare_names_and_profiles() {
    let compose = "services: {web: {image: w, environment: [TOKEN]}}";

    for name in ["TOKEN", "COMPOSE_PROFILES"] {
        let refusal = with_shell(Project::default(), name, "x").refused(JACO, compose);
        assert!(
            refusal.contains(&format!("your shell sets {name}")),
            "{refusal}"
        );
    }
}

#[test]
fn strict_mode_never_reads_the_shell() {
    let mut project = with_shell(Project::default(), "PASSWORD", "typed");
    project.strict = true;

    let refusal = project.refused(&format!("{JACO}environment: [shell]"), PASSWORD);
    assert!(refusal.contains("--strict"), "{refusal}");
}

#[test]
fn only_a_service_with_clients_restarts_after_success() {
    for (settings, keys, expected) in [
        ("", "", RestartCondition::OnFailure),
        ("", "restart: always", RestartCondition::Always),
        ("", "ports: ['8080:80']", RestartCondition::Always),
        (ROUTE, "", RestartCondition::Always),
    ] {
        let compose = format!("services: {{web: {{image: w, {keys}}}}}");
        let web = Project::default().web(&format!("{JACO}{settings}"), &compose);
        assert_eq!(web.restart.condition, expected, "{settings}{keys}");
    }
}

#[test]
fn dependency_restarts_after_success_only_if_it_must_be_healthy() {
    for (condition, expected) in [
        ("service_started", RestartCondition::OnFailure),
        ("service_healthy", RestartCondition::Always),
    ] {
        let compose = format!(
            "services: {{web: {{image: w, healthcheck: {{test: check}}}}, \
             app: {{image: a, depends_on: {{web: {{condition: {condition}}}}}}}}}"
        );
        let web = Project::default().web(JACO, &compose);
        assert_eq!(web.restart.condition, expected, "{condition}");
    }
}

#[test]
fn single_worker_stops_before_its_replacement_starts() {
    let stop_first = Some(UpdateOrder::StopFirst);
    let start_first = "deploy: {update_config: {order: start-first}}";

    for (settings, keys, others, expected) in [
        ("", "", "", stop_first),
        ("", start_first, "", Some(UpdateOrder::StartFirst)),
        ("", "scale: 2", "", None),
        ("", "ports: ['8080:80']", "", None),
        ("", "", "proxy: {image: p, depends_on: [web]}", None),
        (ROUTE, "", "", None),
    ] {
        let compose = format!("services: {{web: {{image: w, {keys}}}, {others}}}");
        let web = Project::default().web(&format!("{JACO}{settings}"), &compose);
        assert_eq!(web.update.order, expected, "{settings}{compose}");
    }
}

#[test]
fn private_secret_keeps_the_mode_and_owner_of_its_file() {
    for (mode, entry, expected) in [
        (0o600, "key", (0o600, 1000)),
        (0o644, "key", (0o444, 0)),
        (0o600, "{source: key, mode: 0444}", (0o444, 0)),
    ] {
        let compose = format!(
            "services: {{web: {{image: w, secrets: [{entry}]}}}}\nsecrets: {{key: {{file: key}}}}"
        );
        let mut project = Project::default().file_with_mode("key", mode, b"x".to_vec());
        project.owner = Some(1000);

        let MountSource::Files(tree) = &project.web(JACO, &compose).container.mounts[0].source
        else {
            panic!("a secret is a file");
        };
        assert_eq!((tree.files[0].mode, tree.files[0].uid), expected, "{entry}");
    }
}

#[test]
fn evident_mistakes_are_errors() {
    let project = Project::default().file("a.env", "A=ENC[AES256_GCM]\nsops_mac=ENC[AES256_GCM]");

    for (keys, expected) in [
        ("env_file: a.env", "SOPS"),
        ("volumes: ['/srv:/srv:roz']", "did you mean \"ro,z\""),
        ("network_mode: bridge", "remove the line"),
    ] {
        let refusal = project.refused(JACO, &format!("services: {{web: {{image: w, {keys}}}}}"));
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn schedule_of_an_inactive_service_is_refused() {
    let jaco = format!("{JACO}services: [{{name: bill, schedule: '0 3 * * *'}}]");
    let compose = "services: {web: {image: w}, bill: {image: w, profiles: [cron]}}";

    assert!(
        Project::default()
            .refused(&jaco, compose)
            .contains("COMPOSE_PROFILES")
    );
    let enabled = Project::default().file(".env", "COMPOSE_PROFILES=cron");
    assert!(
        enabled.spec(&jaco, compose).services["bill"]
            .schedule
            .is_some()
    );
}

#[test]
fn command_with_an_unquoted_operator_is_refused() {
    for command in ["rm -r /tmp/a && ls /data", "a; b", "a >log", "a | b"] {
        let compose = format!("services: {{web: {{image: a, command: '{command}'}}}}");

        let refused = Project::default().refused("deployment: shop", &compose);
        assert!(refused.contains("use `sh -c"), "{command}: {refused}");
    }

    let quoted = r#"services: {web: {image: a, command: 'sh -c "a && b" \; x'}}"#;
    let spec = Project::default().spec("deployment: shop", quoted);
    assert_eq!(
        spec.services["web"].container.command.as_ref().unwrap(),
        &["sh", "-c", "a && b", ";", "x"]
    );
}

#[test]
fn link_is_a_dependency() {
    let compose = "services: {db: {image: a}, cache: {image: a}, \
                   web: {image: a, links: ['db:mysql', cache], depends_on: [cache]}}";

    let spec = Project::default().spec("deployment: shop", compose);

    let names = Vec::from_iter(
        spec.services["web"]
            .depends_on
            .keys()
            .map(|name| name.as_str()),
    );
    assert_eq!(names, ["cache", "db"]);
}

#[test]
fn env_file_refers_to_the_project_before_its_own_lines() {
    let project = Project::default()
        .file(".env", "A=project")
        .file("first.env", "B=first\nC=first")
        .file("second.env", "A=own\nB=own\nALL=$A,$B,$C");
    let compose = "services: {web: {image: a, env_file: [first.env, second.env]}}";

    let spec = project.spec("deployment: shop", compose);

    assert_eq!(
        spec.services["web"].container.environment["ALL"],
        "project,own,first"
    );
}

#[test]
fn shell_is_compared_for_secrets() {
    let compose = "services: {web: {image: w, secrets: [s]}}\nsecrets: {s: {environment: KEY}}";
    let project = with_shell(Project::default().file(".env", "KEY=sample"), "KEY", "real");

    let refusal = project.refused(JACO, compose);
    assert!(refusal.contains("your shell sets KEY"), "{refusal}");
}

#[test]
fn route_to_a_service_with_only_internal_networks_is_refused() {
    let refused = |networks: &str| {
        let compose = format!(
            "services: {{web: {{image: w, networks: [{networks}]}}}}\n\
             networks: {{back: {{internal: true}}}}"
        );
        Project::default().refused(&format!("{JACO}{ROUTE}"), &compose)
    };

    assert!(refused("back").contains("only `internal` networks"));
    assert_eq!(refused("back, default"), "");
}
