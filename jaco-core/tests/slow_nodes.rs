//! A slow engine or daemon does not cost a container that nothing replaces.

use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::node::NodeCondition;
use jaco_core::id::NodeName;
use jaco_core::node::dns::zones;
use jaco_core::node::engine_watch::EngineWatch;
use jaco_core::view::status::{WaitOutcome, status, wait_outcome};
use jaco_testkit::builders::{Cluster, capacity, node_report};

use crate::support::copies::stop_docker;
use crate::support::shop::{converge, lose, only, replicas, running};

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

fn outcome(cluster: &Cluster) -> WaitOutcome {
    wait_outcome(&status(&cluster.state, Some(&"shop".into()), None).unwrap())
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
