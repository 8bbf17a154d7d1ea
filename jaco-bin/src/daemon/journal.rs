//! Sends log events to systemd's journal, in its native protocol.
//!
//! `journalctl` prints only the field `MESSAGE`, so that repeats the event's other fields as text.
//! The crate `tracing-journald` has no way to do this.

use std::fmt::{self, Write};
use std::io;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

pub(super) const SOCKET: &str = "/run/systemd/journal/socket";
/// Maximum length of a value in bytes, so that an entry fits in a datagram.
const MAX_VALUE_BYTES: usize = 32 << 10;

pub(super) struct Journal {
    socket: UnixDatagram,
    path: PathBuf,
}

impl Journal {
    /// Fails if no journal listens at `path`. The socket stays unconnected, so that it outlasts a
    /// restart of the journal.
    pub(super) fn open(path: PathBuf) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.send_to(&[], &path)?;
        Ok(Self { socket, path })
    }
}

impl<S: Subscriber> Layer<S> for Journal {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        let mut entry = JournalEntry::default();
        event.record(&mut entry);

        entry.put("MESSAGE", &format!("{}{}", entry.message, entry.details));
        entry.put("PRIORITY", priority(*metadata.level()));
        entry.put("SYSLOG_IDENTIFIER", "jacod");
        entry.put("TARGET", metadata.target());
        if let Some((file, line)) = metadata.file().zip(metadata.line()) {
            entry.put("CODE_FILE", file);
            entry.put("CODE_LINE", &line.to_string());
        }

        // A failure to log cannot be logged.
        let _ = self.socket.send_to(&entry.datagram, &self.path);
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

#[derive(Default)]
struct JournalEntry {
    datagram: Vec<u8>,
    message: String,
    /// The other fields, each as ` name=value`.
    details: String,
}

impl JournalEntry {
    fn put(&mut self, name: &str, value: &str) {
        let value = &value[..value.floor_char_boundary(MAX_VALUE_BYTES)];

        self.datagram.extend(name.as_bytes());
        self.datagram.push(b'\n');
        self.datagram.extend((value.len() as u64).to_le_bytes());
        self.datagram.extend(value.as_bytes());
        self.datagram.push(b'\n');
    }
}

impl Visit for JournalEntry {
    fn record_str(&mut self, field: &Field, value: &str) {
        let name = field.name().trim_start_matches("r#");
        if name == "message" {
            return value.clone_into(&mut self.message);
        }
        self.put(&name.to_ascii_uppercase().replace('.', "_"), value);

        // The message of an audit event is JSON, and must remain so.
        if name == "subsystem" {
            return;
        }
        let is_word = !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_graphic());
        let _ = if is_word {
            write!(self.details, " {name}={value}")
        } else {
            write!(self.details, " {name}={value:?}")
        };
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
    fn huge_value_is_shortened() {
        let fields = received(|| tracing::info!(output = "€".repeat(200_000), "hook failed"));

        assert!(fields["MESSAGE"].starts_with("hook failed output=\"€"));
        assert!(fields["OUTPUT"].len() <= MAX_VALUE_BYTES);
    }
}
