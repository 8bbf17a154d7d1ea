//! Issues links to the shared console, and opens and ends its sessions.

use std::fmt::Display;
use std::time::Duration;

use super::events::record_limited;
use crate::access::console_logins::{LINK_TTL, SESSION_TTL};
use crate::access::entry::EntryCaller;
use crate::access::{Rights, Role};
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::console_logins::{ConsoleLogin, ConsoleSession, LoginProof};
use crate::cluster::state::ClusterState;
use crate::cluster::token::OperatorToken;
use crate::error::{Error, ErrorCode};
use crate::id::{Identity, IdentityKind};
use crate::time::Timestamp;

/// Maximum number of links and sessions with the rights of one token.
const MAX_PER_ISSUER: usize = 256;
/// Maximum number of sessions of one person. A further one ends the oldest.
const MAX_PER_PERSON: usize = 8;
const MAX_PERSON: usize = 100;
const HASH_LENGTH: usize = 64;

pub(crate) fn issue_link(
    state: &mut ClusterState,
    caller: &EntryCaller,
    hash: &str,
    person: Option<&str>,
    role: Role,
) -> Applied {
    if caller.identity.kind() != IdentityKind::Direct {
        let message = "a session cannot issue links; run `jaco console --link` with a token";
        return Err(Error::new(ErrorCode::PermissionDenied, message));
    }
    if hash.len() != HASH_LENGTH || state.logins.contains_key(hash) {
        return Err(Error::invalid("link", "the link is malformed"));
    }

    let mut link = derive(
        state,
        &caller.identity,
        &caller.rights,
        person.unwrap_or("console"),
    )?;
    link.rights.role = link.rights.role.min(role);
    audit(state, &caller.identity, EventType::ConsoleLinkIssue, &link);
    state.logins.insert(hash.to_owned(), link);
    Ok(Outcome::Done)
}

/// Returns a link with the rights of `issuer`, but never those of an admin.
fn derive(
    state: &mut ClusterState,
    issuer: &Identity,
    rights: &Rights,
    person: &str,
) -> Result<ConsoleLogin, Error> {
    end_invalid(state);
    let hash = state.active_token(issuer).map(|(hash, _)| hash.clone());
    let own = state.logins.values().filter(|login| login.issuer == hash);

    let rules = [
        (
            state
                .exposure
                .as_ref()
                .is_some_and(|exposure| exposure.console),
            "the console is not shared; an admin can run `jaco api expose <domain> --console`",
        ),
        (
            (1..=MAX_PERSON).contains(&person.chars().count()),
            "a person's name must have 1 to 100 characters",
        ),
        (
            own.count() < MAX_PER_ISSUER,
            "this token already has 256 links and sessions; wait until some expire",
        ),
    ];
    Error::unless_all_hold("console", &rules)?;

    Ok(ConsoleLogin {
        expires_at: expiry(state, hash.as_deref(), LINK_TTL),
        issuer: hash,
        identity: Identity::of_session(person, issuer),
        rights: Rights {
            role: rights.role.min(Role::Deploy),
            ..rights.clone()
        },
        session: None,
    })
}

/// Returns the end of a link or session that begins now. It does not outlast its issuer's token.
fn expiry(state: &ClusterState, issuer: Option<&str>, lifetime: Duration) -> Timestamp {
    let own = state.clock + lifetime;

    match issuer.and_then(|hash| state.tokens.get(hash)?.expires_at) {
        Some(of_issuer) if of_issuer < own => of_issuer,
        _ => own,
    }
}

pub(crate) fn log_in(
    state: &mut ClusterState,
    proof: LoginProof,
    cookie_hash: &str,
    session: ConsoleSession,
) -> Applied {
    let invalid = || Error::new(ErrorCode::TokenInvalid, "this login is no longer valid");
    end_invalid(state);

    let provider = state.exposure.iter().find_map(|own| own.provider.as_ref());
    let lifetime = match (&proof, provider) {
        (LoginProof::SignOn { .. }, Some(provider)) => {
            Duration::from_secs(provider.session_seconds)
        }
        _ => SESSION_TTL,
    };

    let mut login = match proof {
        LoginProof::Link(hash) => {
            let link = state.logins.remove(&hash);
            link.filter(|link| link.session.is_none())
                .ok_or_else(invalid)?
        }
        LoginProof::SignOn { person, token } => {
            // An admin may have changed the settings while the person was at the provider.
            let mut grants = state.exposure.iter().flat_map(|own| own.grants());
            if !grants.any(|(_, granted)| *granted == token) {
                return Err(invalid());
            }
            drop(grants);

            let Some((_, active)) = state.active_token(&token) else {
                let message = format!(
                    "the token \"{token}\" of your group has expired or was revoked; an admin can \
                     issue it again"
                );
                return Err(Error::new(ErrorCode::TokenInvalid, message));
            };
            let rights = active.rights.clone();
            derive(state, &token, &rights, &person)?
        }
    };
    end_oldest_of(state, &login.identity);

    login.expires_at = expiry(state, login.issuer.as_deref(), lifetime);
    let token = OperatorToken {
        identity: login.identity.clone(),
        rights: login.rights.clone(),
        issued_at: state.clock,
        revoked_at: None,
        expires_at: Some(login.expires_at),
    };
    state.tokens.insert(session.token_hash.clone(), token);
    login.session = Some(session);

    audit(state, &login.identity, EventType::ConsoleLogin, &login);
    state.logins.insert(cookie_hash.to_owned(), login);
    Ok(Outcome::Done)
}

fn audit(state: &mut ClusterState, by: &Identity, kind: EventType, login: &ConsoleLogin) {
    let payload: &[(&str, &dyn Display)] =
        &[("name", &login.identity), ("role", &login.rights.role)];
    record_limited(state, by, kind, payload);
}

fn end_oldest_of(state: &mut ClusterState, person: &Identity) {
    let mut own = Vec::from_iter(state.logins.clone());
    own.retain(|(_, login)| login.identity == *person && login.session.is_some());

    let oldest = own.iter().min_by_key(|(_, login)| login.expires_at);
    if let Some((hash, _)) = oldest.filter(|_| own.len() >= MAX_PER_PERSON) {
        end(state, hash);
    }
}

pub(crate) fn log_out(state: &mut ClusterState, hash: &str) -> Applied {
    if let Some(login) = state.logins.get(hash).cloned() {
        audit(state, &login.identity, EventType::ConsoleLogout, &login);
    }

    end(state, hash);
    Ok(Outcome::Done)
}

fn end(state: &mut ClusterState, hash: &str) {
    if let Some(session) = state.logins.remove(hash).and_then(|login| login.session) {
        state.tokens.remove(&session.token_hash);
    }
}

/// Ends the links and sessions that match, and those that are no longer valid.
pub(crate) fn end_where(state: &mut ClusterState, matches: impl Fn(&ConsoleLogin) -> bool) {
    for (hash, login) in state.logins.clone() {
        if matches(&login) || !login.is_valid(state, state.clock) {
            end(state, &hash);
        }
    }
}

fn end_invalid(state: &mut ClusterState) {
    end_where(state, |_| false);
}
