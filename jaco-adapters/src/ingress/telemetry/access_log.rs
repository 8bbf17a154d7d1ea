//! The access log, with one line per request.
//!
//! A worker only appends to its own buffer. The first line wakes a separate thread, which drains
//! the buffers a little later, so a slow writer delays no request. A full buffer drops lines, which
//! are counted and reported.
//!
//! That thread yields after every few lines. Otherwise a request whose process wakes up on the same
//! core would wait for the entire batch.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::SocketAddrV4;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::{self, Thread};
use std::time::Duration;

use hyper::header::{HOST, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode, Uri};
use jaco_core::ports::Clock;
use parking_lot::Mutex;
use serde::Serialize;

use super::counts::IngressCounts;
use crate::system::SystemClock;

/// Interval between drains of the buffers.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of lines in a buffer, and maximum size of their text in bytes.
const MAX_LINES: usize = 16 * 1024;
const MAX_TEXT: usize = 4 * 1024 * 1024;
/// Hosts and paths are truncated to this many bytes.
const MAX_FIELD: usize = 1024;
/// Number of lines between two yields, which take about 20 µs as events and as JSON.
const EVENTS_PER_TURN: usize = 4;
const JSON_LINES_PER_TURN: usize = 24;
/// Maximum number of lines of one drain that get an event each. It equals 2,000 requests a second,
/// beyond which the journal's default rate limit discards entries on any disk.
const MAX_SINGLE_EVENTS: usize = 200;
/// A batch ends with the line that takes it beyond this many bytes.
const BATCH_BYTES: usize = 16 << 10;

/// The destination of the access log.
#[non_exhaustive]
pub enum AccessLogOutput {
    /// One `tracing` event per request.
    Events,
    /// The lines that the JSON format of `tracing` would write, in a fraction of its time.
    Json(Box<dyn Write + Send>),
    /// One event per request, but under heavy load one for several lines of JSON.
    BatchedEvents,
}

/// A line as it is written.
#[derive(Serialize)]
struct PrintedLine<'a> {
    timestamp: &'a str,
    level: &'static str,
    message: &'static str,
    subsystem: &'static str,
    method: &'a str,
    host: &'a str,
    path: &'a str,
    status: u16,
    bytes: u64,
    micros: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    upstream: Option<&'a str>,
    client: &'a str,
    request_id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
}

pub(super) fn is_on() -> bool {
    tracing::enabled!(tracing::Level::INFO)
}

/// The unwritten lines of one worker.
#[derive(Default)]
pub(crate) struct Buffer {
    lines: Mutex<AccessLogLines>,
    writer: OnceLock<Thread>,
}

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
    pub(crate) client: HeaderValue,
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
        let mut buffer = self.lines.lock();
        if buffer.lines.len() >= MAX_LINES || buffer.text.len() >= MAX_TEXT {
            return false;
        }
        if buffer.lines.is_empty() {
            self.wake_writer();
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
        let mut buffer = self.lines.lock();
        std::mem::swap(&mut *buffer, other);
    }

    fn wake_writer(&self) {
        if let Some(writer) = self.writer.get() {
            writer.unpark();
        }
    }
}

/// The writer exits after its last worker.
impl Drop for Buffer {
    fn drop(&mut self) {
        self.wake_writer();
    }
}

