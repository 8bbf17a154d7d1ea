//! A slow engine or daemon does not cost a container that nothing replaces.

use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::ReplicaState;
use jaco_core::cluster::node::{NodeCondition, NodeReport};
use jaco_core::cluster::one_off::OneOffRequest;
use jaco_core::discovery::zones;
use jaco_core::id::NodeName;
use jaco_core::ingress;
use jaco_core::node::containers;
use jaco_core::node::health::engine_watch::EngineWatch;
use jaco_core::status::overview::status;
use jaco_testkit::builders::{Cluster, capacity, node_report};

use crate::support::copies::{stop_docker, wait};
use crate::support::shop::{apply, converge, lose, observe, only, replicas, running};
use crate::support::updates::{WaitOutcome, outcome};

const GLOBAL: &str = "services: {web: {image: w, deploy: {mode: global}}}\n";
const PINNED: &str =
    "services: {web: {image: w, deploy: {placement: {constraints: [node.hostname == n1]}}}}\n";
const LOSSES: [fn(&mut Cluster, &NodeName); 2] = [stop_docker, lose];

fn bring_back(cluster: &mut Cluster, node: &NodeName) {
    cluster.must(Command::NodeCondition {
        node: node.clone(),
        condition: NodeCondition::Reachable,
    });
    cluster.must(Command::NodeReport {
        node: node.clone(),
        report: Box::new(node_report(node.as_str(), capacity())),
    });
}

const ROUTE: &str = "routes: [{domain: a.test, service: web, port: 80}]\n";

/// Reports an engine that has timed out for `seconds`.
fn slow_down(cluster: &mut Cluster, node: &NodeName, seconds: u64) {
    let mut report = node_report(node.as_str(), capacity());
    let mut watch = EngineWatch::new(Duration::ZERO);
    let engine = watch.observe(None, Duration::from_secs(seconds), report.engine.as_ref());
    report.host.extend(watch.problem());

    cluster.must(Command::NodeReport {
        node: node.clone(),
        report: Box::new(NodeReport { engine, ..report }),
    });
}

/// Returns the replicas that get the requests for `a.test` on `node`.
fn routed(cluster: &Cluster, node: &NodeName) -> Vec<String> {
    let table = ingress::table(&cluster.state, node);
    let upstreams = table.find("a.test", "/").unwrap().upstreams.iter();
    upstreams
        .map(|upstream| upstream.replica.to_string())
        .collect()
}

#[test]
fn replica_behind_a_slow_engine_serves_until_another_does() {
    let mut cluster = running(ROUTE, "services: {web: {image: w}}\n");
    let old = only(&cluster, "web");

    slow_down(&mut cluster, &old.node, 70);
    cluster.schedule();
    assert_eq!(replicas(&cluster, "web").len(), 2);
    assert_eq!(routed(&cluster, &old.node), [old.id.to_string()]);

    let mut returned = cluster.clone();
    bring_back(&mut returned, &old.node);
    converge(&mut returned, |_| {});
    assert_eq!(only(&returned, "web").id, old.id);

    converge(&mut cluster, |_| {});
    assert_ne!(only(&cluster, "web").node, old.node);
}

#[test]
fn retired_replica_serves_while_a_slow_engine_cannot_stop_it() {
    let stop_first = PINNED.replace("deploy: {", "deploy: {update_config: {order: stop-first}, ");
    let mut cluster = running(ROUTE, &stop_first);
    let old = only(&cluster, "web");

    apply(
        &mut cluster,
        ROUTE,
        &stop_first.replace("image: w", "image: w, user: other"),
    )
    .unwrap();
    wait(&mut cluster, 35);

    let mut warned = cluster.clone();
    slow_down(&mut warned, &old.node, 10);
    warned.schedule();
    assert!(only(&warned, "web").is_serving());

    cluster.schedule();
    assert!(routed(&cluster, &old.node).is_empty());

    for seconds in [10, 70] {
        slow_down(&mut cluster, &old.node, seconds);
        cluster.schedule();
        assert_eq!(
            routed(&cluster, &old.node),
            [old.id.to_string()],
            "{seconds} s"
        );
    }

    bring_back(&mut cluster, &old.node);
    converge(&mut cluster, |_| {});
    assert_eq!(only(&cluster, "web").revision, 2);
}

