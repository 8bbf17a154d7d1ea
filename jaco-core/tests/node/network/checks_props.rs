//! The network self-test: the checks that a node runs, and how their outcomes are reported.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use jaco_core::cluster::ClusterState;
use jaco_core::discovery::{DnsAnswer, QueryKind, Question, zones};
use jaco_core::health::doctor;
use jaco_core::id::NodeName;
use jaco_core::network::bridges::{self, ObservedBridge};
use jaco_core::network::checks::{self, Check, CheckOutcome, SMALL_PROBE_BYTES, Tables};
use jaco_core::network::view::check::NetworkCheck;
use jaco_core::network::{firewall, mesh, round_trip};
use jaco_testkit::builders::{Cluster, deployment, service};
use proptest::prelude::*;

fn cluster(nodes: usize, counts: &[u32]) -> Cluster {
    let mut cluster = Cluster::of(nodes);
    for (i, count) in counts.iter().enumerate() {
        let spec = deployment(&format!("d{i}"), [("web", service(*count, "a"))]);
        cluster.deploy(spec).unwrap();
    }
    cluster.settle();
    cluster
}

proptest! {
    #[test]
    fn checks_cover_every_member_and_match_dns(
        nodes in 1..5usize,
        counts in prop::collection::vec(0..6u32, 0..4),
    ) {
        let cluster = cluster(nodes, &counts);
        for node in cluster.state.nodes.keys() {
            let wanted = checks::desired(&cluster.state, node);
            let tried: BTreeSet<(&NodeName, Ipv4Addr, u16)> = wanted
                .iter()
                .filter_map(|check| match check {
                    Check::Echo { to, address, size } => Some((to, *address, *size)),
                    _ => None,
                })
                .collect();
            let others = cluster.state.nodes.values().filter(|other| other.name != *node);
            let all = others.flat_map(|other| {
                [SMALL_PROBE_BYTES, mesh::MTU].map(|size| (&other.name, other.mesh_address, size))
            });
            prop_assert_eq!(tried, all.collect());

            let zones = zones(&cluster.state, node);
            let mut asked = BTreeSet::new();
            for check in &wanted {
                if let Check::Name { resolver, name, address, .. } = check {
                    asked.insert(*resolver);
                    let question = Question { name, kind: QueryKind::A };
                    let answer = zones.answer(*resolver, *resolver, &question, 0);
                    prop_assert_eq!(answer, DnsAnswer::Addresses(vec![*address]));
                    let found = CheckOutcome::Addresses(BTreeSet::from([*address]));
                    prop_assert!(checks::row(node, check, &found).ok);
                    let nothing = CheckOutcome::Addresses(BTreeSet::new());
                    prop_assert!(!checks::row(node, check, &nothing).ok);
                }
                let failed = CheckOutcome::Failed("x".to_owned());
                prop_assert!(!checks::row(node, check, &failed).ok);
            }
            prop_assert_eq!(asked, zones.gateways().collect());
            prop_assert_eq!(wanted.iter().filter(|c| **c == Check::Isolation).count(), 1);
        }
    }
}

#[test]
fn dns_is_not_checked_without_a_serving_replica() {
    let mut cluster = Cluster::of(1);
    let spec = deployment("d", [("web", service(1, "a"))]);
    cluster.deploy(spec).unwrap();
    cluster.schedule();
    let node = NodeName::new("n1");
    let own = [Check::Isolation, Check::Tables];
    assert_eq!(checks::desired(&cluster.state, &node), own);
    cluster.obey();
    assert_eq!(checks::desired(&cluster.state, &node).len(), 3);
}

/// Returns the tables of a host that has fully converged on the state.
fn tables(
    state: &ClusterState,
    node: &NodeName,
    resolve: impl Fn(&str) -> Option<IpAddr>,
) -> Tables {
    let mesh = mesh::desired(state, node, &resolve).unwrap();
    let bridges = bridges::desired(state, node).into_values();
    let observed = |bridge: bridges::Bridge| ObservedBridge {
        engine_name: bridge.engine_name,
        interface: bridge.interface,
        subnet: bridge.subnet,
    };
    Tables {
        routes: mesh.routes(),
        peers: mesh.peers.into_values().collect(),
        bridges: bridges.map(observed).collect(),
        ruleset: firewall::desired(state, &firewall::LocalFirewallInputs::default(), &resolve)
            .unwrap(),
    }
}

proptest! {
    #[test]
    fn only_real_differences_are_reported(
        nodes in 1..5usize,
        counts in prop::collection::vec(0..6u32, 0..4),
        later in 0..6u32,
    ) {
        let mut cluster = cluster(nodes, &counts);
        let number = |host: &str| host.trim_start_matches('n').parse::<u8>().ok();
        let local = firewall::LocalFirewallInputs::default();
        let resolve = |host: &str| Some(IpAddr::from([10, 99, 0, number(host)?]));
        let before = cluster.state.clone();
        let nodes: Vec<NodeName> = before.nodes.keys().cloned().collect();
        for node in &nodes {
            let found = tables(&before, node, resolve);
            let reported = checks::differences(&before, node, &local, resolve, &found);
            prop_assert_eq!(reported, Vec::<String>::new());
            let nothing = Tables::default();
            prop_assert!(!checks::differences(&before, node, &local, resolve, &nothing).is_empty());
        }
        cluster.deploy(deployment("late", [("web", service(later, "a"))])).unwrap();
        cluster.settle();
        for node in &nodes {
            let found = tables(&before, node, resolve);
            let reported = checks::differences(&cluster.state, node, &local, resolve, &found);
            // At least the firewall rules differ, by one network.
            prop_assert!(!reported.is_empty());
        }
    }
}

#[test]
fn doctor_reports_each_slow_pair_of_nodes_once() {
    let state = Cluster::of(3).state;
    let timed = |from: &str, to: &str, millis: u64| {
        let check = Check::Echo {
            to: NodeName::new(to),
            address: Ipv4Addr::new(10, 245, 0, 9),
            size: SMALL_PROBE_BYTES,
        };
        let mut row = checks::row(&NodeName::new(from), &check, &CheckOutcome::Fine);
        round_trip::add_to(&mut row, Duration::from_millis(millis));
        row
    };
    let checked = NetworkCheck::of(vec![
        // The first node was busy while it measured.
        timed("n1", "n2", 900),
        timed("n2", "n1", 1),
        timed("n1", "n3", 260),
        timed("n3", "n1", 250),
    ]);
    assert!(checked.ok);
    assert!(checked.checks[3].detail.ends_with("round trip 250.0 ms"));

    let findings = doctor::of_network(&state, &checked);
    assert_eq!(findings.len(), 1, "{findings:?}");
    assert!(findings[0].problem.contains("to n3 takes 250 ms"));
}
