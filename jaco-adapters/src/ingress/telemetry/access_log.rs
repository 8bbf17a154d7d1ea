//! The access log, with one line per request.
//!
//! A worker only appends to its own buffer. A separate thread periodically drains the buffers and
//! writes the lines, so a slow writer delays no request. A full buffer drops lines, which are
//! counted and reported.

use std::net::SocketAddrV4;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use hyper::header::{HOST, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode, Uri};
use parking_lot::Mutex;

use super::counts::IngressCounts;

/// Interval between drains of the buffers.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of lines in a buffer, and maximum size of their text in bytes.
const MAX_LINES: usize = 16 * 1024;
const MAX_TEXT: usize = 4 * 1024 * 1024;
/// Hosts and paths are truncated to this many bytes.
const MAX_FIELD: usize = 1024;

pub(super) fn is_on() -> bool {
    tracing::enabled!(tracing::Level::INFO)
}

/// The unwritten lines of one worker.
#[derive(Default)]
pub(crate) struct Buffer(Mutex<AccessLogLines>);

#[derive(Default)]
struct AccessLogLines {
    lines: Vec<Line>,
    /// The text fields of all lines, concatenated.
    text: String,
}

/// A log line. `lengths` holds the lengths of its host, path, client and request ID.
struct Line {
    method: Method,
    status: StatusCode,
    bytes: u64,
    duration: Duration,
    upstream: Option<SocketAddrV4>,
    error: Option<Box<str>>,
    lengths: [usize; 4],
}

/// The log fields of a request that are known before its response.
pub(crate) struct AccessLogEntry {
    method: Method,
    uri: Uri,
    host: Option<HeaderValue>,
    client: HeaderValue,
    pub(crate) request_id: Option<HeaderValue>,
    pub(crate) upstream: Option<SocketAddrV4>,
    /// The cause of a 502 or 504 that the ingress itself sent.
    pub(crate) error: Option<Box<str>>,
}

impl AccessLogEntry {
    pub(super) fn new(head: &Parts, client: HeaderValue) -> Self {
        Self {
            method: head.method.clone(),
            uri: head.uri.clone(),
            host: head.headers.get(HOST).cloned(),
            client,
            request_id: None,
            upstream: None,
            error: None,
        }
    }

    pub(super) fn method(&self) -> &str {
        self.method.as_str()
    }

    pub(super) fn path(&self) -> &str {
        self.uri.path()
    }
}

impl Buffer {
    /// Appends a line. Returns false if the buffer is full.
    pub(super) fn add(
        &self,
        entry: &AccessLogEntry,
        status: StatusCode,
        bytes: u64,
        duration: Duration,
    ) -> bool {
        let mut buffer = self.0.lock();
        if buffer.lines.len() >= MAX_LINES || buffer.text.len() >= MAX_TEXT {
            return false;
        }
        let host = entry.host.as_ref().and_then(|host| host.to_str().ok());
        let authority = entry.uri.authority().map(|authority| authority.as_str());
        let request_id = entry.request_id.as_ref().and_then(|id| id.to_str().ok());
        let texts = [
            authority.or(host).unwrap_or_default(),
            entry.uri.path(),
            entry.client.to_str().unwrap_or_default(),
            request_id.unwrap_or_default(),
        ];
        let texts = texts.map(|text| &text[..text.floor_char_boundary(MAX_FIELD)]);
        for text in texts {
            buffer.text.push_str(text);
        }
        buffer.lines.push(Line {
            method: entry.method.clone(),
            status,
            bytes,
            duration,
            upstream: entry.upstream,
            error: entry.error.clone(),
            lengths: texts.map(str::len),
        });
        true
    }

    /// Swaps the buffered lines with the empty buffer `other`.
    fn swap(&self, other: &mut AccessLogLines) {
        let mut buffer = self.0.lock();
        std::mem::swap(&mut *buffer, other);
    }
}

/// Spawns the thread that writes the lines of `buffers` until all workers have exited.
///
/// # Errors
///
/// Fails if the thread cannot be spawned.
pub(crate) fn start(buffers: Vec<Weak<Buffer>>, counts: Arc<IngressCounts>) -> std::io::Result<()> {
    let name = "ingress-log".to_owned();
    let mut dropped = 0;
    let mut lines = AccessLogLines::default();
    thread::Builder::new().name(name).spawn(move || {
        loop {
            thread::sleep(WRITE_INTERVAL);
            let alive: Vec<_> = buffers.iter().filter_map(Weak::upgrade).collect();
            if alive.is_empty() {
                return;
            }
            for buffer in alive {
                buffer.swap(&mut lines);
                lines.write();
            }
            report_dropped(&counts.dropped_log_lines, &mut dropped);
        }
    })?;
    Ok(())
}

fn report_dropped(count: &AtomicU64, reported: &mut u64) {
    let now = count.load(Ordering::Relaxed);
    if now > *reported {
        let requests = now - *reported;
        tracing::warn!(
            subsystem = "ingress",
            requests,
            "access log is too slow; dropped lines"
        );
        *reported = now;
    }
}

impl AccessLogLines {
    /// Writes and clears all lines.
    fn write(&mut self) {
        let mut rest = self.text.as_str();
        for line in self.lines.drain(..) {
            let [host, path, client, id] = line.lengths.map(|length| {
                let (text, after) = rest.split_at(length);
                rest = after;
                text
            });
            let upstream = line.upstream.map(tracing::field::display);
            tracing::info!(
                subsystem = "ingress",
                method = line.method.as_str(),
                host,
                path,
                status = line.status.as_u16(),
                bytes = line.bytes,
                micros = u64::try_from(line.duration.as_micros()).unwrap_or(u64::MAX),
                upstream,
                client,
                request_id = id,
                error = line.error.as_deref(),
                "request"
            );
        }
        self.text.clear();
    }
}
