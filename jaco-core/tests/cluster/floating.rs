//! A floating address is on one fit node, moves without a gap, and shows its trouble.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use jaco_core::cluster::deployment::{Cause, Phase, ReplicaState};
use jaco_core::cluster::floating::{FloatingOffer, FloatingStep};
use jaco_core::cluster::node_findings::NodeFinding;
use jaco_core::cluster::{self, Command};
use jaco_core::error::ErrorCode;
use jaco_core::health::doctor;
use jaco_core::id::NodeName;
use jaco_core::network::floating::{FloatingClaim, FloatingSettings, FloatingWork, QuorumContact};
use jaco_core::ports::consensus::{ConsensusStatus, Follower};
use jaco_core::status::overview;
use jaco_core::status::verdict::Severity;
use jaco_testkit::builders::{Cluster, capacity, seen};

use crate::support::Project;

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 100));

fn offered(nodes: usize) -> Cluster {
    let mut cluster = Cluster::of(nodes);
    let names = Vec::from_iter((1..=nodes).map(|number| format!("n{number}")));
    for name in &names {
        offer(&mut cluster, name, FloatingOffer::Ready);
    }
    cluster
}

/// Returns a cluster in which `n1` has announced the address in turn 1.
fn settled(nodes: usize) -> Cluster {
    let mut cluster = offered(nodes);
    assert_eq!(assign(&mut cluster, ""), "n1");
    report(&mut cluster, "n1", FloatingStep::Announced { turn: 1 });
    cluster
}

fn report(cluster: &mut Cluster, node: &str, step: FloatingStep) {
    cluster.must(Command::ReportOfNode(
        node.into(),
        NodeFinding::Floating(ADDRESS, step),
    ));
}

fn offer(cluster: &mut Cluster, node: &str, offer: FloatingOffer) {
    report(cluster, node, FloatingStep::Offer(Some(offer)));
}

/// Commits the plan of a leader that does not hear `silent`. Returns the nodes with the address.
fn assign(cluster: &mut Cluster, silent: &str) -> String {
    assign_after(cluster, silent, 2)
}

fn assign_after(cluster: &mut Cluster, silent: &str, seconds: u64) -> String {
    let mut status = ConsensusStatus::default();
    for node in cluster.state.nodes.values() {
        let silent_for = Duration::from_secs(seconds) * u32::from(node.name.as_str() == silent);
        status
            .followers
            .insert(node.member, Follower { lag: 0, silent_for });
    }
    for (_, step) in cluster::queries::floating::plan(&cluster.state, &status) {
        report(cluster, "n1", step);
    }

    let holders = cluster
        .state
        .nodes
        .keys()
        .filter(|node| !cluster::queries::floating::held_by(&cluster.state, node).is_empty());
    Vec::from_iter(holders.map(NodeName::as_str)).join(" ")
}

fn drain(cluster: &mut Cluster, drain: bool) {
    cluster.must(Command::NodeDrain {
        node: "n1".into(),
        drain,
    });
}

fn claim() -> FloatingClaim {
    FloatingClaim::new("n1".into(), &FloatingSettings::new(ADDRESS))
}

fn work(
    claim: &mut FloatingClaim,
    cluster: &Cluster,
    contact: QuorumContact,
    second: u64,
) -> FloatingWork {
    claim.plan(&cluster.state, None, contact, Duration::from_secs(second))
}

/// Returns the problem in the status, and the severity with which the doctor reports it.
fn trouble(cluster: &Cluster) -> Option<(Severity, String)> {
    let consensus = ConsensusStatus::default();
    let led = ConsensusStatus {
        leader: Some(consensus.me),
        ..ConsensusStatus::default()
    };
    let status = overview::report(&cluster.state, &led, None, None).unwrap();
    let problem = status.floating_addresses.first()?.problem.clone()?;

    let findings = doctor::diagnose(&cluster.state, &consensus, None).findings;
    let rated = findings.iter().find(|finding| finding.problem == problem);
    Some((rated.unwrap().severity, problem))
}

const SMTP: &str = "smtp: {image: a, ports: [{target: 25, published: 25, mode: host}]}";
const DNS: &str = "dns: {image: a, ports: [{target: 53, published: 53, mode: host}]}";

