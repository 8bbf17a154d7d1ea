//! `jaco console`: a web UI for the cluster. It listens on localhost only, and all reads and
//! actions use the rights of the user who runs the command.

mod actions;
mod answers;
mod gate;
mod logs;
mod page;
mod usage;

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use jaco_client::system::SystemIds;
use jaco_client::{Client, messages};
use jaco_core::error::{Error, ErrorCode};
use jaco_core::ports::Ids;
use jaco_core::view::cluster::OwnRights;
use parking_lot::Mutex;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

use crate::args::Global;
use crate::clock::now;
use crate::connection::{self, client, with_retries};
use crate::{Context, Failure};
use gate::ConsoleGate;
use page::PageBody;
use usage::Recorder;

/// Maximum time to wait for request headers. Browsers send them immediately.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay after `accept` fails, which usually means that file descriptors ran out.
const ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(50);

/// State shared by all requests.
struct Console {
    global: Global,
    /// Client for reads. Each action creates its own client, because identical calls on one client
    /// are deduplicated into a single write.
    client: Client,
    gate: ConsoleGate,
    usage: Mutex<Recorder>,
}

pub(crate) async fn run(context: &Context, port: Option<u16>) -> Result<(), Failure> {
    let client = client(&context.global)?;
    // Report connection and permission errors now instead of showing an empty page.
    let own: OwnRights = with_retries(|| client.own_rights(messages::Empty {})).await?;

    let port = port.unwrap_or_default();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
        .await
        .map_err(|error| {
            let message = format!("cannot listen on port {port}: {error}; choose another --port");
            Error::new(ErrorCode::ValidationFailed, message).with("field", "port")
        })?;
    let address = listener.local_addr().map_err(Error::internal)?;

    let secret = SystemIds.secret();
    let url = format!("http://{address}/{secret}/");
    let console = Arc::new(Console {
        global: context.global.clone(),
        client,
        gate: ConsoleGate::new(address.port(), &secret),
        usage: Mutex::default(),
    });

    let document = json!({ "url": url, "name": own.name });
    context
        .printer
        .document(&document, |_| format!("{url}\n"))?;
    context.printer.note(
        "Open this URL in a browser on this machine. It grants your rights until you press \
         Ctrl-C; do not share it.",
    );

    tokio::spawn(record(Arc::clone(&console)));
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(serve(Arc::clone(&console), stream))),
            Err(_) => tokio::time::sleep(ACCEPT_RETRY_AFTER).await,
        }
    }
}

/// Samples usage for the plots, even while no page is open.
async fn record(console: Arc<Console>) {
    let mut ticks = tokio::time::interval(usage::INTERVAL);
    loop {
        ticks.tick().await;
        let request = messages::ReadRequest { consistent: false };
        let top = connection::poll(|| console.client.top(request)).await;
        match top {
            Ok(top) => console.usage.lock().record(now(), &top),
            // A failed sample leaves a gap in the plots.
            Err(failure) => tracing::debug!(%failure, "failed to read usage"),
        }
    }
}

async fn serve(console: Arc<Console>, stream: TcpStream) {
    let answer = service_fn(|request| {
        let console = Arc::clone(&console);
        async move { Ok::<_, Infallible>(console.answer(request).await) }
    });

    let served = Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .serve_connection(TokioIo::new(stream), answer)
        .await;
    if let Err(error) = served {
        tracing::debug!(%error, "browser connection closed");
    }
}

impl Console {
    async fn answer(&self, request: Request<Incoming>) -> Response<PageBody> {
        let (head, body) = request.into_parts();
        let path = match self
            .gate
            .admit(&head.method, head.uri.path(), &head.headers)
        {
            Ok(path) => path,
            Err(refusal) => return page::text(refusal.status(), refusal.reason()),
        };

        let parts: Vec<&str> = path.split('/').collect();
        match (&head.method, &parts[..]) {
            (&Method::GET, ["api", "logs"]) => {
                logs::stream(&self.client, head.uri.query().unwrap_or_default())
                    .await
                    .unwrap_or_else(|failure| page::document(Err(failure)))
            }
            (&Method::GET, ["api", what @ ..]) => page::document(self.read(what).await),
            (&Method::POST, ["api", "act"]) => {
                page::document(actions::act(&self.global, body).await)
            }
            (&Method::GET, [file]) => page::file(file),
            _ => page::text(StatusCode::NOT_FOUND, "not found"),
        }
    }
}
