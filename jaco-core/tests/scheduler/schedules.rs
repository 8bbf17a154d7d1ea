//! Tests scheduled services: each due run starts once, despite leader changes and clock jumps.

use std::assert_matches;
use std::time::Duration;

use jaco_core::cluster::deployment::{Deployment, ReplicaState};
use jaco_core::cluster::node::NodeCondition;
use jaco_core::cluster::{Command, Outcome};
use jaco_core::deployments::view::deployment::detail;
use jaco_core::deployments::view::stopping::services_to_start;
use jaco_core::error::ErrorCode;
use jaco_core::id::{DeploymentName, NodeName, ServiceName};
use jaco_core::manifest::schedule::{Concurrency, Schedule};
use jaco_core::manifest::spec::{DeploymentSpec, VolumeSpec};
use jaco_core::node::containers;
use jaco_core::scheduler::Planner;
use jaco_core::status::overview::status;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, data_mount, deployment, seen, service};
use proptest::prelude::*;

use crate::support::Project;
use crate::support::updates::{WaitOutcome, outcome};

const MINUTE: Duration = Duration::from_secs(60);

fn schedule(cron: &str, timezone: &str, concurrency: Concurrency) -> Schedule {
    Schedule {
        timeout: None,
        cron: cron.to_owned(),
        timezone: timezone.to_owned(),
        concurrency,
    }
}

fn shop(schedule: Schedule) -> DeploymentSpec {
    let mut backup = service(0, "backup");
    backup.schedule = Some(schedule);
    deployment("shop", [("backup", backup), ("web", service(1, "web"))])
}

fn every_ten_minutes(concurrency: Concurrency) -> Cluster {
    let mut cluster = Cluster::of(2);
    cluster.now = at("2026-03-28T12:05:00Z");
    let schedule = schedule("*/10 * * * *", "UTC", concurrency);
    cluster.deploy(shop(schedule)).unwrap();
    work(&mut cluster);
    cluster
}

fn at(text: &str) -> Timestamp {
    Timestamp::parse(text).unwrap()
}

fn shown(cluster: &Cluster) -> &Deployment {
    &cluster.state.deployments[&DeploymentName::new("shop")]
}

/// Plans and executes until there is nothing to do at the current time.
fn work(cluster: &mut Cluster) {
    for _ in 0..100 {
        if !cluster.schedule() {
            return;
        }
        let ended = cluster.state.replicas().filter(|it| it.has_ended());
        let ended: Vec<_> = ended.cloned().collect();
        cluster.obey();
        for replica in ended {
            let state = replica.observed.state;
            cluster.must(Command::Observe {
                node: replica.node.clone(),
                observations: vec![seen(&replica, state)],
            });
        }
    }
    panic!("the plan did not converge");
}

/// Ends all placed runs with `state`.
fn finish(cluster: &mut Cluster, state: ReplicaState) {
    let replicas: Vec<_> = cluster.state.replicas().cloned().collect();
    for replica in replicas.iter().filter(|it| it.service.is_one_off()) {
        cluster.must(Command::Observe {
            node: replica.node.clone(),
            observations: vec![seen(replica, state)],
        });
    }
}

fn pass(cluster: &mut Cluster, time: Duration) {
    cluster.now = cluster.now + time;
    work(cluster);
}

fn begun(cluster: &Cluster) -> u64 {
    shown(cluster).last_one_off
}

fn with_job(triggers: &str) -> Cluster {
    let compose = format!(
        "{{services: {{web: {{image: w}}}}, jobs: {{backup: {{image: b, triggers: {triggers}}}}}}}"
    );
    let mut cluster = Cluster::of(2);
    cluster.now = at("2026-03-28T12:05:00Z");
    cluster.must(crate::support::shop::command("", &compose));
    work(&mut cluster);
    cluster
}

fn run_by_hand(cluster: &mut Cluster) -> bool {
    let command = Command::RunNow {
        deployment: "shop".into(),
        service: "backup".into(),
    };

    cluster.apply(command).is_ok()
}

#[test]
fn manual_job_runs_only_by_hand() {
    let mut cluster = with_job("{manual: true}");
    assert_eq!(shown(&cluster).replicas.len(), 1);

    assert!(run_by_hand(&mut cluster));
    work(&mut cluster);
    assert_eq!(shown(&cluster).replicas.len(), 2);
    assert!(!run_by_hand(&mut with_job(
        "{manual: false, schedule: ['0 0 * * *']}"
    )));
}

