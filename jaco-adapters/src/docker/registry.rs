//! Queries registries through the engine, which has their certificates, mirrors and proxies.

use std::time::Duration;

use bollard::auth::DockerCredentials;
use bollard::errors::Error;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::{Method, Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use jaco_core::ports::RuntimeError;
use jaco_core::ports::container_runtime::RegistryLogin;
use tokio::net::UnixStream;

use super::engine::DockerEngine;
use super::error::DockerFailure;
use super::images::check_reference;

/// Timeout of a digest lookup. It is short because an apply is waiting.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout of a login check. It is longer because a token server may be involved.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(20);

/// Maximum size of the engine's response to a login, in bytes.
const MAX_ANSWER: usize = 64 << 10;

/// Converts a login to bollard's credentials.
pub(super) fn credentials(login: &RegistryLogin) -> DockerCredentials {
    DockerCredentials {
        username: Some(login.username.clone()),
        password: Some(login.password.to_string()),
        serveraddress: Some(login.server.clone()),
        ..DockerCredentials::default()
    }
}

/// Returns the digest of the index that the registry has for `image`.
pub(super) async fn digest(
    engine: &DockerEngine,
    image: &str,
    login: Option<&RegistryLogin>,
) -> Result<String, RuntimeError> {
    check_reference(image)?;
    let docker = engine.client().await?.docker;
    let asked = docker.inspect_registry_image(image, login.map(credentials));
    // Do not use `within`: a slow registry does not mean that the engine connection failed.
    let asked = tokio::time::timeout(REGISTRY_TIMEOUT, asked).await;
    let answer = asked.map_err(|_| timed_out(REGISTRY_TIMEOUT))?;
    let answer = answer.map_err(failed)?;
    let digest = answer.descriptor.digest;
    digest.ok_or_else(|| RuntimeError::Pull("the registry returned no digest".to_owned()))
}

/// Attributes an error to either the registry or the engine.
pub(super) fn failed(error: Error) -> RuntimeError {
    match DockerFailure::from(error) {
        DockerFailure::Unreachable(reason) => RuntimeError::Unreachable(reason),
        // This is a problem of the node, not the image: another node may have space.
        failure if failure.is_disk_full() => failure.into(),
        DockerFailure::Refused { reason, .. } | DockerFailure::Unreadable(reason) => {
            RuntimeError::Pull(reason)
        }
    }
}

fn timed_out(timeout: Duration) -> RuntimeError {
    let seconds = timeout.as_secs();
    RuntimeError::Pull(format!("no response from the registry within {seconds} s"))
}

/// Verifies a login with its registry. Uses raw HTTP, because bollard does not offer this call.
pub(super) async fn check_login(
    engine: &DockerEngine,
    login: &RegistryLogin,
) -> Result<(), RuntimeError> {
    let version = engine.client().await?.version;
    let body = serde_json::json!({
        "username": login.username,
        "password": &*login.password,
        "serveraddress": login.server,
    });
    let request = Request::builder()
        .method(Method::POST)
        .uri(format!("/v{version}/auth"))
        .header(header::HOST, "docker")
        .header(header::CONTENT_TYPE, "application/json")
        .body(Full::new(Bytes::from(body.to_string())));
    let request = request.map_err(|error| RuntimeError::Refused(error.to_string()))?;
    let sent = tokio::time::timeout(LOGIN_TIMEOUT, send(engine.socket()?, request)).await;
    let (status, text) = sent.map_err(|_| timed_out(LOGIN_TIMEOUT))??;
    if status.is_success() {
        return Ok(());
    }
    let response: serde_json::Value = serde_json::from_slice(&text).unwrap_or_default();
    let reason = response["message"].as_str().unwrap_or("no reason given");
    Err(RuntimeError::Pull(reason.to_owned()))
}

async fn send(
    socket: &str,
    request: Request<Full<Bytes>>,
) -> Result<(StatusCode, Bytes), RuntimeError> {
    let unreachable = |error: &dyn std::fmt::Display| RuntimeError::Unreachable(error.to_string());
    let stream = UnixStream::connect(socket).await;
    let stream = stream.map_err(|error| unreachable(&error))?;
    let connected = http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = connected.map_err(|error| unreachable(&error))?;
    let answer = async move {
        let answer = sender.send_request(request).await;
        let answer = answer.map_err(|error| unreachable(&error))?;
        let status = answer.status();
        let body = Limited::new(answer.into_body(), MAX_ANSWER).collect().await;
        Ok((
            status,
            body.map_err(|error| unreachable(&error))?.to_bytes(),
        ))
    };
    // The connection future completes when the sender is dropped.
    let (answer, _) = tokio::join!(answer, connection);
    answer
}
