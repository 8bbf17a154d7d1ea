//! HTTP responses of the console: static files, JSON documents and errors.

use std::convert::Infallible;

use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Body, Bytes};
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue, LOCATION};
use hyper::{Response, StatusCode};
use jaco_core::error::{Error, ErrorCode};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::Failure;

/// A response body, either buffered or streamed.
pub(super) type PageBody = UnsyncBoxBody<Bytes, Infallible>;

/// The body of a request, from either console's server.
pub trait BrowserBody:
    Body<Data = Bytes, Error: std::error::Error + Send + Sync + 'static> + Send
{
}

impl<T> BrowserBody for T where
    T: Body<Data = Bytes, Error: std::error::Error + Send + Sync + 'static> + Send
{
}

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
pub(super) const PLAIN: &str = "text/plain; charset=utf-8";
/// Content type of JSON, also used for newline-delimited JSON.
pub(super) const JSON: &str = "application/json";

/// Static files as (name, content type, content).
const FILES: &[(&str, &str, &str)] = &[
    ("", HTML, include_str!("index.html")),
    ("style.css", CSS, include_str!("style.css")),
    ("actions.js", SCRIPT, include_str!("actions.js")),
    ("commits.js", SCRIPT, include_str!("commits.js")),
    ("data.js", SCRIPT, include_str!("data.js")),
    ("deployment.js", SCRIPT, include_str!("deployment.js")),
    ("dialog.js", SCRIPT, include_str!("dialog.js")),
    ("dom.js", SCRIPT, include_str!("dom.js")),
    ("format.js", SCRIPT, include_str!("format.js")),
    ("layout.js", SCRIPT, include_str!("layout.js")),
    ("lines.js", SCRIPT, include_str!("lines.js")),
    ("lists.js", SCRIPT, include_str!("lists.js")),
    ("logs.js", SCRIPT, include_str!("logs.js")),
    ("main.js", SCRIPT, include_str!("main.js")),
    ("model.js", SCRIPT, include_str!("model.js")),
    ("nodes.js", SCRIPT, include_str!("nodes.js")),
    ("overview.js", SCRIPT, include_str!("overview.js")),
    ("plans.js", SCRIPT, include_str!("plans.js")),
    ("plots.js", SCRIPT, include_str!("plots.js")),
    ("previews.js", SCRIPT, include_str!("previews.js")),
    ("replica.js", SCRIPT, include_str!("replica.js")),
    ("revisions.js", SCRIPT, include_str!("revisions.js")),
    ("rights.js", SCRIPT, include_str!("rights.js")),
    ("routes.js", SCRIPT, include_str!("routes.js")),
    ("samples.js", SCRIPT, include_str!("samples.js")),
    ("services.js", SCRIPT, include_str!("services.js")),
    ("session.js", SCRIPT, include_str!("session.js")),
    ("summary.js", SCRIPT, include_str!("summary.js")),
    ("terminal.js", SCRIPT, include_str!("terminal.js")),
    ("trouble.js", SCRIPT, include_str!("trouble.js")),
    ("variables.js", SCRIPT, include_str!("variables.js")),
    ("volumes.js", SCRIPT, include_str!("volumes.js")),
];

/// The files of xterm.js, which `packaging/xterm.sh` takes from its npm packages.
const LIBRARIES: &[(&str, &str, &str)] = &[
    ("xterm.css", CSS, include_str!("xterm/xterm.css")),
    ("xterm.mjs", SCRIPT, include_str!("xterm/xterm.mjs")),
    ("addon-fit.mjs", SCRIPT, include_str!("xterm/addon-fit.mjs")),
];

/// Headers of every response: no external resources, no inline scripts, no framing and no
/// cross-origin referrer. The terminal needs inline styles.
const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; \
         connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; \
         frame-ancestors 'none'",
    ),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// Reads a request of at most `limit` bytes.
pub(super) async fn read_json<T: DeserializeOwned>(
    body: impl BrowserBody,
    limit: usize,
) -> Result<T, Error> {
    let invalid = |reason: String| Error::new(ErrorCode::ValidationFailed, reason);
    let body = Limited::new(body, limit)
        .collect()
        .await
        .map_err(|error| invalid(error.to_string()))?;

    serde_json::from_slice(&body.to_bytes()).map_err(|error| invalid(error.to_string()))
}

/// Creates a response with the standard headers.
pub(super) fn response(
    status: StatusCode,
    kind: &'static str,
    body: PageBody,
) -> Response<PageBody> {
    let mut response = Response::new(body);
    *response.status_mut() = status;

    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    for (name, value) in HEADERS {
        headers.insert(
            HeaderName::from_static(name),
            HeaderValue::from_static(value),
        );
    }
    response
}

fn buffered(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Response<PageBody> {
    response(status, kind, Full::new(body.into()).boxed_unsync())
}

/// Creates a plain-text response, such as the reason for a rejection.
pub(super) fn text(status: StatusCode, message: impl Into<Bytes>) -> Response<PageBody> {
    buffered(status, PLAIN, message)
}

/// Sends the browser to another address.
pub(super) fn redirect(location: &str) -> Result<Response<PageBody>, Error> {
    let mut response = text(StatusCode::SEE_OTHER, "");
    response
        .headers_mut()
        .insert(LOCATION, location.parse().map_err(Error::internal)?);
    Ok(response)
}

/// Returns the static file `name`, or a 404 response.
pub(super) fn file(name: &str) -> Response<PageBody> {
    match FILES.iter().chain(LIBRARIES).find(|(own, ..)| *own == name) {
        Some((_, kind, text)) => buffered(StatusCode::OK, kind, *text),
        None => text(StatusCode::NOT_FOUND, "not found"),
    }
}

/// Converts the cluster's response or error into a JSON response.
pub(super) fn document(answer: Result<Value, Failure>) -> Response<PageBody> {
    let (status, document) = match answer {
        Ok(document) => (StatusCode::OK, document),
        Err(failure) => (status(&failure), failure.document()),
    };
    buffered(status, JSON, document.to_string())
}

fn status(failure: &Failure) -> StatusCode {
    match failure {
        Failure::Error(error) if error.code == ErrorCode::PermissionDenied => StatusCode::FORBIDDEN,
        Failure::Error(_) => StatusCode::UNPROCESSABLE_ENTITY,
        _ => StatusCode::BAD_GATEWAY,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_loads_existing_files_and_no_inline_code() {
        let (_, _, html) = FILES[0];
        for (name, kind, text) in FILES.iter().skip(1) {
            let is_used =
                html.contains(name) || FILES.iter().any(|(_, _, source)| source.contains(name));
            assert!(is_used, "{name} is never loaded");
            for line in text.lines().filter(|_| *kind == SCRIPT) {
                // Data from the cluster must be rendered as text, never as markup.
                for word in ["innerHTML", "outerHTML", "insertAdjacentHTML", "eval("] {
                    assert!(!line.contains(word), "{name}: {line}");
                }
                if let Some((_, file)) = line.split_once(" from \"./") {
                    let file = file.trim_end_matches("\";");
                    assert!(FILES.iter().any(|(own, ..)| *own == file), "{name}: {line}");
                }
            }
        }

        for word in ["<style", " style=", " onclick=", "http://", "https://"] {
            assert!(!html.contains(word), "{word}");
        }
    }
}