#[test]
fn queued_job_runs_once_after_the_previous_run() {
    let mut cluster = with_job("{schedule: [{cron: '*/10 * * * *', concurrency: queue}]}");
    for _ in 0..3 {
        pass(&mut cluster, 10 * MINUTE);
    }
    assert_eq!(begun(&cluster), 1);

    finish(&mut cluster, ReplicaState::Failed);
    pass(&mut cluster, MINUTE);
    assert_eq!(begun(&cluster), 2);
}

#[test]
fn job_can_skip_its_missed_runs() {
    let mut cluster = with_job("{schedule: [{cron: '*/10 * * * *', missed_fires: skip}]}");
    pass(&mut cluster, 30 * MINUTE);
    assert_eq!(begun(&cluster), 0);

    pass(&mut cluster, 5 * MINUTE);
    assert_eq!(begun(&cluster), 1);
}

#[test]
fn schedule_respects_time_zone_and_daylight_saving() {
    let next = |cron, zone, after| {
        let schedule = schedule(cron, zone, Concurrency::Forbid);
        schedule.next(at(after)).unwrap().to_string()
    };
    let berlin = "Europe/Berlin";
    assert_eq!(
        next("30 3 * * *", "UTC", "2026-01-01T04:00:00Z"),
        "2026-01-02T03:30:00Z"
    );
    assert_eq!(
        next("30 3 * * *", berlin, "2026-01-01T04:00:00Z"),
        "2026-01-02T02:30:00Z"
    );
    assert_eq!(
        next("30 3 * * *", berlin, "2026-07-01T04:00:00Z"),
        "2026-07-02T01:30:00Z"
    );
    // Paraguay has not changed its clocks since October 2024.
    assert_eq!(
        next("0 12 * * *", "America/Asuncion", "2026-07-01T04:00:00Z"),
        "2026-07-01T15:00:00Z"
    );
    // 02:30 is skipped on this day, and occurs twice when daylight saving time ends.
    let in_the_gap = next("30 2 * * *", berlin, "2026-03-29T00:00:00Z");
    assert_eq!(&in_the_gap[..13], "2026-03-29T01");
    let first = next("30 2 * * *", berlin, "2026-10-24T23:00:00Z");
    assert_eq!(first, "2026-10-25T00:30:00Z");
    assert_eq!(next("30 2 * * *", berlin, &first), "2026-10-26T01:30:00Z");
}

#[test]
fn runs_start_when_due_and_the_last_five_are_kept() {
    let mut cluster = every_ten_minutes(Concurrency::Forbid);
    assert_eq!(begun(&cluster), 0, "the run is not due yet");
    assert_eq!(outcome(&cluster), WaitOutcome::Steady);
    for run in 1..9 {
        pass(&mut cluster, 10 * MINUTE);
        assert_eq!(begun(&cluster), run);
        finish(&mut cluster, ReplicaState::Failed);
        work(&mut cluster);
        // A failed run is not retried and is kept for inspection.
        assert_eq!(begun(&cluster), run);
        assert_eq!(shown(&cluster).one_offs.len(), run.min(5) as usize);
    }
    // Remove the scheduled service from the deployment.
    cluster
        .deploy(deployment("shop", [("web", service(1, "web"))]))
        .unwrap();
    work(&mut cluster);
    assert!(shown(&cluster).one_offs.is_empty());
    pass(&mut cluster, 60 * MINUTE);
    assert_eq!(begun(&cluster), 8);
}

#[test]
fn overlapping_run_follows_the_concurrency_policy() {
    for (concurrency, at_once, in_all) in [
        (Concurrency::Forbid, 1, 1),
        (Concurrency::Allow, 3, 3),
        (Concurrency::Replace, 1, 3),
    ] {
        let mut cluster = every_ten_minutes(concurrency);
        for _ in 0..3 {
            pass(&mut cluster, 10 * MINUTE);
        }
        assert_eq!(begun(&cluster), in_all, "{concurrency:?}");
        assert_eq!(shown(&cluster).one_offs.len(), at_once, "{concurrency:?}");
    }
}

#[test]
fn run_can_be_started_manually() {
    let mut cluster = every_ten_minutes(Concurrency::Forbid);
    let now = |service| Command::RunNow {
        deployment: DeploymentName::new("shop"),
        service: ServiceName::new(service),
    };
    let outcome = cluster.apply(now("backup")).unwrap();
    assert_matches!(outcome, Outcome::OneOff { .. });
    for service in ["backup", "web"] {
        let refused = cluster.apply(now(service)).unwrap_err();
        assert_eq!(refused.code, ErrorCode::ValidationFailed);
    }
    work(&mut cluster);
    finish(&mut cluster, ReplicaState::Completed);
    cluster.must(now("backup"));
}

