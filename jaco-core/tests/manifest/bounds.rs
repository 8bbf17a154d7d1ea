//! Oversized input is rejected before it is processed.

use std::sync::Arc;

use jaco_core::cluster::command::{ApplyOrigin, Step};
use jaco_core::cluster::{Command, Proposal};
use jaco_core::error::{ErrorCode, Report};
use jaco_core::forecast::{Scenario, predict};
use jaco_core::id::{DeploymentName, ServiceName};
use jaco_core::manifest::bounds::{self, MAX_CLUSTER_REPLICAS, MAX_REPLICAS};
use jaco_core::manifest::spec::{Content, NetworkMode};
use jaco_core::manifest::{Bundle, parse, redacted};
use jaco_testkit::builders::{Cluster, bundle, deployment, service};
use jaco_testkit::manifests::oversized;

use crate::support::{JACO, Project, lines};

fn bundle_of(compose: &str) -> Bundle {
    Bundle {
        jaco: JACO.to_owned(),
        compose: compose.to_owned(),
        ..Bundle::default()
    }
}

fn refusal(compose: &str) -> String {
    let report = parse(&bundle_of(compose)).unwrap_err();
    assert!(
        report.violations.len() < 10,
        "{} violations",
        report.violations.len()
    );
    report.to_error().unwrap().to_string()
}

#[test]
fn error_names_each_exceeded_limit() {
    for case in oversized::all() {
        let check = |report: Report, expected: &str| {
            let (name, text) = (&case.sample.name, lines(&report));
            assert!(text.contains(expected), "{name}: {text:.500}");
            assert!(report.violations.len() <= bounds::MAX_VIOLATIONS + 1);
        };
        check(case.sample.resolve().report, case.by_client);
        if let Some(expected) = case.by_daemon
            && case.sample.bytes() < bounds::MAX_REQUEST
        {
            check(
                parse(&case.sample.unchecked_bundle()).unwrap_err(),
                expected,
            );
        }
    }
}

#[test]
fn plan_rejects_too_many_replicas_or_bytes() {
    let cluster = Cluster::of(1);
    let [replicas, services, _] = oversized::growing(1_050);

    for (sample, padding, expected) in [
        (replicas, 0, "at most 20000"),
        (services, 32 << 10, "at most 33554432"),
    ] {
        let bundle = sample.unchecked_bundle();
        let mut spec = parse(&bundle).unwrap();
        for service in spec.services.values_mut() {
            service.container.user = Some("u".repeat(padding));
        }
        let apply = Command::apply(bundle, spec);
        let scenario = Scenario {
            change: Some(apply),
            loss: None,
        };
        let error = predict(&cluster.state, &scenario, cluster.now).unwrap_err();
        assert!(error.message.contains(expected), "{error}");
    }
}

#[test]
fn ports_are_counted_across_services() {
    let compose = |extra: &str| {
        let range = "ports: ['10001-15000:10001-15000', '[::]:10001-15000:10001-15000']";
        format!("services: {{a: {{image: a, {range}}}, b: {{image: b, ports: [{extra}]}}}}")
    };
    let spec = parse(&bundle_of(&compose(""))).unwrap();
    assert_eq!(spec.services["a"].ports.len(), bounds::MAX_PORTS);
    assert!(refusal(&compose("'81:81'")).contains("more than 5000 ports"));
}

#[test]
fn yaml_bomb_is_rejected_by_size() {
    let text = format!(
        "x-a: &a \"{}\"\nx-b: [{}]\nservices: {{w: {{image: a}}}}\n",
        "A".repeat(1 << 20),
        "*a,".repeat(100_000)
    );
    assert!(refusal(&text).contains("expand to more than"));
    // A thousand services that share a block of a few hundred bytes are legitimate.
    let services: String = (0..1_000).map(|n| format!("  s{n}: *a\n")).collect();
    let shared = format!(
        "x-a: &a {{image: a, command: \"{}\"}}\nservices:\n{services}",
        "x".repeat(300)
    );
    assert_eq!(parse(&bundle_of(&shared)).unwrap().services.len(), 1_000);
}