fn deploy(cluster: &mut Cluster, name: &str, services: &[&str]) {
    let compose = format!("services:\n  {}\n", services.join("\n  "));
    let spec = Project::default().spec(&format!("deployment: {name}\n"), &compose);
    cluster.deploy(spec).unwrap();
    cluster.settle();
}

/// Plans once, and returns the nodes of the active replicas.
fn scheduled(cluster: &mut Cluster) -> Vec<String> {
    cluster.schedule();

    let active = cluster
        .state
        .replicas()
        .filter(|replica| replica.phase == Phase::Active);
    let mut nodes = Vec::from_iter(active.map(|replica| replica.node.to_string()));
    nodes.sort();
    nodes
}

/// Reports that the newest replica of `smtp` runs, and does not listen on `ports`.
fn silence(cluster: &mut Cluster, ports: &str) {
    let smtp = cluster
        .state
        .replicas()
        .filter(|replica| replica.service.as_str() == "smtp");
    let replica = smtp.max_by_key(|replica| replica.number).unwrap();
    let node = replica.node.clone();

    let mut observed = seen(replica, ReplicaState::Running);
    observed.observation.cause = Some(Cause {
        code: Some(ErrorCode::PortNotListening),
        message: format!("nothing listens on port {ports}"),
        details: [("ports".to_owned(), ports.to_owned())].into(),
        kind: None,
    });
    cluster.must(Command::Observe {
        node,
        observations: vec![observed],
    });
}

#[test]
fn drained_node_serves_until_its_successor_does() {
    let mut cluster = settled(3);
    drain(&mut cluster, true);
    assert!(cluster::queries::floating::is_handing_over(
        &cluster.state,
        &"n1".into()
    ));
    assert_eq!(assign(&mut cluster, ""), "n1 n2");
    assert_eq!(trouble(&cluster), None);

    report(&mut cluster, "n2", FloatingStep::Announced { turn: 2 });
    assert!(!cluster::queries::floating::is_handing_over(
        &cluster.state,
        &"n1".into()
    ));

    drain(&mut cluster, false);
    assert_eq!(assign(&mut cluster, ""), "n2");
}

#[test]
fn late_steps_of_an_ended_turn_have_no_effect() {
    let mut cluster = settled(3);
    assign(&mut cluster, "n1");
    report(&mut cluster, "n2", FloatingStep::Announced { turn: 2 });

    report(&mut cluster, "n1", FloatingStep::Announced { turn: 1 });
    report(
        &mut cluster,
        "n1",
        FloatingStep::Assign {
            turn: 1,
            holder: Some("n3".into()),
        },
    );
    assert_eq!(assign(&mut cluster, ""), "n2");
}

#[test]
fn failing_hooks_take_turns_and_are_an_outage() {
    let mut cluster = offered(2);
    for (turn, node) in (1..).zip(["n1", "n2", "n1", "n2"]) {
        assert_eq!(assign(&mut cluster, ""), node);
        offer(
            &mut cluster,
            node,
            FloatingOffer::Failed {
                turn,
                reason: "denied".to_owned(),
            },
        );
    }

    let problem = "the floating address 192.0.2.100 is on no node: n1: denied; n2: denied";
    assert_eq!(
        trouble(&cluster),
        Some((Severity::Outage, problem.to_owned()))
    );
}

#[test]
fn drained_node_keeps_an_address_that_cannot_move() {
    let mut cluster = settled(2);
    drain(&mut cluster, true);
    assign(&mut cluster, "");
    offer(
        &mut cluster,
        "n2",
        FloatingOffer::Failed {
            turn: 2,
            reason: "denied".to_owned(),
        },
    );

    assert_eq!(assign(&mut cluster, ""), "n1");
    assert!(!cluster::queries::floating::is_handing_over(
        &cluster.state,
        &"n1".into()
    ));
    assert_eq!(trouble(&cluster).unwrap().0, Severity::Warning);
}

