//! `console`: the cluster in a browser. The page is served on this machine only, and everything on
//! it is asked for and done with the rights of whoever runs the command (spec 09).

mod actions;
mod answers;
mod gate;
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
use jaco_core::error::{Error, ErrorCode};
use jaco_core::view::cluster::OwnRights;
use parking_lot::Mutex;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

use crate::cli::args::Global;
use crate::cli::wiring::{self, Client, client, messages, with_retries};
use crate::cli::{Context, Failure};

use gate::ConsoleGate;
use page::PageBody;
use usage::Recorder;

/// A browser sends its request at once.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// After `accept` failed, most likely for want of file descriptors.
const ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(50);

/// What every request is answered from.
struct Console {
    global: Global,
    /// For reads. Each action has its own: equal calls of one client are one write.
    client: Client,
    gate: ConsoleGate,
    usage: Mutex<Recorder>,
}

pub(in crate::cli) async fn run(context: &Context, port: Option<u16>) -> Result<(), Failure> {
    let client = client(&context.global)?;
    // Whoever reaches no cluster, or has no right, is told now and not by an empty page.
    let own: OwnRights = with_retries(|| client.own_rights(messages::Empty {})).await?;
    let port = port.unwrap_or_default();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener = listener.map_err(|error| {
        let message = format!("cannot listen on port {port}: {error}; choose another --port");
        Error::new(ErrorCode::ValidationFailed, message).with("field", "port")
    })?;
    let address = listener.local_addr().map_err(Error::internal)?;
    let secret = wiring::secret();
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
        "Open this address in a browser on this machine. Whoever has it acts with your rights, \
         until you press Ctrl-C.",
    );
    tokio::spawn(record(Arc::clone(&console)));
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(serve(Arc::clone(&console), stream))),
            Err(_) => tokio::time::sleep(ACCEPT_RETRY_AFTER).await,
        }
    }
}

/// Keeps what the plots show, whether a page is open or not.
async fn record(console: Arc<Console>) {
    let mut ticks = tokio::time::interval(usage::INTERVAL);
    loop {
        ticks.tick().await;
        let request = messages::ReadRequest { consistent: false };
        let top = wiring::poll(|| console.client.top(request)).await;
        match top {
            Ok(top) => console.usage.lock().record(wiring::now(), &top),
            // The plots have a gap then.
            Err(failure) => tracing::debug!(%failure, "read usage"),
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
        tracing::debug!(%error, "a connection of the browser ended");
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
            (&Method::GET, ["api", "logs", deployment, service, since @ ..]) => {
                let since = since.first().copied();
                self.logs(deployment, service, since).await
            }
            (&Method::GET, ["api", what @ ..]) => page::document(self.read(what).await),
            (&Method::POST, ["api", "act"]) => {
                page::document(actions::act(&self.global, body).await)
            }
            (&Method::GET, [file]) => page::file(file),
            _ => page::text(StatusCode::NOT_FOUND, "there is nothing here"),
        }
    }
}
