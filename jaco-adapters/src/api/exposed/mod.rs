//! The server behind the domain of `jaco api expose`. It listens on loopback, and the ingress
//! forwards to it.
//!
//! | request | served by |
//! |---|---|
//! | gRPC | the services of the API |
//! | `/v1/tunnel` | the same services, with gRPC inside plain requests |
//! | `/v1/push/…` | the webhooks of forges |
//! | `/v1/…` | the same services, with JSON in place of protobuf |
//! | any other | the console |

mod json;
mod pushes;
mod tunnels;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use async_trait::async_trait;
use http::header::CONNECTION;
use http::{HeaderValue, Request, Response, Version};
use hyper::body::Body as _;
use jaco_client::transport::tunnel;
use jaco_core::deployments::sources::forge::WEBHOOK_PATH;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::hash::sha256_hex;
use jaco_core::ingress::exposed_api::PROOF_HEADER;
use jaco_core::ingress::protocol::is_grpc;
use jaco_core::ports::ControlPlane;
use tonic::body::Body;
use tonic::service::Routes;
use tower::{Layer, ServiceExt};

use self::json::header;
use self::tunnels::TunnelEndpoint;
use super::server::{self, ApiGate, Authentication, Traced};
use crate::transport::gate::Gate;
use crate::transport::incoming::Connection;

pub use tunnels::OpenTunnels;

/// The web pages on the domain.
#[async_trait]
pub trait ExposedPages: Send + Sync + 'static {
    /// Answers a request that has passed the rules of the route with the path `route`.
    async fn answer(&self, request: Request<Body>, route: &str) -> Response<Body>;
}

/// The handler of all requests.
pub struct ExposedApi {
    gate: ApiGate,
    routes: Routes,
    pages: Box<dyn ExposedPages>,
    secret: String,
    control_plane: Arc<dyn ControlPlane>,
    tunnels: Arc<OpenTunnels>,
}

impl ExposedApi {
    /// Creates the handler. The ingress must send `secret` with each request.
    pub fn new(
        control_plane: Arc<dyn ControlPlane>,
        pages: Box<dyn ExposedPages>,
        secret: String,
    ) -> Self {
        Self {
            gate: ApiGate::new(Arc::clone(&control_plane), Authentication::Exposed),
            routes: server::routes(Arc::clone(&control_plane)).prepare(),
            pages,
            secret,
            control_plane,
            tunnels: Arc::default(),
        }
    }

    /// Uses tunnels that other members can reach, for a balancer that alternates between nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn with_tunnels(self, tunnels: Arc<OpenTunnels>) -> Self {
        Self { tunnels, ..self }
    }

    /// Answers a call of the API, or a request for a page.
    pub async fn answer(&self, request: Request<Body>) -> Response<Body> {
        // hyper closes a connection with an unread body, without announcing it. The ingress would
        // lose the next client's request on that connection.
        let may_close = request.version() < Version::HTTP_2 && !request.body().is_end_stream();

        let mut response = self.dispatch(request).await;
        if may_close {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
        }
        response
    }

    async fn dispatch(&self, mut request: Request<Body>) -> Response<Body> {
        let route = self.route(header(&request, PROOF_HEADER));
        let is_call = is_grpc(header(&request, "content-type").as_bytes());

        // The console makes its calls without the ingress.
        let is_admitted = match route {
            Some(_) => header(&request, "x-forwarded-proto") == "https",
            None => is_call,
        };
        if !is_admitted {
            let error = Error::new(ErrorCode::PermissionDenied, "this domain requires HTTPS");
            return json::failure(&error);
        }

        let client: Option<IpAddr> = header(&request, "x-real-ip").parse().ok();
        let client = client
            .filter(|_| route.is_some())
            .unwrap_or(Ipv4Addr::LOCALHOST.into());
        request.extensions_mut().insert(Connection {
            address: Some(SocketAddr::new(client, 0)),
            certificate: None,
        });

        if is_call {
            match self.gate.admit(request).await {
                Ok(request) => self.call(request).await,
                Err(status) => status.into_http(),
            }
        } else if request.uri().path() == tunnel::PATH {
            let endpoint = TunnelEndpoint {
                tunnels: &self.tunnels,
                control_plane: &*self.control_plane,
                gate: &self.gate,
                routes: &self.routes,
            };
            endpoint.answer(request).await
        } else if let Some(name) = request.uri().path().strip_prefix(WEBHOOK_PATH) {
            pushes::answer(&*self.control_plane, name.into(), request).await
        } else if request.uri().path().starts_with(json::PREFIX) {
            json::answer(request, &self.gate, |call| self.call(call)).await
        } else {
            self.pages.answer(request, &route.unwrap_or_default()).await
        }
    }

    /// Returns the route that a request came through. Hashes keep the timing from leaking the
    /// secret.
    fn route(&self, proof: &str) -> Option<String> {
        let (secret, route) = proof.split_at_checked(self.secret.len())?;

        (sha256_hex(secret.as_bytes()) == sha256_hex(self.secret.as_bytes()))
            .then(|| route.to_owned())
    }

    async fn call(&self, request: Request<Body>) -> Response<Body> {
        let Ok(response) = Traced.layer(self.routes.clone()).oneshot(request).await;
        response
    }
}