#[test]
fn node_without_an_ingress_holds_nothing() {
    let mut cluster = settled(1);
    let node = NodeName::new("n1");
    let mut report = Box::new(cluster.state.nodes[&node].report.clone().unwrap());
    report
        .closed
        .insert("[::]:443".to_owned(), "in use".to_owned());
    cluster.must(Command::NodeReport { node, report });

    assert_eq!(assign(&mut cluster, ""), "");
    assert_eq!(trouble(&cluster).unwrap().0, Severity::Outage);
}

#[test]
fn last_withdrawn_offer_removes_the_address() {
    let mut cluster = settled(2);
    report(&mut cluster, "n2", FloatingStep::Offer(None));
    assert!(
        trouble(&cluster)
            .unwrap()
            .1
            .ends_with("would be lost with n1")
    );

    report(&mut cluster, "n1", FloatingStep::Offer(None));
    assert!(cluster::queries::floating::floating_addresses(&cluster.state).is_empty());
}

#[test]
fn lease_needs_a_majority_while_another_node_runs() {
    let mut cluster = settled(2);
    let mut holder = claim();
    assert_eq!(
        work(&mut holder, &cluster, QuorumContact::Slow, 0).lease,
        None
    );
    assert!(
        work(&mut holder, &cluster, QuorumContact::Current, 1)
            .lease
            .is_some()
    );
    assert_eq!(
        work(&mut holder, &cluster, QuorumContact::Lost, 2),
        FloatingWork::default()
    );

    offer(&mut cluster, "n2", FloatingOffer::Leaving);
    assert!(
        work(&mut holder, &cluster, QuorumContact::Lost, 3)
            .lease
            .is_some()
    );
    // The other node may have returned while this daemon was down.
    assert_eq!(
        work(&mut claim(), &cluster, QuorumContact::Lost, 0).lease,
        None
    );
}

#[test]
fn hook_runs_only_with_a_majority_and_is_repeated() {
    let cluster = settled(3);
    let mut settings = FloatingSettings::new(ADDRESS);
    settings.command = Some(vec!["/hook".to_owned()]);
    let mut holder = FloatingClaim::new("n1".into(), &settings);

    let cut_off = work(&mut holder, &cluster, QuorumContact::Lost, 0);
    assert!(cut_off.lease.is_some() && cut_off.announce.is_none());

    let mut runs = Vec::new();
    for second in 0..700 {
        if let Some(turn) = work(&mut holder, &cluster, QuorumContact::Current, second).announce {
            let outcome = if second == 0 {
                Err("denied".to_owned())
            } else {
                Ok(())
            };
            holder.record_announcement(turn, outcome, Duration::from_secs(second));
            runs.push(second);
        }
    }
    assert_eq!(runs, [0, 10, 70, 670]);
}

#[test]
fn host_ports_are_placed_at_the_address() {
    let mut cluster = settled(3);
    deploy(&mut cluster, "mail", &[SMTP, DNS]);

    assert_eq!(scheduled(&mut cluster), ["n1", "n1"]);
    assert_eq!(trouble(&cluster), None);
}

#[test]
fn host_ports_on_different_nodes_are_reported() {
    let mut cluster = settled(3);
    let pinned = DNS.replace(
        "image: a",
        "image: a, deploy: {placement: {constraints: [node.hostname == n2]}}",
    );
    deploy(&mut cluster, "mail", &[SMTP]);
    deploy(&mut cluster, "names", &[pinned.as_str()]);

    assert_eq!(assign(&mut cluster, ""), "n1");
    assert!(
        trouble(&cluster)
            .unwrap()
            .1
            .ends_with("`mode: host` is closed")
    );
}

#[test]
fn drain_moves_host_ports_and_their_address_together() {
    let mut cluster = settled(3);
    deploy(&mut cluster, "mail", &[SMTP]);
    deploy(&mut cluster, "names", &[DNS]);
    let both = ["n1", "n1", "n2", "n2"];

    drain(&mut cluster, true);
    assert_eq!(scheduled(&mut cluster), both);
    assert_eq!(assign(&mut cluster, ""), "n1");

    cluster.obey();
    silence(&mut cluster, "25");
    assert_eq!(assign(&mut cluster, ""), "n1");
    assert_eq!(scheduled(&mut cluster), both);

    cluster.obey();
    assert_eq!(assign(&mut cluster, ""), "n1 n2");
    assert_eq!(scheduled(&mut cluster), both);

    report(&mut cluster, "n2", FloatingStep::Announced { turn: 2 });
    assert_eq!(scheduled(&mut cluster), ["n2", "n2"]);
}

