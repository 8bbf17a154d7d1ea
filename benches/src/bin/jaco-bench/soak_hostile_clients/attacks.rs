//! Resource exhaustion attacks on one host of the test cluster. Each is bounded in size and time,
//! and closes everything that it opened.

use std::convert::Infallible;
use std::future::Future;
use std::net::{Ipv4Addr, UdpSocket};
use std::pin::Pin;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use http_body_util::Empty;
use hyper::Request;
use hyper::body::{Body, Bytes, Frame};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use jaco_benches::front::insecure_client_config;
use jaco_testkit::bed::Namespace;
use rustls::pki_types::ServerName;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

/// The domain of the web service with TLS.
pub(super) const SECURE: &str = "secure.test";
/// The published TCP and UDP ports of the web service.
pub(super) const STREAM: u16 = 6_000;
pub(super) const DATAGRAMS: u16 = 6_001;

/// Time for which an attack keeps its connections open.
const HOLD: Duration = Duration::from_secs(20);
/// The timeout of each step of an attack.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
const MIB: usize = 1 << 20;
const API: u16 = 7_000;

/// The source and the target of an attack.
#[derive(Clone, Copy)]
pub(super) struct Attack<'a> {
    pub(super) from: &'a Namespace,
    pub(super) to: Ipv4Addr,
}

impl Attack<'_> {
    /// Runs `work` on a separate thread in the attacker's network namespace.
    fn run<T: Send>(&self, work: impl Future<Output = Result<T>> + Send) -> Result<T> {
        self.from.enter(|| {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            runtime.block_on(work)
        })?
    }

    /// Opens `each` idle connections to every port, and returns how many were accepted.
    pub(super) fn silence(&self, each: usize) -> Result<usize> {
        let to = self.to;
        self.run(async move {
            let mut open = Vec::new();
            for port in [API, 7_001, 80, 443, STREAM] {
                for _ in 0..each {
                    let dialled = TcpStream::connect((to, port));
                    let dialled = tokio::time::timeout(STEP_TIMEOUT, dialled).await;
                    open.extend(dialled.into_iter().flatten());
                }
            }
            tokio::time::sleep(HOLD).await;
            Ok(open.len())
        })
    }

    /// Sends unauthenticated calls with 63 MiB bodies, and returns the MiB that the daemon read.
    pub(super) fn bodies(&self, calls: usize) -> Result<usize> {
        let to = self.to;
        self.run(async move {
            let mut senders = Vec::new();
            for _ in 0..10 {
                senders.push(speak::<Zeroes>(to, API, "node", 1 << 20).await?);
            }
            let mut all = JoinSet::new();
            for number in 0..calls {
                let mut sender = senders[number % senders.len()].clone();
                let taken = Arc::default();
                let body = Zeroes {
                    left: 63 * MIB,
                    taken: Arc::clone(&taken),
                };
                let request = Request::post("https://node/jaco.v1.Deploy/Apply")
                    .header("content-type", "application/grpc")
                    .header("te", "trailers")
                    .body(body)?;
                all.spawn(async move {
                    let answered = tokio::time::timeout(HOLD, sender.send_request(request)).await;
                    drop(answered);
                    taken.load(Ordering::Relaxed)
                });
            }
            let taken = all.join_all().await;
            Ok(taken.into_iter().sum::<usize>() / MIB)
        })
    }

    /// Starts and abandons TLS handshakes with the API and the ingress, and returns their number.
    pub(super) fn handshakes(&self, count: usize) -> Result<usize> {
        let name = ServerName::try_from(SECURE)?;
        let mut hello = Vec::new();
        rustls::ClientConnection::new(Arc::new(insecure_client_config(&[])?), name)?
            .write_tls(&mut hello)?;
        let (to, hello) = (self.to, Arc::new(hello));
        self.run(async move {
            let mut begun = 0;
            let mut all = JoinSet::new();
            for number in 0..count {
                let (hello, port) = (Arc::clone(&hello), [API, 443][number % 2]);
                all.spawn(async move {
                    let mut stream = TcpStream::connect((to, port)).await?;
                    stream.write_all(&hello).await
                });
                if all.len() >= 64
                    && let Some(Ok(Ok(()))) = all.join_next().await
                {
                    begun += 1;
                }
            }
            let left = all.join_all().await;
            Ok(begun + left.iter().filter(|done| done.is_ok()).count())
        })
    }

    /// Requests a large file over HTTP/2 without reading it, and returns the number of streams.
    pub(super) fn unread_streams(&self, connections: usize, streams: usize) -> Result<usize> {
        let to = self.to;
        self.run(async move {
            let mut open = Vec::new();
            for _ in 0..connections {
                let sender = speak::<Empty<Bytes>>(to, 443, SECURE, 0).await?;
                for _ in 0..streams {
                    let uri = format!("https://{SECURE}/large");
                    let request = Request::get(uri).body(Empty::new())?;
                    let mut sender = sender.clone();
                    let asked = sender.send_request(request);
                    let answer = tokio::time::timeout(STEP_TIMEOUT, asked).await;
                    open.extend(answer.into_iter().flatten());
                }
            }
            tokio::time::sleep(HOLD).await;
            Ok(open.len())
        })
    }

    /// Sends datagrams to a published port, each from a different spoofed address.
    pub(super) fn forged_sources(&self, count: usize) -> Result<usize> {
        let script = format!(
            "import socket,struct\n\
             s=socket.socket(socket.AF_INET,socket.SOCK_RAW,socket.IPPROTO_RAW)\n\
             for n in range({count}):\n \
             udp=struct.pack('!HHHH',1024+n,{DATAGRAMS},12,0)+b'none'\n \
             ip=struct.pack('!BBHHHBBH4s4s',0x45,0,20+len(udp),0,0,64,17,0,\
             bytes([198,18,n>>8,n&255]),socket.inet_aton('{to}'))\n \
             s.sendto(ip+udp,('{to}',0))\n",
            to = self.to
        );
        let sent = self
            .from
            .output(Command::new("python3").args(["-c", &script]))?;
        let printed = String::from_utf8_lossy(&sent.stderr);
        ensure!(sent.status.success(), "{printed}");
        thread::sleep(HOLD / 4);
        Ok(count)
    }

    /// Sends DNS queries to a gateway for names that the upstream resolver never answers.
    pub(super) fn stuck_queries(&self, count: usize) -> Result<usize> {
        let socket = self.from.enter(|| UdpSocket::bind("0.0.0.0:0"))??;
        for number in 0..count {
            let id = u16::try_from(number).context("too many queries")?;
            let label = format!("stuck{number:05}");
            let mut question = id.to_be_bytes().to_vec();
            question.extend(b"\x01\0\0\x01\0\0\0\0\0\0\x0a");
            question.extend(label.as_bytes());
            question.extend(b"\x04test\0\0\x01\0\x01");
            socket.send_to(&question, (self.to, 53))?;
        }
        thread::sleep(HOLD / 4);
        Ok(count)
    }
}

