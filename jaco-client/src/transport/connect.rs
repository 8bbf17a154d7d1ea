//! gRPC channels over TLS, Unix sockets and the standard streams of a program.

use std::io::{self, Cursor, ErrorKind};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures::future::select_ok;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::{AlertDescription, ClientConfig};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::service_fn;

pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before also trying the next of several servers.
const HAPPY_EYEBALLS_DELAY: Duration = Duration::from_millis(200);
/// Maximum time to wait for the response to a ping.
const PING_TIMEOUT: Duration = Duration::from_secs(5);
/// Ping timeout for a channel through `ssh` or a tunnel, which can buffer a lot of data ahead of a
/// ping on a slow link.
pub(super) const BUFFERED_PING_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of bytes buffered for each stream of [`tls_for_streams`].
const STREAM_WINDOW: u32 = 128 << 10;
/// The largest flow control window of HTTP/2.
const MAX_WINDOW: u32 = (1 << 31) - 1;

/// A failure to connect, which guarantees that no request was sent.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(super) struct NotConnected(pub(super) std::io::Error);

/// Returns true if a server may have received a call that failed.
pub fn was_reached(status: &tonic::Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<NotConnected>() {
            return false;
        }
        source = error.source();
    }
    true
}

/// Returns true if a call failed because this client rejected the server's certificate.
pub(crate) fn is_untrusted(status: &tonic::Status) -> bool {
    matches!(
        connect_error(status),
        Some(rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented)
    )
}

/// Returns the reason why a call got no connection, if it has this type.
pub(crate) fn connect_error<E: std::error::Error + 'static>(status: &tonic::Status) -> Option<&E> {
    let first = std::error::Error::source(status);
    std::iter::successors(first, |error| (*error).source())
        // `source` skips the error that an `io::Error` wraps.
        .find_map(|error| {
            error
                .downcast_ref::<NotConnected>()?
                .0
                .get_ref()?
                .downcast_ref()
        })
}

/// Creates a channel to `host:port` that connects on first use and reconnects when needed. If that
/// server does not respond, it connects to one of `others`, which must be equivalent.
///
/// # Errors
///
/// Fails if an address is not a valid authority.
pub fn tls(
    address: &str,
    others: &[String],
    client: Arc<ArcSwap<ClientConfig>>,
) -> Result<Channel, tonic::transport::Error> {
    tls_to(endpoint(address)?, others, client)
}

/// Creates a channel like [`tls`], on which streams that are not being read block no others. With
/// the default windows, three of them would use up the window of the whole connection.
///
/// # Errors
///
/// Fails if the address is not a valid authority.
pub fn tls_for_streams(
    address: &str,
    client: Arc<ArcSwap<ClientConfig>>,
) -> Result<Channel, tonic::transport::Error> {
    let endpoint = endpoint(address)?
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(MAX_WINDOW);
    tls_to(endpoint, &[], client)
}

fn endpoint(address: &str) -> Result<Endpoint, tonic::transport::Error> {
    Endpoint::from_shared(format!("http://{address}"))
}

fn tls_to(
    first: Endpoint,
    others: &[String],
    client: Arc<ArcSwap<ClientConfig>>,
) -> Result<Channel, tonic::transport::Error> {
    let first = kept_alive(first, PING_TIMEOUT).tcp_nodelay(true);
    let mut uris = vec![first.uri().clone()];
    for other in others {
        uris.push(endpoint(other)?.uri().clone());
    }

    Ok(first.connect_with_connector_lazy(service_fn(move |_: Uri| {
        // Load the configuration for each connection, because certificates are renewed while the
        // channel exists.
        let connector = TlsConnector::from(client.load_full());
        let attempts = uris.iter().cloned().zip(0..).map(|(uri, turn)| {
            let connector = connector.clone();
            Box::pin(async move {
                tokio::time::sleep(HAPPY_EYEBALLS_DELAY * turn).await;
                let dialled = tokio::time::timeout(CONNECT_TIMEOUT, dial(connector, uri)).await;
                dialled.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
            })
        });
        let fastest = select_ok(attempts);
        async move { fastest.await.map(|(io, _)| io).map_err(NotConnected) }
    })))
}

pub(super) async fn dial(
    connector: TlsConnector,
    uri: Uri,
) -> std::io::Result<TokioIo<tokio_rustls::client::TlsStream<TcpStream>>> {
    let host = uri
        .host()
        .unwrap_or_default()
        .trim_matches(['[', ']'])
        .to_owned();
    let name = ServerName::try_from(host.clone()).map_err(std::io::Error::other)?;
    let default_port = if uri.scheme_str() == Some("https") {
        443
    } else {
        7000
    };
    let tcp = TcpStream::connect((host, uri.port_u16().unwrap_or(default_port))).await?;
    tcp.set_nodelay(true)?;
    Ok(TokioIo::new(connector.connect(name, tcp).await?))
}

