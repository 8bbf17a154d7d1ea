//! The ways in which an exchange over HTTP/1.1 fails.

use std::io;

use crate::ingress::upstream::BodyError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Http1Error {
    /// The upstream closed the connection, or sent data, before it got the request.
    #[error("the connection was closed before the request was sent")]
    Unusable,
    #[error("the connection was closed before the response was complete")]
    Incomplete,
    /// The upstream sent an HTTP/2 frame, so it has not executed the request.
    #[error("the replica speaks only HTTP/2")]
    Http2,
    #[error("invalid response: {0}")]
    Invalid(&'static str),
    #[error("failed to read the request body")]
    Upload(#[source] BodyError),
    #[error(transparent)]
    Io(#[from] io::Error),
}
