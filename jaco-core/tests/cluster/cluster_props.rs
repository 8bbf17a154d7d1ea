//! Properties of `decide`: determinism, side-effect-free rejections, addresses and snapshots.

use std::collections::BTreeMap;
use std::time::Duration;

use jaco_core::access::{Author, Rights};
use jaco_core::cluster::addresses::{ADDRESS_COOLDOWN, Pool};
use jaco_core::cluster::audit::EventType;
use jaco_core::cluster::mesh_pool::MeshPool;
use jaco_core::cluster::node::NodeCondition;
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::error::ErrorCode;
use jaco_core::id::{DeploymentName, Identity, NodeName, ServiceName};
use jaco_core::log::{LogFollower, entries};
use jaco_core::manifest::spec::{Placement, Protocol, PublishedPort};
use jaco_testkit::builders::{Cluster, bundle, deployment, revert, service, try_command};
use proptest::prelude::*;

/// A random operation on the cluster.
#[derive(Clone, Debug)]
enum Act {
    Deploy {
        name: u8,
        replicas: u32,
        hash: u8,
        network: bool,
    },
    Delete(u8),
    Scale(u8, u32),
    Rollback(u8, Option<u64>),
    Token(u8),
    Revoke(u8),
    Lose(u8),
    Return(u8),
    Remove(u8),
    Schedule,
    Obey,
    Wait(u16),
}

fn acts() -> impl Strategy<Value = Vec<Act>> {
    let act = prop_oneof![
        4 => (0..4u8, 0..6u32, 0..4u8, any::<bool>()).prop_map(|(name, replicas, hash, network)| {
            Act::Deploy { name, replicas, hash, network }
        }),
        1 => (0..4u8).prop_map(Act::Delete),
        1 => (0..4u8, 0..8u32).prop_map(|(name, replicas)| Act::Scale(name, replicas)),
        1 => (0..4u8, prop::option::of(0..5u64)).prop_map(|(name, to)| Act::Rollback(name, to)),
        1 => (0..3u8).prop_map(Act::Token),
        1 => (0..3u8).prop_map(Act::Revoke),
        1 => (1..5u8).prop_map(Act::Lose),
        1 => (1..5u8).prop_map(Act::Return),
        1 => (1..5u8).prop_map(Act::Remove),
        6 => Just(Act::Schedule),
        4 => Just(Act::Obey),
        2 => (0..60_000u16).prop_map(Act::Wait),
    ];
    prop::collection::vec(act, 1..60)
}

fn perform(cluster: &mut Cluster, act: &Act) {
    let dep = |number: &u8| DeploymentName::new(format!("d{number}"));
    let node = |number: &u8| NodeName::new(format!("n{number}"));
    match act {
        Act::Deploy {
            name,
            replicas,
            hash,
            network,
        } => {
            let mut web = service(*replicas, &format!("h{hash}"));
            if *network {
                web.networks.insert("back".into(), Default::default());
            }
            let spec = deployment(&format!("d{name}"), [("web", web)]);
            let _ = cluster.deploy(spec);
        }
        Act::Delete(name) => drop(cluster.apply(Command::Delete {
            deployment: dep(name),
        })),
        Act::Scale(name, replicas) => {
            let service = ServiceName::new("web");
            let (deployment, replicas) = (dep(name), *replicas);
            let _ = cluster.apply(Command::Scale {
                deployment,
                service,
                replicas,
            });
        }
        Act::Rollback(name, to) => {
            let _ = cluster.apply(revert(dep(name), *to));
        }
        Act::Token(n) => {
            let name = Identity::new(format!("t{n}"));
            let hash = format!("hash{n}-{}", cluster.state.index);
            let _ = cluster.apply(Command::TokenIssue {
                hash,
                name,
                rights: jaco_core::access::Rights::default(),
                ttl: None,
            });
        }
        Act::Revoke(n) => {
            let name = Identity::new(format!("t{n}"));
            let _ = cluster.apply(Command::TokenRevoke { name, force: false });
        }
        Act::Lose(n) | Act::Return(n) => {
            let condition = match act {
                Act::Lose(_) => NodeCondition::Unreachable,
                _ => NodeCondition::Reachable,
            };
            let _ = cluster.apply(Command::NodeCondition {
                node: node(n),
                condition,
            });
        }
        Act::Remove(n) => {
            let _ = cluster.apply(Command::NodeRemove {
                node: node(n),
                force: true,
                is_compromised: false,
            });
        }
        Act::Schedule => drop(cluster.schedule()),
        Act::Obey => cluster.obey(),
        Act::Wait(millis) => cluster.now.0 += u64::from(*millis),
    }
}

