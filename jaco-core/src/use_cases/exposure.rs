//! Exposes the API, and signs people in to the console on its domain.

use crate::access::{Author, Caller, Role};
use crate::cluster::Command;
use crate::cluster::console_logins::{ConsoleLogin, ConsoleSession, LoginProof};
use crate::cluster::exposure::{ApiExposure, SingleSignOn};
use crate::error::{Error, ErrorCode};
use crate::hash::sha256_hex;
use crate::ingress::view::exposure::ConsoleLink;
use crate::ports::ControlPlane;
use crate::random::Ids;
use crate::time::Timestamp;

/// Returns the command that exposes the API, or hides it again.
pub fn expose(exposure: Option<ApiExposure>) -> Command {
    Command::Expose(exposure)
}

/// Issues a single-use link with the caller's rights, up to `role`.
///
/// # Errors
///
/// `validation_failed` if the console is not shared, or the name is unusable.
pub async fn issue_link(
    plane: &dyn ControlPlane,
    ids: &dyn Ids,
    caller: &Caller,
    person: Option<String>,
    role: Role,
) -> Result<ConsoleLink, Error> {
    let secret = link_secret(caller, ids);
    let hash = sha256_hex(secret.as_bytes());
    let operation = Command::IssueLink {
        hash: hash.clone(),
        person,
        role,
    };
    plane.write(caller, operation).await?;

    let state = plane.state(true).await?;
    let domain = state.exposure.clone().unwrap_or_default().domain;
    let link = state.logins.get(&hash);
    Ok(ConsoleLink {
        // Browsers send no fragment, so neither a log nor a chat's preview gets the secret.
        url: format!("https://{domain}/#/login/{secret}"),
        expires_at: link.map_or(state.clock, |link| link.expires_at),
    })
}

/// Returns the same secret for a retry. It depends on the caller's token, because a client may
/// choose a write ID that others can guess, such as the number of a pipeline.
fn link_secret(caller: &Caller, ids: &dyn Ids) -> String {
    let secret = caller.secret(ids);

    match &caller.author {
        Author::Token(hash) => sha256_hex(format!("link {hash} {secret}").as_bytes()),
        Author::Local { .. } | Author::Member(_) => secret,
    }
}

/// Uses up a link, and returns the cookie of a new session.
///
/// # Errors
///
/// `token_invalid` if the link is unknown, used or expired.
pub async fn open_link(
    plane: &dyn ControlPlane,
    ids: &dyn Ids,
    secret: &str,
    now: Timestamp,
) -> Result<String, Error> {
    // Look first, so that an unauthenticated client causes no write.
    let login = find(plane, secret, now).await?;
    if login.is_none_or(|login| login.session.is_some()) {
        let message = "this link has been used or has expired; ask for a new one";
        return Err(Error::new(ErrorCode::TokenInvalid, message));
    }

    log_in(plane, ids, LoginProof::Link(sha256_hex(secret.as_bytes()))).await
}

/// Returns the cookie of a new session for a person that the login server has approved. `groups` is
/// that server's list, separated by commas or bars.
///
/// # Errors
///
/// `permission_denied` if none of the groups has a token.
pub async fn sign_on(
    plane: &dyn ControlPlane,
    ids: &dyn Ids,
    settings: &SingleSignOn,
    person: String,
    groups: &str,
) -> Result<String, Error> {
    let is_member =
        |group: &str| group == "*" || groups.split([',', '|']).any(|own| own.trim() == group);
    let Some((_, token)) = settings.groups.iter().find(|(group, _)| is_member(group)) else {
        let header = &settings.groups_header;
        let message = format!("none of your groups has access; {header} was \"{groups:.200}\"");
        return Err(Error::new(ErrorCode::PermissionDenied, message));
    };

    let token = token.clone();
    log_in(plane, ids, LoginProof::SignOn { person, token }).await
}

pub(super) async fn log_in(
    plane: &dyn ControlPlane,
    ids: &dyn Ids,
    proof: LoginProof,
) -> Result<String, Error> {
    let cookie = ids.secret();
    let salt = ids.secret();
    let operation = Command::LogIn {
        proof,
        cookie_hash: sha256_hex(cookie.as_bytes()),
        session: ConsoleSession {
            token_hash: sha256_hex(token(&salt, &cookie).as_bytes()),
            salt,
        },
    };

    plane
        .write(&Caller::member(plane.node()), operation)
        .await?;
    Ok(cookie)
}

/// Returns the bearer token of the session that a cookie belongs to.
///
/// # Errors
///
/// `token_invalid` if there is no such session.
pub async fn session_token(
    plane: &dyn ControlPlane,
    cookie: &str,
    now: Timestamp,
) -> Result<String, Error> {
    match find(plane, cookie, now)
        .await?
        .and_then(|login| login.session)
    {
        Some(session) => Ok(token(&session.salt, cookie)),
        None => Err(Error::new(ErrorCode::TokenInvalid, "you are not signed in")),
    }
}

/// Ends the session of a cookie.
///
/// # Errors
///
/// Fails if the cluster has no leader.
pub async fn log_out(plane: &dyn ControlPlane, cookie: &str) -> Result<(), Error> {
    let cookie_hash = sha256_hex(cookie.as_bytes());
    let command = Command::LogOut { cookie_hash };

    plane
        .write(&Caller::member(plane.node()), command)
        .await
        .map(drop)
}

fn token(salt: &str, cookie: &str) -> String {
    sha256_hex(format!("{salt} {cookie}").as_bytes())
}

/// Finds a valid link or session. This node may not have applied a new one yet.
async fn find(
    plane: &dyn ControlPlane,
    secret: &str,
    now: Timestamp,
) -> Result<Option<ConsoleLogin>, Error> {
    if secret.is_empty() {
        return Ok(None);
    }

    for consistent in [false, true] {
        let state = plane.state(consistent).await?;
        if let Some(login) = state.logins.get(&sha256_hex(secret.as_bytes())) {
            return Ok(login.is_valid(&state, now).then(|| login.clone()));
        }
    }
    Ok(None)
}
