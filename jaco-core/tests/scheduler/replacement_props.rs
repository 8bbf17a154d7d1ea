//! Tests that an old replica stops only once its replacement can start, also when the service is
//! renamed. Waiting does not count as a failure.

use jaco_core::cluster::Command;
use jaco_core::cluster::command::Observed;
use jaco_core::cluster::deployment::{
    Cause, Deployment, Phase, Replacement, Replica, ReplicaState,
};
use jaco_core::cluster::rollout::RolloutStatus;
use jaco_core::id::DeploymentName;
use jaco_core::manifest::spec::{
    Condition, Dependency, DeploymentSpec, Placement, RestartPolicy, RouteSpec, ServiceKind,
    ServiceSpec, VolumeSpec,
};
use jaco_core::node::containers::replacement;
use jaco_testkit::builders::{Cluster, data_mount, deployment, revert, seen, service};

fn of(cluster: &Cluster) -> &Deployment {
    &cluster.state.deployments[&DeploymentName::new("d")]
}

fn replicas<'a>(cluster: &'a Cluster, service: &str) -> Vec<&'a Replica> {
    let all = of(cluster).replicas.values().map(AsRef::as_ref);
    all.filter(|replica| replica.service.as_str() == service)
        .collect()
}

fn serves(cluster: &Cluster, service: &str) -> bool {
    replicas(cluster, service).iter().any(|it| it.is_serving())
}

/// Plans until there is nothing to do at the current time. Stopping replicas stop immediately.
fn plan(cluster: &mut Cluster) {
    while cluster.schedule() {
        let all = of(cluster).replicas.values();
        let stopping = all.filter(|it| it.phase == Phase::Stopping);
        let stopped: Vec<_> = stopping.map(|it| seen(it, ReplicaState::Stopped)).collect();
        for observed in stopped {
            report(cluster, observed);
        }
    }
}

/// Reports the state of one replica.
fn report(cluster: &mut Cluster, observed: Observed) {
    let replica = cluster.state.replica(&observed.replica).unwrap();
    let (node, observations) = (replica.node.clone(), vec![observed]);
    cluster.must(Command::Observe { node, observations });
}

/// Reports from every node whether the images of upcoming replicas have been pulled.
fn report_images(cluster: &mut Cluster, failure: Option<&str>) {
    let waiting: Vec<Replica> = of(cluster)
        .replicas
        .values()
        .map(|it| Replica::clone(it))
        .collect();
    for replica in waiting {
        let Some(next) = replacement::next(of(cluster), &replica) else {
            continue;
        };
        let mut observed = seen(&replica, replica.observed.state);
        observed.observation = replica.observed.clone();
        observed.observation.replacement = Some(Replacement {
            spec_hash: next.spec_hash.clone(),
            is_here: failure.is_none(),
            failure: failure.map(|message| Cause {
                code: None,
                message: message.to_owned(),
                details: Default::default(),
                kind: None,
            }),
        });
        report(cluster, observed);
    }
}

fn with_data(hash: &str) -> ServiceSpec {
    let mut service = service(1, hash);
    service.container.mounts = vec![data_mount()];
    service
}

fn database(name: &'static str, hash: &str) -> DeploymentSpec {
    let mut spec = deployment("d", [(name, with_data(hash))]);
    let volume = VolumeSpec::of("d", "data");
    spec.volumes.insert("data".to_owned(), volume);
    spec
}

fn job(hash: &str) -> ServiceSpec {
    ServiceSpec {
        kind: ServiceKind::Job,
        restart: RestartPolicy {
            max_attempts: 0,
            ..RestartPolicy::default()
        },
        ..service(1, hash)
    }
}

/// Returns a deployment in which `web` waits for a migration job.
fn migrated(mut web: ServiceSpec, migration: &str) -> DeploymentSpec {
    let done = Dependency {
        condition: Condition::ServiceCompletedSuccessfully,
        required: true,
    };
    web.depends_on.insert("migrate".into(), done);
    deployment("d", [("migrate", job(migration)), ("web", web)])
}

fn end_job(cluster: &mut Cluster, state: ReplicaState) {
    let replica = replicas(cluster, "migrate")
        .into_iter()
        .find(|it| it.phase == Phase::Active);
    let observed = seen(replica.unwrap(), state);
    report(cluster, observed);
}