#[test]
fn engine_is_lost_after_a_minute_of_time_outs_or_one_refusal() {
    let engine = node_report("n1", capacity()).engine;
    let (time_out, at_once) = (Duration::from_secs(10), Duration::ZERO);
    let mut watch = EngineWatch::new(Duration::from_secs(5));

    for _ in 0..2 {
        for _ in 0..5 {
            assert_eq!(watch.observe(None, time_out, engine.as_ref()), engine);
        }
        assert_eq!(watch.observe(None, time_out, engine.as_ref()), None);
        assert_eq!(watch.observe(engine.clone(), time_out, None), engine);
    }
    assert_eq!(watch.observe(None, at_once, engine.as_ref()), None);

    let mut patient = EngineWatch::new(Duration::from_secs(120));
    assert_eq!(
        patient.observe(None, 11 * time_out, engine.as_ref()),
        engine
    );
}

#[test]
fn replica_that_cannot_run_elsewhere_outlasts_the_silence_of_its_node() {
    for (compose, silence) in [GLOBAL, PINNED]
        .iter()
        .flat_map(|it| LOSSES.map(|by| (it, by)))
    {
        let mut cluster = running("", compose);
        let before = replicas(&cluster, "web");

        silence(&mut cluster, &"n1".into());
        cluster.schedule();
        assert_eq!(outcome(&cluster) == WaitOutcome::Steady, *compose == GLOBAL);

        bring_back(&mut cluster, &"n1".into());
        cluster.schedule();
        assert_eq!(replicas(&cluster, "web"), before);
    }
}

#[test]
fn replica_is_forgotten_once_another_takes_its_place() {
    for silence in LOSSES {
        let mut cluster = running("", "services: {web: {image: w}}\n");
        let node = only(&cluster, "web").node;

        silence(&mut cluster, &node);
        converge(&mut cluster, |_| {});
        assert_ne!(only(&cluster, "web").node, node);
    }
}

#[test]
fn replica_is_kept_if_its_node_returns_before_another_serves() {
    for silence in LOSSES {
        let mut cluster = running("", "services: {web: {image: w}}\n");
        let old = only(&cluster, "web");

        silence(&mut cluster, &old.node);
        cluster.schedule();
        assert_eq!(replicas(&cluster, "web").len(), 2);

        bring_back(&mut cluster, &old.node);
        converge(&mut cluster, |_| {});
        assert_eq!(only(&cluster, "web").id, old.id);
    }
}

/// Returns a cluster in which the job `web` of `compose` has started.
fn with_running_job(compose: &str) -> Cluster {
    let mut cluster = Cluster::of(3);
    apply(&mut cluster, "", compose).unwrap();
    cluster.schedule();

    for job in replicas(&cluster, "web") {
        observe(&mut cluster, &job, ReplicaState::Running);
    }
    cluster
}

#[test]
fn job_behind_a_slow_engine_runs_once() {
    for mode in ["replicated-job", "global-job"] {
        let mut cluster = with_running_job(&GLOBAL.replace("global", mode));
        let before = replicas(&cluster, "web");

        slow_down(&mut cluster, &before[0].node, 70);
        cluster.schedule();

        assert_eq!(replicas(&cluster, "web"), before, "{mode}");
    }
}

#[test]
fn pinned_job_outlasts_the_silence_of_its_node() {
    for silence in LOSSES {
        let compose = PINNED.replace("deploy: {", "deploy: {mode: replicated-job, ");
        let mut cluster = with_running_job(&compose);
        let before = only(&cluster, "web");

        silence(&mut cluster, &before.node);
        cluster.schedule();

        assert_eq!(only(&cluster, "web"), before);
    }
}

#[test]
fn one_off_runs_outlast_a_slow_engine() {
    let mut cluster = running("services: [{name: web, schedule: '0 0 1 1 *'}]\n", PINNED);
    let run_now = || Command::RunNow {
        deployment: "shop".into(),
        service: "web".into(),
    };
    cluster.must(run_now());
    cluster.must(Command::OneOff {
        deployment: "shop".into(),
        service: "web".into(),
        wanted: OneOffRequest::default(),
        attendant: Some("n2".into()),
    });
    cluster.schedule();
    let runs: Vec<_> = cluster.state.replicas().cloned().collect();
    for run in &runs {
        observe(&mut cluster, run, ReplicaState::Running);
    }

    slow_down(&mut cluster, &"n1".into(), 70);
    cluster.schedule();

    assert_eq!(cluster.state.replicas().count(), 2);
    let refusal = cluster.apply(run_now()).unwrap_err();
    assert!(
        refusal.to_string().contains("must not overlap"),
        "{refusal}"
    );
}

