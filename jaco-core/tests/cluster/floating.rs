//! A floating address is on one fit node, moves without a gap, and shows its trouble.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::floating::{self, FloatingOffer, FloatingStep};
use jaco_core::cluster::node_findings::NodeFinding;
use jaco_core::id::NodeName;
use jaco_core::node::network::floating::{
    FloatingClaim, FloatingSettings, FloatingWork, QuorumContact,
};
use jaco_core::ports::consensus::{ConsensusStatus, Follower};
use jaco_core::view::verdict::Severity;
use jaco_core::view::{doctor, status};
use jaco_testkit::builders::Cluster;

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 100));

fn offered(nodes: usize) -> Cluster {
    let mut cluster = Cluster::of(nodes);
    let names = Vec::from_iter((1..=nodes).map(|number| format!("n{number}")));
    for name in &names {
        cluster.report_version(name, "0.3.0");
    }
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
    let command = NodeFinding::Floating(ADDRESS, step).command(&cluster.state, &node.into());
    cluster.must(command.unwrap());
}

fn offer(cluster: &mut Cluster, node: &str, offer: FloatingOffer) {
    report(cluster, node, FloatingStep::Offer(Some(offer)));
}

/// Commits the plan of a leader that does not hear `silent`. Returns the nodes with the address.
fn assign(cluster: &mut Cluster, silent: &str) -> String {
    let mut status = ConsensusStatus::default();
    for node in cluster.state.nodes.values() {
        let silent_for = Duration::from_secs(2) * u32::from(node.name.as_str() == silent);
        status
            .followers
            .insert(node.member, Follower { lag: 0, silent_for });
    }
    for (_, step) in floating::plan(&cluster.state, &status) {
        report(cluster, "n1", step);
    }

    let holders = cluster
        .state
        .nodes
        .keys()
        .filter(|node| !floating::held_by(&cluster.state, node).is_empty());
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
    let status = status::report(&cluster.state, &consensus, None, None).unwrap();
    let problem = status.floating_addresses.first()?.problem.clone()?;

    let findings = doctor::diagnose(&cluster.state, &consensus, None).findings;
    let rated = findings
        .iter()
        .find(|rated| rated.finding.problem == problem);
    Some((rated.unwrap().severity, problem))
}

#[test]
fn drained_node_serves_until_its_successor_does() {
    let mut cluster = settled(3);
    drain(&mut cluster, true);
    assert!(floating::is_handing_over(&cluster.state, &"n1".into()));
    assert_eq!(assign(&mut cluster, ""), "n1 n2");
    assert_eq!(trouble(&cluster), None);

    report(&mut cluster, "n2", FloatingStep::Announced { turn: 2 });
    assert!(!floating::is_handing_over(&cluster.state, &"n1".into()));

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
    assert!(!floating::is_handing_over(&cluster.state, &"n1".into()));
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
    assert!(floating::floating_addresses(&cluster.state).is_empty());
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
