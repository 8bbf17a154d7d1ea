//! A token covers all deployments only on request.

use std::time::Duration;

use jaco_core::access::token_request::{RequestedScope, TokenRequest};
use jaco_core::access::{Rights, Role};
use jaco_core::cluster::{ClusterState, Command};
use jaco_core::error::Error;
use jaco_testkit::builders::Cluster;

const DAY: Duration = Duration::from_secs(86_400);

fn request(role: Option<Role>, scope: Option<RequestedScope>) -> TokenRequest {
    TokenRequest {
        name: "ci".into(),
        role,
        scope,
        allow_host: false,
        allow_privileged: false,
        ttl: None,
    }
}

fn issued(
    state: &ClusterState,
    request: TokenRequest,
) -> Result<(Rights, Option<Duration>), Error> {
    match request.into_command(state, "new".to_owned())? {
        Command::TokenIssue { rights, ttl, .. } => Ok((rights, ttl)),
        other => panic!("{other:?}"),
    }
}

#[test]
fn new_name_needs_a_scope_unless_it_is_an_admin() {
    let state = Cluster::of(1).state;

    let error = issued(&state, request(None, None)).unwrap_err();
    assert!(error.message.contains("--all"), "{error}");

    let all = issued(&state, request(None, Some(RequestedScope::All)));
    assert_eq!(all.unwrap().0, Rights::of(Role::Deploy));
    let admin = issued(&state, request(Some(Role::Admin), None));
    assert_eq!(admin.unwrap().0, Rights::of(Role::Admin));
}

#[test]
fn known_name_keeps_its_limits_but_no_host_access() {
    let limited = Rights {
        deployments: Some(["shop".into()].into()),
        ..Rights::of(Role::Read)
    };
    let mut cluster = Cluster::of(1);
    cluster.must(Command::TokenIssue {
        hash: "old".to_owned(),
        name: "ci".into(),
        rights: Rights {
            allow_host: true,
            ..limited.clone()
        },
        ttl: Some(DAY),
    });

    let again = issued(&cluster.state, request(None, None)).unwrap();
    assert_eq!(again, (limited, Some(DAY)));

    let wider = issued(&cluster.state, request(None, Some(RequestedScope::All)));
    assert_eq!(wider.unwrap().0, Rights::of(Role::Read));
}
