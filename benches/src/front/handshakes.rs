//! A load generator that does a TLS handshake for each request, and checks that it is of the
//! intended kind. wrk can neither choose nor report that.

use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use jaco_adapters::transport::any_issuer;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, HandshakeKind};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use super::HOST;
use super::sample::Sample;

/// Sends requests from `clients` concurrent clients on one thread. Returns the number of responses
/// and their latency, from the first packet to the end of the connection.
///
/// # Errors
///
/// Fails if any request fails.
pub(super) fn run(
    port: u16,
    handshake: HandshakeKind,
    clients: usize,
    seconds: usize,
) -> Result<(f64, Sample)> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let begun = Instant::now();
    let end = begun + Duration::from_secs(seconds as u64);
    let mut times = runtime.block_on(visit_all(port, clients, end, handshake))?;
    let elapsed = begun.elapsed().as_secs_f64();
    times.sort_unstable();
    let at = |share: f64| {
        let time = times.get((times.len() as f64 * share) as usize);
        time.map_or(0.0, |time| time.as_secs_f64() * 1e6)
    };
    let total = times.len() as f64;
    let sample = Sample {
        rate: total / elapsed,
        p50: at(0.5),
        p99: at(0.99),
        cpu: 0.0,
        user: 0.0,
    };
    Ok((total, sample))
}

async fn visit_all(
    port: u16,
    clients: usize,
    end: Instant,
    handshake: HandshakeKind,
) -> Result<Vec<Duration>> {
    let mut all = JoinSet::new();
    for _ in 0..clients {
        let connector = connector(handshake)?;
        all.spawn(async move {
            let mut times = Vec::new();
            while Instant::now() < end {
                let begun = Instant::now();
                let was_resumed = visit(port, &connector).await?;
                let is_expected = was_resumed == (handshake == HandshakeKind::Resumed);
                ensure!(
                    is_expected || times.is_empty(),
                    "the handshake was not {handshake:?}"
                );
                times.push(begun.elapsed());
            }
            anyhow::Ok(times)
        });
    }
    let mut times = Vec::new();
    while let Some(ended) = all.join_next().await {
        times.append(&mut ended??);
    }
    Ok(times)
}

/// Sends one request. Returns true if the session was resumed.
async fn visit(port: u16, connector: &TlsConnector) -> Result<bool> {
    let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    stream.set_nodelay(true)?;
    let mut stream = connector
        .connect(ServerName::try_from(HOST)?, stream)
        .await?;
    let request = format!("GET / HTTP/1.1\r\nHost: {HOST}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = Vec::with_capacity(1024);
    match stream.read_to_end(&mut answer).await {
        // Some servers close the connection without a TLS `close_notify`.
        Err(error) if error.kind() != ErrorKind::UnexpectedEof => return Err(error.into()),
        _ => {}
    }
    let answer = String::from_utf8_lossy(&answer);
    ensure!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    Ok(stream.get_ref().1.handshake_kind() == Some(HandshakeKind::Resumed))
}

/// Returns a client configuration that accepts any certificate, offers `protocols` and never
/// resumes a session.
///
/// # Errors
///
/// Fails if TLS cannot be configured.
pub fn insecure_client_config(protocols: &[&[u8]]) -> Result<ClientConfig> {
    let mut config = any_issuer::client_config();
    config.resumption = Resumption::disabled();
    config.alpn_protocols = protocols.iter().map(|it| it.to_vec()).collect();
    Ok(config)
}

/// Returns a connector for one client, which keeps its own session tickets.
fn connector(handshake: HandshakeKind) -> Result<TlsConnector> {
    let mut config = insecure_client_config(&[])?;
    if handshake == HandshakeKind::Resumed {
        config.resumption = Resumption::default();
    }
    Ok(TlsConnector::from(Arc::new(config)))
}
