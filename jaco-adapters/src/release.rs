//! Downloads of releases: HTTP, and signatures of minisign.

use std::time::Duration;

use http::header::LOCATION;
use http::{Request, Uri};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use minisign_verify::{PublicKey, Signature};

use crate::transport::web;

/// How long a server may say nothing.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// Places that host releases send to other places.
const MAX_REDIRECTS: usize = 5;

/// The reason why a download failed. The messages omit the name of the file.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error("no URL")]
    InvalidUrl,
    #[error(transparent)]
    Request(#[from] http::Error),
    #[error(transparent)]
    Transport(#[from] web::WebError),
    #[error("{0}")]
    Status(http::StatusCode),
    #[error("too many redirects")]
    TooManyRedirects,
    #[error("it is larger than {max_bytes} bytes")]
    TooLarge { max_bytes: usize },
}

/// The reason why a signature was rejected.
#[derive(Debug, thiserror::Error)]
pub enum SignatureError {
    #[error("the public key is damaged")]
    InvalidKey,
    #[error(transparent)]
    NotText(#[from] std::str::Utf8Error),
    #[error(transparent)]
    Invalid(#[from] minisign_verify::Error),
}

/// Fetches a file of at most so many bytes. Neither server nor way there are trusted.
///
/// # Errors
/// [`FetchError`].
pub async fn fetch(url: &str, max_bytes: usize) -> Result<Vec<u8>, FetchError> {
    let client: web::WebClient = web::client(SILENCE_TIMEOUT);
    let mut uri: Uri = url.parse().map_err(|_| FetchError::InvalidUrl)?;
    for _ in 0..=MAX_REDIRECTS {
        let request = Request::get(uri.clone()).body(Full::default())?;
        let answer = web::timely(SILENCE_TIMEOUT, client.request(request)).await?;
        if answer.status().is_success() {
            return read(answer.into_body(), max_bytes).await;
        }
        let location = answer
            .headers()
            .get(LOCATION)
            .filter(|_| answer.status().is_redirection());
        let next = location.and_then(|next| next.to_str().ok()?.parse::<Uri>().ok());
        // A relative one would be of the server's own pages, which have no releases.
        let next = next.filter(|next| next.authority().is_some());
        uri = next.ok_or(FetchError::Status(answer.status()))?;
    }
    Err(FetchError::TooManyRedirects)
}

async fn read(mut body: Incoming, max_bytes: usize) -> Result<Vec<u8>, FetchError> {
    let mut read = Vec::new();
    while let Some(frame) =
        web::timely(SILENCE_TIMEOUT, async { body.frame().await.transpose() }).await?
    {
        let data = frame.into_data().unwrap_or_default();
        if read.len() + data.len() > max_bytes {
            return Err(FetchError::TooLarge { max_bytes });
        }
        read.extend_from_slice(&data);
    }
    Ok(read)
}

/// Whether a signature of minisign is that of `bytes` by a public key, base64.
///
/// # Errors
/// [`SignatureError`].
pub fn verify(key: &str, bytes: &[u8], signature: &[u8]) -> Result<(), SignatureError> {
    let key = PublicKey::from_base64(key).map_err(|_| SignatureError::InvalidKey)?;
    let signature = std::str::from_utf8(signature)?;
    let signature = Signature::decode(signature)?;
    Ok(key.verify(bytes, &signature, false)?)
}
