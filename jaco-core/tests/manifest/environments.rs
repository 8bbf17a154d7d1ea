//! Overlays of environments, and values from the cluster and from commands.

use std::collections::BTreeMap;

use jaco_core::manifest::annotations::SourceCommit;
use jaco_core::manifest::resolve::required_inputs;
use jaco_core::manifest::{Source, redacted};

use crate::support::{JACO, Project, TWO_SERVICES, lines, service};

const PRODUCTION: &str = "\
deployment: shop
environment: .env
routes: [{domain: shop.test, service: web, port: 80}]
services: [{name: web, replicas: 3, placement: hosts, hosts: [a, b, c]}, {name: db, replicas: 2}]
";
const WITH_SOURCES: &str =
    "deployment: shop\nenvironment: [.env, cluster, {command: [vault, get]}]";

fn source(name: &str, text: &str) -> Source {
    Source {
        name: name.to_owned(),
        text: text.to_owned(),
    }
}

fn staging(overlay: &str) -> Project {
    let mut project = Project::default()
        .file(".env", "A=live")
        .file(".env.staging", "A=test");
    project.inputs.overlay = Some(source("jaco.staging.yaml", overlay));
    project
}

/// Returns a project for [`WITH_SOURCES`] in which `vault get` has printed `output`.
fn printing(output: &str) -> Project {
    let mut project = Project::default().file(".env", "A=file\nB=file\nC=file");
    let mut required = required_inputs(&source("jaco.yaml", WITH_SOURCES), &project).unwrap();

    project.inputs.cluster = Some(
        ["B", "C"]
            .map(|name| (name.to_owned(), "stored".to_owned()))
            .into(),
    );
    project
        .inputs
        .outputs
        .insert(required.commands.remove(0), output.to_owned());
    project
}

fn notices(project: &Project, jaco: &str, compose: &str) -> String {
    let resolved = project.resolve(jaco, compose);
    assert_eq!(lines(&resolved.report), "");

    resolved.notices.iter().map(ToString::to_string).collect()
}

#[test]
fn overlay_replaces_lists_and_merges_services_by_name() {
    let project = staging(
        "deployment: test\nroutes: [{domain: test.test, service: web, port: 80}]\n\
         services: [{name: web, replicas: 1, hosts: [d]}]\nenvironment: []",
    );
    let merged = "deployment: test\nroutes: [{domain: test.test, service: web, port: 80}]\n\
         services: [{name: web, replicas: 1, placement: hosts, hosts: [d]}, \
         {name: db, replicas: 2}]";

    assert_eq!(
        project.spec(PRODUCTION, TWO_SERVICES),
        Project::default().spec(merged, TWO_SERVICES)
    );
}

#[test]
fn overlay_needs_its_own_name_and_routes() {
    let report = staging("deployment: shop\nacmee: off").refused(PRODUCTION, TWO_SERVICES);

    for part in [
        "jaco.staging.yaml:1:13",
        "other than \"shop\"",
        "its own `routes`",
        "jaco.staging.yaml:2:1",
    ] {
        assert!(report.contains(part), "{report}");
    }
    for overlay in ["", "[]", "deployment: !reset other"] {
        assert_ne!(
            staging(overlay).refused(JACO, TWO_SERVICES),
            "",
            "{overlay}"
        );
    }
}

#[test]
fn values_of_production_in_staging_are_refused() {
    let jaco = "deployment: shop\nenvironment: .env";
    let env_file = service("env_file: .env");
    let secret = service("secrets: [key]") + "secrets: {key: {external: true}}";
    let own = staging("deployment: test\nenvironment: .env.staging");
    let shared = staging("deployment: test\nenvironment: [.env]");

    assert!(
        staging("deployment: test")
            .refused(jaco, TWO_SERVICES)
            .contains("variables of shop")
    );
    assert!(
        own.refused(jaco, &env_file)
            .contains(".env has the variables of shop")
    );
    assert!(
        own.refused(jaco, &secret)
            .contains("also the secret of shop")
    );
    assert_eq!(own.refused(jaco, TWO_SERVICES), "");
    assert_eq!(shared.refused(jaco, &env_file), "");

    let mount = service("volumes: ['./.env:/app/.env:ro']");
    assert!(
        own.refused(jaco, &mount)
            .contains(".env has the variables of shop")
    );
    assert!(!shared.refused(jaco, &mount).contains("of shop"));
}