#[test]
fn expansion_of_variables_and_includes_is_bounded() {
    let long = "v".repeat(1 << 19);
    let jaco = "deployment: shop\nenvironment: .env\n";
    let project = Project::default().file(".env", &format!("A={long}\n"));
    let one = "x: [\"${A}${A}${A}${A}\"]\nservices: {w: {image: a}}\n".replace("x:", "x-x:");
    assert!(project.refused(jaco, &one).contains("value exceeds"));
    let many = format!(
        "x-x: [{}]\nservices: {{w: {{image: a}}}}\n",
        "\"${A}\",".repeat(1_000)
    );
    assert!(project.refused(jaco, &many).contains("expand to more than"));
    let doubling: String = (1..60)
        .map(|n| format!("A{n}=${{A{}}}${{A{}}}\n", n - 1, n - 1))
        .collect();
    let bomb = Project::default().file(".env", &format!("A0=xxxxxxxx\n{doubling}"));
    assert!(!bomb.refused(jaco, "services: {w: {image: a}}\n").is_empty());
    let mut includes = Project::default();
    for n in 0..16 {
        let twice = format!("include: [f{}.yaml, f{}.yaml]\n", n + 1, n + 1);
        includes = includes.file(&format!("f{n}.yaml"), &twice);
    }
    let includes = includes.file("f16.yaml", "services: {w: {image: a}}\n");
    let refused = includes.refused(JACO, "include: [f0.yaml, f0.yaml]\n");
    assert!(!refused.is_empty());
}

#[test]
fn manifest_size_and_names_are_validated() {
    let long = format!("services: {{w: {{image: a}}}}\n# {}\n", "x".repeat(1 << 20));
    assert!(
        Project::default()
            .refused(JACO, &long)
            .contains("at most 1048576")
    );
    let name = "n".repeat(300);
    for section in ["networks", "volumes", "secrets", "configs"] {
        for key in [
            name.as_str(),
            "a b",
            "a/b",
            "../x",
            "-x",
            "\"a\\u001b[31m\"",
        ] {
            let source = match section {
                "secrets" | "configs" => "{content: x}",
                _ => "{}",
            };
            let text = format!("services: {{w: {{image: a}}}}\n{section}: {{{key}: {source}}}\n");
            assert!(refusal(&text).contains("must be 1 to 63 letters"), "{text}");
        }
    }
    for text in [
        "services: {w: {image: a, deploy: {replicas: 4294967295}}}\n",
        "services: {w: {image: a, network_mode: none, deploy: {replicas: 10001}}}\n",
    ] {
        assert!(refusal(text).contains("at most 10000"));
    }
}

#[test]
fn replica_limit_is_checked_by_every_command() {
    let mut cluster = Cluster::of(3);
    let quiet = |name: &str, replicas: u32| {
        let mut quiet = service(replicas, "a");
        quiet.network_mode = NetworkMode::None;
        quiet.networks.clear();
        deployment(name, [("web", quiet)])
    };
    let mut write = |command: Command| {
        let proposal = Proposal {
            at: cluster.now,
            author: jaco_core::access::Author::Local {
                node: "n1".into(),
                uid: 0,
                user: "root".to_owned(),
            },
            command,
        };
        jaco_core::log::decide(&mut cluster.state, &proposal)
    };
    let applied = |spec| Command::Apply {
        bundle: Arc::new(bundle()),
        spec: Arc::new(spec),
        origin: ApplyOrigin::Files,
    };
    let refused = write(applied(quiet("a", MAX_REPLICAS + 1))).unwrap_err();
    assert_eq!(refused.code, ErrorCode::ValidationFailed);
    write(applied(quiet("a", 1))).unwrap();
    let scaled = write(Command::Scale {
        deployment: DeploymentName::new("a"),
        service: ServiceName::new("web"),
        replicas: u32::MAX,
    });
    assert_eq!(scaled.unwrap_err().code, ErrorCode::ValidationFailed);
    let deployments = MAX_CLUSTER_REPLICAS / u64::from(MAX_REPLICAS);
    for n in 1..deployments {
        write(applied(quiet(&format!("d{n}"), MAX_REPLICAS))).unwrap();
    }
    let last = write(applied(quiet("last", MAX_REPLICAS)));
    assert!(last.unwrap_err().message.contains("at most 100000"));
    let mut large = quiet("large", 1);
    let content = Content::of(vec![0; (16 << 20) + 1]);
    large.contents.insert("hash".to_owned(), content);
    assert_eq!(
        write(applied(large)).unwrap_err().code,
        ErrorCode::ValidationFailed
    );
}