#[test]
fn drain_does_not_wait_for_finished_runs() {
    let mut cluster = every_ten_minutes(Concurrency::Forbid);
    pass(&mut cluster, 10 * MINUTE);
    finish(&mut cluster, ReplicaState::Failed);
    for node in ["n1", "n2"] {
        let node = NodeName::new(node);
        let mut left = jaco_core::scheduler::drain::remaining(&cluster.state, &node);
        assert!(!left.any(|replica| replica.service.is_one_off()));
    }
}

#[test]
fn settings_that_conflict_with_a_schedule_are_rejected() {
    let compose = "services:\n  web: {image: web}\n  backup: {image: backup}";
    let jaco = "deployment: shop\nroutes: [{domain: a.b, service: backup, port: 80}]\nservices:\n  \
                - {name: backup, replicas: 2, schedule: '0 3 * * *'}\n  \
                - {name: web, schedule: {cron: '0 25 * * *', timezone: Mars/Olympus}}\n  \
                - {name: odd, schedule: '0 0 30 2 *'}\n";
    let with_odd = format!("{compose}\n  odd: {{image: odd, depends_on: [backup]}}");
    let refused = Project::default().refused(jaco, &with_odd);
    for expected in [
        "never matches a date",
        "depend on it",
        "remove replicas",
        "routed",
        "five fields",
        "a time zone such as",
    ] {
        assert!(refused.contains(expected), "{expected}: {refused}");
    }
    let jaco = "deployment: shop\nservices:\n  - name: backup\n    schedule:\n      \
                {cron: '0 3 * * 1-5', timezone: Europe/Berlin, concurrency: replace}\n";
    let spec = Project::default().spec(jaco, compose);
    let backup = &spec.services["backup"];
    assert_eq!(backup.replicas, 0);
    let wanted = schedule("0 3 * * 1-5", "Europe/Berlin", Concurrency::Replace);
    assert_eq!(backup.schedule, Some(wanted));
}

#[test]
fn brief_node_outage_loses_no_run() {
    let reach = |cluster: &mut Cluster, node: &NodeName, condition| {
        let node = node.clone();
        cluster.must(Command::NodeCondition { node, condition });
        work(cluster);
    };
    let mut cluster = every_ten_minutes(Concurrency::Forbid);
    pass(&mut cluster, 10 * MINUTE);
    let run = |cluster: &Cluster| {
        let mut replicas = cluster.state.replicas();
        replicas
            .find(|it| it.service.is_one_off())
            .cloned()
            .unwrap()
    };
    let before = run(&cluster);
    reach(&mut cluster, &before.node, NodeCondition::Unreachable);
    assert_eq!(run(&cluster).id, before.id);
    reach(&mut cluster, &before.node, NodeCondition::Reachable);
    assert_eq!(run(&cluster).id, before.id);
    // A node that stays unreachable does not block new runs. Its own run ends when it returns.
    reach(&mut cluster, &before.node, NodeCondition::Unreachable);
    pass(&mut cluster, 10 * MINUTE);
    assert_ne!(run(&cluster).id, before.id);
    assert_eq!(shown(&cluster).one_offs.len(), 1);
}

#[test]
fn finished_run_is_not_restarted() {
    let mut cluster = every_ten_minutes(Concurrency::Forbid);
    pass(&mut cluster, 10 * MINUTE);
    finish(&mut cluster, ReplicaState::Failed);
    for node in cluster.state.nodes.keys() {
        let wanted = containers::desired(&cluster.state, node);
        let actions = containers::diff(&wanted, &[]);
        let is_run =
            |action: &containers::ContainerAction| action.replica().as_str().contains("-run");
        assert!(!actions.iter().any(is_run), "{actions:?}");
    }
}

#[test]
fn scheduled_service_data_blocks_node_removal() {
    let mut spec = shop(schedule("*/10 * * * *", "UTC", Concurrency::Forbid));
    let backup = spec.services.get_mut(&ServiceName::new("backup")).unwrap();
    backup.container.mounts.push(data_mount());
    spec.volumes
        .insert("data".to_owned(), VolumeSpec::of("shop", "data"));
    let mut cluster = Cluster::of(2);
    cluster.deploy(spec).unwrap();
    pass(&mut cluster, 10 * MINUTE);
    finish(&mut cluster, ReplicaState::Completed);
    let mut nodes = cluster.state.volumes[&DeploymentName::new("shop")]["jaco_shop_data"]
        .instances
        .keys();
    let node = nodes.next().cloned().unwrap();
    let remove = Command::NodeRemove {
        node,
        force: false,
        is_compromised: false,
    };
    let refused = cluster.apply(remove).unwrap_err();
    assert_eq!(refused.code, ErrorCode::NodeHostsPinnedReplicas);
}

