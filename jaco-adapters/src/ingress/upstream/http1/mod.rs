//! An HTTP/1.1 connection to an upstream (ADR 0030).
//!
//! The connection has no task of its own: the request that uses it also drives it. It is reused
//! only if both messages ended exactly as declared.

mod body;
mod error;
mod head;
mod request;

use std::future::Future;
use std::io;
use std::net::SocketAddrV4;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use hyper::body::Frame;
use hyper::header::{HeaderValue, LINK};
use hyper::{Method, Response, StatusCode};
use memchr::memchr;
use tokio::io::AsyncReadExt;

use super::request_body::RequestBody;
use super::request_head::RequestHead;
use super::stream::UpstreamStream;
use crate::ingress::limits::IngressLimits;
use body::BodyDecoder;
pub(crate) use error::Http1Error;
use request::RequestWriter;

/// The range of bytes per read. The size adapts to how much the upstream sends at a time.
const MIN_READ: usize = 8 * 1024;
const MAX_READ: usize = 256 * 1024;
/// Maximum number of `Link` lines that are kept from `103 Early Hints`.
const MAX_HINTS: usize = 16;

pub(crate) struct Http1 {
    stream: UpstreamStream,
    /// The name in the TLS handshake, or `None` without TLS.
    pub(super) server_name: Option<Box<str>>,
    /// The idle timeout that the last response announced.
    pub(super) keep_alive: Option<Duration>,
    /// The time of the last `102 Processing` in this exchange.
    pub(crate) processing_at: Option<Instant>,
    /// The links of `103 Early Hints`. hyper cannot send those, so they join the final response.
    hints: Vec<HeaderValue>,
    request: RequestWriter,
    /// Bytes that were read but not parsed yet.
    received: BytesMut,
    read_size: usize,
    /// The length of an incomplete head when it was last parsed.
    parsed: usize,
    max_head: usize,
    /// True if the response describes a body without having one.
    is_head_request: bool,
    body: BodyDecoder,
    is_persistent: bool,
}

impl Http1 {
    pub(crate) async fn connect(
        address: SocketAddrV4,
        server_name: Option<&str>,
        limits: &IngressLimits,
    ) -> io::Result<Box<Self>> {
        Ok(Box::new(Self {
            stream: UpstreamStream::connect(address, server_name, limits).await?,
            server_name: server_name.map(Box::from),
            keep_alive: None,
            processing_at: None,
            hints: Vec::new(),
            request: RequestWriter::default(),
            received: BytesMut::new(),
            read_size: MIN_READ,
            parsed: 0,
            max_head: limits.header_size,
            is_head_request: false,
            body: BodyDecoder::Ended,
            is_persistent: false,
        }))
    }

    /// Begins an exchange. The polls that follow send the request.
    pub(crate) fn begin(
        &mut self,
        head: &RequestHead,
        body: RequestBody,
    ) -> Result<(), Http1Error> {
        if !self.stream.is_quiet() {
            return Err(Http1Error::Unusable);
        }

        self.processing_at = None;
        self.is_head_request = head.method == Method::HEAD;
        self.is_persistent = false;
        self.request.begin(head, body);
        Ok(())
    }

    /// Polls for the head of the final response.
    pub(crate) fn poll_response(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Response<()>, Http1Error>> {
        loop {
            self.request.drive(&mut self.stream, cx)?;
            let Some(mut head) = self.parse_head()? else {
                if ready!(self.poll_read(cx))? == 0 {
                    return Poll::Ready(Err(Http1Error::Incomplete));
                }
                continue;
            };
            match head.response.status() {
                StatusCode::CONTINUE => self.request.allow_body(),
                StatusCode::PROCESSING => self.processing_at = Some(Instant::now()),
                status if status.is_informational() && status != 101 => {
                    let links = head.response.headers().get_all(LINK).iter().cloned();
                    self.hints.extend(links.take(MAX_HINTS - self.hints.len()));
                }
                _ => {
                    if !self.hints.is_empty() {
                        self.add_hints(&mut head.response);
                    }
                    self.keep_alive = head.keep_alive;
                    (self.body, self.is_persistent) = (head.body, head.is_persistent);
                    return Poll::Ready(Ok(head.response));
                }
            }
        }
    }

    #[cold]
    fn add_hints(&mut self, response: &mut Response<()>) {
        let headers = response.headers_mut();
        for link in self.hints.drain(..) {
            if !headers.get_all(LINK).iter().any(|known| *known == link) {
                headers.append(LINK, link);
            }
        }
    }

    fn parse_head(&mut self) -> Result<Option<head::ResponseHead>, Http1Error> {
        let new = &self.received[self.parsed..];
        // Parse again only after another line, so that a slow sender costs little. The first bytes
        // are always parsed, because they show a different protocol.
        let may_have_ended = self.parsed == 0 || memchr(b'\n', new).is_some();
        if new.is_empty() || !may_have_ended && self.received.len() <= self.max_head {
            return Ok(None);
        }
        let head = head::parse(&mut self.received, self.max_head, self.is_head_request)?;
        self.parsed = if head.is_some() {
            0
        } else {
            self.received.len()
        };
        Ok(head)
    }

    /// Polls for the next frame of the response body, and keeps sending the request body.
    pub(super) fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Frame<Bytes>>, Http1Error>> {
        self.request.drive(&mut self.stream, cx)?;
        loop {
            let frame = self.body.decode(&mut self.received)?;
            if frame.is_some() || self.body == BodyDecoder::Ended {
                return Poll::Ready(Ok(frame));
            }
            if ready!(self.poll_read(cx))? == 0 {
                self.body.close()?;
            }
        }
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        ready!(self.stream.poll_read_ready(cx))?;
        self.received.reserve(self.read_size);
        let length = ready!(pin!(self.stream.read_buf(&mut self.received)).poll(cx))?;
        self.read_size = (2 * length).clamp(MIN_READ, MAX_READ);
        Poll::Ready(Ok(length))
    }

    /// Returns the number of bytes left in the response body, if it is known.
    pub(super) fn remaining(&self) -> Option<u64> {
        self.body.remaining()
    }

    /// Ends an exchange. Returns true if the connection can carry another one.
    pub(super) fn finish(&mut self) -> bool {
        let is_complete = self.request.is_complete() && self.body == BodyDecoder::Ended;
        let is_reusable = self.is_persistent && is_complete && self.received.is_empty();
        if self.received.capacity() > MIN_READ || self.read_size > MIN_READ {
            (self.received, self.read_size) = (BytesMut::new(), MIN_READ);
        }
        is_reusable
    }

    /// Returns the stream after `101 Switching Protocols`, along with any bytes read past the head.
    /// Returns `None` if the upstream switched in the middle of the request.
    pub(crate) fn into_stream(self) -> Option<(UpstreamStream, Bytes)> {
        let is_complete = self.request.is_complete();
        is_complete.then(|| (self.stream, self.received.freeze()))
    }
}
