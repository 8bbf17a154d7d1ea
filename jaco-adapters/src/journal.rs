//! Sends log events to systemd's journal, in its native protocol.
//!
//! `journalctl` prints only the field `MESSAGE`, so that repeats the event's other fields as text.
//! The crate `tracing-journald` has no way to do this.
//!
//! A slow journal must not stop the daemon. Entries that it does not take at once wait in a bounded
//! queue for another thread. Beyond that, they are dropped and counted.

use std::fmt::{self, Write};
use std::io;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// The socket at which systemd's journal listens.
pub const SOCKET: &str = "/run/systemd/journal/socket";
/// Maximum length of a value in bytes, so that an entry fits in a datagram.
const MAX_VALUE_BYTES: usize = 32 << 10;
/// Maximum size of the entries that wait for the journal, in bytes.
const MAX_QUEUED_BYTES: usize = 8 << 20;
/// The priority of the access log. The journal's rate limit counts this one separately, so a flood
/// of requests cannot suppress audit events or the daemon's own messages.
const REQUEST_PRIORITY: &str = "7";
/// The field of an event whose message has several lines of the access log.
const BATCH_FIELD: &str = "request_batch";

/// A layer of `tracing` that sends each event as one entry.
pub struct Journal {
    /// A socket whose sends never block.
    socket: UnixDatagram,
    path: PathBuf,
    queue: Sender<Vec<u8>>,
    backlog: Arc<JournalBacklog>,
}

#[derive(Default)]
struct JournalBacklog {
    bytes: AtomicUsize,
    dropped: AtomicUsize,
}

impl Journal {
    /// Opens the sockets. They stay unconnected, so that they outlast a restart of the journal.
    ///
    /// # Errors
    ///
    /// Fails if no journal listens at `path`.
    pub fn open(path: PathBuf) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        match socket.send_to(&[], &path) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
            _ => {}
        }

        let (queue, queued) = mpsc::channel();
        let journal = Self {
            socket,
            path: path.clone(),
            queue,
            backlog: Arc::default(),
        };

        let (patient, backlog) = (UnixDatagram::unbound()?, Arc::clone(&journal.backlog));
        let send = move || send_queued(&patient, &path, &queued, &backlog);
        thread::Builder::new()
            .name("journal".to_owned())
            .spawn(send)?;
        Ok(journal)
    }

    /// Sends an entry without waiting. Sending directly keeps the last ones before an exit.
    fn send(&self, datagram: Vec<u8>, is_request: bool) {
        let queued = self.backlog.bytes.load(Ordering::Relaxed);
        if queued == 0 {
            match self.socket.send_to(&datagram, &self.path) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                // A failure to log cannot be logged.
                _ => return,
            }
        }

        // Any client can cause lines of the access log, so they leave room for the others.
        let limit = if is_request {
            MAX_QUEUED_BYTES / 2
        } else {
            MAX_QUEUED_BYTES
        };
        if queued >= limit {
            self.backlog.dropped.fetch_add(1, Ordering::Relaxed);
        } else {
            self.backlog
                .bytes
                .fetch_add(datagram.len(), Ordering::Relaxed);
            let _ = self.queue.send(datagram);
        }
    }
}

/// Sends the queued entries as the journal takes them, and reports how many were dropped.
fn send_queued(
    socket: &UnixDatagram,
    path: &Path,
    queued: &Receiver<Vec<u8>>,
    backlog: &JournalBacklog,
) {
    for datagram in queued {
        let _ = socket.send_to(&datagram, path);
        let is_last = backlog.bytes.fetch_sub(datagram.len(), Ordering::Relaxed) == datagram.len();

        if is_last && let dropped @ 1.. = backlog.dropped.swap(0, Ordering::Relaxed) {
            let mut entry = JournalEntry::default();
            entry.put(
                "MESSAGE",
                &format!("journal is too slow; dropped {dropped} entries"),
            );
            entry.put("PRIORITY", priority(Level::WARN));
            entry.put("SYSLOG_IDENTIFIER", "jacod");
            let _ = socket.send_to(&entry.datagram, path);
        }
    }
}

impl<S: Subscriber> Layer<S> for Journal {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        let mut entry = JournalEntry::default();
        event.record(&mut entry);

        let is_request =
            entry.message == "request" || metadata.fields().field(BATCH_FIELD).is_some();
        let priority = if is_request {
            REQUEST_PRIORITY
        } else {
            priority(*metadata.level())
        };

        entry.put("MESSAGE", &[&*entry.message, &entry.details].concat());
        entry.put("PRIORITY", priority);
        entry.put("SYSLOG_IDENTIFIER", "jacod");
        entry.put("TARGET", metadata.target());
        if let Some((file, line)) = metadata.file().zip(metadata.line()) {
            entry.put("CODE_FILE", file);
            entry.put("CODE_LINE", &line.to_string());
        }

