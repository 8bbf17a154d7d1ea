//! Tests one-off containers: they are placed once, do not count as replicas, and end with their
//! caller.

use std::collections::BTreeSet;
use std::time::Duration;

use jaco_core::access::{Author, Rights, Role};
use jaco_core::cluster::deployment::{Deployment, Replica, ReplicaState};
use jaco_core::cluster::one_off::OneOffRequest;
use jaco_core::cluster::{Command, Outcome, Proposal};
use jaco_core::deployments::view::one_off::has_started;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::{DeploymentName, Identity, NodeName, ReplicaId, ServiceName};
use jaco_core::manifest::spec::{DeploymentSpec, Placement, ServiceKind, VolumeSpec};
use jaco_core::node::containers::workloads::Workloads;
use jaco_core::node::containers::{self, gates};
use jaco_core::status::overview::{progress, status};
use jaco_testkit::builders::{Cluster, data_mount, deployment, seen, service};
use proptest::prelude::*;

use crate::support::updates::{WaitOutcome, outcome};

fn shop(replicas: u32, hash: &str) -> DeploymentSpec {
    let mut db = service(1, "db");
    db.container.mounts.push(data_mount());
    let mut web = service(replicas, hash);
    web.container.command = Some(vec!["serve".to_owned()]);
    let mut spec = deployment("shop", [("db", db), ("web", web)]);
    let volume = VolumeSpec::of("shop", "data");
    spec.volumes.insert("data".to_owned(), volume);
    spec
}

fn name() -> DeploymentName {
    DeploymentName::new("shop")
}

fn begin(service: &str, command: &[&str], node: &str) -> Command {
    Command::OneOff {
        deployment: name(),
        service: ServiceName::new(service),
        wanted: OneOffRequest {
            command: command.iter().map(|&word| word.to_owned()).collect(),
            ..OneOffRequest::default()
        },
        attendant: Some(NodeName::new(node)),
    }
}

fn begun(cluster: &mut Cluster, service: &str) -> ReplicaId {
    match cluster.apply(begin(service, &["migrate"], "n1")).unwrap() {
        Outcome::OneOff { replica } => replica,
        other => panic!("{other:?}"),
    }
}

fn end(cluster: &mut Cluster, replica: &ReplicaId) {
    cluster.must(Command::OneOffEnd {
        deployment: name(),
        replica: replica.clone(),
    });
}

fn found<'a>(cluster: &'a Cluster, id: &ReplicaId) -> &'a Replica {
    cluster.state.replica(id).unwrap()
}

fn deployed(cluster: &Cluster) -> &Deployment {
    &cluster.state.deployments[&name()]
}

/// Returns the IDs of all replicas that are not one-offs.
fn lasting(cluster: &Cluster) -> BTreeSet<ReplicaId> {
    let replicas = cluster.state.replicas();
    let lasting = replicas.filter(|replica| !replica.service.is_one_off());
    lasting.map(|replica| replica.id.clone()).collect()
}

#[test]
fn one_off_runs_next_to_its_service_and_is_cleaned_up() {
    let mut cluster = Cluster::of(3);
    cluster.deploy(shop(2, "1")).unwrap();
    cluster.settle();
    let before = lasting(&cluster);

    let id = begun(&mut cluster, "db");
    assert_eq!(id.as_str(), "shop-db-run1");
    assert!(!has_started(&cluster.state, &name(), &id).unwrap());
    cluster.settle();
    assert!(has_started(&cluster.state, &name(), &id).unwrap());
    let home = |id: &str| found(&cluster, &ReplicaId::new(id)).node.clone();
    assert_eq!(
        home("shop-db-run1"),
        home("shop-db-1"),
        "the one-off must run where the data is"
    );
    assert_eq!(lasting(&cluster), before);

    let wanted = containers::desired(&cluster.state, &home("shop-db-run1"));
    let id_of_cluster = cluster.state.cluster.as_ref().unwrap().id.clone();
    let workloads = Workloads::default();
    let request = containers::request(&id_of_cluster, &wanted, &id, &workloads).unwrap();
    assert_eq!(request.spec.command, Some(vec!["migrate".to_owned()]));
    assert!(request.is_attached && request.volumes.contains_key("data"));

    end(&mut cluster, &id);
    cluster.settle();
    assert!(deployed(&cluster).one_offs.is_empty());
    assert_eq!(lasting(&cluster), before);
    assert_eq!(cluster.state.replicas().count(), before.len());
    assert_eq!(begun(&mut cluster, "db").as_str(), "shop-db-run2");
}

