//! Access control: a token cannot change anything outside its role and its deployments.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::rpc::{self, RPCS};
use jaco_core::access::{Author, Caller, Rights, Role, entry, logins};
use jaco_core::cluster::audit::EventType;
use jaco_core::cluster::command::ApplyOrigin;
use jaco_core::cluster::registry_logins::RegistryName;
use jaco_core::cluster::state::CertificateStatus;
use jaco_core::cluster::way_back::{RollbackOrder, RollbackScope};
use jaco_core::cluster::{Applied, ClusterState, Command, Outcome, Proposal};
use jaco_core::deployments::decide::deploy;
use jaco_core::error::ErrorCode;
use jaco_core::hash::sha256_hex;
use jaco_core::id::{DeploymentName, Domain, Identity, NodeName, ServiceName};
use jaco_core::manifest::spec::DeploymentSpec;
use jaco_core::ports::Ids;
use jaco_core::time::Timestamp;
use jaco_testkit::builders::{Cluster, bundle, deployment, revert, service};
use jaco_testkit::docs::assert_page_ends_with;
use proptest::prelude::*;

const DAY: Duration = Duration::from_secs(86_400);

fn two() -> Cluster {
    let mut cluster = Cluster::of(3);
    for name in ["a", "b"] {
        let spec = deployment(name, [("web", service(1, "1"))]);
        cluster.deploy(spec).unwrap();
    }
    cluster.settle();
    cluster
}

fn write(cluster: &mut Cluster, author: Author, command: Command) -> Applied {
    let proposal = Proposal {
        at: cluster.now,
        author,
        command,
    };
    jaco_core::log::decide(&mut cluster.state, &proposal)
}

fn root() -> Author {
    Author::Local {
        node: NodeName::new("n1"),
        uid: 0,
        user: "root".to_owned(),
    }
}

fn token(secret: &str) -> Author {
    Author::Token(secret.to_owned())
}

fn issue(secret: &str, rights: Rights) -> Command {
    Command::TokenIssue {
        hash: secret.to_owned(),
        name: Identity::new(secret),
        rights,
        ttl: None,
    }
}

fn bound_to(name: &str) -> Rights {
    Rights {
        deployments: Some(BTreeSet::from([name.into()])),
        ..Rights::of(Role::Deploy)
    }
}

fn changed(name: &str, hash: &str) -> Command {
    let spec = deployment(name, [("web", service(2, hash))]);
    applied(spec)
}

fn applied(spec: DeploymentSpec) -> Command {
    Command::Apply {
        bundle: Arc::new(bundle()),
        spec: Arc::new(spec),
        origin: ApplyOrigin::Files,
    }
}

fn code(applied: Applied) -> ErrorCode {
    applied.unwrap_err().code
}

#[test]
fn deploy_token_cannot_manage_other_tokens() {
    let mut cluster = two();
    let mut other = issue("other", Rights::of(Role::Read));
    write(&mut cluster, root(), issue("dev", Rights::of(Role::Deploy))).unwrap();
    write(&mut cluster, root(), other.clone()).unwrap();
    if let Command::TokenIssue { name, rights, .. } = &mut other {
        (*name, *rights) = (Identity::new("more"), Rights::every());
    }
    let invite = Command::JoinTokenIssue {
        hash: "j".to_owned(),
        node: None,
        sans: vec![],
        ttl: DAY,
    };
    let revoke = |name: &str| Command::TokenRevoke {
        name: Identity::new(name),
        force: true,
    };
    let remove = Command::NodeRemove {
        node: NodeName::new("n3"),
        force: true,
        is_compromised: false,
    };
    for command in [other, invite, revoke("bootstrap"), remove] {
        let error = write(&mut cluster, token("dev"), command).unwrap_err();
        assert_eq!(error.code, ErrorCode::PermissionDenied);
        assert_eq!(error.details["right"], "admin");
        assert_eq!(error.details["holders"], "bootstrap");
    }
    // A token can revoke itself.
    write(&mut cluster, token("dev"), revoke("dev")).unwrap();
    let after = write(&mut cluster, token("dev"), changed("a", "2"));
    assert_eq!(code(after), ErrorCode::TokenRevoked);
}