/// Creates a cluster in which the first migration has completed and `web` is running.
fn running(web: ServiceSpec) -> Cluster {
    let mut cluster = Cluster::of(2);
    cluster.deploy(migrated(web, "m1")).unwrap();
    plan(&mut cluster);
    end_job(&mut cluster, ReplicaState::Completed);
    let web: Vec<Observed> = replicas(&cluster, "web")
        .into_iter()
        .map(|it| seen(it, ReplicaState::Running))
        .collect();
    for observed in web {
        report(&mut cluster, observed);
    }
    plan(&mut cluster);
    cluster
}

#[test]
fn stateful_replica_runs_until_the_new_image_is_pulled() {
    for placement in [Placement::Spread, Placement::Global] {
        let mut cluster = Cluster::of(2);
        let spec = |hash| {
            let mut spec = database("db", hash);
            spec.services.get_mut("db").unwrap().placement = placement.clone();
            spec
        };
        cluster.deploy(spec("a")).unwrap();
        cluster.settle();
        cluster.deploy(spec("b")).unwrap();
        plan(&mut cluster);
        assert!(serves(&cluster, "db"), "before any report: {placement:?}");
        report_images(&mut cluster, None);
        plan(&mut cluster);
        let active = replicas(&cluster, "db");
        let active = active.iter().filter(|it| it.phase == Phase::Active);
        let wanted = if placement == Placement::Global { 1 } else { 0 };
        assert_eq!(active.count(), wanted, "{placement:?}");
        cluster.settle();
        assert!(
            replicas(&cluster, "db")
                .iter()
                .all(|it| it.spec_hash.as_str() == "b")
        );
    }
}

#[test]
fn missing_image_does_not_interrupt_a_stateful_service() {
    let mut cluster = Cluster::of(2);
    cluster.deploy(database("db", "a")).unwrap();
    cluster.settle();
    let before = replicas(&cluster, "db")[0].id.clone();
    cluster.deploy(database("db", "b")).unwrap();
    report_images(&mut cluster, Some("manifest unknown"));
    for _ in 0..70 {
        plan(&mut cluster);
        assert!(serves(&cluster, "db"));
        cluster.now.0 += 1_000;
    }
    assert_eq!(of(&cluster).current, 3, "the deployment was rolled back");
    let after: Vec<_> = replicas(&cluster, "db")
        .iter()
        .map(|it| it.id.clone())
        .collect();
    assert_eq!(after, [before]);
    let rollouts = of(&cluster).rollouts.values();
    assert!(rollouts.into_iter().all(|it| !it.is_moving()));
}

#[test]
fn stateful_replica_runs_until_the_migration_completes() {
    let mut cluster = running(with_data("a"));
    cluster.deploy(migrated(with_data("b"), "m2")).unwrap();
    // Wait for longer than the start timeout.
    for _ in 0..300 {
        plan(&mut cluster);
        report_images(&mut cluster, None);
        assert!(serves(&cluster, "web"));
        cluster.now.0 += 1_000;
    }
    assert_eq!(of(&cluster).current, 2, "waiting does not fail the rollout");
    end_job(&mut cluster, ReplicaState::Completed);
    plan(&mut cluster);
    assert!(!serves(&cluster, "web"), "the old replica stops");
}

#[test]
fn new_replica_waits_for_a_long_migration() {
    let mut cluster = running(service(1, "a"));
    cluster.deploy(migrated(service(1, "b"), "m2")).unwrap();
    for _ in 0..300 {
        plan(&mut cluster);
        cluster.now.0 += 1_000;
    }
    assert_eq!(of(&cluster).current, 2);
    assert_eq!(replicas(&cluster, "web").len(), 2);
    end_job(&mut cluster, ReplicaState::Completed);
    plan(&mut cluster);
    cluster.now.0 += 61_000;
    plan(&mut cluster);
    assert_eq!(
        of(&cluster).current,
        3,
        "the timeout starts when the wait ends"
    );
}

#[test]
fn failed_migration_rolls_back_without_a_rerun() {
    let mut cluster = running(with_data("a"));
    cluster.deploy(migrated(with_data("b"), "m2")).unwrap();
    plan(&mut cluster);
    end_job(&mut cluster, ReplicaState::Failed);
    plan(&mut cluster);
    assert_eq!(of(&cluster).current, 3);
    assert!(serves(&cluster, "web"));
    let jobs = replicas(&cluster, "migrate");
    assert_eq!(jobs.len(), 1);
    assert!(jobs[0].has_completed() && jobs[0].spec_hash.as_str() == "m1");
}