/// Returns true if a member rejects this client's certificate as revoked. Only an alert received
/// after the handshake counts, because an earlier one is not authenticated.
pub async fn is_revoked(address: &str, client: &ArcSwap<ClientConfig>) -> bool {
    let first_data = async {
        let uri = format!("http://{address}").parse().ok()?;
        let stream = dial(TlsConnector::from(client.load_full()), uri).await;
        stream.ok()?.into_inner().read_u8().await.err()
    };

    let answer = tokio::time::timeout(CONNECT_TIMEOUT, first_data).await;
    let alert = answer
        .ok()
        .flatten()
        .and_then(io::Error::into_inner)
        .and_then(|error| error.downcast().ok());
    matches!(
        alert.as_deref(),
        Some(rustls::Error::AlertReceived(
            AlertDescription::CertificateRevoked
        ))
    )
}

/// Creates a channel without TLS, whose streams block no others.
pub(crate) fn loopback(port: u16) -> Channel {
    endpoint(&format!("127.0.0.1:{port}"))
        .expect("an address and a port are a valid authority")
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(MAX_WINDOW)
        .connect_lazy()
}

/// Creates a channel to the local daemon.
pub fn unix(path: PathBuf) -> Channel {
    let endpoint = Endpoint::from_static("http://localhost");
    endpoint.connect_with_connector_lazy(service_fn(move |_: Uri| {
        let path = path.clone();
        async move {
            #[cfg(unix)]
            let dialled = tokio::net::UnixStream::connect(path).await;
            #[cfg(windows)]
            let dialled = tokio::net::windows::named_pipe::ClientOptions::new().open(path);
            dialled.map(TokioIo::new).map_err(NotConnected)
        }
    }))
}

/// Creates a channel through the standard input and output of a program, which is started on first
/// use. Each entry of `commands` is an argument list; the next is tried if the program exits
/// without output.
pub fn program(name: &'static str, commands: Vec<Vec<String>>) -> Channel {
    let endpoint = kept_alive(
        Endpoint::from_static("http://localhost"),
        BUFFERED_PING_TIMEOUT,
    );
    endpoint.connect_with_connector_lazy(service_fn(move |_: Uri| {
        let commands = commands.clone();
        async move {
            let mut last = ErrorKind::NotFound.into();
            for arguments in commands {
                match start(name, &arguments).await {
                    Ok(pipes) => return Ok(TokioIo::new(pipes)),
                    Err(error) => last = error,
                }
            }
            Err(NotConnected(last))
        }
    }))
}

/// Starts a program that connects to a server, and waits for its first output. An HTTP/2 server
/// sends its settings without waiting for the client.
async fn start(
    name: &str,
    arguments: &[String],
) -> io::Result<impl AsyncRead + AsyncWrite + use<>> {
    let mut command = Command::new(name);
    command.args(arguments);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let started = command
        .spawn()
        .map_err(|error| io::Error::new(error.kind(), format!("cannot start {name}: {error}")))?;

    let pipes = started.stdout.zip(started.stdin);
    let (mut output, input) = pipes.ok_or(ErrorKind::BrokenPipe)?;
    let mut begin = vec![0; 1 << 10];
    let count = output.read(&mut begin).await?;
    if count == 0 {
        return Err(io::Error::other(format!(
            "{name} exited before connecting to a daemon"
        )));
    }

    begin.truncate(count);
    Ok(tokio::io::join(Cursor::new(begin).chain(output), input))
}

/// Enables keep-alive pings, which detect a peer that has disappeared.
pub(super) fn kept_alive(endpoint: Endpoint, ping_timeout: Duration) -> Endpoint {
    endpoint
        .http2_keep_alive_interval(Duration::from_secs(10))
        .keep_alive_timeout(ping_timeout)
}

#[cfg(test)]
mod tests {
    use rustls::CertificateError;

    use super::*;

    #[test]
    fn only_rejected_certificate_is_untrusted() {
        let status = |error| tonic::Status::from_error(Box::new(NotConnected(error)));
        let rejected = rustls::Error::from(CertificateError::UnknownIssuer);
        assert!(is_untrusted(&status(io::Error::other(rejected))));
        assert!(!is_untrusted(&status(io::Error::other(
            "no route to certificate.example"
        ))));
    }
}