#[test]
fn large_deployment_is_placed_in_batches() {
    let mut cluster = Cluster::of(3);
    let mut many = service(2_500, "a");
    many.network_mode = NetworkMode::None;
    many.networks.clear();
    cluster.deploy(deployment("many", [("web", many)])).unwrap();
    for standing in [1_000, 2_000, 2_500] {
        let steps = jaco_core::scheduler::plan(&cluster.state, cluster.now);
        let places = steps
            .iter()
            .filter(|step| matches!(step, Step::Place { .. }));
        assert!(places.count() <= 1_000);
        cluster.must(Command::Schedule {
            after: cluster.state.index,
            steps,
        });
        assert_eq!(cluster.state.replicas().count(), standing);
    }
}

#[test]
fn environment_values_are_redacted_everywhere() {
    let compose = "services:\n  web:\n    image: hunter2hunter2/web\n    \
        environment: {DB_PASSWORD: hunter2hunter2, DEBUG: \"1\"}\n    \
        command: [serve, --dsn, \"postgres://u:hunter2hunter2@db/1\"]\n    \
        labels: {note: see hunter2hunter2}\n  \
        list:\n    image: b\n    environment: [API_KEY=s3cr3t-token]\n    \
        healthcheck: {test: curl -H s3cr3t-token localhost}\n";
    let project = Project::default();
    let shown = redacted(
        &project.resolve(JACO, compose).bundle.unwrap(),
        &Default::default(),
    );
    let web = &shown["services"]["web"];
    assert_eq!(web["environment"]["DB_PASSWORD"], "[redacted]");
    assert_eq!(web["environment"]["DEBUG"], "[redacted]");
    assert_eq!(web["command"][2], "[redacted]");
    assert_eq!(web["image"], "hunter2hunter2/web");
    let text = shown.to_string().replace("hunter2hunter2/web", "");
    assert!(
        !text.contains("hunter2") && !text.contains("s3cr3t"),
        "{text}"
    );
}

#[test]
fn data_from_outside_the_project_is_reported() {
    let compose = "services: {w: {image: a, secrets: [k, t], env_file: ./in.env}}\n\
        secrets: {k: {file: ../../.ssh/id_ed25519}, t: {environment: JACO_TOKEN}}\n";
    let mut project = Project::default()
        .file("../../.ssh/id_ed25519", "key")
        .file("in.env", "A=1\n")
        .variable("JACO_TOKEN", "t");
    let reported = project.resolve(JACO, compose);
    let notices: Vec<&str> = reported.notices.iter().map(|it| &*it.message).collect();
    assert_eq!(notices.len(), 2, "{notices:?}");
    assert!(notices[0].starts_with("../../.ssh/id_ed25519 is outside the project"));
    assert!(notices[1].starts_with("environment variable JACO_TOKEN will be sent"));
    assert!(reported.bundle.is_some());
    project.strict = true;
    assert_eq!(project.resolve(JACO, compose).report.violations.len(), 2);
    let inside = "services: {w: {image: a, env_file: ./in.env}}\n";
    assert!(project.resolve(JACO, inside).report.is_empty());
}

#[test]
fn strict_errors_quote_no_file_outside_the_project() {
    let mut project = Project::default()
        .file("../env", "A=hidden\n")
        .file("../base.yaml", "services: {w: {hidden: 1}}\n");
    project.strict = true;

    for (settings, service) in [
        ("environment: ../env", "image: '${UNSET:?$A}'"),
        ("", "extends: {file: ../base.yaml, service: w}"),
    ] {
        let compose = format!("services: {{w: {{{service}}}}}");
        let report = project
            .resolve(&format!("{JACO}{settings}"), &compose)
            .report;

        let text = format!("{report:?}");
        assert!(
            text.contains("--strict") && !text.contains("hidden"),
            "{text}"
        );
    }
}

#[test]
fn reference_lists_deployment_limits() {
    let page = include_str!("../../../docs/reference/limits.md");
    for (what, limit) in [
        ("replicas of a service", u64::from(MAX_REPLICAS)),
        ("replicas in a cluster", MAX_CLUSTER_REPLICAS),
        ("services of a deployment", bounds::MAX_SERVICES as u64),
        ("networks of a deployment", bounds::MAX_NETWORKS as u64),
        ("routes of a deployment", bounds::MAX_ROUTES as u64),
        ("published ports of a deployment", bounds::MAX_PORTS as u64),
        ("keys and values after expansion", bounds::MAX_ITEMS as u64),
    ] {
        let row = format!("| {what} | {},{:03} |", limit / 1_000, limit % 1_000);
        assert!(page.contains(&row), "{row}");
    }
}
