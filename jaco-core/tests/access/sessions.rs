//! A session of the console ends with its token, and the audit log shows what it derives from.

use std::sync::Arc;
use std::time::Duration;

use jaco_core::access::view::audit::{AuditFilter, AuditRow};
use jaco_core::access::{Author, Caller, Rights, Role, refusals, rpc};
use jaco_core::cluster::exposure::ApiExposure;
use jaco_core::cluster::{Applied, Command, Proposal};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::health::view::cluster::tokens;
use jaco_core::use_cases::exposure::expose;
use jaco_testkit::builders::{Cluster, try_command};
use serde_json::json;

use crate::support::shop;

const TOKEN_TTL: Duration = Duration::from_secs(60);

/// Returns a cluster with a shared console and two tokens.
fn shared() -> Cluster {
    let mut cluster = Cluster::of(3);

    let exposure = ApiExposure {
        domain: "ops.test".to_owned(),
        console: true,
        ..ApiExposure::default()
    };
    cluster.must(expose(Some(exposure)));

    for name in ["blog", "shop"] {
        cluster.must(Command::TokenIssue {
            hash: name.to_owned(),
            name: name.into(),
            rights: Rights {
                deployments: Some([name.into()].into()),
                ..Rights::default()
            },
            ttl: Some(TOKEN_TTL),
        });
    }
    cluster
}

fn commit(cluster: &mut Cluster, author: Author, command: Command) -> Applied {
    let proposal = Proposal {
        at: cluster.now,
        author,
        command,
    };
    cluster.propose(&proposal)
}

fn link(person: &str) -> Command {
    Command::IssueLink {
        hash: sha256_hex(person.as_bytes()),
        person: Some(person.to_owned()),
        role: Role::Deploy,
    }
}

/// Opens a session whose token has the person's name as its hash.
fn sign_in(cluster: &mut Cluster, issuer: &str, person: &str) {
    commit(cluster, Author::Token(issuer.to_owned()), link(person)).unwrap();

    let login = json!({"log_in": {
        "proof": {"link": sha256_hex(person.as_bytes())},
        "cookie_hash": format!("cookie of {person}"),
        "session": {"salt": "", "token_hash": person},
    }});
    let command = serde_json::from_value(login).unwrap();
    commit(cluster, Author::Member("n1".into()), command).unwrap();
}

fn caller(cluster: &Cluster, hash: &str) -> Result<Caller, Error> {
    Caller::of_token(&cluster.state, hash, cluster.now)
}

fn events(cluster: &Cluster, rights: &Rights, kind: &str) -> Vec<AuditRow> {
    let visible = Arc::new(cluster.state.clone()).visible_to(rights);

    AuditFilter::new(None, &[kind.to_owned()])
        .unwrap()
        .events(&visible, 0)
}

#[test]
fn session_issues_no_links() {
    let mut cluster = shared();
    sign_in(&mut cluster, "blog", "first");
    let session = caller(&cluster, "first").unwrap();

    let checked = try_command(&cluster.state, &session.author, &link("second"));
    assert_eq!(checked.unwrap_err().code, ErrorCode::PermissionDenied);
}

#[test]
fn session_expires_with_its_token() {
    let mut cluster = shared();
    sign_in(&mut cluster, "blog", "person");
    assert!(caller(&cluster, "person").is_ok());

    cluster.now = cluster.now + TOKEN_TTL;
    assert_eq!(
        caller(&cluster, "person").unwrap_err().code,
        ErrorCode::TokenRevoked
    );

    let tokens = &cluster.state.tokens;
    assert_eq!(tokens["person"].expires_at, tokens["blog"].expires_at);
}

#[test]
fn links_are_audited_and_push_out_no_other_event() {
    let mut cluster = shared();
    cluster.state.audit_retention = 100;
    sign_in(&mut cluster, "shop", "reviewer");
    let before = cluster.state.audit.clone();

    for number in 0..100 {
        sign_in(&mut cluster, "blog", &format!("person {number}"));
    }

    assert!(
        before
            .iter()
            .all(|event| cluster.state.audit.iter().any(|kept| kept == event))
    );
    let links = events(&cluster, &Rights::every(), "console_link_issue");
    assert_eq!(links[0].payload["name"], "reviewer (via shop)");
    assert_eq!(
        links.last().unwrap().payload["name"],
        "person 99 (via blog)"
    );
    assert_eq!(
        caller(&cluster, "person 99").unwrap().identity.origin(),
        "blog".into()
    );
}