        self.send(entry.datagram, is_request);
    }
}

/// Returns the syslog priority of a level.
fn priority(level: Level) -> &'static str {
    match level {
        Level::ERROR => "3",
        Level::WARN => "4",
        Level::INFO => "5",
        Level::DEBUG => "6",
        Level::TRACE => "7",
    }
}

struct JournalEntry {
    datagram: Vec<u8>,
    message: String,
    /// The other fields, each as ` name=value`.
    details: String,
}

impl Default for JournalEntry {
    /// Reserves room for a usual line of the access log.
    fn default() -> Self {
        Self {
            datagram: Vec::with_capacity(768),
            message: String::new(),
            details: String::with_capacity(256),
        }
    }
}

impl JournalEntry {
    fn put(&mut self, name: &str, value: &str) {
        let value = &value[..value.floor_char_boundary(MAX_VALUE_BYTES)];

        self.datagram.extend(name.bytes().map(|byte| match byte {
            b'.' => b'_',
            _ => byte.to_ascii_uppercase(),
        }));
        self.datagram.push(b'\n');
        self.datagram.extend((value.len() as u64).to_le_bytes());
        self.datagram.extend(value.as_bytes());
        self.datagram.push(b'\n');
    }
}

impl Visit for JournalEntry {
    fn record_str(&mut self, field: &Field, value: &str) {
        let name = field.name().strip_prefix("r#").unwrap_or(field.name());
        if name == "message" {
            return value.clone_into(&mut self.message);
        }
        self.put(name, value);

        // The message of an audit event or a batch is JSON, and must remain so.
        if name == "subsystem" || name == BATCH_FIELD {
            return;
        }
        let is_word = !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_graphic());
        if is_word {
            self.details.extend([" ", name, "=", value]);
        } else {
            let _ = write!(self.details, " {name}={value:?}");
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    /// Returns the fields that the journal receives from `log`.
    fn received(log: impl FnOnce()) -> BTreeMap<String, String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let listener = UnixDatagram::bind(&path).unwrap();
        let subscriber = tracing_subscriber::registry().with(Journal::open(path).unwrap());
        tracing::subscriber::with_default(subscriber, log);

        let mut buffer = vec![0; 1 << 20];
        assert_eq!(listener.recv(&mut buffer).unwrap(), 0);
        let length = listener.recv(&mut buffer).unwrap();

        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let (mut rest, mut fields) = (&buffer[..length], BTreeMap::new());
        while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
            let (length, value) = rest[end + 1..].split_first_chunk().unwrap();
            let (value, after) = value.split_at(u64::from_le_bytes(*length) as usize);
            fields.insert(text(&rest[..end]), text(value));
            rest = &after[1..];
        }
        fields
    }

    #[test]
    fn message_repeats_the_fields() {
        let fields = received(|| {
            let error = "no response\nwithin 10 s";
            tracing::warn!(subsystem = "runtime", r#loop = "images", %error, "loop failed");
        });

        let message = r#"loop failed loop=images error="no response\nwithin 10 s""#;
        assert_eq!(fields["MESSAGE"], message);
        assert_eq!(fields["SUBSYSTEM"], "runtime");
        assert_eq!(fields["LOOP"], "images");
        assert_eq!(fields["PRIORITY"], "4");
    }

    #[test]
    fn requests_do_not_share_the_rate_limit_of_audit_events() {
        let request = received(|| tracing::info!(subsystem = "ingress", "request"));
        let audit = received(|| tracing::info!(subsystem = "audit", "apply"));

        assert_eq!(request["PRIORITY"], "7");
        assert_eq!(audit["PRIORITY"], "5");
    }

    #[test]
    fn stalled_journal_blocks_no_thread_and_keeps_warnings() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let listener = UnixDatagram::bind(&path).unwrap();
        let subscriber = tracing_subscriber::registry().with(Journal::open(path).unwrap());

        tracing::subscriber::with_default(subscriber, || {
            for _ in 0..1_000 {
                tracing::info!(path = "x".repeat(10_000), "request");
            }
            tracing::warn!("became leader");
        });

        let mut buffer = vec![0; 1 << 20];
        let mut entries = std::iter::from_fn(|| {
            let length = listener.recv(&mut buffer).ok()?;
            Some(String::from_utf8_lossy(&buffer[..length]).into_owned())
        });
        assert!(entries.any(|entry| entry.contains("became leader")));
        assert!(
            entries
                .next()
                .unwrap()
                .contains("journal is too slow; dropped")
        );
    }

    #[test]
    fn huge_value_is_shortened() {
        let fields = received(|| tracing::info!(output = "€".repeat(200_000), "hook failed"));

        assert!(fields["MESSAGE"].starts_with("hook failed output=\"€"));
        assert!(fields["OUTPUT"].len() <= MAX_VALUE_BYTES);
    }
}