/// Spawns the thread that writes the lines of `buffers` until all workers have exited.
///
/// # Errors
///
/// Fails if the thread cannot be spawned.
pub(crate) fn start(
    buffers: Vec<Weak<Buffer>>,
    counts: Arc<IngressCounts>,
    mut output: AccessLogOutput,
) -> std::io::Result<()> {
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
                buffer.writer.get_or_init(thread::current);
                buffer.swap(&mut lines);
                lines.write(&mut output);
            }
            report_dropped(&counts.dropped_log_lines, &mut dropped);
            thread::park();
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
    fn write(&mut self, output: &mut AccessLogOutput) {
        if self.lines.is_empty() {
            return;
        }

        let timestamp = SystemClock.now().to_string();
        let mut addresses: BTreeMap<SocketAddrV4, String> = BTreeMap::new();
        let mut rest = self.text.as_str();
        let mut json = Vec::new();
        let is_json = match output {
            AccessLogOutput::Events => false,
            AccessLogOutput::Json(_) => true,
            AccessLogOutput::BatchedEvents => self.lines.len() > MAX_SINGLE_EVENTS,
        };
        let per_turn = if is_json {
            JSON_LINES_PER_TURN
        } else {
            EVENTS_PER_TURN
        };

        for turn in self.lines.chunks(per_turn) {
            for line in turn {
                let texts = line.lengths.map(|length| {
                    let (text, after) = rest.split_at(length);
                    rest = after;
                    text
                });
                let upstream = line.upstream.map(|address| {
                    let text = addresses.entry(address);
                    text.or_insert_with(|| address.to_string()).as_str()
                });

                let printed = line.printed(&timestamp, texts, upstream);
                if is_json {
                    printed.append_to(&mut json);
                } else {
                    printed.emit();
                }
                if json.len() > BATCH_BYTES {
                    output.flush(&mut json);
                }
            }

            thread::yield_now();
        }

        output.flush(&mut json);
        self.lines.clear();
        self.text.clear();
    }
}

impl AccessLogOutput {
    /// Writes and clears some lines of JSON.
    fn flush(&mut self, json: &mut Vec<u8>) {
        if let Self::Json(writer) = self {
            // A failure to log cannot be logged.
            let _ = writer.write_all(json);
        } else if let Some(lines) = str::from_utf8(json)
            .ok()
            .and_then(|text| text.strip_suffix('\n'))
        {
            tracing::info!(subsystem = "ingress", request_batch = true, message = lines);
        }
        json.clear();
    }
}

impl Line {
    fn printed<'a>(
        &'a self,
        timestamp: &'a str,
        [host, path, client, request_id]: [&'a str; 4],
        upstream: Option<&'a str>,
    ) -> PrintedLine<'a> {
        PrintedLine {
            timestamp,
            level: "INFO",
            message: "request",
            subsystem: "ingress",
            method: self.method.as_str(),
            host,
            path,
            status: self.status.as_u16(),
            bytes: self.bytes,
            micros: u64::try_from(self.duration.as_micros()).unwrap_or(u64::MAX),
            upstream,
            client,
            request_id,
            error: self.error.as_deref(),
        }
    }
}

impl PrintedLine<'_> {
    fn append_to(&self, json: &mut Vec<u8>) {
        serde_json::to_writer(&mut *json, self).expect("strings and numbers are valid JSON");
        json.push(b'\n');
    }

    fn emit(&self) {
        tracing::info!(
            subsystem = self.subsystem,
            method = self.method,
            host = self.host,
            path = self.path,
            status = self.status,
            bytes = self.bytes,
            micros = self.micros,
            upstream = self.upstream,
            client = self.client,
            request_id = self.request_id,
            error = self.error,
            "request"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heavy_load_keeps_every_line_in_few_entries() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let file = std::fs::File::create(&path).unwrap();
        let subscriber = tracing_subscriber::fmt().with_writer(file).finish();

        let (head, ()) = hyper::Request::get("/busy").body(()).unwrap().into_parts();
        let entry = AccessLogEntry::new(&head, HeaderValue::from_static("192.0.2.1"));
        let buffer = Buffer::default();
        for _ in 0..1_000 {
            buffer.add(&entry, StatusCode::OK, 0, Duration::ZERO);
        }
        tracing::subscriber::with_default(subscriber, || {
            buffer
                .lines
                .lock()
                .write(&mut AccessLogOutput::BatchedEvents);
        });

        let log = std::fs::read_to_string(path).unwrap();
        assert_eq!(log.matches("/busy").count(), 1_000);
        assert!((1..50).contains(&log.matches("request_batch").count()));
    }
}
