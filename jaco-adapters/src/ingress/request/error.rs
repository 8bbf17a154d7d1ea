//! Errors that prevent a request from getting a replica's response.

use hyper::StatusCode;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProxyError {
    /// The request is invalid. The connection is closed after the response.
    BadRequest(&'static str),
    /// No route matches the host and path.
    NoRoute,
    /// The method is CONNECT, which would turn the ingress into an open proxy.
    ConnectMethod,
    /// The service has no healthy replica.
    NoUpstream,
    /// No replica could be reached, or the connection was lost.
    Unreachable,
    /// The replica did not begin to respond in time.
    Timeout,
}

impl ProxyError {
    pub(super) fn status(self) -> StatusCode {
        match self {
            Self::BadRequest(_) => StatusCode::BAD_REQUEST,
            Self::NoRoute => StatusCode::NOT_FOUND,
            Self::ConnectMethod => StatusCode::METHOD_NOT_ALLOWED,
            Self::NoUpstream | Self::Unreachable => StatusCode::BAD_GATEWAY,
            Self::Timeout => StatusCode::GATEWAY_TIMEOUT,
        }
    }

    pub(super) fn text(self) -> &'static str {
        match self {
            Self::BadRequest(reason) => reason,
            Self::NoRoute => "no service is routed at this host and path\n",
            Self::ConnectMethod => "CONNECT is not supported\n",
            Self::NoUpstream => "the service has no healthy replica\n",
            Self::Unreachable => "no replica of the service could be reached\n",
            Self::Timeout => "the service did not respond in time\n",
        }
    }

    /// Returns the gRPC status code that clients would otherwise derive from the HTTP status.
    pub(super) fn grpc_status(self) -> &'static str {
        match self {
            Self::BadRequest(_) | Self::ConnectMethod => "13",
            Self::NoRoute => "12",
            Self::NoUpstream | Self::Unreachable | Self::Timeout => "14",
        }
    }
}