#[test]
fn production_is_not_inherited_through_includes_or_copied_variables() {
    let nested = "services: {app: {image: a, env_file: live.env}}";
    let project = |variables: &str| {
        staging("deployment: test\nenvironment: .env.staging")
            .file(
                ".env",
                "DATA=/srv/data\nCOMPOSE_FILE=compose.yaml:compose.live.yaml",
            )
            .file(".env.staging", variables)
            .file("live.env", "KEY=live")
            .file("test.env", "KEY=test")
            .file("app/.env", "KEY=live")
            .file("app/live.env", "KEY=live")
            .file("app/plain.yaml", "services: {app: {image: a}}")
            .file("app/nested.yaml", nested)
    };
    let chosen_file = service("env_file: '${FILE:-live.env}'");
    let data = service("volumes: ['${DATA}:/data']");
    let named = "name: shop\nvolumes: {d: {name: '${COMPOSE_PROJECT_NAME}_d'}}\n".to_owned()
        + &service("volumes: ['d:/d']");

    for (compose, copied, own) in [
        ("include: [app/plain.yaml]", "", Some("KEY=test")),
        ("include: [app/nested.yaml]", "KEY=test", None),
        (
            &service("extends: {file: app/nested.yaml, service: app}"),
            "",
            None,
        ),
        (&chosen_file, "", Some("FILE=test.env")),
        (&data, "DATA=/srv/data", Some("DATA=/srv/test")),
        (&named, "", Some("COMPOSE_PROJECT_NAME=test")),
    ] {
        let refused = project(copied).refused(JACO, compose);
        assert!(refused.contains("of shop"), "{compose}: {refused}");

        if let Some(own) = own {
            assert_eq!(project(own).refused(JACO, compose), "");
        }
    }

    for (name, is_inherited) in [("compose.live.yaml", true), ("compose.test.yaml", false)] {
        let merged = project("").merge_over(name, nested);
        let refused = merged.refused(JACO, TWO_SERVICES);
        assert_eq!(refused.contains("of shop"), is_inherited, "{refused}");
    }
}

#[test]
fn env_files_that_the_shell_selects_are_not_ignored() {
    let mut project = Project::default().file("live.env", "A=1");
    project.inputs.shell = Some([("COMPOSE_ENV_FILES".into(), "./live.env".into())].into());

    let refused = project.refused(JACO, TWO_SERVICES);
    let line = refused.split('`').nth(1).unwrap();
    assert_eq!(project.refused(&format!("{JACO}{line}"), TWO_SERVICES), "");
}

#[test]
fn copy_of_jaco_yaml_that_reads_dot_env_is_refused() {
    let project = Project::default()
        .file(".env", "A=live")
        .file("other", "A=test");
    let found = project.refused(
        "deployment: test\nenvironment: other",
        &service("env_file: .env"),
    );

    assert!(found.contains("A in .env differs"), "{found}");
    project.spec(
        "deployment: test\nenvironment: [.env, other]",
        &service("env_file: .env"),
    );
}

#[test]
fn later_sources_win() {
    for output in ["C='a$b'", "D=a\rC=${D}$$b${E:-}", r#"{"C": "a$b", "D": 1}"#] {
        let web = printing(output).web(WITH_SOURCES, &service("command: $A $B $C"));
        assert_eq!(web.container.command.unwrap(), ["file", "stored", "a$b"]);
    }
}