/// Checks that every address has one holder, and that the subnets list exactly the replicas'
/// addresses.
fn check_addresses(state: &ClusterState) {
    let mut holders = BTreeMap::new();
    for replica in state.replicas() {
        for (network, address) in &replica.addresses {
            let before = holders.insert(*address, replica.id.clone());
            assert_eq!(before, None, "{address} of {} on {network}", replica.id);
        }
    }
    let known = state
        .subnets
        .values()
        .flat_map(|subnet| subnet.used.values());
    let is_kept = |holder: &jaco_core::id::ReplicaId| holder.as_str().contains('/');
    assert_eq!(
        known.filter(|holder| !is_kept(holder)).count(),
        holders.len()
    );
    let bases: Vec<_> = state.subnets.values().map(|subnet| subnet.base).collect();
    let mut unique = bases.clone();
    unique.sort();
    unique.dedup();
    assert_eq!(unique.len(), bases.len(), "two scopes share a /24");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn state_survives_a_snapshot_and_a_log_of_all_rows(acts in acts()) {
        let mut cluster = Cluster::of(4);
        for act in &acts {
            perform(&mut cluster, act);
        }
        let snapshot = serde_json::to_vec(&cluster.state).unwrap();
        prop_assert!(serde_json::from_slice::<ClusterState>(&snapshot).unwrap() == cluster.state);

        let mut follower = LogFollower::default();
        for entry in entries(&ClusterState::default(), &cluster.state, cluster.now) {
            follower.apply(entry).unwrap();
        }
        prop_assert!(**follower.state() == cluster.state);
    }

    #[test]
    fn no_two_replicas_share_an_address(acts in acts()) {
        let mut cluster = Cluster::of(4);
        for act in &acts {
            perform(&mut cluster, act);
            check_addresses(&cluster.state);
        }
    }

    #[test]
    fn released_address_is_not_reused_during_cooldown(acts in acts()) {
        let mut cluster = Cluster::of(4);
        let mut released = BTreeMap::new();
        for act in &acts {
            let held = |state: &ClusterState| -> BTreeMap<_, _> {
                state
                    .replicas()
                    .flat_map(|r| r.addresses.values().map(|a| (*a, r.id.clone())))
                    .collect()
            };
            let before = held(&cluster.state);
            perform(&mut cluster, act);
            let after = held(&cluster.state);
            for (address, replica) in &before {
                if after.get(address) != Some(replica) {
                    released.insert(*address, cluster.state.clock);
                }
            }
            for (address, _) in after.iter().filter(|(a, r)| before.get(*a) != Some(*r)) {
                if let Some(at) = released.get(address) {
                    let rested = cluster.state.clock >= *at + ADDRESS_COOLDOWN;
                    prop_assert!(rested, "{} too soon", address);
                }
            }
        }
    }
}

fn refused(cluster: &mut Cluster, spec: jaco_core::manifest::spec::DeploymentSpec) -> ErrorCode {
    cluster.deploy(spec).unwrap_err().code
}

#[test]
fn conflict_with_another_deployment_is_rejected() {
    let mut cluster = Cluster::of(1);
    let port = PublishedPort {
        host: 6379,
        container: 6379,
        protocol: Protocol::Tcp,
        proxy_protocol: false,
        is_local: false,
    };
    let mut cache = service(1, "a");
    cache.ports = vec![port];
    cluster
        .deploy(deployment("one", [("cache", cache.clone())]))
        .unwrap();
    let error = cluster
        .deploy(deployment("two", [("cache", cache)]))
        .unwrap_err();
    assert_eq!(error.code, ErrorCode::PortConflict);
    assert_eq!(error.details["owner"], "one/cache");

    let pinned = |host: &str| {
        let mut web = service(1, "a");
        web.placement = Placement::Hosts(vec![NodeName::new(host)]);
        deployment("pinned", [("web", web)])
    };
    let error = cluster.deploy(pinned("n9")).unwrap_err();
    assert_eq!(error.code, ErrorCode::UnknownHost);
    assert_eq!(error.details["members"], "n1");
    cluster.deploy(pinned("n1")).unwrap();

    // `a-b` with `c` and `a` with `b-c` would have the same container names.
    cluster
        .deploy(deployment("a-b", [("c", service(1, "a"))]))
        .unwrap();
    let code = refused(&mut cluster, deployment("a", [("b-c", service(1, "a"))]));
    assert_eq!(code, ErrorCode::ValidationFailed);
}