#[test]
fn expired_or_revoked_token_cannot_write() {
    let mut cluster = two();
    let mut short = issue("short", Rights::of(Role::Deploy));
    if let Command::TokenIssue { ttl, .. } = &mut short {
        *ttl = Some(DAY);
    }
    write(&mut cluster, root(), short).unwrap();
    write(&mut cluster, token("short"), changed("a", "2")).unwrap();
    cluster.now = cluster.now + DAY;
    let late = write(&mut cluster, token("short"), changed("a", "3"));
    assert_eq!(code(late), ErrorCode::TokenRevoked);
    assert_eq!(
        code(write(&mut cluster, token("?"), changed("a", "3"))),
        ErrorCode::TokenInvalid
    );
    // A slow clock on the queried node does not revive the token.
    cluster.must(Command::BackupBegun);
    let asked = Caller::of_token(&cluster.state, "short", Timestamp(0));
    assert_eq!(asked.unwrap_err().code, ErrorCode::TokenRevoked);
    // The name can be reused, and the old token is dropped after 30 days.
    cluster.now = cluster.now + DAY * 30;
    let again = Command::TokenIssue {
        hash: "short2".to_owned(),
        name: Identity::new("short"),
        rights: Rights::default(),
        ttl: None,
    };
    write(&mut cluster, root(), again).unwrap();
    assert!(!cluster.state.tokens.contains_key("short"));
}

#[test]
fn privileged_right_is_checked_by_every_command() {
    let mut cluster = two();
    let mut spec = deployment("a", [("web", service(1, "p"))]);
    for service in spec.services.values_mut() {
        service.container.privileged = true;
    }
    let privileged = spec.clone();
    write(&mut cluster, root(), issue("dev", Rights::of(Role::Deploy))).unwrap();
    let tried = write(&mut cluster, token("dev"), applied(spec.clone()));
    assert_eq!(code(tried), ErrorCode::PermissionDenied);
    write(&mut cluster, root(), applied(spec)).unwrap();
    // `scale` and `rollback` can start a privileged container without a new manifest.
    let scale = Command::Scale {
        deployment: DeploymentName::new("a"),
        service: ServiceName::new("web"),
        replicas: 3,
    };
    let tried = write(&mut cluster, token("dev"), scale);
    assert_eq!(code(tried), ErrorCode::PermissionDenied);
    let number = cluster.state.deployments[&DeploymentName::new("a")].current;
    write(&mut cluster, root(), changed("a", "9")).unwrap();
    let mut order = RollbackOrder::new("a".into(), RollbackScope::Revision, Some(number));
    order.terms.accepted.insert("web".to_owned());
    let back = Command::go_back(order);
    let tried = write(&mut cluster, token("dev"), back.clone());
    assert_eq!(code(tried), ErrorCode::PermissionDenied);
    write(&mut cluster, root(), back).unwrap();
    let noted = |kind| {
        cluster
            .state
            .audit
            .iter()
            .filter(|e| e.kind == kind)
            .count()
    };
    assert_eq!(noted(EventType::PrivilegedWorkloadAdmitted), 2);
    let rights = Rights::of(Role::Deploy);
    let planned = deploy::admits(&cluster.state, &privileged, &rights);
    assert_eq!(planned.unwrap_err().code, ErrorCode::PermissionDenied);
}

fn published(node: &NodeName) -> Command {
    let published = serde_json::json!({"published": {"node": node, "index": 3}});
    serde_json::from_value(published).unwrap()
}

#[test]
fn member_can_only_report_on_itself() {
    let mut cluster = two();
    let (n1, n2) = (NodeName::new("n1"), NodeName::new("n2"));
    let member = |node: &NodeName| Author::Member(node.clone());
    write(&mut cluster, member(&n1), published(&n1)).unwrap();
    let forged = write(&mut cluster, member(&n2), published(&n1));
    assert_eq!(code(forged), ErrorCode::PermissionDenied);
    let token = issue("mine", Rights::every());
    let forged = write(&mut cluster, member(&n2), token.clone());
    assert_eq!(code(forged), ErrorCode::PermissionDenied);
    let gone = write(&mut cluster, member(&"n9".into()), published(&"n9".into()));
    assert_eq!(code(gone), ErrorCode::NodeNotFound);
    // A member cannot forward for another node's socket, or forward leader-only commands.
    let schedule = Command::Schedule {
        after: 0,
        steps: vec![],
    };
    for (author, command, is_let) in [
        (root(), token.clone(), false),
        (member(&n2), schedule, false),
        (member(&n1), published(&n1), false),
        (member(&n2), published(&n2), true),
        (Author::Token("t".to_owned()), token, true),
    ] {
        assert_eq!(entry::may_forward(&n2, &author, &command).is_ok(), is_let);
    }
}

