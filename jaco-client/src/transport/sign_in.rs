//! The requests of `jaco login`, which has no token yet.

use std::time::Duration;

use http::header::ORIGIN;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use jaco_core::access::oidc::TOKEN_PATH;
use jaco_core::error::Error;
use serde::{Deserialize, Serialize};

use super::tls;
use super::tunnel::{TunnelClient, TunnelError};

const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_REPLY: usize = 16 << 10;

/// The provider's code, and the secret of the attempt that it was issued to.
#[derive(Serialize, Deserialize)]
pub struct CodeRedemption {
    pub code: String,
    pub secret: String,
}

/// Checks that `jaco login` can complete at a domain, before a person is sent to the provider.
///
/// # Errors
///
/// `validation_failed` if the domain cannot be reached, or has no provider.
pub async fn check(host: &str, ca: Option<&str>) -> Result<(), Error> {
    call(host, ca, "GET", Vec::new()).await.map(drop)
}

/// Returns the token of a new session.
///
/// # Errors
///
/// The cluster's refusal, or `validation_failed` if the domain cannot be reached.
pub async fn redeem(host: &str, ca: Option<&str>, code: &CodeRedemption) -> Result<String, Error> {
    let body = serde_json::to_vec(code).map_err(Error::internal)?;

    call(host, ca, "POST", body).await
}

async fn call(host: &str, ca: Option<&str>, method: &str, body: Vec<u8>) -> Result<String, Error> {
    let failed = |reason: &dyn std::fmt::Display| {
        Error::invalid("server", format!("cannot sign in at {host}: {reason}"))
    };
    let tls = tls::exposed_client(ca).map_err(|error| failed(&error))?;
    let request = Request::builder()
        .method(method)
        .uri(format!("https://{host}{TOKEN_PATH}"))
        .header(ORIGIN, format!("https://{host}"))
        .body(Full::from(body))
        .map_err(|error| failed(&error))?;

    let exchange = async {
        let response = TunnelClient::https((*tls).clone()).request(request).await;
        let (head, body) = response.map_err(TunnelError::broken)?.into_parts();
        let body = Limited::new(body, MAX_REPLY).collect().await;
        Ok::<_, TunnelError>((head.status, body.map_err(TunnelError::broken)?.to_bytes()))
    };
    let reply = tokio::time::timeout(TIMEOUT, exchange).await;
    let (status, body) = reply
        .map_err(|error| failed(&error))?
        .map_err(|error| failed(&error))?;

    let unexpected = |_| failed(&format_args!("HTTP {status}; is it the console's domain?"));
    if status == StatusCode::OK {
        return serde_json::from_slice(&body).map_err(unexpected);
    }
    Err(serde_json::from_slice(&body).map_err(unexpected)?)
}