#[test]
fn detached_run_outlives_a_deploy_until_it_is_cancelled() {
    let mut cluster = Cluster::of(2);
    cluster.deploy(shop(1, "1")).unwrap();
    cluster.settle();

    let mut detached = begin("web", &["backfill"], "n1");
    if let Command::OneOff { attendant, .. } = &mut detached {
        *attendant = None;
    }
    cluster.must(detached);
    cluster.deploy(shop(1, "2")).unwrap();
    cluster.settle();

    let id = ReplicaId::new("shop-web-run1");
    assert_eq!(found(&cluster, &id).state(), ReplicaState::Running);
    assert_eq!(deployed(&cluster).runs_of(&"web".into()).count(), 0);

    let replica = lasting(&cluster).pop_first().unwrap();
    assert!(cluster.apply(Command::CancelRun(name(), replica)).is_err());
    cluster.must(Command::CancelRun(name(), id));
    cluster.settle();
    assert!(deployed(&cluster).one_offs.is_empty());
}

#[test]
fn failed_one_off_does_not_degrade_its_deployment() {
    let mut cluster = Cluster::of(2);
    cluster.deploy(shop(1, "1")).unwrap();
    cluster.settle();
    let id = begun(&mut cluster, "web");
    cluster.schedule();
    let replica = found(&cluster, &id).clone();
    cluster.must(Command::Observe {
        node: replica.node.clone(),
        observations: vec![seen(&replica, ReplicaState::Failed)],
    });
    let seen = status(&cluster.state, Some(&name()), None).unwrap();
    let row = seen.replicas.iter().find(|row| row.id == id).unwrap();
    assert!(row.one_off && row.service.as_str() == "web");
    assert!(row.code.is_none(), "a one-off is never retried: {row:?}");
    assert_eq!(outcome(&cluster), WaitOutcome::Steady);
    let progress = progress(&cluster.state, deployed(&cluster));
    assert!(progress.iter().all(|service| service.failed == 0));
    // If the caller never ends the one-off, it expires and is not restarted.
    assert!(!cluster.schedule());
    cluster.now = cluster.now + Duration::from_secs(601);
    assert!(cluster.schedule());
    cluster.obey();
    cluster.settle();
    assert!(deployed(&cluster).one_offs.is_empty());
}

#[test]
fn one_off_ignores_dependencies_and_publishes_no_ports() {
    let mut web = service(3, "1");
    web.placement = Placement::Global;
    web.max_replicas_per_node = Some(1);
    let spec = OneOffRequest::default().spec(&web);
    assert_eq!((spec.kind, spec.replicas), (ServiceKind::Job, 1));
    assert_eq!(spec.placement, Placement::Spread);
    assert!(spec.depends_on.is_empty() && spec.ports.is_empty());
    assert_eq!(spec.container.image, web.container.image);

    let mut cluster = Cluster::of(1);
    cluster.deploy(shop(1, "1")).unwrap();
    let id = begun(&mut cluster, "web");
    cluster.schedule();
    assert!(gates::gates(deployed(&cluster), found(&cluster, &id)).is_empty());
}

#[test]
fn unplaceable_one_off_reports_the_reason() {
    let mut cluster = Cluster::of(1);
    let mut spec = shop(1, "1");
    let web = spec.services.get_mut(&ServiceName::new("web")).unwrap();
    web.reservations.memory_bytes = 3 << 30;
    cluster.deploy(spec).unwrap();
    cluster.settle();
    let id = begun(&mut cluster, "web");
    cluster.settle();
    let refused = has_started(&cluster.state, &name(), &id).unwrap_err();
    assert_eq!(refused.code, ErrorCode::InsufficientCapacity);
    assert!(refused.message.contains("memory"), "{refused}");
    end(&mut cluster, &id);
    assert!(deployed(&cluster).one_offs.is_empty());
    let gone = has_started(&cluster.state, &name(), &id).unwrap_err();
    assert_eq!(gone.code, ErrorCode::ReplicaNotFound);
}

