//! Issues links to the shared console, and opens and ends its sessions.

use std::fmt::Display;

use super::events::record;
use crate::access::entry::EntryCaller;
use crate::access::{Rights, Role};
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome};
use crate::cluster::console_logins::{
    ConsoleLogin, ConsoleSession, LINK_TTL, LoginProof, SESSION_TTL,
};
use crate::cluster::exposure::ApiExposure;
use crate::cluster::extension_record::ExtensionRecord;
use crate::cluster::state::ClusterState;
use crate::cluster::token::OperatorToken;
use crate::error::{Error, ErrorCode};
use crate::id::Identity;

/// Maximum number of links and sessions with the rights of one token.
const MAX_PER_ISSUER: usize = 256;
/// Maximum number of sessions of one person. A further one ends the oldest.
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
    if hash.len() != HASH_LENGTH || ConsoleLogin::find(state, hash).is_some() {
        return Err(Error::invalid("link", "the link is malformed"));
    }

    let mut link = derive(
        state,
        &caller.identity,
        &caller.rights,
        person.unwrap_or("console"),
    )?;
    link.rights.role = link.rights.role.min(role);
    link.store(state, hash);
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
    let logins = ConsoleLogin::all(state);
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

    let person = person.replace(could_mislead, "_");
    Ok(ConsoleLogin {
        issuer: hash,
        // The issuer chooses the name, so the audit log shows both.
        identity: Identity::new(format!("{person} (via {issuer})")),
        rights: Rights {
            role: rights.role.min(Role::Deploy),
            ..rights.clone()
        },
        expires_at: state.clock + LINK_TTL,
        session: None,
    })
}

/// Returns true for a character with which a name could fake or hide the issuer after it.
fn could_mislead(letter: char) -> bool {
    let changes_direction = matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');

    letter.is_control() || changes_direction || matches!(letter, '(' | ')')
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
            let link = ConsoleLogin::find(state, &hash).filter(|link| link.session.is_none());
            ConsoleLogin::remove(state, &hash);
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

    login.expires_at = state.clock + SESSION_TTL;
    let token = OperatorToken {
        identity: login.identity.clone(),
        rights: login.rights.clone(),
        issued_at: state.clock,
        revoked_at: None,
        expires_at: Some(login.expires_at),
    };
    state.tokens.insert(session.token_hash.clone(), token);
    login.session = Some(session);
    login.store(state, cookie_hash);

    let payload: &[(&str, &dyn Display)] =
        &[("name", &login.identity), ("role", &login.rights.role)];
    record(state, &login.identity, EventType::TokenIssue, payload);
    Ok(Outcome::Done)
}

fn end_oldest_of(state: &mut ClusterState, person: &Identity) {
    let mut own = ConsoleLogin::all(state);
    own.retain(|(_, login)| login.identity == *person && login.session.is_some());

    let oldest = own.iter().min_by_key(|(_, login)| login.expires_at);
    if let Some((hash, _)) = oldest.filter(|_| own.len() >= MAX_PER_PERSON) {
        end(state, hash);
    }
}

pub(super) fn end(state: &mut ClusterState, hash: &str) {
    if let Some(session) = ConsoleLogin::find(state, hash).and_then(|login| login.session) {
        state.tokens.remove(&session.token_hash);
    }
    ConsoleLogin::remove(state, hash);
}

/// Ends the links and sessions that match, and those that are no longer valid.
pub(super) fn end_where(state: &mut ClusterState, matches: impl Fn(&ConsoleLogin) -> bool) {
    for (hash, login) in ConsoleLogin::all(state) {
        if matches(&login) || !login.is_valid(state, state.clock) {
            end(state, &hash);
        }
    }
}

fn end_invalid(state: &mut ClusterState) {
    end_where(state, |_| false);
}
