//! Limits on the damage from removed nodes, old backups, failed logins and eavesdroppers.

use std::time::Duration;

use jaco_core::access::{Author, Caller};
use jaco_core::cluster::audit::EventType;
use jaco_core::cluster::backup::active_tokens;
use jaco_core::cluster::{ClusterState, Command, Proposal};
use jaco_core::error::ErrorCode;
use jaco_core::id::{Identity, NodeName};
use jaco_core::manifest::spec::FileKind;
use jaco_core::members::restore::{restored, without_tokens};
use jaco_core::members::view::keys::exposed_files;
use jaco_core::members::vouching::{UnknownKey, unknown_key, vouches};
use jaco_core::volumes::view::backup::cleartext_warning;
use jaco_testkit::builders::{Cluster, new_node, try_command};

#[test]
fn unknown_key_needs_a_voucher_after_a_removal() {
    let mut cluster = Cluster::of(3);
    assert_eq!(unknown_key(&cluster.state, 1, false), UnknownKey::Accept);
    cluster.must(Command::NodeRemove {
        node: NodeName::new("n3"),
        force: true,
        is_compromised: false,
    });
    let state = &cluster.state;
    assert_eq!(
        unknown_key(state, 1, false),
        UnknownKey::Ask(vec!["n2:7001".to_owned()])
    );
    assert_eq!(unknown_key(state, 1, true), UnknownKey::Refuse);
    assert_eq!(unknown_key(state, 4, false), UnknownKey::Accept, "joining");
    assert!(vouches(state, "key-n2", "any"));
    assert!(!vouches(state, "key-n3", "any") && !vouches(state, "new", "serial-n2"));
}

#[test]
fn failed_logins_do_not_evict_other_audit_events() {
    let mut state = Cluster::of(1).state;
    state.audit_retention = 100;
    let before = state.audit.iter().len();
    let fail = |state: &mut ClusterState| {
        let node = NodeName::new("n1");
        let caller = Caller {
            author: Author::Member(node.clone()),
            ..Caller::local(node.clone(), 0, "root".to_owned())
        };
        let command = Command::LoginFailed {
            node,
            address: None,
            count: 1,
        };
        try_command(state, &caller.author, &command)?;
        let proposal = Proposal {
            at: state.clock,
            author: caller.author,
            command,
        };
        jaco_core::log::decide(state, &proposal)
    };
    assert_eq!((0..200).filter(|_| fail(&mut state).is_ok()).count(), 10);
    state.clock = state.clock + Duration::from_secs(86_400);
    assert_eq!((0..200).filter(|_| fail(&mut state).is_ok()).count(), 1);
    assert_eq!(state.audit.iter().len(), before + 11);
}

#[test]
fn restore_lists_its_tokens_or_revokes_them() {
    let backup = Cluster::of(2).state;
    let (state, _) = restored(&backup, &new_node("new"), backup.clock).unwrap();
    assert_eq!(active_tokens(&state), [Identity::new("bootstrap")]);
    let state = without_tokens(state);
    assert!(active_tokens(&state).is_empty() && state.join_tokens.is_empty());
    for hash in backup.tokens.keys() {
        let refused = state.authenticate(hash, state.clock).unwrap_err();
        assert_eq!(refused.code, ErrorCode::TokenRevoked);
    }
    assert_eq!(state.audit.last().unwrap().kind, EventType::TokenRevoke);
}

#[test]
fn unused_cluster_secrets_count_as_exposed() {
    let mut cluster = Cluster::of(1);
    cluster.must(Command::FileSet {
        kind: FileKind::Secret,
        name: "spare".into(),
        hash: "0".repeat(64),
        size: 1,
    });
    assert_eq!(exposed_files(&cluster.state), ["secret/spare"]);
}

#[test]
fn public_bucket_without_tls_gets_a_warning() {
    let warns = |host| cleartext_warning(&format!("http://{host}")).is_some();
    for host in [
        "s3.example.com/a",
        "203.0.113.9:9000",
        "[2001:db8::1]",
        "10.0.0.1.example.com",
    ] {
        assert!(warns(host), "{host}");
    }
    for host in ["10.0.0.1:9000", "[fd00::1]:9000", "minio", "s3.internal/"] {
        assert!(!warns(host), "{host}");
    }
    assert_eq!(cleartext_warning("https://s3.example.com"), None);
}