/// An event in the life of a cluster.
#[derive(Clone, Debug)]
enum Event {
    Pass {
        minutes: u64,
    },
    /// A new leader whose clock is off by the given number of seconds.
    Lead {
        ahead: i64,
    },
    Finish,
    Apply {
        other: bool,
    },
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (1..600u64).prop_map(|minutes| Event::Pass { minutes }),
        1 => (-40..40i64).prop_map(|ahead| Event::Lead { ahead }),
        3 => Just(Event::Finish),
        1 => any::<bool>().prop_map(|other| Event::Apply { other }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    /// Checks that a due time lies between any two runs, and that missed runs are coalesced into
    /// one.
    #[test]
    fn each_due_run_starts_once(events in prop::collection::vec(event(), 1..40)) {
        let daily = |hour: u8| {
            let cron = format!("0 */{hour} * * *");
            schedule(&cron, "Europe/Berlin", Concurrency::Allow)
        };
        let mut cluster = Cluster::of(2);
        cluster.now = at("2026-03-27T12:05:00Z");
        cluster.deploy(shop(daily(3))).unwrap();
        work(&mut cluster);
        let (mut current, mut since, mut term) = (daily(3), cluster.now, 1);
        for event in events {
            let before = begun(&cluster);
            match event {
                Event::Pass { minutes } => {
                    finish(&mut cluster, ReplicaState::Completed);
                    pass(&mut cluster, Duration::from_secs(60 * minutes));
                }
                Event::Lead { ahead } => {
                    cluster.now = Timestamp(cluster.now.0.saturating_add_signed(ahead * 1_000));
                    term += 1;
                    let cluster_of = cluster.state.cluster.clone().unwrap();
                    cluster.must(Command::Lead {
                        node: NodeName::new("n2"),
                        term,
                        ipam_pool: cluster_of.ipam_pool,
                        mesh_pool: cluster_of.mesh_pool,
                        audit_retention: 100,
                    });
                    work(&mut cluster);
                }
                Event::Finish => finish(&mut cluster, ReplicaState::Completed),
                Event::Apply { other } => {
                    let wanted = daily(if other { 4 } else { 3 });
                    cluster.deploy(shop(wanted.clone())).unwrap();
                    if wanted != current {
                        (current, since) = (wanted, cluster.now);
                    }
                    work(&mut cluster);
                }
            }
            let due = current.next(since).unwrap();
            let runs = u64::from(due <= cluster.now);
            prop_assert_eq!(begun(&cluster) - before, runs, "due {}, now {}", due, cluster.now);
            if runs > 0 {
                since = cluster.now;
            }
            // The leader wakes up when the next run is due.
            let mut planner = Planner::default();
            planner.plan(&cluster.state, cluster.now);
            let wakes = planner.due(cluster.now);
            prop_assert!(wakes.is_some_and(|at| at <= current.next(since).unwrap()));
        }
    }
}

#[test]
fn stopped_schedule_has_no_runs_until_its_start() {
    let scale = |size| crate::support::shop::scale("backup", size);
    let mut cluster = every_ten_minutes(Concurrency::Allow);
    pass(&mut cluster, 10 * MINUTE);
    assert_eq!(shown(&cluster).replicas.len(), 2);

    cluster.must(scale(0));
    pass(&mut cluster, 30 * MINUTE);
    assert_eq!(shown(&cluster).replicas.len(), 1);
    let stopped = status(&cluster.state, None, None).unwrap();
    assert_eq!(stopped.schedules[0].next_run_at, None);

    cluster.apply(scale(2)).unwrap_err();
    cluster.must(scale(1));
    work(&mut cluster);
    assert_eq!(begun(&cluster), 1);
    pass(&mut cluster, 10 * MINUTE);
    assert_eq!(begun(&cluster), 2);
}

#[test]
fn start_leaves_out_a_manual_job() {
    let state = with_job("{manual: true}").state;
    let shop = detail(&state, &"shop".into(), false, &[].into()).unwrap();
    let status = status(&state, None, None).unwrap();

    assert!(services_to_start(&shop, &status, None).is_empty());
}
