//! Crashes appear in `jaco why` and the audit log. Crash loops and failing jobs are problems.

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_core::cluster::Command;
use jaco_core::cluster::audit::{Event, EventType};
use jaco_core::cluster::command::Observed;
use jaco_core::cluster::deployment::{Cause, Replica, ReplicaState};
use jaco_core::cluster::incidents::ProblemKind;
use jaco_core::error::ErrorCode;
use jaco_core::health::doctor;
use jaco_core::manifest::schedule::{Concurrency, Schedule};
use jaco_core::ports::consensus::ConsensusStatus;
use jaco_core::status::overview::status;
use jaco_core::status::replica;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, deployment, seen, service};
use serde_json::json;

fn shop(replicas: u32) -> Cluster {
    let mut cluster = Cluster::of(1);
    let spec = deployment("shop", [("web", service(replicas, "a"))]);
    cluster.deploy(spec).unwrap();
    cluster.settle();
    cluster
}

fn exited(replica: &Replica, now: Timestamp, ran: Duration) -> Observed {
    let mut exited = seen(replica, ReplicaState::Failed);
    exited.is_crash = true;
    let observation = &mut exited.observation;
    observation.container_id = Some(format!("{:012}abcdef", replica.generation));
    (observation.started_at, observation.since) = (Some(now - ran), Some(now));
    observation.cause = Some(Cause {
        code: Some(ErrorCode::ContainerExited),
        message: "exited with code 3".to_owned(),
        details: BTreeMap::from([("exit_code".to_owned(), "3".to_owned())]),
        kind: None,
    });
    exited
}

fn observe(cluster: &mut Cluster, observations: Vec<Observed>) {
    let node = "n1".into();
    cluster.must(Command::Observe { node, observations });
}

/// Lets every replica run for some seconds, crash and restart.
fn crash_after(cluster: &mut Cluster, seconds: u64) {
    let ran = Duration::from_secs(seconds);
    cluster.now = cluster.now + ran;
    let replicas = cluster.state.replicas();
    let observations = replicas.map(|it| exited(it, cluster.now, ran)).collect();
    observe(cluster, observations);
    cluster.schedule();
    cluster.obey();
}

fn events(cluster: &Cluster) -> Vec<&Event> {
    let all = cluster.state.audit.iter();
    all.filter(|it| it.kind == EventType::ReplicaCrashed)
        .collect()
}

fn problems(cluster: &Cluster, kind: ProblemKind) -> Vec<String> {
    let all = doctor::problems(&cluster.state, &ConsensusStatus::default()).into_iter();
    let of_kind = all.filter(|it| it.topic.kind == kind);
    of_kind.map(|it| it.finding.problem).collect()
}

#[test]
fn process_that_is_killed_for_memory_is_a_problem() {
    let mut cluster = shop(1);
    let replica = cluster.state.replicas().next().unwrap().clone();
    let mut report = seen(&replica, ReplicaState::Running);
    report.observation.has_oom_kill = true;
    cluster.must(Command::Observe {
        node: replica.node.clone(),
        observations: vec![report],
    });

    assert_eq!(
        problems(&cluster, ProblemKind::OutOfMemory),
        ["a process in shop-web-1 was killed for lack of memory"]
    );
}

#[test]
fn latest_crashes_outlive_their_containers() {
    let mut cluster = shop(1);
    for seconds in 11..=17 {
        crash_after(&mut cluster, seconds);
    }
    let detail = replica::detail(&cluster.state, &"shop-web-1".into()).unwrap();
    let ran: Vec<u64> = detail.crashes.iter().map(|it| it.ran_seconds).collect();
    assert_eq!(ran, [13, 14, 15, 16, 17]);
    assert_eq!(detail.crashes[4].exit_code, Some(3));
    assert_eq!(detail.crashes[4].container, "000000000007");
    let expected = json!({
        "deployment": "shop", "service": "web", "replica": "shop-web-1", "node": "n1",
        "exit_code": "3", "reason": "exited with code 3",
    });
    assert_eq!(json!(events(&cluster)[0].payload), expected);
    assert_eq!(events(&cluster).len(), 1);
}

#[test]
fn crashes_do_not_displace_other_audit_events() {
    let mut cluster = shop(8);
    cluster.state.audit_retention = 100;
    crash_after(&mut cluster, 600);
    assert_eq!(events(&cluster).len(), 5);
    for _ in 0..30 {
        crash_after(&mut cluster, 600);
    }
    assert_eq!(events(&cluster).len(), 10);
    assert_eq!(events(&cluster)[9].at, cluster.now);
    assert_eq!(
        cluster.state.audit.iter().next().unwrap().kind,
        EventType::ClusterInit
    );
}

#[test]
fn crash_loop_is_a_problem_until_it_stops() {
    let mut cluster = shop(1);
    for _ in 0..3 {
        assert!(problems(&cluster, ProblemKind::CrashLoop).is_empty());
        crash_after(&mut cluster, 14);
    }
    let expected = ["shop-web-1 crashed 3 times in 28 s: exited with code 3"];
    assert_eq!(problems(&cluster, ProblemKind::CrashLoop), expected);
    cluster.now = cluster.now + Duration::from_secs(300);
    cluster.obey();
    assert!(problems(&cluster, ProblemKind::CrashLoop).is_empty());
}

#[test]
fn rare_or_brief_crashes_are_no_loop() {
    for seconds in [3, 3_600] {
        let mut cluster = shop(1);
        for _ in 0..3 {
            crash_after(&mut cluster, seconds);
        }
        assert_eq!(cluster.state.replicas().next().unwrap().crashes.len(), 3);
        assert!(problems(&cluster, ProblemKind::CrashLoop).is_empty());
    }
}

#[test]
fn job_is_a_problem_until_a_run_succeeds() {
    let mut cluster = Cluster::of(1);
    cluster.now = Timestamp::parse("2026-01-10T12:00:00Z").unwrap();
    let mut report = service(0, "a");
    report.schedule = Some(Schedule {
        timeout: None,
        cron: "30 3 * * *".to_owned(),
        timezone: "Europe/Berlin".to_owned(),
        concurrency: Concurrency::Forbid,
    });
    let spec = deployment("shop", [("report", report)]);
    cluster.deploy(spec).unwrap();
    for (day, succeeds, expected) in [
        (11, false, Some("the last run")),
        (12, false, Some("the last 2 runs")),
        (13, true, None),
    ] {
        let shown = status(&cluster.state, None, None).unwrap();
        cluster.now = shown.schedules[0].next_run_at.unwrap();
        assert_eq!(cluster.now.to_string(), format!("2026-01-{day}T02:30:00Z"));
        while cluster.schedule() {}
        let run = cluster.state.replicas().find(|it| !it.has_ended()).unwrap();
        let ended = if succeeds {
            seen(run, ReplicaState::Completed)
        } else {
            exited(run, cluster.now, Duration::ZERO)
        };
        observe(&mut cluster, vec![ended]);
        let expected = expected.map(|it| format!("{it} of shop/report failed: exited with code 3"));
        let found = problems(&cluster, ProblemKind::JobFailing);
        assert_eq!(found, Vec::from_iter(expected));
    }
}