#[test]
fn rollback_to_a_job_stops_the_service_that_replaced_it() {
    let mut cluster = Cluster::of(1);
    cluster
        .deploy(deployment("d", [("migrate", job("a"))]))
        .unwrap();
    plan(&mut cluster);
    end_job(&mut cluster, ReplicaState::Completed);

    cluster
        .deploy(deployment("d", [("migrate", service(1, "b"))]))
        .unwrap();
    cluster.settle();
    cluster.must(revert("d".into(), None));
    cluster.settle();

    let left = replicas(&cluster, "migrate");
    assert!(left.len() == 1 && left[0].spec_hash.as_str() == "a");
}

#[test]
fn rollback_lets_a_running_job_finish() {
    let mut cluster = running(service(1, "a"));
    cluster.deploy(migrated(service(1, "b"), "m2")).unwrap();
    plan(&mut cluster);
    let job = replicas(&cluster, "migrate")
        .into_iter()
        .find(|it| it.phase == Phase::Active)
        .unwrap()
        .clone();
    report(&mut cluster, seen(&job, ReplicaState::Running));
    let deployment = DeploymentName::new("d");
    cluster.must(revert(deployment, None));
    plan(&mut cluster);
    assert_eq!(cluster.state.replica(&job.id).unwrap().phase, Phase::Active);
    report(&mut cluster, seen(&job, ReplicaState::Completed));
    plan(&mut cluster);
    let jobs = replicas(&cluster, "migrate");
    assert!(jobs.len() == 1 && jobs[0].id == job.id && jobs[0].has_completed());
}

#[test]
fn renamed_service_gets_the_volume_after_the_old_one_stops() {
    let mut cluster = Cluster::of(3);
    cluster.deploy(database("db", "a")).unwrap();
    cluster.settle();
    let home = replicas(&cluster, "db")[0].node.clone();
    cluster.deploy(database("postgres", "b")).unwrap();
    for _ in 0..50 {
        let is_there = |name| replicas(&cluster, name).iter().any(|it| !it.is_stopped());
        assert!(!(is_there("db") && is_there("postgres")), "two writers");
        cluster.schedule();
        cluster.obey();
        cluster.now.0 += 1_000;
    }
    let new = replicas(&cluster, "postgres");
    assert!(new.len() == 1 && new[0].node == home && new[0].is_serving());
    assert_eq!(of(&cluster).replicas.len(), 1);
}

#[test]
fn renamed_routed_service_takes_over_or_rolls_back() {
    let routed = |name: &'static str, hash| {
        let mut spec = deployment("d", [(name, service(2, hash))]);
        spec.routes = vec![RouteSpec {
            domain: "d.test".into(),
            service: name.into(),
            port: 80,
            tls: false,
            path: String::new(),
            strip_path: false,
            response_timeout: None,
            rules: Default::default(),
        }];
        spec
    };
    let mut cluster = Cluster::of(2);
    cluster.deploy(routed("web", "a")).unwrap();
    cluster.settle();
    let mut broken = cluster.clone();

    cluster.deploy(routed("site", "b")).unwrap();
    for _ in 0..50 {
        cluster.schedule();
        let all = of(&cluster).replicas.values();
        assert!(all.filter(|it| it.is_serving()).count() >= 2);
        cluster.obey();
        cluster.now.0 += 1_000;
    }
    assert_eq!(
        replicas(&cluster, "site").len(),
        of(&cluster).replicas.len()
    );
    assert_eq!(
        of(&cluster).rollouts["site"].status,
        RolloutStatus::Completed
    );

    broken.deploy(routed("site", "b")).unwrap();
    for _ in 0..20 {
        plan(&mut broken);
        let new: Vec<_> = replicas(&broken, "site").into_iter().cloned().collect();
        for replica in new.iter().filter(|it| it.phase == Phase::Active) {
            report(&mut broken, seen(replica, ReplicaState::Failed));
        }
        let old = replicas(&broken, "web");
        assert_eq!(old.iter().filter(|it| it.is_serving()).count(), 2);
        broken.now.0 += 1_000;
    }
    assert_eq!(of(&broken).current, 3, "the deployment was rolled back");
}

#[test]
fn new_service_below_a_route_can_roll_back() {
    use crate::support::shop;

    let web = "{domain: a.test, service: web, port: 80}";
    let mut cluster = shop::running(&format!("routes: [{web}]"), "services: {web: {image: w}}");
    let routes = format!("routes: [{web}, {{domain: a.test, path: /api, service: api, port: 80}}]");
    shop::apply(
        &mut cluster,
        &routes,
        "services: {web: {image: w}, api: {image: a}}",
    )
    .unwrap();

    assert_eq!(cluster.state.deployments["shop"].rollouts["api"].from, 1);
}
