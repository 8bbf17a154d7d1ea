//! Issues, revokes and checks operator tokens and join tokens.

use std::time::Duration;

use super::console_logins;
use super::events::{record, record_limited};
use crate::access::entry::EntryCaller;
use crate::access::{Rights, Role, TokenScope};
use crate::cluster::audit::EventType;
use crate::cluster::command::{Applied, Outcome, RefusedCall};
use crate::cluster::state::ClusterState;
use crate::cluster::token::{JoinToken, OperatorToken};
use crate::error::{Error, ErrorCode};
use crate::id::{ANY_DOMAIN, Identity, NodeName, is_address, is_domain};

/// Retention of expired and revoked tokens, so that their holders get a specific error.
const REVOKED_TOKEN_RETENTION: Duration = Duration::from_secs(30 * 86_400);
/// Maximum length of a token's name.
const MAX_NAME: usize = 63;
/// Maximum number of tokens, including expired and revoked ones.
const MAX_TOKENS: usize = 10_000;
/// Maximum number of deployments that a token can be limited to.
const MAX_DEPLOYMENTS: usize = 1_000;
/// Maximum number of domains that a token can be limited to.
const MAX_DOMAINS: usize = 1_000;

pub(crate) fn issue(
    state: &mut ClusterState,
    caller: &EntryCaller,
    hash: &str,
    name: &Identity,
    rights: &Rights,
    ttl: Option<Duration>,
) -> Applied {
    let invalid = |field: &str, message: String| {
        Err(Error::new(ErrorCode::ValidationFailed, message).with("field", field))
    };
    if matches!(name.as_str(), "local" | "system" | "") {
        let message = format!("\"{name}\" is not a valid token name");
        return invalid("name", message);
    }
    if !is_name(name.as_str()) {
        let message = format!(
            "token name must be at most {MAX_NAME} letters, digits and \"._@-\", and start \
                 with a letter or digit"
        );
        return invalid("name", message);
    }
    let is_pattern = |pattern: &&str| {
        let name = pattern.strip_prefix("*.").unwrap_or(pattern);
        *pattern == ANY_DOMAIN || is_domain(name) || is_address(pattern)
    };
    if let Some(wrong) = rights.domains().find(|pattern| !is_pattern(pattern)) {
        let message = format!("\"{wrong}\" is not a domain, or a pattern such as *.example.com");
        return invalid("domain", message);
    }
    if rights.domains().count() > MAX_DOMAINS {
        let message = format!("a token can be limited to at most {MAX_DOMAINS} domains");
        return invalid("domain", message);
    }

    let bound = rights.clone().without_domains().deployments;
    let bound = bound.as_ref();
    if bound.is_some_and(|bound| bound.is_empty() || bound.len() > MAX_DEPLOYMENTS) {
        let message =
            format!("a token must be limited to between 1 and {MAX_DEPLOYMENTS} deployments");
        return invalid("deployment", message);
    }
    let is_invalid = |scope: &&TokenScope| match scope {
        TokenScope::Deployment(name) | TokenScope::PreviewsOf(name) => !name.is_ordinary(),
        TokenScope::Domain(_) => false,
    };
    if let Some(wrong) = bound.and_then(|bound| bound.iter().find(is_invalid)) {
        return invalid(
            "deployment",
            format!("\"{wrong}\" is not a valid deployment name"),
        );
    }
    if rights.role == Role::Admin && bound.is_some() {
        let message = "an admin token cannot be limited to deployments".to_owned();
        return invalid("deployment", message);
    }
    prune_ended(state);
    if state.tokens.len() >= MAX_TOKENS {
        return invalid(
            "name",
            format!("the cluster already has {MAX_TOKENS} tokens, the maximum"),
        );
    }

    let now = state.clock;
    let active = |token: &OperatorToken| token.is_active(now) && token.identity == *name;
    if state.tokens.values().any(active) {
        let message = format!("a token named \"{name}\" already exists; revoke it first");
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("field", "name"));
    }
    let token = OperatorToken {
        identity: name.clone(),
        rights: rights.clone(),
        issued_at: now,
        revoked_at: None,
        expires_at: ttl.map(|ttl| now + ttl),
    };
    state.tokens.insert(hash.to_owned(), token);
    let allow_privileged = rights.allow_privileged;
    let mut payload: Vec<(&str, &dyn std::fmt::Display)> =
        vec![("name", name), ("allow_privileged", &allow_privileged)];
    let domains = rights.domains().collect::<Vec<_>>().join(", ");
    if !domains.is_empty() {
        payload.push(("domains", &domains));
    }
    let plain = rights.clone().without_domains();
    let names = plain.deployments.iter().flatten();
    let names: Vec<String> = names.map(ToString::to_string).collect();
    let names = names.join(", ");
    payload.push(("role", &rights.role));
    payload.push(("allow_host", &rights.allow_host));
    payload.push(("deployments", &names));

    let expires_at = ttl.map(|ttl| now + ttl);
    if let Some(expires_at) = &expires_at {
        payload.push(("expires_at", expires_at));
    }
    record(state, &caller.identity, EventType::TokenIssue, &payload);
    Ok(Outcome::Done)
}

fn is_name(text: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._@-".contains(c);
    text.len() <= MAX_NAME
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(allowed)
}