#[test]
fn bad_output_is_reported_without_its_values() {
    for output in [
        "hunter2",
        "{}",
        r#"{"A": ["hunter2"]}"#,
        r#"{"A": hunter2}"#,
        "A='hunter2",
        "A=pa$hunter2",
        r#"{"A": 1.10}"#,
        r#"{"A": 12345678901234567890123}"#,
    ] {
        let report = printing(output).refused(WITH_SOURCES, TWO_SERVICES);
        assert!(
            report.contains("environment[2]: output of `vault get`"),
            "{report}"
        );
        assert!(!report.contains("hunter2"), "{report}");
    }
}

#[test]
fn all_bad_sources_are_reported_once() {
    let jaco = "deployment: shop\nenvironment: [{command: []}, {command: a, shell: b}, [c]]";
    let report = required_inputs(&source("jaco.yaml", jaco), &Project::default()).unwrap_err();

    assert_eq!(report.violations.len(), 3, "{}", lines(&report));
}

#[test]
fn missing_inputs_never_give_a_bundle() {
    let compose = service("ports: ['${PORT:?}:80']\ndeploy: {replicas: $COUNT}");
    let mut project = Project::default().file(".env", "");
    assert!(
        project
            .refused(WITH_SOURCES, &compose)
            .contains("`vault get` was not run")
    );

    project.inputs.is_offline = true;
    assert!(notices(&project, WITH_SOURCES, &compose).contains("not checked"));
    assert!(project.resolve(WITH_SOURCES, &compose).bundle.is_none());
}

#[test]
fn unknown_values_cause_no_follow_up_errors() {
    let jaco = "deployment: shop\nenvironment: [cluster]\nvolumes: {data: {standby: 5m}}";
    let keys = "volumes: ['data:$A', {type: bind, source: $B, target: /b}]\n\
                healthcheck: {test: [$C, check]}";
    let mut project = Project::default();
    project.inputs.is_offline = true;

    assert_eq!(
        project.refused(jaco, &(service(keys) + "volumes: {data: {}}")),
        ""
    );
}

#[test]
fn secret_gets_the_output_and_the_daemon_no_command() {
    let compose = service("secrets: [key]")
        + "secrets: {key: {x-command: vault get}, unused: {x-command: [vault, other]}}";
    let project = printing("hunter2");

    let spec = project.spec(JACO, &compose);
    assert_eq!(
        spec.contents.values().next().unwrap().bytes().unwrap(),
        b"hunter2"
    );
    assert!(
        !project
            .resolve(JACO, &compose)
            .bundle
            .unwrap()
            .compose
            .contains("vault")
    );
}

#[test]
fn later_file_replaces_the_command_of_a_secret() {
    let secrets = |command: &str| format!("secrets: {{key: {{x-command: {command}}}}}");

    for earlier in ["[sh, -c, 'cat live']", "[vault, live]", "vault live"] {
        for later in ["[vault, get]", "vault get"] {
            let project = printing("test").merge_over("compose.staging.yaml", &secrets(later));
            let spec = project.spec(JACO, &(service("secrets: [key]") + &secrets(earlier)));

            let content = spec.contents.values().next().unwrap();
            assert_eq!(content.bytes().unwrap(), b"test", "{later} over {earlier}");
        }
    }
}

