//! The last log lines of failed containers survive a rollback, and `jaco logs` finds them.

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::{Deployment, ReplicaState};
use jaco_core::cluster::failed_run::LastLine;
use jaco_core::node::view::log_sources::{LogScope, sources};
use jaco_core::node::view::logs::select;
use jaco_core::status::overview::status;
use jaco_core::status::replica::detail;
use jaco_testkit::builders::{Cluster, deployment, seen, service};

use crate::support::shop::{observe, only, running};

fn shop(cluster: &Cluster) -> &Deployment {
    &cluster.state.deployments["shop"]
}

/// Reports every replica that is not running yet as exited, with one log line.
fn fail(cluster: &mut Cluster, text: &str) {
    let replicas: Vec<_> = cluster.state.replicas().cloned().collect();
    for replica in replicas.iter().filter(|replica| !replica.is_serving()) {
        let mut failed = seen(replica, ReplicaState::Failed);
        failed.last_lines = vec![LastLine {
            at: None,
            stderr: true,
            text: text.to_owned(),
            is_check: false,
        }];
        let (node, observations) = (replica.node.clone(), vec![failed]);
        cluster.must(Command::Observe { node, observations });
    }
}

fn apply(cluster: &mut Cluster, replicas: u32, hash: &str) {
    let spec = deployment("shop", [("web", service(replicas, hash))]);
    cluster.deploy(spec).unwrap();
    cluster.schedule();
}

/// Runs all containers for a few minutes.
fn run(cluster: &mut Cluster) {
    for _ in 0..20 {
        cluster.schedule();
        cluster.obey();
        cluster.now.0 += 10_000;
    }
}

fn lost(cluster: &Cluster, service: &str, revision: Option<u64>) -> Vec<(u64, String)> {
    let logs = select(&cluster.state, "shop", service, revision).unwrap();
    let runs = logs.lost_runs(shop(cluster)).into_iter();
    runs.map(|run| (run.revision, run.lines[0].text.clone()))
        .collect()
}

#[test]
fn last_lines_survive_replica_removal() {
    let mut cluster = Cluster::of(1);
    apply(&mut cluster, 1, "a");
    run(&mut cluster);
    apply(&mut cluster, 1, "b");
    fail(&mut cluster, "FATAL no database url");
    // The container still exists with its entire log.
    assert!(lost(&cluster, "web", None).is_empty());
    let failed = cluster.state.replicas().find(|it| !it.is_serving());
    let failed = failed.unwrap().id.clone();

    apply(&mut cluster, 1, "a");
    run(&mut cluster);
    assert!(cluster.state.replica(&failed).is_err());
    let expected = [(2, "FATAL no database url".to_owned())];
    assert_eq!(lost(&cluster, "web", None), expected);
    assert_eq!(lost(&cluster, "", Some(2)), expected);
    assert!(lost(&cluster, "", Some(3)).is_empty());
    let logs = select(&cluster.state, failed.as_str(), "", None).unwrap();
    assert_eq!(logs.lost_runs(shop(&cluster)).len(), 1);

    let shown = status(&cluster.state, None, None).unwrap();
    assert!(!serde_json::to_string(&shown).unwrap().contains("FATAL"));
    // States from versions without this field still deserialize.
    let mut older = serde_json::to_value(shop(&cluster)).unwrap();
    older
        .as_object_mut()
        .unwrap()
        .remove("failed_runs")
        .unwrap();
    let older: Deployment = serde_json::from_value(older).unwrap();
    assert!(older.failed_runs.is_empty());
}

#[test]
fn failed_runs_are_limited_per_service() {
    let mut cluster = Cluster::of(1);
    apply(&mut cluster, 7, "a");
    for text in ["first", "second"] {
        fail(&mut cluster, text);
    }
    let runs = &shop(&cluster).failed_runs;
    assert_eq!(runs.len(), 5);
    assert!(runs.iter().all(|run| run.lines[0].text == "second"));
}

#[test]
fn log_target_is_deployment_service_or_replica() {
    let mut cluster = Cluster::of(1);
    let services = [("db", service(1, "a")), ("web", service(1, "b"))];
    cluster.deploy(deployment("shop", services)).unwrap();
    cluster.settle();
    let read = |name: &str, service: &str| {
        let logs = select(&cluster.state, name, service, None).ok()?;
        let shop = shop(&cluster);
        let replicas = shop.replicas.values().filter(|it| logs.has(shop, it));
        Some(replicas.map(|it| it.id.to_string()).collect::<Vec<_>>())
    };
    let both = ["shop-db-1", "shop-web-1"].map(str::to_owned).to_vec();
    assert_eq!(read("shop", ""), Some(both));
    let web = Some(vec!["shop-web-1".to_owned()]);
    assert_eq!(read("shop", "web"), web);
    assert_eq!(read("shop-web-1", ""), web);
    assert_eq!(read("shop", "worker"), None);
    assert_eq!(read("blog", ""), None);
}

#[test]
fn why_shows_the_output_of_a_failing_check() {
    let compose = "services: {web: {image: app, environment: {PASSWORD: correct-horse-battery}}}";
    let mut cluster = running("", compose);
    let replica = only(&cluster, "web");
    let shown = |cluster: &Cluster| {
        let mut row = detail(&cluster.state, &replica.id).unwrap().row;
        row.details.remove("health_check")
    };

    let mut unhealthy = seen(&replica, ReplicaState::Degraded);
    unhealthy.last_lines = vec![LastLine {
        at: None,
        stderr: true,
        text: format!(
            "health check: {} correct-horse-battery curl: not found",
            "é".repeat(1000)
        ),
        is_check: true,
    }];
    cluster.must(Command::Observe {
        node: replica.node.clone(),
        observations: vec![unhealthy],
    });

    let output = shown(&cluster).unwrap();
    assert!(output.ends_with("curl: not found"), "{output}");
    assert!(!output.contains("horse"), "{output}");
    assert_eq!(output.chars().count(), 501);

    observe(&mut cluster, &replica, ReplicaState::Running);
    assert_eq!(shown(&cluster), None);
}

#[test]
fn failed_revision_shows_the_check_of_a_live_container() {
    let mut cluster = running("", "services: {web: {image: app}}");
    let replica = only(&cluster, "web");
    let check = "health check: curl: not found";

    let mut unhealthy = seen(&replica, ReplicaState::Degraded);
    unhealthy.observation.container_id = Some("3f2a9c1be07d".to_owned());
    unhealthy.last_lines = Vec::from(["listening", check].map(|text| LastLine {
        at: None,
        stderr: true,
        text: text.to_owned(),
        is_check: text == check,
    }));
    cluster.must(Command::Observe {
        node: replica.node.clone(),
        observations: vec![unhealthy],
    });

    let stored_lines = |failed_revision: Option<u64>| -> Vec<String> {
        let selection = select(&cluster.state, "shop", "", failed_revision).unwrap();
        sources(shop(&cluster), &selection, LogScope::Current, &[])
            .iter()
            .filter_map(|source| source.failed_run.as_ref())
            .flat_map(|run| &run.lines)
            .map(|line| line.text.clone())
            .collect()
    };

    assert_eq!(stored_lines(Some(replica.revision)), [check]);
    assert!(stored_lines(None).is_empty());
}
