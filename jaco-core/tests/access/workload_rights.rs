//! Tests that the leader enforces the rules of `docs/reference/rights.md` for compose keys.

use std::sync::Arc;

use jaco_core::access::workloads::{ExtraRight, WORKLOAD_RULES};
use jaco_core::access::{Author, Rights, Role};
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::cluster::one_off::OneOffRequest;
use jaco_core::cluster::{Command, Proposal};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::{DeploymentName, Identity, NodeName, ServiceName};
use jaco_core::manifest::host_access::Granted;
use jaco_core::manifest::spec::FileKind;
use jaco_core::manifest::{Bundle, parse};
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, capacity, node_report, revert, seen};

use crate::support::Project;
use crate::support::shop::only;

/// Creates a cluster with the tokens `plain` and `all`, and one without each extra right.
fn cluster(allow_binds: &[&str]) -> Cluster {
    let mut cluster = Cluster::of(1);
    let mut report = Box::new(node_report("n1", capacity()));
    report.workloads.allow_binds = allow_binds.iter().map(ToString::to_string).collect();
    cluster.must(Command::NodeReport {
        node: NodeName::new("n1"),
        report,
    });
    cluster.must(Command::NetworkCreate {
        name: "backend".into(),
    });
    cluster.must(Command::FileSet {
        kind: FileKind::Secret,
        name: "key".into(),
        hash: "0".repeat(64),
        size: 1,
    });
    let mut issue = |name: &str, change: fn(&mut Rights)| {
        let mut rights = Rights {
            role: Role::Deploy,
            ..Rights::every()
        };
        change(&mut rights);
        cluster.must(Command::TokenIssue {
            hash: name.to_owned(),
            name: Identity::new(name),
            rights,
            ttl: None,
        });
    };
    issue("all", |_| {});
    issue("plain", |it| it.allow_host = false);
    issue("unprivileged", |it| it.allow_privileged = false);
    issue("bound", |it| {
        it.deployments = Some(["shop".into()].into());
    });
    cluster
}

fn manifests(example: &str, declared: &str) -> Command {
    let has_agent = example.contains("service:agent");
    let agent = if has_agent {
        "  agent: {image: a, network_mode: host}\n"
    } else {
        ""
    };
    compose(&format!(
        "services:\n{agent}  web:\n    image: a\n    {example}\n{declared}\n"
    ))
}

fn compose(text: &str) -> Command {
    let bundle = Bundle {
        jaco: "deployment: shop\nservices: [{name: web, allow_privileged: true}]\n".to_owned(),
        compose: text.to_owned(),
        ..Bundle::default()
    };
    let spec = parse(&bundle).unwrap_or_else(|report| panic!("{text}: {:?}", report.to_error()));
    Command::Apply {
        bundle: Arc::new(bundle),
        spec: Arc::new(spec),
        origin: ApplyOrigin::Files,
    }
}

fn write(cluster: &mut Cluster, token: &str, command: Command) -> Result<(), Error> {
    let proposal = Proposal {
        at: cluster.now,
        author: Author::Token(token.to_owned()),
        command,
    };
    cluster.propose(&proposal).map(drop)
}

/// Deploys the prerequisites of a `jaco` subcommand and returns the corresponding command.
fn prepare(cluster: &mut Cluster, word: &str, example: Command) -> Command {
    if word == "apply" {
        return example;
    }
    write(cluster, "all", example).unwrap();
    cluster.settle();
    let (deployment, service) = (DeploymentName::new("shop"), ServiceName::new("web"));
    match word {
        "rollback" => {
            write(cluster, "all", manifests("", "")).unwrap();
            revert(deployment, Some(1))
        }
        "scale" => Command::Scale {
            deployment,
            service,
            replicas: 0,
        },
        "exec" => Command::Exec {
            deployment,
            replica: "shop-web-1".into(),
            port: None,
        },
        "run" => Command::OneOff {
            deployment,
            service,
            wanted: OneOffRequest::default(),
            attendant: Some(NodeName::new("n1")),
        },
        other => panic!("no test for `jaco {other}`"),
    }
}

#[test]
fn every_documented_rule_is_enforced_for_its_commands() {
    for rule in WORKLOAD_RULES {
        let lacking = match rule.right {
            ExtraRight::Host => "plain",
            ExtraRight::Privileged => "unprivileged",
            ExtraRight::AllDeployments => "bound",
        };
        for word in ExtraRight::Host.commands() {
            let mut cluster = cluster(&["/srv"]);
            let command = prepare(&mut cluster, word, manifests(rule.example, rule.declared));
            let refusal = write(&mut cluster.clone(), lacking, command.clone()).err();
            let expected = rule
                .right
                .commands()
                .contains(word)
                .then_some(ErrorCode::PermissionDenied);
            assert_eq!(refusal.map(|it| it.code), expected, "{word}: {rule:?}");
            assert_eq!(
                write(&mut cluster, "all", command),
                Ok(()),
                "{word}: {rule:?}"
            );
        }
    }
}

#[test]
fn bind_needs_host_if_a_container_could_replace_its_path() {
    let bind = |text: &str| manifests(&format!("volumes: ['{text}']"), "");
    let is_accepted =
        |cluster: &Cluster, text| write(&mut cluster.clone(), "plain", bind(text)).is_ok();
    let mut cluster = cluster(&["/srv/", "/srv/nested", "/mnt/a"]);
    for text in ["/srv:/x", "/srv/a/..:/x", "/mnt/a/:/x"] {
        assert!(is_accepted(&cluster, text), "{text}");
    }
    for text in ["/srv/a:/x:ro", "//srv/./a:/x", "/srv/nested:/x", "/mnt:/x"] {
        assert!(!is_accepted(&cluster, text), "{text}");
    }

    // An earlier version accepted such a path without the right.
    write(&mut cluster, "all", bind("/srv/old:/x")).unwrap();
    let shop = Arc::make_mut(&mut cluster.state.deployments["shop"]);
    Arc::make_mut(&mut shop.revisions[&1]).granted = Granted::NONE;

    assert!(!is_accepted(&cluster, "/srv:/x"));
    assert!(is_accepted(&cluster, "/srv:/x:ro"));
}