#[test]
fn values_are_redacted_outside_the_environment() {
    let compose = service("dns_search: [serve, 'a.$C', 'b.$B']");
    let bundle = printing("C=hunter2")
        .resolve(WITH_SOURCES, &compose)
        .bundle
        .unwrap();

    let shown = redacted(&bundle, &BTreeMap::new()).to_string();
    assert!(
        shown.contains(r#"["serve","[redacted]","[redacted]"]"#),
        "{shown}"
    );
}

#[test]
fn commit_changes_only_services_that_name_it() {
    let mut project = Project::default();
    project.inputs.commit = Some("0123abc".to_owned());

    assert_eq!(
        project.spec(JACO, TWO_SERVICES),
        Project::default().spec(JACO, TWO_SERVICES)
    );
    let web = project.web(JACO, &service("command: ${JACO_COMMIT}"));
    assert_eq!(web.container.command.unwrap(), ["0123abc"]);
}

#[test]
fn repository_is_recorded_without_credentials() {
    for (remote, recorded) in [
        (
            "https://ci:p@ss@git.test/shop?token=1",
            "https://git.test/shop",
        ),
        ("git@git.test:shop", "git.test:shop"),
    ] {
        let commit = SourceCommit::new(String::new(), false, Some(remote));
        assert_eq!(commit.repository.unwrap(), recorded);
    }
}

#[test]
fn inherited_data_is_refused_until_staging_declares_it() {
    let volume = |keys: &str| service("volumes: ['data:/data']") + "volumes: {data: " + keys + "}";
    let project = || staging("deployment: test\nenvironment: []").file("live.env", "A=live");

    for compose in [
        volume("{external: true}"),
        volume("{name: live}"),
        service("volumes: ['/srv/data:/data']"),
        service("env_file: live.env"),
        service("secrets: [key]") + "secrets: {key: {external: true}}",
    ] {
        let overridden = project().merge_over("compose.override.yaml", &compose);
        let declared = project().merge_over("compose.staging.yaml", &compose);

        assert!(project().refused(JACO, &compose).contains("of shop"));
        assert!(overridden.refused(JACO, TWO_SERVICES).contains("of shop"));
        assert!(!declared.refused(JACO, &compose).contains("of shop"));
    }

    for compose in [volume("{}"), service("volumes: ['/srv/data:/data:ro']")] {
        assert!(!project().refused(JACO, &compose).contains("of shop"));
    }
}

#[test]
fn output_that_would_give_wrong_values_is_refused() {
    for (output, reason) in [
        ("KEY: |\n  hunter2\n", "--output-type json"),
        ("A=1\nhunter2\n", "line 2: expected NAME=value"),
        ("A=ENC[hunter2]\nsops_mac=ENC[a]\n", "still encrypted"),
        (r#"{"A": "hunter2\u0000"}"#, "NUL"),
        (r#"{"data": {"A": "hunter2"}}"#, "-field=data"),
    ] {
        let errors = printing(output).refused(WITH_SOURCES, TWO_SERVICES);

        assert!(
            errors.contains(reason) && !errors.contains("hunter2"),
            "{errors}"
        );
    }
}

#[test]
fn entry_that_replaces_nothing_is_still_refused() {
    let bind = service("volumes: ['/srv/data:/data']");
    let named = service("volumes: ['data:/data']") + "volumes: {data: {name: live}}";

    for (compose, own, is_shared) in [
        (&bind, service("volumes: []"), true),
        (&bind, service("volumes: ['/srv/logs:/logs']"), true),
        (&bind, service("volumes: ['/srv/test:/data']"), false),
        (&bind, service("volumes: !override []"), false),
        (&named, "volumes: {data: {name: null}}".to_owned(), true),
    ] {
        let project =
            staging("deployment: test\nenvironment: []").merge_over("compose.staging.yaml", &own);
        let found = project.refused(JACO, compose);

        assert_eq!(found.contains("of shop"), is_shared, "{own}: {found}");
    }
}

#[test]
fn variable_that_repeats_the_default_of_production_is_inherited() {
    let compose = service("volumes: ['${DATA:-/srv/data}:/data']");
    let refused = |variables: &str| {
        staging("deployment: test\nenvironment: .env.staging")
            .file(".env.staging", variables)
            .refused(JACO, &compose)
    };

    assert!(refused("DATA=/srv/data").contains("of shop"));
    assert!(refused("DATA=/srv/data/").contains("of shop"));
    assert_eq!(refused("DATA=/srv/test"), "");
}