#[test]
fn token_sees_the_pushes_of_its_images() {
    let mut cluster = shared();
    let push = Command::ImagePush {
        image: "jaco/blog/web:1".to_owned(),
        id: "id".to_owned(),
    };
    commit(&mut cluster, Author::Token("blog".to_owned()), push).unwrap();

    let seen_by = |name| {
        events(
            &cluster,
            &caller(&cluster, name).unwrap().rights,
            "image_push",
        )
    };
    assert_eq!(seen_by("blog")[0].payload["deployment"], "blog");
    assert_eq!(seen_by("shop"), []);
}

#[test]
fn event_has_one_type() {
    let cluster = shared();
    let exposed = events(&cluster, &Rights::every(), "api_expose");

    assert_eq!(json!(exposed[0])["type"], "api_expose");
    assert_eq!(events(&cluster, &Rights::every(), "config_set"), []);
}

#[test]
fn refusal_hides_the_tokens_of_other_teams() {
    let mut cluster = shared();
    let refused = commit(
        &mut cluster,
        Author::Token("blog".to_owned()),
        shop::restart("web"),
    );

    assert_eq!(refused.unwrap_err().details["holders"], "bootstrap");
}

#[test]
fn token_revokes_its_own_sessions_and_links() {
    let mut cluster = shared();
    sign_in(&mut cluster, "blog", "person");
    commit(
        &mut cluster,
        Author::Token("blog".to_owned()),
        link("guest"),
    )
    .unwrap();

    for name in ["person (via blog)", "guest (via blog)"] {
        let is_listed = |cluster: &Cluster| {
            tokens(&cluster.state)
                .tokens
                .iter()
                .any(|row| row.name.as_str() == name)
        };
        let revoke = Command::TokenRevoke {
            name: name.into(),
            force: false,
        };

        commit(
            &mut cluster,
            Author::Token("shop".to_owned()),
            revoke.clone(),
        )
        .unwrap_err();
        assert!(is_listed(&cluster));
        commit(&mut cluster, Author::Token("blog".to_owned()), revoke).unwrap();
        assert!(!is_listed(&cluster));
    }
}

#[test]
fn logout_and_expiry_are_audited() {
    let mut cluster = shared();
    sign_in(&mut cluster, "blog", "person");
    let logout = Command::LogOut {
        cookie_hash: "cookie of person".to_owned(),
    };
    commit(&mut cluster, Author::Member("n1".into()), logout).unwrap();

    assert_eq!(
        events(&cluster, &Rights::every(), "console_logout").len(),
        1
    );
    assert!(
        events(&cluster, &Rights::every(), "token_issue")
            .iter()
            .any(|event| event.payload.contains_key("expires_at"))
    );
}

#[test]
fn repeated_refusal_is_audited_once() {
    let mut cluster = shared();
    let call = rpc::of_path("/jaco.v1.Token/Issue").unwrap();
    let refuse = |cluster: &Cluster, token: &str| {
        refusals::audit(
            &cluster.state,
            "n1".into(),
            token.into(),
            call,
            [192, 0, 2, 9].into(),
        )
    };

    let command = refuse(&cluster, "blog").unwrap();
    commit(&mut cluster, Author::Member("n1".into()), command).unwrap();

    assert_eq!(
        events(&cluster, &Rights::every(), "call_refused")[0]
            .identity
            .as_str(),
        "blog"
    );
    assert!(refuse(&cluster, "blog").is_none());
    assert!(refuse(&cluster, "shop").is_some());
}

#[test]
fn admin_ends_all_sessions_of_a_person_by_name() {
    let mut cluster = shared();
    sign_in(&mut cluster, "blog", "person");
    let is_listed = |cluster: &Cluster| {
        let mut rows = tokens(&cluster.state).tokens.into_iter();
        rows.any(|row| row.name.as_str() == "person (via blog)")
    };
    let revoke = Command::TokenRevoke {
        name: "person".into(),
        force: false,
    };

    commit(
        &mut cluster,
        Author::Token("shop".to_owned()),
        revoke.clone(),
    )
    .unwrap_err();
    assert!(is_listed(&cluster));
    cluster.must(revoke);
    assert!(!is_listed(&cluster));
}