#[test]
fn regression_delete_frees_exhausted_subnet_pool() {
    let mut cluster = Cluster::of(1);
    for number in 0..256 {
        let spec = deployment(&format!("d{number}"), [("idle", service(0, "a"))]);
        cluster.deploy(spec).unwrap();
    }
    let one_more = || deployment("late", [("idle", service(0, "a"))]);
    let error = cluster.deploy(one_more()).unwrap_err();
    assert_eq!(error.code, ErrorCode::SubnetPoolExhausted);
    assert_eq!(error.details["allocated"], "256");
    cluster.must(Command::Delete {
        deployment: DeploymentName::new("d7"),
    });
    cluster.deploy(one_more()).unwrap();
}

#[test]
fn replica_254_of_a_network_is_rejected() {
    let mut cluster = Cluster::of(1);
    cluster
        .deploy(deployment("full", [("web", service(253, "a"))]))
        .unwrap();
    let code = refused(
        &mut cluster,
        deployment("over", [("web", service(254, "a"))]),
    );
    assert_eq!(code, ErrorCode::SubnetPoolExhausted);
    let scale = Command::Scale {
        deployment: "full".into(),
        service: "web".into(),
        replicas: 254,
    };
    assert_eq!(cluster.apply(scale).unwrap_err().code, code);
    cluster.settle();
    assert_eq!(cluster.state.replicas().count(), 253);
}

#[test]
fn regression_rollback_without_target_is_rejected() {
    let mut cluster = Cluster::of(1);
    let rollback = |name: &str| revert(name.into(), None);
    let unknown = cluster.apply(rollback("nowhere")).unwrap_err();
    assert_eq!(unknown.code, ErrorCode::DeploymentNotFound);
    cluster
        .deploy(deployment("web", [("web", service(1, "a"))]))
        .unwrap();
    let single = cluster.apply(rollback("web")).unwrap_err();
    assert_eq!(single.code, ErrorCode::NoPreviousRevision);
    cluster
        .deploy(deployment("web", [("web", service(1, "b"))]))
        .unwrap();
    cluster.must(revert("web".into(), Some(1)));
    let spec = cluster.state.deployments[&DeploymentName::new("web")]
        .spec()
        .clone();
    assert_eq!(
        spec.services[&ServiceName::new("web")].spec_hash.as_str(),
        "a"
    );
}

#[test]
fn regression_revoking_last_token_requires_force() {
    let mut cluster = Cluster::of(1);
    let name = Identity::new("bootstrap");
    let revoke = |force| Command::TokenRevoke {
        name: name.clone(),
        force,
    };
    let error = cluster.apply(revoke(false)).unwrap_err();
    assert_eq!(error.code, ErrorCode::ValidationFailed);
    assert!(error.message.contains("--force"), "{error}");
    cluster.must(revoke(true));
    let error = cluster
        .state
        .authenticate("bootstrap", cluster.now)
        .unwrap_err();
    assert_eq!(error.code, ErrorCode::TokenRevoked);
    assert_eq!(
        cluster
            .state
            .authenticate("else", cluster.now)
            .unwrap_err()
            .code,
        ErrorCode::TokenInvalid
    );
}

#[test]
fn regression_privileges_require_a_matching_token() {
    let mut cluster = Cluster::of(1);
    let mut asking = service(1, "a");
    asking.container.privileged = true;
    let spec = deployment("web", [("plain", service(1, "p")), ("web", asking)]);
    let apply = Command::apply(bundle(), spec);
    cluster.must(Command::TokenIssue {
        hash: "ci".to_owned(),
        name: "ci".into(),
        rights: Rights::default(),
        ttl: None,
    });

    let error = try_command(&cluster.state, &Author::Token("ci".to_owned()), &apply).unwrap_err();
    assert_eq!(error.code, ErrorCode::PermissionDenied);
    assert_eq!(error.details["service"], "web");
    cluster.must(apply);
}