/// Removes tokens that expired or were revoked more than [`REVOKED_TOKEN_RETENTION`] ago.
fn prune_ended(state: &mut ClusterState) {
    let now = state.clock;
    let is_kept = |token: &OperatorToken| {
        let ended = token.ended_at(now);
        ended.is_none_or(|ended| now < ended + REVOKED_TOKEN_RETENTION)
    };
    let kept = state.tokens.iter().filter(|(_, token)| is_kept(token));
    state.tokens = kept
        .map(|(hash, token)| (hash.clone(), token.clone()))
        .collect();
}

pub(crate) fn revoke(
    state: &mut ClusterState,
    caller: &EntryCaller,
    name: &Identity,
    force: bool,
) -> Applied {
    let now = state.clock;
    let hash = state.active_token(name).map(|(hash, _)| hash.clone());
    // An admin can name a person without the token that has issued the session.
    let is_named = |identity: &Identity| {
        identity == name || caller.rights.role == Role::Admin && identity.is_session_of(name)
    };
    let exists = state.open_links().any(|link| is_named(&link.identity))
        || (state.tokens.values()).any(|token| token.is_active(now) && is_named(&token.identity));
    if !exists {
        let message = format!("no active token is named \"{name}\"");
        return Err(Error::new(ErrorCode::TokenInvalid, message).with("name", name));
    }
    if !force && hash.as_ref().is_some_and(|hash| is_last(state, hash)) {
        let message = format!("\"{name}\" is the last admin token; use --force to revoke it");
        return Err(Error::new(ErrorCode::ValidationFailed, message).with("name", name));
    }

    if let Some(token) = hash.and_then(|hash| state.tokens.get_mut(&hash)) {
        token.revoked_at = Some(now);
    }
    console_logins::end_where(state, |login| is_named(&login.identity));

    let payload: &[(&str, &dyn std::fmt::Display)] = &[("name", name)];
    record(state, &caller.identity, EventType::TokenRevoke, payload);
    Ok(Outcome::Done)
}

pub(crate) fn record_refusal(state: &mut ClusterState, refused: &RefusedCall) -> Applied {
    let payload: &[(&str, &dyn std::fmt::Display)] = &[
        ("call", &refused.call),
        ("node", &refused.node),
        ("address", &refused.address),
        ("count", &1),
    ];
    record_limited(state, &refused.token, EventType::CallRefused, payload);

    Ok(Outcome::Done)
}

/// Revokes every active operator token, and deletes the join tokens.
pub(crate) fn revoke_all(state: &mut ClusterState) {
    let (now, local) = (state.clock, Identity::local());
    for (hash, mut token) in state.tokens.clone() {
        if token.is_active(now) {
            record(
                state,
                &local,
                EventType::TokenRevoke,
                &[("name", &token.identity)],
            );
            token.revoked_at = Some(now);
            state.tokens.insert(hash, token);
        }
    }
    state.join_tokens.clear();
}

/// Returns true if this is the last active admin token.
fn is_last(state: &ClusterState, hash: &str) -> bool {
    let counts =
        |token: &OperatorToken| token.is_active(state.clock) && token.rights.role == Role::Admin;
    let mut others = state.tokens.iter().filter(|(other, _)| *other != hash);
    state.tokens.get(hash).is_some_and(counts) && !others.any(|(_, token)| counts(token))
}

pub(crate) fn issue_join(
    state: &mut ClusterState,
    hash: &str,
    node: Option<&NodeName>,
    sans: &[String],
    ttl: Duration,
) -> Applied {
    if let Some(node) = node.filter(|node| state.nodes.contains_key(*node)) {
        let message = format!("a node named \"{node}\" is already a member");
        return Err(Error::new(ErrorCode::NodeAlreadyMember, message).with("node", node));
    }
    let now = state.clock;
    let alive = state
        .join_tokens
        .iter()
        .filter(|(_, token)| token.expires_at > now);
    state.join_tokens = alive
        .map(|(hash, token)| (hash.clone(), token.clone()))
        .collect();
    let token = JoinToken {
        node: node.cloned(),
        sans: sans.to_vec(),
        issued_at: now,
        expires_at: now + ttl,
        used: None,
    };
    state.join_tokens.insert(hash.to_owned(), token);
    Ok(Outcome::Done)
}

/// Checks a join token for a host. Called both before its certificate is signed and when the node
/// is admitted.
///
/// # Errors
///
/// `join_token_invalid` if the token is unknown, expired, used or bound to another host.
pub fn check_join<'a>(
    state: &'a ClusterState,
    hash: &str,
    node: &NodeName,
) -> Result<&'a JoinToken, Error> {
    let refuse = |why: String| Err(Error::new(ErrorCode::JoinTokenInvalid, why));
    let Some(token) = state.join_tokens.get(hash) else {
        return refuse("this join token is unknown or has expired".to_owned());
    };
    if token.used.is_some() {
        return refuse("this join token has already been used".to_owned());
    }
    if token.expires_at <= state.clock {
        return refuse(format!("this join token expired at {}", token.expires_at));
    }
    if token.node.as_ref().is_some_and(|bound| bound != node) {
        return refuse("this join token is for another host".to_owned());
    }
    Ok(token)
}

pub(crate) fn use_join(state: &mut ClusterState, hash: &str, node: &NodeName) -> Result<(), Error> {
    check_join(state, hash, node)?;
    let now = state.clock;
    if let Some(token) = state.join_tokens.get_mut(hash) {
        token.used = Some((node.clone(), now));
    }
    Ok(())
}
