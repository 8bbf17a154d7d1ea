use std::fmt::Display;
use std::time::Duration;

use super::events::record_limited;
use crate::v3::access::entry::EntryCaller;
use crate::v3::access::{Rights, Role};
use crate::v3::cluster::command::{Applied, Outcome};
use crate::v3::cluster::console_logins::{
    ConsoleLogin, ConsoleSession, LINK_TTL, LoginProof, SESSION_TTL,
};
use crate::v3::cluster::event_kind::EventKind;
use crate::v3::cluster::exposure::ApiExposure;
use crate::v3::cluster::state::ClusterState;
use crate::v3::cluster::token::OperatorToken;
use crate::v3::codec::records::RecordKind;
use crate::v3::error::{Error, ErrorCode};
use crate::v3::id::Identity;
use crate::v3::time::Timestamp;

const MAX_PER_ISSUER: usize = 256;
const MAX_PER_PERSON: usize = 8;
const MAX_PERSON: usize = 100;
const HASH_LENGTH: usize = 64;

pub(super) fn issue_link(
    state: &mut ClusterState,
    caller: &EntryCaller,
    hash: &str,
    person: Option<&str>,
    role: Role,
) -> Applied {
    if hash.len() != HASH_LENGTH || state.record::<ConsoleLogin>(hash).is_some() {
        return Err(Error::invalid("link", "the link is malformed"));
    }

    let mut link = derive(
        state,
        &caller.identity,
        &caller.rights,
        person.unwrap_or("console"),
    )?;
    link.rights.role = link.rights.role.min(role);
    state.store_record(hash, &link);

    if state.enter_format_3() {
        state.remove_unreadable_records(RecordKind::Login);
        audit(state, &caller.identity, EventKind::ConsoleLinkIssue, &link);
    }
    Ok(Outcome::Done)
}

fn derive(
    state: &mut ClusterState,
    issuer: &Identity,
    rights: &Rights,
    person: &str,
) -> Result<ConsoleLogin, Error> {
    end_invalid(state);
    let hash = state.active_token(issuer).map(|(hash, _)| hash.clone());
    let logins = state.records::<ConsoleLogin>();
    let own = logins.iter().filter(|(_, login)| login.issuer == hash);

    let rules = [
        (
            ApiExposure::of(state).is_some_and(|exposure| exposure.console),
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

fn expiry(state: &mut ClusterState, issuer: Option<&str>, lifetime: Duration) -> Timestamp {
    let own = state.clock + lifetime;

    match issuer.and_then(|hash| state.tokens.get(hash)?.expires_at) {
        Some(of_issuer) if of_issuer < own && state.enter_format_3() => of_issuer,
        _ => own,
    }
}

pub(super) fn log_in(
    state: &mut ClusterState,
    proof: LoginProof,
    cookie_hash: &str,
    session: ConsoleSession,
) -> Applied {
    let invalid = || Error::new(ErrorCode::TokenInvalid, "this login is no longer valid");
    end_invalid(state);

    let mut login = match proof {
        LoginProof::Link(hash) => {
            let link = state
                .record::<ConsoleLogin>(&hash)
                .filter(|link| link.session.is_none());
            state.remove_record::<ConsoleLogin>(&hash);
            link.ok_or_else(invalid)?
        }
        LoginProof::SignOn { person, token } => {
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

    login.expires_at = expiry(state, login.issuer.as_deref(), SESSION_TTL);
    let token = OperatorToken {
        identity: login.identity.clone(),
        rights: login.rights.clone(),
        issued_at: state.clock,
        revoked_at: None,
        expires_at: Some(login.expires_at),
    };
    state.tokens.insert(session.token_hash.clone(), token);
    login.session = Some(session);
    state.store_record(cookie_hash, &login);

    audit(state, &login.identity, EventKind::ConsoleLogin, &login);
    Ok(Outcome::Done)
}

fn audit(state: &mut ClusterState, by: &Identity, kind: EventKind, login: &ConsoleLogin) {
    let payload: &[(&str, &dyn Display)] =
        &[("name", &login.identity), ("role", &login.rights.role)];
    record_limited(state, by, kind, payload);
}

fn end_oldest_of(state: &mut ClusterState, person: &Identity) {
    let mut own = state.records::<ConsoleLogin>();
    own.retain(|(_, login)| login.identity == *person && login.session.is_some());

    let oldest = own.iter().min_by_key(|(_, login)| login.expires_at);
    if let Some((hash, _)) = oldest.filter(|_| own.len() >= MAX_PER_PERSON) {
        end(state, hash);
    }
}

pub(super) fn log_out(state: &mut ClusterState, hash: &str) -> Applied {
    if let Some(login) = state.record::<ConsoleLogin>(hash)
        && state.enter_format_3()
    {
        audit(state, &login.identity, EventKind::ConsoleLogout, &login);
    }

    end(state, hash);
    Ok(Outcome::Done)
}

pub(super) fn has_link(state: &ClusterState, name: &Identity) -> bool {
    state.open_links().any(|link| link.identity == *name)
}

fn end(state: &mut ClusterState, hash: &str) {
    if let Some(session) = state
        .record::<ConsoleLogin>(hash)
        .and_then(|login| login.session)
    {
        state.tokens.remove(&session.token_hash);
    }
    state.remove_record::<ConsoleLogin>(hash);
}

pub(super) fn end_where(state: &mut ClusterState, matches: impl Fn(&ConsoleLogin) -> bool) {
    for (hash, login) in state.records::<ConsoleLogin>() {
        if matches(&login) || !login.is_valid(state, state.clock) {
            end(state, &hash);
        }
    }
}

fn end_invalid(state: &mut ClusterState) {
    end_where(state, |_| false);
}
