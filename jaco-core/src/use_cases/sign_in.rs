//! Sets up the OpenID Connect provider, and signs people in with it.

use super::exposure::log_in;
use crate::access::Caller;
use crate::access::oidc::{CALLBACK_PATH, SignInAttempt};
use crate::cluster::console_logins::LoginProof;
use crate::cluster::exposure::IdentityProvider;
use crate::cluster::files::FileVersion;
use crate::error::{Error, ErrorCode};
use crate::hash::sha256_hex;
use crate::ports::ControlPlane;
use crate::ports::identity_provider::{CodeGrant, ProviderClient};
use crate::random::Ids;
use crate::secret::Secret;

const MAX_SECRET: usize = 4_096;

/// Checks that a provider responds, and stores its client secret. Without one, the same client
/// keeps the secret that it has.
///
/// # Errors
///
/// `validation_failed` for unusable settings, or a provider that does not match them.
pub async fn prepare_provider(
    plane: &dyn ControlPlane,
    client: &dyn ProviderClient,
    caller: &Caller,
    provider: &mut IdentityProvider,
    secret: Option<Secret>,
) -> Result<(), Error> {
    let state = plane.state(true).await?;
    provider.check(&state)?;
    client.discover(provider).await?;

    let current = state.exposure.iter().find_map(|own| own.provider.as_ref());
    provider.client_secret = current
        .filter(|old| old.issuer == provider.issuer && old.client_id == provider.client_id)
        .and_then(|old| old.client_secret.clone());

    let known = provider.client_secret.as_ref().map(|blob| &blob.hash);
    let Some(secret) = secret.filter(|new| Some(&sha256_hex(new.as_bytes())) != known) else {
        return Ok(());
    };
    if secret.len() > MAX_SECRET {
        return Err(Error::invalid(
            "oidc",
            "the client secret must have at most 4096 bytes",
        ));
    }

    provider.client_secret = Some(FileVersion {
        version: state.index,
        hash: plane.store_blob(caller, secret.as_bytes().to_vec()).await?,
        size: secret.len() as u64,
        at: state.clock,
        by: caller.identity.clone(),
    });
    Ok(())
}

/// Returns the provider's page for an attempt.
///
/// # Errors
///
/// `validation_failed` if no provider is set, or it does not respond.
pub async fn begin(
    plane: &dyn ControlPlane,
    client: &dyn ProviderClient,
    attempt: &SignInAttempt,
) -> Result<String, Error> {
    let (provider, redirect) = settings(plane).await?;
    let metadata = client.discover(&provider).await?;

    let (endpoint, scopes) = (&metadata.authorization_endpoint, &metadata.scopes_supported);
    Ok(provider.sign_in_url(endpoint, scopes, &redirect, attempt))
}

/// Redeems the provider's code with the secret of its attempt. Returns the cookie of a new session.
///
/// # Errors
///
/// `token_invalid` if the provider or its token does not hold up, or `permission_denied`.
pub async fn complete(
    plane: &dyn ControlPlane,
    client: &dyn ProviderClient,
    ids: &dyn Ids,
    code: &str,
    secret: &str,
) -> Result<String, Error> {
    let (provider, redirect) = settings(plane).await?;
    let client_secret = match &provider.client_secret {
        Some(blob) => Some(plane.fetch_blob(&blob.hash).await.ok_or_else(|| {
            Error::new(
                ErrorCode::QuorumLost,
                "no reachable node has the client secret",
            )
        })?),
        None => None,
    };

    let client_secret = client_secret.map(String::from_utf8_lossy_owned);
    let grant = CodeGrant {
        code,
        verifier: secret,
        redirect: &redirect,
        client_secret: client_secret.as_deref(),
    };
    let claims = client.redeem(&provider, &grant).await?;

    let (person, token) = provider.admit(&claims, &SignInAttempt::new(secret, None))?;
    log_in(plane, ids, LoginProof::SignOn { person, token }).await
}

/// Returns the provider, and the address to which it sends people back.
async fn settings(plane: &dyn ControlPlane) -> Result<(IdentityProvider, String), Error> {
    let exposure = plane
        .state(false)
        .await?
        .exposure
        .clone()
        .unwrap_or_default();
    let provider = exposure.provider.ok_or_else(|| {
        let message =
            "this cluster has no provider; an admin sets one with `jaco api expose --oidc`";
        Error::invalid("oidc", message)
    })?;

    Ok((
        provider,
        format!("https://{}{CALLBACK_PATH}", exposure.domain),
    ))
}
