//! A move interrupts no scheduled run and no request of its deployment.

use jaco_core::cluster::Command;
use jaco_core::cluster::deployment::ReplicaState::{Completed, Failed, Running};
use jaco_core::cluster::deployment::{Cause, Replica};
use jaco_core::cluster::volume_copies::{CopyEvent, CopyStep, TransferStage};
use jaco_core::error::ErrorCode;
use jaco_core::ingress::{InFlight, table};
use jaco_core::scheduler::barrier;
use jaco_testkit::builders::{Cluster, seen};

use crate::support::copies::{begin_move, report, succeed_until, transfer, wait};
use crate::support::shop::{converge, observe, only, running};

const SETTINGS: &str = "routes: [{domain: a.test, service: nginx, port: 80}]
services: [{name: billing, schedule: '0 3 1 1 *'}]";
const SHOP: &str = "
services:
  nginx: {image: nginx}
  worker: {image: worker}
  db: {image: db, volumes: ['db:/db']}
  billing: {image: billing, volumes: ['db:/db']}
volumes: {db: {}}
";

fn is_held(cluster: &Cluster) -> bool {
    let table = table(&cluster.state, &"n1".into());
    let policy = table.find("a.test", "/").unwrap().policy.as_ref();

    policy.is_some_and(|policy| policy.hold().is_some())
}

/// Asks for a run, and returns its replica if it is placed.
fn run_billing(cluster: &mut Cluster) -> Option<Replica> {
    let before = runs(cluster).len();
    cluster.must(Command::RunNow {
        deployment: "shop".into(),
        service: "billing".into(),
    });
    cluster.schedule();
    runs(cluster).get(before).cloned()
}

fn runs(cluster: &Cluster) -> Vec<Replica> {
    let runs = cluster.state.replicas();
    runs.filter(|replica| replica.service.is_one_off())
        .map(|replica| Replica::clone(replica))
        .collect()
}

fn start_database(cluster: &mut Cluster) {
    for _ in 0..3 {
        cluster.schedule();
        assert!(is_held(cluster));
        wait(cluster, 1);
    }
    let db = only(cluster, "db");
    observe(cluster, &db, Running);
}

#[test]
fn move_waits_for_a_run_and_keeps_its_record() {
    let mut cluster = running(SETTINGS, SHOP);
    begin_move(&mut cluster, "db");
    let run = run_billing(&mut cluster).unwrap();
    succeed_until(&mut cluster, Some(TransferStage::Loading));

    let (id, loading) = transfer(&cluster).unwrap();
    let event = CopyEvent::StageEnded {
        transfer: id,
        stage: loading.stage,
        outcome: Ok(loading.snapshots),
    };
    report(&mut cluster, &loading.to, event).unwrap();
    assert_eq!(transfer(&cluster).unwrap().1.stage, TransferStage::Loading);
    assert!(!is_held(&cluster));

    // The next run waits for the move.
    observe(&mut cluster, &run, Completed);
    assert_eq!(run_billing(&mut cluster), None);
    succeed_until(&mut cluster, None);
    start_database(&mut cluster);
    cluster.schedule();

    let [first, second] = runs(&cluster).try_into().unwrap();
    assert!(first.has_completed());
    assert_eq!(second.node, loading.to);
}

#[test]
fn move_waits_for_a_run_on_any_node() {
    for node in ["n1", "n2", "n3"] {
        let placement =
            format!("deploy: {{placement: {{constraints: [node.hostname == {node}]}}}}");
        let compose = SHOP.replace(
            "billing, volumes: ['db:/db']",
            &format!("billing, {placement}"),
        );
        let mut cluster = running(SETTINGS, &compose);
        begin_move(&mut cluster, "db");
        let run = run_billing(&mut cluster).unwrap();
        succeed_until(&mut cluster, Some(TransferStage::Loading));

        let (id, loading) = transfer(&cluster).unwrap();
        let event = CopyEvent::StageEnded {
            transfer: id,
            stage: loading.stage,
            outcome: Ok(loading.snapshots),
        };
        report(&mut cluster, &loading.to, event).unwrap();
        let stage = transfer(&cluster).unwrap().1.stage;
        assert_eq!(stage, TransferStage::Loading, "{}", run.node);
    }
}

#[test]
fn move_holds_requests_until_all_services_answer() {
    let mut cluster = running(SETTINGS, SHOP);
    let worker = only(&cluster, "worker");
    observe(&mut cluster, &worker, Failed);

    begin_move(&mut cluster, "db");
    succeed_until(&mut cluster, Some(TransferStage::Stopping));
    assert!(is_held(&cluster));

    // The database outlasts a request that nginx is answering.
    let nginx = only(&cluster, "nginx").id;
    let in_flight = |replica: &_| InFlight {
        requests: (*replica == nginx).into(),
        connections: 0,
    };
    let in_use = barrier::in_use(&cluster.state, in_flight, |_| false);
    assert_eq!(in_use, [only(&cluster, "db").id].into());

    // The worker was down before the move.
    succeed_until(&mut cluster, None);
    start_database(&mut cluster);
    assert!(!is_held(&cluster));
}

#[test]
fn move_holds_requests_while_a_port_is_closed() {
    let mut cluster = running(SETTINGS, SHOP);
    begin_move(&mut cluster, "db");
    succeed_until(&mut cluster, None);
    for _ in 0..3 {
        cluster.schedule();
    }

    let db = only(&cluster, "db");
    let mut closed = seen(&db, Running);
    closed.observation.cause = Some(Cause {
        code: Some(ErrorCode::PortNotListening),
        message: String::new(),
        details: [("ports".to_owned(), "5432".to_owned())].into(),
        kind: None,
    });
    cluster.must(Command::Observe {
        node: db.node.clone(),
        observations: vec![closed],
    });
    assert!(is_held(&cluster));

    observe(&mut cluster, &db, Running);
    assert!(!is_held(&cluster));
}

#[test]
fn cancelled_move_holds_requests_until_the_restart() {
    let mut cluster = running(SETTINGS, SHOP);
    begin_move(&mut cluster, "db");
    succeed_until(&mut cluster, Some(TransferStage::Stopping));

    let (id, _) = transfer(&cluster).unwrap();
    cluster.must(Command::VolumeCopies(CopyStep::Cancel {
        deployment: "shop".into(),
        transfer: id,
    }));
    assert!(is_held(&cluster));

    converge(&mut cluster, |_| {});
    assert!(!is_held(&cluster));
}