#[test]
fn socket_user_is_recorded_in_audit_log() {
    let mut cluster = two();
    let author = Author::Local {
        node: NodeName::new("n2"),
        uid: 1000,
        user: "ada".to_owned(),
    };
    let command = Command::NodeDrain {
        node: NodeName::new("n1"),
        drain: true,
    };
    write(&mut cluster, author, command).unwrap();
    let event = cluster.state.audit.last().unwrap();
    assert_eq!(
        (event.kind, event.identity.as_str()),
        (EventType::NodeDrain, "local")
    );
    assert_eq!(
        (&*event.payload["uid"], &*event.payload["user"]),
        ("1000", "ada")
    );
}

#[test]
fn removed_members_key_is_rejected() {
    let mut cluster = Cluster::of(3);
    let node = cluster.state.nodes["n3"].clone();
    let standing = |cluster: &Cluster| cluster.state.certificate_status(&node.key_hash, "forged");
    assert_eq!(
        standing(&cluster),
        CertificateStatus::Member(node.name.clone())
    );
    assert_eq!(
        cluster.state.certificate_status("forged", &node.serial),
        CertificateStatus::Unknown
    );
    let remove = Command::NodeRemove {
        node: node.name.clone(),
        force: true,
        is_compromised: false,
    };
    write(&mut cluster, root(), remove).unwrap();
    assert_eq!(standing(&cluster), CertificateStatus::Removed);
}

#[test]
fn failed_logins_are_reported_once_a_minute() {
    let mut logins = logins::Logins::default();
    let start = Timestamp(1_000_000);
    let address = |n: u32| std::net::Ipv4Addr::from(n).into();
    let mut reported = 0;
    for n in 0..5_000u64 {
        let now = start + Duration::from_millis(n);
        reported += u32::from(logins.fail(address(7), now).is_some());
    }
    assert_eq!(reported, 1);
    assert!(logins.admit(address(7), start).is_err());
    assert!(logins.admit(address(8), start).is_ok());
    let later = start + logins::REPORT_INTERVAL;
    assert!(logins.admit(address(7), later).is_ok());
    assert_eq!(logins.fail(address(7), later).unwrap().count, 5_000);
    // Addresses beyond the limit share one report.
    let crowd = (0..10_000).filter(|n| logins.fail(address(100 + n), later).is_some());
    assert!(crowd.count() <= logins::MAX_ADDRESSES);
}

#[test]
fn rights_page_matches_the_table() {
    assert_page_ends_with("reference/rights.md", &rpc::page());
    let paths: BTreeSet<_> = RPCS.iter().map(|rpc| rpc.path).collect();
    assert_eq!(paths.len(), RPCS.len(), "duplicate row");
}

/// Returns the part of the state that a token limited to `a` must not change.
fn outside(state: &ClusterState) -> impl PartialEq + std::fmt::Debug + use<> {
    let others = state
        .deployments
        .iter()
        .filter(|(name, _)| name.as_str() != "a");
    let others: Vec<_> = others.map(|(_, d)| Arc::clone(d)).collect();
    let tokens: Vec<_> = state.tokens.values().cloned().collect();
    let nodes: Vec<_> = state.nodes.values().cloned().collect();
    (
        others,
        tokens,
        nodes,
        state.join_tokens.clone(),
        state.certs.clone(),
        state.registries.clone(),
    )
}

