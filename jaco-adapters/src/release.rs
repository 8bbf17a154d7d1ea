//! Downloads release files over HTTP and verifies minisign signatures.

use std::time::Duration;

use http::header::LOCATION;
use http::{Request, Uri};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use minisign_verify::{PublicKey, Signature};

use crate::transport::web;

/// Maximum time to wait for more data from the server.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of redirects. Release hosts commonly redirect to a download server.
const MAX_REDIRECTS: usize = 5;

/// The reason why a download failed. The messages omit the name of the file.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error("invalid URL")]
    InvalidUrl,
    #[error(transparent)]
    Request(#[from] http::Error),
    #[error(transparent)]
    Transport(#[from] web::WebError),
    #[error("{0}")]
    Status(http::StatusCode),
    #[error("too many redirects")]
    TooManyRedirects,
    #[error("file exceeds {max_bytes} bytes")]
    TooLarge { max_bytes: usize },
}

/// The reason why a signature was rejected.
#[derive(Debug, thiserror::Error)]
pub enum SignatureError {
    #[error("the public key is malformed")]
    InvalidKey,
    #[error(transparent)]
    NotText(#[from] std::str::Utf8Error),
    #[error(transparent)]
    Invalid(#[from] minisign_verify::Error),
}

/// Downloads a file of at most `max_bytes`. The server and the transport are untrusted.
///
/// # Errors
///
/// Fails if the URL is invalid, the request fails or the file is too large.
pub async fn fetch(url: &str, max_bytes: usize) -> Result<Vec<u8>, FetchError> {
    let client: web::WebClient = web::client(IDLE_TIMEOUT);
    let mut uri: Uri = url.parse().map_err(|_| FetchError::InvalidUrl)?;
    for _ in 0..=MAX_REDIRECTS {
        let request = Request::get(uri.clone()).body(Full::default())?;
        let answer = web::with_timeout(IDLE_TIMEOUT, client.request(request)).await?;
        if answer.status().is_success() {
            return read(answer.into_body(), max_bytes).await;
        }
        let location = answer
            .headers()
            .get(LOCATION)
            .filter(|_| answer.status().is_redirection());
        let next = location.and_then(|next| next.to_str().ok()?.parse::<Uri>().ok());
        // Follow only absolute redirects. A relative one would point to a web page, not a release.
        let next = next.filter(|next| next.authority().is_some());
        uri = next.ok_or(FetchError::Status(answer.status()))?;
    }
    Err(FetchError::TooManyRedirects)
}

async fn read(mut body: Incoming, max_bytes: usize) -> Result<Vec<u8>, FetchError> {
    let mut read = Vec::new();
    while let Some(frame) =
        web::with_timeout(IDLE_TIMEOUT, async { body.frame().await.transpose() }).await?
    {
        let data = frame.into_data().unwrap_or_default();
        if read.len() + data.len() > max_bytes {
            return Err(FetchError::TooLarge { max_bytes });
        }
        read.extend_from_slice(&data);
    }
    Ok(read)
}

/// Verifies a minisign signature of `bytes` with a base64-encoded public key.
///
/// # Errors
///
/// Fails if the key or the signature is malformed, or the signature does not match.
pub fn verify(key: &str, bytes: &[u8], signature: &[u8]) -> Result<(), SignatureError> {
    let key = PublicKey::from_base64(key).map_err(|_| SignatureError::InvalidKey)?;
    let signature = std::str::from_utf8(signature)?;
    let signature = Signature::decode(signature)?;
    Ok(key.verify(bytes, &signature, false)?)
}