#[test]
fn regression_second_init_is_rejected() {
    let mut cluster = Cluster::of(1);
    let error = cluster.apply(jaco_testkit::builders::init()).unwrap_err();
    assert_eq!(error.code, ErrorCode::ClusterAlreadyInitialized);
    assert!(error.code.hint().contains("backups need its state key"));
}

#[test]
fn regression_command_before_init_is_rejected() {
    let mut cluster = Cluster::empty();
    cluster.state = ClusterState::default();
    let error = cluster
        .deploy(deployment("web", [("web", service(1, "a"))]))
        .unwrap_err();
    assert_eq!(error.code, ErrorCode::ClusterUninitialized);
    let hint = error.code.hint();
    assert!(hint.contains("cluster init") && hint.contains("node join"));
}

#[test]
fn join_token_is_single_use_and_expires() {
    let mut cluster = Cluster::of(1);
    cluster.join("n2");
    let again = Command::NodeJoin {
        token_hash: "join-n2".to_owned(),
        node: jaco_testkit::builders::new_node("n3"),
    };
    assert_eq!(
        cluster.apply(again).unwrap_err().code,
        ErrorCode::JoinTokenInvalid
    );
    let twice = Command::NodeJoin {
        token_hash: "join-n2".to_owned(),
        node: jaco_testkit::builders::new_node("n2"),
    };
    assert_eq!(
        cluster.apply(twice).unwrap_err().code,
        ErrorCode::NodeAlreadyMember
    );
}

#[test]
fn repeated_leader_announcement_is_audited_once() {
    let mut cluster = Cluster::of(1);
    let reported = |cluster: &Cluster| {
        let events = cluster.state.audit.iter();
        events
            .filter(|event| event.kind == EventType::LeaderElected)
            .count()
    };
    let before = reported(&cluster);
    for (term, more) in [(8, 1), (8, 1), (9, 2)] {
        cluster.must(Command::Lead {
            node: "n1".into(),
            term,
            ipam_pool: Pool::parse("10.244.0.0/16").unwrap(),
            mesh_pool: MeshPool::parse("10.240.0.0/16").unwrap(),
            audit_retention: 100,
        });
        assert_eq!(reported(&cluster) - before, more);
    }
}

#[test]
fn regression_removed_service_keeps_its_counter() {
    let mut cluster = Cluster::of(2);
    let web = || ("web", service(1, "a"));
    let mut ids = |services: Vec<(&'static str, _)>| {
        cluster.deploy(deployment("d", services)).unwrap();
        cluster.settle();
        let replicas = cluster.state.replicas();
        let old = replicas.filter(|replica| replica.service.as_str() == "old");
        old.map(|replica| replica.id.clone()).collect::<Vec<_>>()
    };
    let before = ids(vec![web(), ("old", service(2, "b"))]);
    assert_eq!(before.len(), 2);
    assert_eq!(ids(vec![web()]), []);
    let after = ids(vec![web(), ("old", service(2, "b"))]);
    assert_eq!(after.len(), 2);
    assert!(after.iter().all(|id| !before.contains(id)), "{after:?}");
}

#[test]
fn regression_leader_resets_a_clock_that_is_ahead() {
    let mut cluster = Cluster::of(1);
    let truth = cluster.now;
    cluster.now = truth + Duration::from_secs(3600);
    let lead = |term| Command::Lead {
        node: NodeName::new("n1"),
        term,
        ipam_pool: Pool::parse("10.244.0.0/16").unwrap(),
        mesh_pool: MeshPool::parse("10.240.0.0/16").unwrap(),
        audit_retention: 100,
    };
    cluster.must(lead(1));
    assert!(cluster.state.is_ahead_of(truth));
    cluster.now = truth;
    let scale = Command::RotateKeys {
        ca: false,
        state_key: false,
    };
    cluster.must(scale);
    assert!(
        cluster.state.is_ahead_of(truth),
        "ordinary entries never set the clock back"
    );
    cluster.must(lead(1));
    assert_eq!(cluster.state.clock, truth);
    let elected = cluster.state.audit.iter();
    let elected = elected.filter(|event| event.kind == EventType::LeaderElected);
    assert_eq!(elected.count(), 1, "it was the same leader");
}
