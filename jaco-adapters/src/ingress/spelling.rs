//! The usual spelling of header names in HTTP/1.1. Names ignore case, but some embedded clients and
//! older servers do not.

use std::convert::Infallible;

use http_body_util::Empty;
use hyper::body::{Bytes, Incoming};
use hyper::header::HeaderName;
use hyper::http::Extensions;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::AsyncWriteExt;

/// The names that have more capitals than those at the start of each word.
const IRREGULAR: [&str; 11] = [
    "Content-MD5",
    "DNT",
    "Sec-WebSocket-Accept",
    "Sec-WebSocket-Extensions",
    "Sec-WebSocket-Key",
    "Sec-WebSocket-Protocol",
    "Sec-WebSocket-Version",
    "SOAPAction",
    "TE",
    "X-API-Key",
    "X-Real-IP",
];

/// Appends a name in its usual spelling.
pub(super) fn put(text: &mut Vec<u8>, name: &HeaderName) {
    let name = name.as_str();
    // The lengths rule out most names at once.
    let is_irregular = matches!(name.len(), 2 | 3 | 9..=11 | 17 | 20..=22 | 24);
    if is_irregular
        && let Some(usual) = IRREGULAR
            .iter()
            .find(|spelling| spelling.eq_ignore_ascii_case(name))
    {
        return text.extend_from_slice(usual.as_bytes());
    }

    let start = text.len();
    text.extend_from_slice(name.as_bytes());
    let mut starts_word = true;
    for byte in &mut text[start..] {
        if starts_word {
            byte.make_ascii_uppercase();
        }
        starts_word = *byte == b'-';
    }
}

/// Returns the extensions with which hyper writes the irregular names of a response.
///
/// Their type is private. hyper creates it only for a request that it reads, so it gets one here.
pub(super) async fn response_extensions() -> Extensions {
    let lines: String = IRREGULAR.map(|name| format!("{name}: a\r\n")).concat();
    let request = format!("GET / HTTP/1.0\r\n{lines}\r\n");
    let (mut client, server) = tokio::io::duplex(4_096);
    let _ = client.write_all(request.as_bytes()).await;

    let extensions = std::cell::Cell::new(Extensions::new());
    let service = service_fn(|request: Request<Incoming>| {
        extensions.set(request.extensions().clone());
        async { Ok::<_, Infallible>(Response::new(Empty::<Bytes>::new())) }
    });
    let mut builder = Builder::new();
    builder.preserve_header_case(true);
    let _ = builder
        .serve_connection(TokioIo::new(server), service)
        .await;
    extensions.take()
}
