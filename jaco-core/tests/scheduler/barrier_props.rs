//! The drain barrier: a draining replica runs until clients stop using it or its grace period ends.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::command::Step;
use jaco_core::cluster::deployment::{Phase, Replica};
use jaco_core::id::{NodeName, ReplicaId};
use jaco_core::ingress::InFlight;
use jaco_core::manifest::spec::ServiceSpec;
use jaco_core::scheduler::{Planner, barrier, plan};
use jaco_testkit::builders::{Cluster, data_mount, deployment, service};
use proptest::prelude::*;

const GRACE: Duration = Duration::from_secs(30);

/// Returns a three-node cluster that has just started to drain the replicas of `web` that `to`
/// replaces or removes.
fn draining(from: ServiceSpec, to: ServiceSpec) -> Cluster {
    let mut cluster = Cluster::of(3);
    for mut web in [from, to] {
        web.container.stop_grace_period = Some(GRACE);
        cluster.deploy(deployment("d", [("web", web)])).unwrap();
        if cluster.state.replicas().count() == 0 {
            cluster.settle();
        }
    }
    // The nodes report that they have the new image.
    cluster.obey();
    cluster.schedule();
    cluster
}

fn drained(cluster: &Cluster) -> Vec<Replica> {
    let replicas = cluster.state.replicas();
    let draining = replicas.filter(|it| matches!(it.phase, Phase::Draining { .. }));
    draining.map(|it| Replica::clone(it)).collect()
}

/// Reports that a node serves the newest state, and that clients still use `in_use`.
fn publish(cluster: &mut Cluster, node: &str, in_use: &[&ReplicaId]) {
    cluster.must(Command::Published {
        node: NodeName::new(node),
        index: cluster.state.index,
        in_use: in_use.iter().map(|id| (*id).clone()).collect(),
    });
}

/// Returns the replicas that are stopped `after` the drain started.
fn stopped(cluster: &Cluster, after: Duration) -> BTreeSet<ReplicaId> {
    let steps = plan(&cluster.state, cluster.now + after);
    let stopped = steps.into_iter().filter_map(|step| match step {
        Step::Stop { replica, .. } => Some(replica),
        _ => None,
    });
    stopped.collect()
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Report {
    None,
    Unused,
    InUse,
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn replica_stops_when_unused_or_grace_period_ends(
        reports in proptest::collection::vec(
            prop::sample::select(vec![Report::None, Report::Unused, Report::InUse]), 3),
        after in 0..40_u64,
    ) {
        let mut cluster = draining(service(3, "a"), service(1, "a"));
        let replicas = drained(&cluster);
        prop_assert_eq!(replicas.len(), 2);
        let (used, unused) = (&replicas[0].id, &replicas[1].id);
        for (number, report) in reports.iter().enumerate() {
            let node = format!("n{}", number + 1);
            match report {
                Report::None => {}
                Report::Unused => publish(&mut cluster, &node, &[]),
                Report::InUse => publish(&mut cluster, &node, &[used]),
            }
        }
        let after = Duration::from_secs(after);
        let heard = !reports.contains(&Report::None) || after >= barrier::BARRIER_TIMEOUT;
        let released = !reports.contains(&Report::InUse) || after >= GRACE;
        let stopped = stopped(&cluster, after);
        prop_assert_eq!(stopped.contains(unused), heard);
        prop_assert_eq!(stopped.contains(used), heard && released);
    }

    #[test]
    fn clients_delay_stop_of_a_replaced_replica(
        requests in 0..2_usize,
        connections in 0..2_usize,
        is_named in any::<bool>(),
        has_substitute in any::<bool>(),
    ) {
        let cluster = draining(service(2, "a"), service(u32::from(has_substitute), "a"));
        let used = barrier::in_use(
            &cluster.state,
            |_| InFlight { requests, connections },
            |_| is_named,
        );
        let drained: BTreeSet<_> = drained(&cluster).into_iter().map(|it| it.id).collect();
        let is_used = requests > 0 || has_substitute && (connections > 0 || is_named);
        prop_assert_eq!(used, if is_used { drained } else { BTreeSet::new() });
    }
}

#[test]
fn only_replica_may_finish_its_requests_in_a_rollout() {
    let with_data = |hash| {
        let mut spec = service(1, hash);
        spec.container.mounts = vec![data_mount()];
        spec
    };
    let mut cluster = draining(with_data("a"), with_data("b"));
    let replica = drained(&cluster).remove(0).id;
    for node in ["n1", "n2", "n3"] {
        publish(&mut cluster, node, &[&replica]);
    }
    assert!(stopped(&cluster, GRACE - Duration::from_millis(1)).is_empty());
    assert_eq!(stopped(&cluster, GRACE).len(), 1);
}

#[test]
fn slow_node_gets_more_time_while_the_service_is_up() {
    let after = Duration::from_secs(5);

    assert!(stopped(&draining(service(2, "a"), service(1, "a")), after).is_empty());
    assert_eq!(
        stopped(&draining(service(1, "a"), service(0, "a")), after).len(),
        1
    );
}

#[test]
fn node_reports_again_when_replica_is_released() {
    let mut cluster = draining(service(3, "a"), service(1, "a"));
    let (node, index) = (NodeName::new("n1"), cluster.state.index);
    let ids: Vec<_> = drained(&cluster).into_iter().map(|it| it.id).collect();
    let report = |cluster: &Cluster, in_use: &[&ReplicaId]| {
        let in_use = in_use.iter().map(|id| (*id).clone()).collect();
        let awaited = barrier::awaited_index(&cluster.state, &node);
        barrier::report(&cluster.state, &node, awaited, &in_use)
    };
    let both = report(&cluster, &[&ids[0], &ids[1]]).unwrap();
    assert_matches!(both, Command::Published { index: at, .. } if at == index);
    cluster.must(both);
    assert_eq!(report(&cluster, &[&ids[0], &ids[1]]), None);
    let one = report(&cluster, &[&ids[0]]).unwrap();
    cluster.must(one);
    assert_eq!(report(&cluster, &[&ids[0]]), None);
    cluster.must(report(&cluster, &[]).unwrap());
    assert_eq!(report(&cluster, &[]), None);
}

#[test]
fn planner_wakes_when_grace_period_ends() {
    let mut cluster = draining(service(2, "a"), service(1, "a"));
    let replica = drained(&cluster).remove(0).id;
    for node in ["n1", "n2", "n3"] {
        publish(&mut cluster, node, &[&replica]);
    }
    let mut planner = Planner::default();
    assert_eq!(planner.plan(&cluster.state, cluster.now), Vec::new());
    let after_timeout = cluster.now + barrier::BARRIER_TIMEOUT;
    assert_eq!(planner.due(cluster.now), Some(after_timeout));
    assert_eq!(planner.due(after_timeout), Some(cluster.now + GRACE));
}

#[test]
fn legacy_report_lists_no_replicas_in_use() {
    let old = r#"{"published":{"node":"n1","index":7}}"#;
    let command: Command = serde_json::from_str(old).unwrap();
    let Command::Published { ref in_use, .. } = command else {
        panic!("{command:?}");
    };
    assert!(in_use.is_empty());
    assert_eq!(serde_json::to_string(&command).unwrap(), old);
}
