//! Connects a git source to its forge, accepts its webhooks, and sends it commit statuses.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::access::Caller;
use crate::cluster::Command;
use crate::cluster::forge::{ForgeEvent, ForgeKind, ForgeSettings};
use crate::cluster::sources::SourceRecord;
use crate::deployments::sources::forge::{ForgeSecrets, StatusUpdate, WEBHOOK_PATH, WebhookProof};
use crate::error::Error;
use crate::id::DeploymentName;
use crate::ports::{ControlPlane, Webhook};
use crate::random::Ids;
use crate::secret::Secret;

const MAX_TOKEN: usize = 4_096;

/// The input of `jaco source connect`.
pub struct ForgeRequest {
    pub deployment: DeploymentName,
    pub kind: ForgeKind,
    /// The web address of the repository, unless it follows from the source's.
    pub repository: Option<String>,
    /// `None` if commits get no status.
    pub token: Option<Secret>,
}

/// The values to enter at the forge. The secret is shown only once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookSetup {
    /// `None` until the API is exposed.
    pub url: Option<String>,
    pub secret: String,
}

/// Replaces the link of a source to its forge.
///
/// # Errors
///
/// `validation_failed` without such a source, or for an unusable address or token.
pub async fn connect(
    plane: &dyn ControlPlane,
    ids: &dyn Ids,
    caller: &Caller,
    request: ForgeRequest,
) -> Result<WebhookSetup, Error> {
    let name = request.deployment;
    let state = plane.state(true).await?;
    let source = SourceRecord::find(&state, &name)?.source;

    let repository = request.repository.or_else(|| source.web_url());
    let settings = ForgeSettings {
        kind: request.kind,
        repository: repository
            .unwrap_or_default()
            .trim_end_matches('/')
            .to_owned(),
        has_token: request.token.is_some(),
    };
    settings.check()?;

    let is_token =
        |token: &str| token.len() <= MAX_TOKEN && token.bytes().all(|byte| byte.is_ascii_graphic());
    if !request.token.as_deref().is_none_or(is_token) {
        return Err(Error::invalid(
            "token",
            "the token must be one word of up to 4096 characters",
        ));
    }

    let secret = caller.secret(ids);
    let secrets = json!({"webhook": secret, "token": request.token.as_deref()});
    let blob = secrets.to_string().into_bytes();
    let size = blob.len() as u64;
    let event = ForgeEvent::Connected(settings, plane.store_blob(caller, blob).await?, size);
    plane
        .write(caller, Command::Forge(name.clone(), event))
        .await?;

    let domain = state.exposure.as_ref().map(|exposure| &exposure.domain);
    Ok(WebhookSetup {
        url: domain.map(|domain| format!("https://{domain}{WEBHOOK_PATH}{name}")),
        secret,
    })
}

/// Returns the proof that a deployment's webhooks need, and its secret.
pub async fn webhook_proof(
    plane: &dyn ControlPlane,
    name: &DeploymentName,
) -> Option<(WebhookProof, Secret)> {
    let state = plane.state(false).await.ok()?;
    let link = state.sources.get(name)?.forge.as_ref()?;

    let secrets = read_secrets(plane, &link.secrets.hash).await?;
    Some((link.settings.kind.proof(), secrets.webhook))
}

/// Requests a poll of a source, after a webhook with a valid proof.
///
/// # Errors
///
/// Fails if the cluster has no leader.
pub async fn record_push(plane: &dyn ControlPlane, name: DeploymentName) -> Result<(), Error> {
    let command = Command::Forge(name, ForgeEvent::Pushed);

    plane
        .write(&Caller::member(plane.node()), command)
        .await
        .map(drop)
}

/// Sends a status, and returns the leader's command for its outcome.
pub async fn report(
    plane: &dyn ControlPlane,
    webhook: &dyn Webhook,
    update: StatusUpdate,
) -> Command {
    let secrets = read_secrets(plane, &update.secrets_hash).await;

    let reply = match secrets.and_then(|secrets| secrets.token) {
        Some(token) => {
            webhook
                .post(&update.url, Some(&token), update.json.clone())
                .await
        }
        None => Err("no reachable node has the token".to_owned()),
    };
    update.conclude(reply.map(|reply| (reply.status, reply.text)))
}

async fn read_secrets(plane: &dyn ControlPlane, hash: &str) -> Option<ForgeSecrets> {
    serde_json::from_slice(&plane.fetch_blob(hash).await?).ok()
}