#[test]
fn sidecar_needs_host_while_the_old_host_replica_runs() {
    let mut cluster = cluster(&[]);
    let exec = prepare(
        &mut cluster,
        "exec",
        manifests("network_mode: service:agent", ""),
    );
    let off_host = "services: {agent: {image: a}, web: {image: a, network_mode: 'service:agent'}}";
    write(&mut cluster, "all", compose(off_host)).unwrap();
    let refused = write(&mut cluster, "plain", exec).unwrap_err();
    assert_eq!(refused.details["key"], "network_mode");
}

#[test]
fn sidecar_needs_host_until_it_has_left_the_old_network() {
    let mut cluster = cluster(&[]);
    let exec = prepare(
        &mut cluster,
        "exec",
        manifests("network_mode: service:agent", ""),
    );
    let off_host = "services: {agent: {image: a}, web: {image: a, network_mode: 'service:agent'}}";
    write(&mut cluster, "all", compose(off_host)).unwrap();
    crate::support::shop::converge(&mut cluster, |_| {});

    let mut exec_after_start = |service, at| {
        let replica = only(&cluster, service);
        let mut observed = seen(&replica, ReplicaState::Running);
        observed.observation.started_at = Some(Timestamp(at));
        cluster.must(Command::Observe {
            node: replica.node,
            observations: vec![observed],
        });
        write(&mut cluster, "plain", exec.clone()).is_ok()
    };

    assert!(!exec_after_start("web", 1));
    assert!(!exec_after_start("agent", 2));
    assert!(exec_after_start("web", 3));
}

#[test]
fn limited_token_cannot_take_all_subnets() {
    let networks = |count: usize| {
        let names: Vec<String> = (0..count).map(|number| format!("net{number}")).collect();
        let names = names.join(", ");
        manifests(
            &format!("networks: [{names}]"),
            &format!("networks: {{{names}}}"),
        )
    };
    let mut cluster = cluster(&[]);

    write(&mut cluster, "bound", networks(32)).unwrap();
    let refused = write(&mut cluster, "bound", networks(33)).unwrap_err();
    assert_eq!(refused.code, ErrorCode::PermissionDenied);

    write(&mut cluster, "all", networks(33)).unwrap();
    write(&mut cluster, "bound", networks(33)).unwrap();
}

#[test]
fn volumes_named_like_the_deployment_need_no_right() {
    for declared in ["{}", "{external: true, name: jaco_shop_db}"] {
        let command = manifests("volumes: [db:/db]", &format!("volumes: {{db: {declared}}}"));
        write(&mut cluster(&[]), "plain", command).unwrap();
    }
}

#[test]
fn name_collision_names_only_a_deployment_of_the_token() {
    let mut cluster = cluster(&[]);
    let other = Project::default().spec("deployment: shop-eu\n", "services: {web: {image: a}}");
    cluster.deploy(other).unwrap();

    for (token, is_named) in [("all", true), ("bound", false)] {
        let command = compose("services: {web: {image: a}, eu-web: {image: a}}");
        let refusal = write(&mut cluster, token, command).unwrap_err();

        assert_eq!(refusal.details["field"], "services.eu-web");
        assert_eq!(refusal.message.contains("shop-eu"), is_named, "{refusal}");
    }
}

fn set_file(kind: FileKind, digit: &str) -> Command {
    Command::FileSet {
        kind,
        name: "script".into(),
        hash: digit.repeat(64),
        size: 1,
    }
}

#[test]
fn new_cluster_file_needs_the_host_access_of_its_users() {
    for (kind, key) in [(FileKind::Config, "configs"), (FileKind::Secret, "secrets")] {
        let mut cluster = cluster(&[]);
        let declared = format!("{key}: {{script: {{external: true}}}}");
        let mounting = |more: &str| manifests(&format!("{key}: [script]\n    {more}"), &declared);
        write(&mut cluster, "plain", set_file(kind, "1")).unwrap();
        write(&mut cluster, "all", mounting("")).unwrap();
        write(&mut cluster, "plain", set_file(kind, "2")).unwrap();

        write(&mut cluster, "all", mounting("volumes: ['/srv:/host']")).unwrap();

        let error = write(&mut cluster, "plain", set_file(kind, "3")).unwrap_err();
        assert_eq!(error.details["right"], "host", "{error}");
        write(&mut cluster, "all", set_file(kind, "3")).unwrap();
    }
}

#[test]
fn limited_token_cannot_take_a_withdrawn_config_back() {
    let mut cluster = cluster(&[]);
    let mounting = || manifests("configs: [script]", "configs: {script: {external: true}}");
    write(&mut cluster, "all", set_file(FileKind::Config, "1")).unwrap();
    write(&mut cluster, "all", mounting()).unwrap();
    cluster.settle();
    write(&mut cluster, "bound", mounting()).unwrap();

    write(&mut cluster, "all", manifests("", "")).unwrap();

    let rollback = revert(DeploymentName::new("shop"), Some(1));
    for command in [mounting(), rollback] {
        let error = write(&mut cluster, "bound", command).unwrap_err();
        assert_eq!(error.code, ErrorCode::PermissionDenied, "{error}");
    }
}