#[test]
fn names_avoid_a_silent_node_while_another_serves() {
    let mut cluster = running("", GLOBAL);
    let silent = replicas(&cluster, "web").remove(0);
    let mentions = |cluster: &Cluster| {
        let zones = zones(&cluster.state, &"n2".into());
        let addresses = zones.addresses();
        addresses.filter(|it| Some(*it) == silent.address()).count()
    };
    assert!(mentions(&cluster) > 1);

    // Only the replica's own name remains.
    stop_docker(&mut cluster, &silent.node);
    cluster.schedule();
    assert_eq!(mentions(&cluster), 1);
}

#[test]
fn global_service_is_pending_without_any_node() {
    let mut cluster = running("", &PINNED.replace("deploy: {", "deploy: {mode: global, "));
    stop_docker(&mut cluster, &"n1".into());
    cluster.schedule();

    let status = status(&cluster.state, Some(&"shop".into()), None).unwrap();
    assert_ne!(outcome(&cluster), WaitOutcome::Steady);
    assert!(status.deployments[0].status_details["web"].contains("waiting for the node"));
}

#[test]
fn replica_on_a_lost_node_meets_no_dependency() {
    let mut cluster = running("", PINNED);
    stop_docker(&mut cluster, &"n1".into());

    let client = "services: {client: {image: c, depends_on: [web]}, ";
    apply(&mut cluster, "", &PINNED.replace("services: {", client)).unwrap();
    cluster.schedule();

    let node = only(&cluster, "client").node;
    let starts = |cluster: &Cluster| {
        containers::diff(&containers::desired(&cluster.state, &node), &[]).len()
    };
    assert_eq!(starts(&cluster), 0);

    bring_back(&mut cluster, &"n1".into());
    assert_eq!(starts(&cluster), 1);
}

#[test]
fn update_continues_when_a_node_returns_without_its_container() {
    let compose = "services: {web: {image: one, deploy: \
        {replicas: 3, placement: {max_replicas_per_node: 1}}}}\n";
    let mut cluster = running("", compose);
    let stranded = replicas(&cluster, "web").remove(0);

    stop_docker(&mut cluster, &stranded.node);
    apply(&mut cluster, "", &compose.replace("one", "two")).unwrap();
    cluster.now = cluster.now + Duration::from_secs(30);
    cluster.schedule();

    bring_back(&mut cluster, &stranded.node);
    observe(&mut cluster, &stranded, ReplicaState::Failed);
    converge(&mut cluster, |_| {});

    assert_eq!(outcome(&cluster), WaitOutcome::Steady);
    assert!(replicas(&cluster, "web").iter().all(|it| it.revision == 2));
}

#[test]
fn only_replica_keeps_its_route_while_its_daemon_is_silent() {
    for (compose, upstreams) in [(PINNED, 1), (GLOBAL, 2)] {
        let compose = compose.replace("image: w", "image: w, ports: ['81:80']");
        let mut cluster = running(ROUTE, &compose);

        lose(&mut cluster, &"n1".into());
        cluster.schedule();

        assert_eq!(routed(&cluster, &"n2".into()).len(), upstreams);
        let ports = ingress::table(&cluster.state, &"n2".into()).ports;
        assert_eq!(ports.values().next().unwrap().upstreams.len(), upstreams);
    }
}

#[test]
fn failed_check_behind_a_slow_engine_restarts_nothing() {
    let mut cluster = running("", PINNED);
    let before = only(&cluster, "web");

    slow_down(&mut cluster, &before.node, 10);
    observe(&mut cluster, &before, ReplicaState::Degraded);
    cluster.schedule();
    assert_eq!(only(&cluster, "web").generation, before.generation);

    bring_back(&mut cluster, &before.node);
    cluster.schedule();
    assert_eq!(only(&cluster, "web").generation, before.generation + 1);
}

#[test]
fn silence_of_a_node_grants_no_further_restart() {
    let compose = "services: {web: {image: w, restart: 'no'}}\n";
    let mut cluster = running("", compose);
    let failed = only(&cluster, "web");
    observe(&mut cluster, &failed, ReplicaState::Failed);

    lose(&mut cluster, &failed.node);
    cluster.schedule();
    assert_eq!(only(&cluster, "web").id, failed.id);

    apply(&mut cluster, "", compose).unwrap();
    cluster.schedule();
    assert_ne!(only(&cluster, "web").node, failed.node);
}