#[test]
fn drain_waits_for_the_ports_on_which_the_old_replica_listens() {
    let mut cluster = Cluster::of(1);
    deploy(
        &mut cluster,
        "mail",
        &["smtp: {image: a, ports: ['25:25', '465:465']}"],
    );
    silence(&mut cluster, "465");
    cluster.join("n2");
    cluster.report("n2", capacity());

    drain(&mut cluster, true);
    assert_eq!(scheduled(&mut cluster), ["n1", "n2"]);
    silence(&mut cluster, "25, 465");
    assert_eq!(scheduled(&mut cluster), ["n1", "n2"]);
    silence(&mut cluster, "465");
    assert_eq!(scheduled(&mut cluster), ["n2"]);
}

#[test]
fn address_waits_for_a_restart_next_to_a_host_port() {
    let mut cluster = settled(3);
    deploy(&mut cluster, "mail", &[SMTP]);
    offer(&mut cluster, "n1", FloatingOffer::Leaving);

    assert!(!cluster::queries::floating::is_handing_over(
        &cluster.state,
        &"n1".into()
    ));
    let lease = work(&mut claim(), &cluster, QuorumContact::Current, 0).lease;
    assert_eq!(lease, Some(Duration::from_secs(6)));
    assert_eq!(assign_after(&mut cluster, "n1", 4), "n1");
    assert_eq!(assign_after(&mut cluster, "n1", 5), "n1 n2");
}

#[test]
fn host_port_delays_neither_a_failover_nor_the_handover_of_a_pair() {
    for (nodes, last_offer) in [(3, FloatingOffer::Ready), (2, FloatingOffer::Leaving)] {
        let mut cluster = settled(nodes);
        deploy(&mut cluster, "mail", &[SMTP]);
        offer(&mut cluster, "n1", last_offer);

        assert_eq!(assign(&mut cluster, "n1"), "n1 n2");
    }
}

#[test]
fn address_of_another_machine_is_left_alone_until_it_is_free() {
    let mut cluster = offered(1);
    assign(&mut cluster, "");
    let mut holder = claim();
    assert!(holder.needs_probe(&cluster.state, Duration::ZERO));

    holder.record_probe(Some("02:00:00:00:00:01".to_owned()), Duration::ZERO);
    assert_eq!(
        work(&mut holder, &cluster, QuorumContact::Current, 0).lease,
        None
    );
    let step = holder.report(&cluster.state, false).unwrap();
    report(&mut cluster, "n1", step);
    assert_eq!(assign(&mut cluster, ""), "");
    assert!(trouble(&cluster).unwrap().1.contains("02:00:00:00:00:01"));

    let later = Duration::from_secs(5);
    assert!(holder.needs_probe(&cluster.state, later));
    holder.record_probe(None, later);
    work(&mut holder, &cluster, QuorumContact::Current, 5);
    let ready = FloatingStep::Offer(Some(FloatingOffer::Ready));
    assert_eq!(holder.report(&cluster.state, false), Some(ready));
}

#[test]
fn failover_waits_for_no_probe() {
    let mut cluster = settled(3);
    assert_eq!(assign(&mut cluster, "n1"), "n1 n2");

    let successor = FloatingClaim::new("n2".into(), &FloatingSettings::new(ADDRESS));
    assert!(!successor.needs_probe(&cluster.state, Duration::ZERO));
}

#[test]
fn status_without_a_majority_names_only_a_holder_that_needs_none() {
    for (nodes, holder) in [(3, None), (1, Some(NodeName::new("n1")))] {
        let cut_off = ConsensusStatus::default();
        let status = overview::report(&settled(nodes).state, &cut_off, None, None).unwrap();
        let row = &status.floating_addresses[0];

        assert_eq!(row.node, holder);
        assert_eq!(row.problem.is_some(), holder.is_none());
    }
}
