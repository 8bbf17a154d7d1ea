//! Errors that prevent a request from getting a replica's response.

use std::time::Duration;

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
    /// The route has `upstream_tls`, but the replica does not speak TLS.
    NoUpstreamTls,
    /// The replica's response is malformed or too large.
    InvalidResponse,
    /// The route has TLS, but no certificate yet.
    NoCertificate,
    /// The replica did not begin to respond in time.
    Timeout,
    /// The route's address lists do not admit the client.
    Forbidden,
    /// The client has exceeded the route's rate limit, and can be admitted after this time.
    TooManyRequests(Duration),
    /// The request body exceeds the route's limit.
    TooLarge,
    /// The client's credentials cannot be checked at the moment.
    AuthUnavailable,
}

impl ProxyError {
    pub(super) fn status(self) -> StatusCode {
        match self {
            Self::BadRequest(_) => StatusCode::BAD_REQUEST,
            Self::NoRoute => StatusCode::NOT_FOUND,
            Self::ConnectMethod => StatusCode::METHOD_NOT_ALLOWED,
            Self::NoUpstream | Self::Unreachable | Self::NoUpstreamTls | Self::InvalidResponse => {
                StatusCode::BAD_GATEWAY
            }
            Self::Timeout => StatusCode::GATEWAY_TIMEOUT,
            Self::Forbidden => StatusCode::FORBIDDEN,
            Self::TooManyRequests(_) => StatusCode::TOO_MANY_REQUESTS,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::AuthUnavailable | Self::NoCertificate => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    pub(super) fn text(self) -> &'static str {
        match self {
            Self::BadRequest(reason) => reason,
            Self::NoRoute => "no service is routed at this host and path\n",
            Self::ConnectMethod => "CONNECT is not supported\n",
            Self::NoUpstream => "the service has no healthy replica\n",
            Self::Unreachable => "no replica of the service could be reached\n",
            Self::NoUpstreamTls => "the route has upstream_tls, but TLS to the service failed\n",
            Self::InvalidResponse => "the service sent an invalid response\n",
            Self::NoCertificate => "this site needs HTTPS, and has no certificate yet\n",
            Self::Timeout => "the service did not respond in time\n",
            Self::Forbidden => "your address is not allowed\n",
            Self::TooManyRequests(_) => "too many requests\n",
            Self::TooLarge => "the request body is too large\n",
            Self::AuthUnavailable => "authentication is unavailable\n",
        }
    }

    /// Returns the gRPC status code that clients would otherwise derive from the HTTP status.
    pub(super) fn grpc_status(self) -> &'static str {
        match self {
            Self::BadRequest(_) | Self::ConnectMethod => "13",
            Self::NoRoute => "12",
            Self::NoUpstream
            | Self::Unreachable
            | Self::NoUpstreamTls
            | Self::InvalidResponse
            | Self::NoCertificate
            | Self::Timeout
            | Self::TooManyRequests(_)
            | Self::AuthUnavailable => "14",
            Self::Forbidden => "7",
            Self::TooLarge => "8",
        }
    }
}
