//! `jaco console`: a web UI for the cluster. It listens on localhost only, and all reads and
//! actions use the rights of the user who runs the command.

mod actions;
mod answers;
mod cookies;
mod gate;
mod logs;
mod page;
mod shared;
pub(super) mod sign_in;
mod terminal;

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use jaco_client::system::SystemIds;
use jaco_client::{Client, messages};
use jaco_core::access::Rights;
use jaco_core::error::{Error, ErrorCode};
use jaco_core::health::view::cluster::OwnRights;
use jaco_core::health::view::usage_history::{StoredUsage, UsageHistory};
use jaco_core::ports::Ids;
use parking_lot::Mutex;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::clock::now;
use crate::connection::{self, client, with_retries};
use crate::{Context, Failure};
use gate::ConsoleGate;
use page::PageBody;

pub use shared::SharedConsole;

/// Maximum time to wait for request headers. Browsers send them immediately.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay after `accept` fails, which usually means that file descriptors ran out.
const ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(50);
/// Maximum time for ending the open shells when the console exits.
const SHELLS_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval and the range of the console's own samples of usage.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
const SAMPLED_RANGE: Duration = Duration::from_secs(3_600);

/// State shared by all requests.
struct Console {
    client: Client,
    gate: ConsoleGate,
    usage: Mutex<UsageHistory>,
    /// Ends the shells. Each has a receiver until it has ended.
    shells: watch::Sender<()>,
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
        client,
        gate: ConsoleGate::new(address.port(), &secret),
        usage: Mutex::new(UsageHistory::new(SAMPLED_RANGE, SAMPLE_INTERVAL)),
        shells: watch::Sender::new(()),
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
    let mut interrupt = pin!(tokio::signal::ctrl_c());
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => drop(tokio::spawn(serve(Arc::clone(&console), stream))),
                Err(_) => tokio::time::sleep(ACCEPT_RETRY_AFTER).await,
            },
            _ = &mut interrupt => break,
        }
    }

    console.shells.send_replace(());
    let _ = tokio::time::timeout(SHELLS_TIMEOUT, console.shells.closed()).await;
    Ok(())
}

/// Samples usage even while no page is open, in case the nodes keep no history.
async fn record(console: Arc<Console>) {
    let mut ticks = tokio::time::interval(SAMPLE_INTERVAL);
    loop {
        ticks.tick().await;
        match sample(&console.client).await {
            Ok(sample) => {
                let mut usage = console.usage.lock();
                usage.add(sample, &Rights::every());
                usage.begin_at(now() - SAMPLED_RANGE);
            }
            // A failed sample leaves a gap in the plots.
            Err(failure) => tracing::debug!(%failure, "failed to read usage"),
        }
    }
}

async fn sample(client: &Client) -> Result<StoredUsage, Failure> {
    let top = connection::poll(|| client.top(messages::ReadRequest::default())).await?;
    let report = connection::poll(|| client.report(messages::StatusRequest::default())).await?;
    if report.stale {
        return Err(Failure::Unreachable("the node has no leader".to_owned()));
    }

    let owners = report
        .status
        .replicas
        .iter()
        .map(|row| (&row.id, &row.deployment));
    Ok(StoredUsage::of(&top, now()).with_deployments(&top, owners))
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
        .with_upgrades()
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
            (&Method::GET, [file]) => page::file(file),
            (&Method::GET, ["api", "session"]) => {
                page::document(Ok(json!({"shared": false, "signed_in": true})))
            }
            (&Method::GET, ["api", "usage"]) => page::document(Ok(json!(*self.usage.lock()))),
            (&Method::GET, ["api", "terminal", replica]) => {
                let replica = (*replica).to_owned();
                terminal::open(&self.client, head, replica, self.shells.subscribe())
            }
            _ => answers::answer(&self.client, &head, &parts, body).await,
        }
    }
}
