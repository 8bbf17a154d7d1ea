//! Checks the webhooks of forges. See `jaco_core::deployments::sources::forge`.

use std::time::Duration;

use aws_lc_rs::{constant_time, hmac};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use jaco_core::deployments::sources::forge::{MAX_WEBHOOK_BYTES, WebhookProof};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::id::DeploymentName;
use jaco_core::ports::ControlPlane;
use jaco_core::use_cases::forges::{record_push, webhook_proof};
use tonic::body::Body;

use super::json::{failure, header, respond};

/// Maximum time for the body. The forges give up after about as long.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn answer(
    plane: &dyn ControlPlane,
    name: DeploymentName,
    request: Request<Body>,
) -> Response<Body> {
    let is_proven = match webhook_proof(plane, &name).await {
        Some((proof, secret)) => {
            let checked = tokio::time::timeout(BODY_TIMEOUT, check(request, proof, &secret));
            checked.await == Ok(Some(()))
        }
        None => false,
    };

    // An unknown name gets the same answer, so that no client can list the deployments.
    if !is_proven {
        let message = "the signature does not match; enter the secret of `jaco source connect`";
        return failure(&Error::new(ErrorCode::TokenInvalid, message));
    }
    match record_push(plane, name).await {
        Ok(()) => respond(StatusCode::ACCEPTED, "{}"),
        Err(error) => failure(&error),
    }
}

async fn check(request: Request<Body>, proof: WebhookProof, secret: &str) -> Option<()> {
    let (name, prefix) = match proof {
        WebhookProof::Signature { header, prefix } => (header, prefix),
        WebhookProof::Secret { header: name } => {
            let sent = header(&request, name).as_bytes();
            constant_time::verify_slices_are_equal(sent, secret.as_bytes()).ok()?;
            return digest(request.into_body(), secret).await.map(drop);
        }
    };

    let sent = hex::decode(header(&request, name).strip_prefix(prefix)?).ok()?;
    let expected = digest(request.into_body(), secret).await?;
    constant_time::verify_slices_are_equal(&sent, expected.as_ref()).ok()
}

/// Reads a body to its end without keeping it.
async fn digest(body: Body, secret: &str) -> Option<hmac::Tag> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let mut digest = hmac::Context::with_key(&key);

    let mut body = Limited::new(body, MAX_WEBHOOK_BYTES);
    while let Some(frame) = body.frame().await {
        digest.update(&frame.ok()?.into_data().unwrap_or_default());
    }
    Some(digest.sign())
}

#[cfg(test)]
mod tests {
    use jaco_core::cluster::forge::ForgeKind::{Forgejo, GitHub, GitLab};

    use super::*;

    const SECRET: &str = "secret of the webhook";
    /// The HMAC-SHA256 of `Hello, World!`, by Python's `hmac`.
    const SIGNATURE: &str = "f71a24453d88a20f3f1a6297a3cc3f54a0f0199f9ddf1b31f9d52246130b61a4";

    #[tokio::test]
    async fn webhook_needs_the_proof_of_its_forge() {
        let of_github = format!("sha256={SIGNATURE}");

        for (forge, name, value, body, is_valid) in [
            (
                GitHub,
                "x-hub-signature-256",
                &*of_github,
                "Hello, World!",
                true,
            ),
            (
                GitHub,
                "x-hub-signature-256",
                &*of_github,
                "Hello, World?",
                false,
            ),
            (
                GitHub,
                "x-hub-signature-256",
                "sha256=",
                "Hello, World!",
                false,
            ),
            (GitHub, "x-gitlab-token", SECRET, "", false),
            (
                Forgejo,
                "x-gitea-signature",
                SIGNATURE,
                "Hello, World!",
                true,
            ),
            (Forgejo, "x-other", SIGNATURE, "Hello, World!", false),
            (GitLab, "x-gitlab-token", SECRET, "{}", true),
            (GitLab, "x-gitlab-token", "", "{}", false),
        ] {
            let request = Request::post("/").header(name, value);
            let request = request.body(Body::new(body.to_owned())).unwrap();

            let checked = check(request, forge.proof(), SECRET).await;
            assert_eq!(checked.is_some(), is_valid, "{forge:?} {name} {body}");
        }
    }
}
