//! The claims of an OpenID Connect provider decide who signs in, and with which token.

use jaco_core::access::oidc::SignInAttempt;
use jaco_core::cluster::exposure::IdentityProvider;
use jaco_core::context::{DomainAccess, Remote};
use jaco_core::error::ErrorCode;
use serde_json::{Value, json};

fn admit(more: &Value) -> Result<String, ErrorCode> {
    let grant = |who: &str, token: &str| (who.to_owned(), token.into());
    let provider = IdentityProvider {
        client_id: "jaco".to_owned(),
        groups_claim: "roles".to_owned(),
        people: vec![
            grant("ada@example.com", "lead"),
            grant("*@example.com", "staff"),
        ],
        groups: vec![grant("ops", "oncall"), grant("dev", "developers")],
        ..IdentityProvider::default()
    };
    let attempt = SignInAttempt::new("secret", None);

    let claims = json!({"sub": "7", "aud": "jaco", "nonce": attempt.challenge});
    let mut claims = claims.as_object().unwrap().clone();
    claims.extend(more.as_object().unwrap().clone());
    let (person, token) = provider
        .admit(&claims, &attempt)
        .map_err(|error| error.code)?;
    Ok(format!("{person} as {token}"))
}

#[test]
fn first_matching_address_or_group_gives_the_token() {
    for (claims, expected) in [
        (
            json!({"email": "Ada@Example.com", "email_verified": true, "roles": ["ops"]}),
            "Ada@Example.com as lead",
        ),
        (
            json!({"email": "bo@example.com", "email_verified": "true"}),
            "bo@example.com as staff",
        ),
        (
            json!({"email": "bo@example.com", "email_verified": true, "roles": "dev"}),
            "bo@example.com as developers",
        ),
        (json!({"roles": ["dev", "ops"]}), "#7 as oncall"),
        (
            json!({"roles": "dev", "preferred_username": "ada@example.com"}),
            "ada@example.com #7 as developers",
        ),
        (
            json!({"roles": "dev", "aud": ["wiki", "jaco"], "azp": "jaco"}),
            "#7 as developers",
        ),
    ] {
        assert_eq!(admit(&claims).as_deref(), Ok(expected));
    }
}

#[test]
fn anyone_else_is_refused() {
    for claims in [
        json!({}),
        json!({"groups": ["ops"]}),
        json!({"roles": ["ops-former", "Dev"]}),
        json!({"email": "ada@example.com"}),
        json!({"email": "ada@example.com", "email_verified": false}),
        json!({"email": "ada@example.com.test", "email_verified": true}),
        json!({"email": "ada@example.com@other.test", "email_verified": true}),
        json!({"email": "ada@sub.example.com", "email_verified": true}),
    ] {
        assert_eq!(admit(&claims), Err(ErrorCode::PermissionDenied), "{claims}");
    }
}

#[test]
fn token_of_another_client_or_attempt_is_refused() {
    for claims in [
        json!({"roles": "ops", "aud": "wiki"}),
        json!({"roles": "ops", "aud": null}),
        json!({"roles": "ops", "azp": "wiki"}),
        json!({"roles": "ops", "aud": ["wiki", "jaco"]}),
        json!({"roles": "ops", "nonce": "earlier"}),
        json!({"roles": "ops", "nonce": null}),
    ] {
        assert_eq!(admit(&claims), Err(ErrorCode::TokenInvalid), "{claims}");
    }
}

#[test]
fn state_of_an_attempt_has_only_a_challenge_and_a_port() {
    // The example of RFC 7636, appendix B.
    let attempt = SignInAttempt::new("dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk", Some(8400));
    let state = attempt.state();
    assert_eq!(state, "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM.8400");

    assert_eq!(SignInAttempt::parse(&state), Some(attempt));
    for damaged in [
        "",
        "é",
        &format!("{state}@evil.test"),
        &state[1..],
        &format!("{state}0"),
    ] {
        assert_eq!(SignInAttempt::parse(damaged), None, "{damaged}");
    }
}

#[test]
fn session_is_stored_as_a_context() {
    let remote = Remote::Exposed(DomainAccess {
        host: "ops.example.com:8443".to_owned(),
        ca_cert: Some("certificate\n".to_owned()),
        token: "5ec2e7".to_owned().into(),
    });

    assert_eq!(remote.addresses(), ["https://ops.example.com:8443"]);
    assert_eq!(Remote::parse(&remote.file()), Ok(remote));
}
