//! Writes a request. Its framing comes from the body itself, never from the client's headers.

use std::io::{IoSlice, Write};
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes};
use hyper::body::{Body as _, Frame};
use hyper::header::{
    AUTHORIZATION, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE,
    HOST, HeaderMap, HeaderName, HeaderValue, MAX_FORWARDS, SET_COOKIE, TE, TRAILER,
    TRANSFER_ENCODING,
};
use tokio::io::AsyncWrite;

use super::error::Http1Error;
use crate::ingress::io::write_slices;
use crate::ingress::spelling;
use crate::ingress::upstream::request_body::RequestBody;
use crate::ingress::upstream::request_head::RequestHead;
use crate::ingress::upstream::stream::UpstreamStream;

/// Fields that are needed before the body, and therefore dropped from trailers (RFC 9110, 6.5.1).
static NEVER_TRAILERS: [HeaderName; 12] = [
    AUTHORIZATION,
    CACHE_CONTROL,
    CONTENT_ENCODING,
    CONTENT_LENGTH,
    CONTENT_RANGE,
    CONTENT_TYPE,
    HOST,
    MAX_FORWARDS,
    SET_COOKIE,
    TE,
    TRAILER,
    TRANSFER_ENCODING,
];

/// The unsent part of a request: `text`, `data`, `line_end`, and then the rest of `body`.
#[derive(Default)]
pub(super) struct RequestWriter {
    /// The head, the size of a chunk or the trailers.
    text: Vec<u8>,
    data: Bytes,
    line_end: &'static [u8],
    body: Option<(RequestBody, RequestFraming)>,
    has_failed: bool,
}

enum RequestFraming {
    /// This many bytes are left.
    Length(u64),
    /// Chunks, and then the trailers that the head announced.
    Chunked(Vec<HeaderName>),
}

impl RequestWriter {
    pub(super) fn begin(&mut self, head: &RequestHead, body: RequestBody) {
        let text = &mut self.text;
        let target = head.uri.path_and_query().map_or("/", |it| it.as_str());
        text.extend_from_slice(head.method.as_str().as_bytes());
        text.push(b' ');
        if !target.starts_with(['/', '*']) {
            text.push(b'/');
        }
        text.extend_from_slice(target.as_bytes());
        text.extend_from_slice(b" HTTP/1.1\r\n");
        // Some servers answer 411 to these methods without a length (RFC 9110, 8.6).
        let mut needs_length = matches!(head.method.as_str(), "POST" | "PUT" | "PATCH");
        for (name, value) in &head.headers {
            match *name {
                CONTENT_LENGTH => needs_length = true,
                TRANSFER_ENCODING => {}
                _ => put_field(text, name, value),
            }
        }
        head.forwarded.put_lines(text);
        self.body = match body.size_hint().exact() {
            Some(0) if !needs_length => None,
            Some(length) => {
                put_field(text, &CONTENT_LENGTH, &length.into());
                (length > 0).then_some((body, RequestFraming::Length(length)))
            }
            None => {
                text.extend_from_slice(b"Transfer-Encoding: chunked\r\n");
                Some((body, RequestFraming::Chunked(announced(&head.headers))))
            }
        };
        text.extend_from_slice(b"\r\n");
    }

    /// Releases a body that waits for `100 Continue`.
    pub(super) fn allow_body(&self) {
        if let Some((RequestBody::Upload(upload), _)) = &self.body {
            upload.allow();
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        !self.has_failed && self.body.is_none() && self.is_flushed()
    }

    fn is_flushed(&self) -> bool {
        self.text.is_empty() && self.data.is_empty() && self.line_end.is_empty()
    }

    /// Sends as much as the client has delivered and the upstream accepts.
    ///
    /// A failed write is not an error, because the upstream may have responded before it closed the
    /// connection. The next read shows that.
    pub(super) fn drive(
        &mut self,
        stream: &mut UpstreamStream,
        cx: &mut Context<'_>,
    ) -> Result<(), Http1Error> {
        loop {
            while self.data.is_empty()
                && self.line_end.is_empty()
                && let Some((body, _)) = &mut self.body
                && let Poll::Ready(frame) = Pin::new(body).poll_frame(cx)
            {
                self.put_frame(frame.transpose().map_err(Http1Error::Upload)?)?;
            }
            if self.is_flushed() {
                // TLS keeps what the socket has not taken. The next read shows a failure.
                let _ = Pin::new(stream).poll_flush(cx);
                return Ok(());
            }
            let slices = [&self.text[..], &self.data, self.line_end].map(IoSlice::new);
            let is_text_only = self.data.is_empty() && self.line_end.is_empty();
            let slices = &slices[..if is_text_only { 1 } else { 3 }];
            match write_slices(Pin::new(&mut *stream), cx, slices) {
                Poll::Pending => return Ok(()),
                Poll::Ready(Ok(written @ 1..)) => self.advance(written),
                Poll::Ready(_) => {
                    *self = Self::default();
                    self.has_failed = true;
                }
            }
        }
    }

    fn advance(&mut self, written: usize) {
        let of_text = written.min(self.text.len());
        let of_data = (written - of_text).min(self.data.len());
        self.text.drain(..of_text);
        self.data.advance(of_data);
        if self.data.is_empty() {
            // An empty slice would keep the client's buffer alive in a pooled connection.
            self.data = Bytes::new();
        }
        self.line_end.advance(written - of_text - of_data);
    }

    /// Queues the next frame of the body, or its end.
    fn put_frame(&mut self, frame: Option<Frame<Bytes>>) -> Result<(), Http1Error> {
        let Some((_, framing)) = &mut self.body else {
            return Ok(());
        };
        let mismatch = || Http1Error::Upload("the body does not have its declared length".into());
        match (frame.map(Frame::into_data), framing) {
            // A chunk without data would end the body.
            (Some(Ok(data)), _) if data.is_empty() => {}
            (Some(Ok(data)), RequestFraming::Length(left)) => {
                *left = left.checked_sub(data.len() as u64).ok_or_else(mismatch)?;
                self.data = data;
                if *left == 0 {
                    self.body = None;
                }
            }
            (_, RequestFraming::Length(_)) => return Err(mismatch()),
            (Some(Ok(data)), RequestFraming::Chunked(_)) => {
                write!(self.text, "{:X}\r\n", data.len())?;
                (self.data, self.line_end) = (data, b"\r\n");
            }
            (last, RequestFraming::Chunked(announced)) => {
                let trailers = last.and_then(|frame| frame.err()?.into_trailers().ok());
                self.text.extend_from_slice(b"0\r\n");
                for (name, value) in trailers.iter().flatten() {
                    if announced.contains(name) {
                        put_field(&mut self.text, name, value);
                    }
                }
                self.text.extend_from_slice(b"\r\n");
                self.body = None;
            }
        }
        Ok(())
    }
}

fn put_field(text: &mut Vec<u8>, name: &HeaderName, value: &HeaderValue) {
    spelling::put(text, name);
    text.extend_from_slice(b": ");
    text.extend_from_slice(value.as_bytes());
    text.extend_from_slice(b"\r\n");
}

/// Returns the trailers that a request announces and may have.
fn announced(headers: &HeaderMap) -> Vec<HeaderName> {
    let lines = headers.get_all(TRAILER).iter();
    let names = lines.flat_map(|line| line.as_bytes().split(|&byte| byte == b','));
    let names = names.filter_map(|name| HeaderName::from_bytes(name.trim_ascii()).ok());
    names
        .filter(|name| !NEVER_TRAILERS.contains(name))
        .collect()
}