/// Applies a command with a token that has `rights`.
fn attempt(cluster: &mut Cluster, rights: Rights, command: Command) -> Result<Outcome, Error> {
    let hash = format!("token-{}", cluster.state.index);
    cluster.must(Command::TokenIssue {
        hash: hash.clone(),
        name: Identity::new(&hash),
        rights,
        ttl: None,
    });
    let proposal = Proposal {
        at: cluster.now,
        author: Author::Token(hash),
        command,
    };
    jaco_core::log::decide(&mut cluster.state, &proposal)
}

#[test]
fn run_requires_the_rights_to_deploy_the_service() {
    let mut cluster = Cluster::of(1);
    let mut spec = shop(1, "1");
    let web = spec.services.get_mut(&ServiceName::new("web")).unwrap();
    web.container.privileged = true;
    cluster.deploy(spec).unwrap();
    let deploys = || Rights::of(Role::Deploy);
    let run = |service| begin(service, &["id"], "n1");
    for (rights, command) in [
        (deploys(), run("web")),
        (deploys(), run("db")),
        (Rights::of(Role::Read), run("db")),
    ] {
        let refused = attempt(&mut cluster, rights, command).unwrap_err();
        assert_eq!(refused.code, ErrorCode::PermissionDenied, "{refused}");
    }
    attempt(&mut cluster, Rights::every(), run("db")).unwrap();
    // Entering a one-off that another caller started grants all of its privileges.
    attempt(&mut cluster, Rights::every(), run("web")).unwrap();
    cluster.settle();
    let inside = Command::Exec {
        port: None,
        deployment: name(),
        replica: ReplicaId::new("shop-web-run2"),
    };
    let refused = attempt(&mut cluster, deploys(), inside).unwrap_err();
    assert_eq!(refused.code, ErrorCode::PermissionDenied, "{refused}");
}

/// An event that occurs while one-off containers exist.
#[derive(Clone, Debug)]
enum Event {
    Begin { service: bool, node: u8 },
    End(usize),
    Apply { replicas: u32, hash: u8 },
    Drain { node: u8, drain: bool },
    Settle,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        (any::<bool>(), 1..4u8).prop_map(|(service, node)| Event::Begin { service, node }),
        (0..8usize).prop_map(Event::End),
        (0..4u32, 0..3u8).prop_map(|(replicas, hash)| Event::Apply { replicas, hash }),
        (1..4u8, any::<bool>()).prop_map(|(node, drain)| Event::Drain { node, drain }),
        Just(Event::Settle),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    /// Checks that no one-off is placed twice, that services are unaffected, and that nothing
    /// remains after all one-offs have ended.
    #[test]
    fn one_offs_do_not_affect_services(events in prop::collection::vec(event(), 1..24)) {
        let mut cluster = Cluster::of(3);
        cluster.deploy(shop(2, "0")).unwrap();
        let (mut wanted, mut ids) = (2, Vec::new());
        for event in events {
            match event {
                Event::Begin { service, node } => {
                    let service = if service { "web" } else { "db" };
                    let command = begin(service, &[], &format!("n{node}"));
                    if let Ok(Outcome::OneOff { replica }) = cluster.apply(command) {
                        prop_assert!(!ids.contains(&replica), "{} is used twice", replica);
                        ids.push(replica);
                    }
                }
                Event::End(i) => {
                    if let Some(id) = ids.get(i).cloned() {
                        end(&mut cluster, &id);
                    }
                }
                Event::Apply { replicas, hash } => {
                    wanted = replicas as usize;
                    cluster.deploy(shop(replicas, &hash.to_string())).unwrap();
                }
                Event::Drain { node, drain } => cluster.must(Command::NodeDrain {
                    node: NodeName::new(format!("n{node}")),
                    drain,
                }),
                Event::Settle => drop(cluster.settle()),
            }
        }
        for id in &ids {
            end(&mut cluster, id);
        }
        for node in 1..4 {
            let node = NodeName::new(format!("n{node}"));
            cluster.must(Command::NodeDrain { node, drain: false });
        }
        cluster.settle();
        prop_assert!(deployed(&cluster).one_offs.is_empty());
        prop_assert_eq!(cluster.state.replicas().count(), wanted + 1);
    }
}