fn any_command() -> impl Strategy<Value = Command> {
    let name = || prop_oneof![Just("a"), Just("b"), Just("c")].prop_map(DeploymentName::new);
    let node = || prop_oneof![Just("n1"), Just("n2")].prop_map(NodeName::new);
    let who = || prop_oneof![Just("dev"), Just("bootstrap"), Just("x")].prop_map(Identity::new);
    prop_oneof![
        (name(), "[a-z]").prop_map(|(name, hash)| changed(name.as_str(), &hash)),
        name().prop_map(|deployment| Command::Delete { deployment }),
        name().prop_map(|deployment| revert(deployment, None)),
        name().prop_map(|deployment| Command::ShowSecrets { deployment }),
        (name(), 0..5u32).prop_map(|(deployment, replicas)| Command::Scale {
            deployment,
            service: ServiceName::new("web"),
            replicas,
        }),
        name().prop_map(|deployment| Command::Restart {
            deployment,
            service: None,
            recreate: false,
        }),
        (who(), any::<bool>()).prop_map(|(name, every)| Command::TokenIssue {
            hash: format!("of-{name}"),
            name,
            rights: if every {
                Rights::every()
            } else {
                Rights::default()
            },
            ttl: None,
        }),
        who()
            .prop_filter("a token can revoke itself", |name| name.as_str() != "dev")
            .prop_map(|name| Command::TokenRevoke { name, force: true }),
        node().prop_map(|node| Command::NodeDrain { node, drain: true }),
        node().prop_map(|node| Command::NodeRemove {
            node,
            force: true,
            is_compromised: false
        }),
        node().prop_map(|node| published(&node)),
        Just(Command::CertificateRenew {
            domain: Domain::new("a.test")
        }),
        Just(Command::RegistryLogout {
            registry: RegistryName::parse("r.example").unwrap()
        }),
        Just(Command::Schedule {
            after: 0,
            steps: vec![]
        }),
    ]
}

proptest! {
    #[test]
    fn token_changes_nothing_outside_its_rights(
        commands in proptest::collection::vec((any_command(), 0..3usize), 1..20),
    ) {
        let mut cluster = two();
        let reader = Rights { role: Role::Read, ..bound_to("a") };
        for (name, rights) in [("dev", bound_to("a")), ("reader", reader)] {
            write(&mut cluster, root(), issue(name, rights)).unwrap();
        }
        for (command, who) in commands {
            let before = outside(&cluster.state);
            let everything = cluster.state.clone();
            let secret = ["dev", "reader", "unknown"][who];
            let applied = write(&mut cluster, token(secret), command);
            prop_assert_eq!(before, outside(&cluster.state));
            if who > 0 {
                prop_assert!(applied.is_err());
            }
            if applied.is_err() {
                let mut same = everything;
                same.index = cluster.state.index;
                same.clock = cluster.state.clock;
                prop_assert_eq!(&same, &cluster.state);
            }
        }
        let seen = Arc::new(cluster.state.clone()).visible_to(&bound_to("a"));
        prop_assert!(seen.deployments.keys().all(|name| name.as_str() == "a"));
        let named = seen.audit.iter().map(|event| event.payload.get("deployment"));
        prop_assert!(named.flatten().all(|name| name == "a"));
    }
}

#[test]
fn regression_retried_write_runs_once() {
    let mut cluster = Cluster::of(1);
    let mut caller = Caller::local(NodeName::new("n1"), 0, "root".to_owned());
    caller.write_id = Some("a1".repeat(32).into());
    let again = caller.secret(&NoIds);
    assert_eq!(
        caller.secret(&NoIds),
        again,
        "a repeated issue shows the same secret"
    );
    let issue = Command::TokenIssue {
        hash: sha256_hex(again.as_bytes()),
        name: Identity::new("dev"),
        rights: Rights::of(Role::Deploy),
        ttl: None,
    };
    for _ in 0..3 {
        let written = write(
            &mut cluster,
            caller.author.clone(),
            caller.once(issue.clone()),
        );
        assert_eq!(written, Ok(Outcome::Done));
    }
    let issued = cluster.state.audit.iter();
    let issued = issued.filter(|event| event.kind == EventType::TokenIssue);
    assert_eq!(issued.count(), 1);
    caller.write_id = Some("b2".repeat(32).into());
    let other = write(&mut cluster, caller.author.clone(), caller.once(issue));
    assert!(
        other.is_err(),
        "another write of the same name is another write"
    );
}

#[test]
fn regression_write_id_is_bound_to_its_caller() {
    let mut cluster = two();
    write(&mut cluster, root(), issue("dev", bound_to("a"))).unwrap();
    let mut caller = Caller::of_token(&cluster.state, "dev", cluster.now).unwrap();
    caller.write_id = Some("a1".repeat(32).into());
    let mut show = |name| {
        let deployment = DeploymentName::new(name);
        let command = caller.once(Command::ShowSecrets { deployment });
        write(&mut cluster, caller.author.clone(), command)
    };
    assert_eq!(show("a"), Ok(Outcome::Done));
    assert!(show("b").is_err());
}

/// A random source for code that must not use one.
struct NoIds;

impl Ids for NoIds {
    fn fill(&self, _: &mut [u8]) {
        unreachable!("no random value is needed")
    }
}