/// Opens an HTTP/2 connection with the given stream window.
async fn speak<B>(to: Ipv4Addr, port: u16, name: &str, window: u32) -> Result<SendRequest<B>>
where
    B: Body<Data = Bytes, Error = Infallible> + Unpin + Send + 'static,
{
    let connector = TlsConnector::from(Arc::new(insecure_client_config(&[b"h2"])?));
    let stream = TcpStream::connect((to, port)).await?;
    let name = ServerName::try_from(name.to_owned())?;
    let stream = connector.connect(name, stream).await?;
    let (sender, connection) = Builder::new(TokioExecutor::new())
        .initial_stream_window_size(window)
        .handshake(TokioIo::new(stream))
        .await?;
    tokio::spawn(connection);
    Ok(sender)
}

/// A body of zeroes that counts the bytes read from it.
struct Zeroes {
    left: usize,
    taken: Arc<AtomicUsize>,
}

impl Body for Zeroes {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        static CHUNK: [u8; 16 * 1024] = [0; 16 * 1024];
        if self.left < CHUNK.len() {
            return Poll::Ready(None);
        }
        self.left -= CHUNK.len();
        let taken = &self.taken;
        taken.fetch_add(CHUNK.len(), Ordering::Relaxed);
        Poll::Ready(Some(Ok(Frame::data(Bytes::from_static(&CHUNK)))))
    }
}
