//! The listener behind the domain of `jaco api expose`, with the API and the shared console.

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use async_trait::async_trait;
use jaco_adapters::api::exposed::{ExposedApi, ExposedPages, OpenTunnels};
use jaco_adapters::api::oidc::OidcClient;
use jaco_cli::SharedConsole;
use jaco_core::ports::ControlPlane;
use jaco_daemon::Supervisor;
use jaco_daemon::ports::ExposedServer;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

/// Maximum number of concurrent calls on one connection, which many clients share.
const MAX_STREAMS: u32 = 1_024;

pub(super) struct LoopbackServer(pub(super) Arc<OpenTunnels>);

impl ExposedServer for LoopbackServer {
    fn serve(
        &self,
        supervisor: &Arc<Supervisor>,
        control_plane: Arc<dyn ControlPlane>,
        secret: String,
    ) -> io::Result<SocketAddrV4> {
        let incoming = TcpIncoming::bind((Ipv4Addr::LOCALHOST, 0).into())?.with_nodelay(Some(true));
        let port = incoming.local_addr()?.port();

        let console = ConsolePages(SharedConsole::new(
            Arc::clone(&control_plane),
            Box::<OidcClient>::default(),
            port,
        ));
        let api = ExposedApi::new(control_plane, Box::new(console), secret);
        let api = Arc::new(api.with_tunnels(Arc::clone(&self.0)));
        let service = tower::service_fn(move |request| {
            let api = Arc::clone(&api);
            async move { Ok::<_, Infallible>(api.answer(request).await) }
        });

        let serve = Server::builder()
            .accept_http1(true)
            .max_concurrent_streams(MAX_STREAMS)
            .serve_with_incoming(service, incoming);
        supervisor.spawn_forever("exposed_api", serve);
        Ok(SocketAddrV4::new(Ipv4Addr::LOCALHOST, port))
    }
}

struct ConsolePages(SharedConsole);

#[async_trait]
impl ExposedPages for ConsolePages {
    async fn answer(&self, request: Request<Body>, route: &str) -> Response<Body> {
        self.0.answer(request, route).await.map(Body::new)
    }
}
