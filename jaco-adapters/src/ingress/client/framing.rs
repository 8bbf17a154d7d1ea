//! Rejects requests whose length is ambiguous, to prevent request smuggling.
//!
//! hyper answers most of them with 400 but silently repairs two kinds: `Content-Length` together
//! with `Transfer-Encoding` (it removes the length), and duplicates of either header. A server in
//! front of or behind this one may repair them differently, and then disagree about where the next
//! request begins (RFC 9112, 11.2).
//!
//! This module only scans the bytes on their way to hyper, which does the real parsing. It needs to
//! be exact only for valid requests, because hyper closes the connection after an invalid one.

use memchr::memchr;

use super::query::Queries;

/// Number of bytes kept of each line, enough for the longest relevant header name and its value.
const MAX_LINE: usize = 64;

/// Tracks the request boundaries on one connection.
#[derive(Default)]
pub(crate) struct Framing {
    at: FramingState,
    /// The start of a line whose end has not been received yet.
    line: Vec<u8>,
    head: Head,
    pub(super) queries: Queries,
}

/// The part of a request that the next byte belongs to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum FramingState {
    /// Between requests, where empty lines are skipped.
    #[default]
    Between,
    Head,
    /// A body with this many bytes remaining.
    Body(u64),
    ChunkSize,
    Chunk(u64),
    /// The line ending after a chunk.
    ChunkEnd,
    Trailers,
}

/// The body framing that a request's headers declare.
#[derive(Clone, Copy, Default)]
struct Head {
    length: Option<u64>,
    chunked: bool,
    ambiguous: bool,
}

/// An ambiguous head, with its offset in the most recently scanned bytes. Zero may also mean that
/// it began earlier.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Ambiguous(pub(crate) usize);

impl Framing {
    /// Scans the next bytes of the connection.
    pub(crate) fn scan(&mut self, bytes: &[u8]) -> Result<(), Ambiguous> {
        let mut at = 0;
        let mut began = 0;
        while let Some(rest) = bytes.get(at..).filter(|rest| !rest.is_empty()) {
            if self.at == FramingState::Between {
                let blank = rest
                    .iter()
                    .take_while(|&byte| matches!(byte, b'\r' | b'\n'))
                    .count();
                at += blank;
                if blank < rest.len() {
                    began = at;
                    self.head = Head::default();
                    self.at = FramingState::Head;
                    self.queries.begin();
                }
                continue;
            }
            if self.at == FramingState::Head {
                self.queries.follow(rest, at);
            }
            at += match self.at {
                FramingState::Body(left) | FramingState::Chunk(left) => self.skip(left, rest.len()),
                _ => self.line(rest).map_err(|FramingError| Ambiguous(began))?,
            };
        }
        Ok(())
    }

    /// Returns true while a request head is incomplete.
    pub(crate) fn in_head(&self) -> bool {
        self.at == FramingState::Head
    }

    /// Returns true while a request body is incomplete.
    pub(crate) fn in_body(&self) -> bool {
        !matches!(self.at, FramingState::Between | FramingState::Head)
    }

    /// Skips the data of a body or chunk that has `left` bytes remaining.
    fn skip(&mut self, left: u64, available: usize) -> usize {
        let passed = usize::try_from(left).map_or(available, |left| left.min(available));
        let left = left - passed as u64;
        self.at = match (self.at, left) {
            (FramingState::Chunk(_), 0) => FramingState::ChunkEnd,
            (FramingState::Chunk(_), left) => FramingState::Chunk(left),
            (_, 0) => FramingState::Between,
            (_, left) => FramingState::Body(left),
        };
        passed
    }

    /// Consumes one line, or as much of it as is available.
    fn line(&mut self, rest: &[u8]) -> Result<usize, FramingError> {
        let Some(end) = memchr(b'\n', rest) else {
            keep(&mut self.line, rest);
            return Ok(rest.len());
        };
        if self.line.is_empty() {
            self.ended(&rest[..end])?;
        } else {
            let mut line = std::mem::take(&mut self.line);
            keep(&mut line, &rest[..end]);
            let ended = self.ended(&line);
            line.clear();
            self.line = line;
            ended?;
        }
        Ok(end + 1)
    }

    fn ended(&mut self, line: &[u8]) -> Result<(), FramingError> {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        self.at = match self.at {
            FramingState::Head if line.is_empty() => self.head.body()?,
            FramingState::Head => {
                self.head.read(line);
                FramingState::Head
            }
            FramingState::ChunkSize => match chunk_size(line) {
                0 => FramingState::Trailers,
                size => FramingState::Chunk(size),
            },
            FramingState::ChunkEnd => FramingState::ChunkSize,
            FramingState::Trailers if line.is_empty() => FramingState::Between,
            at => at,
        };
        Ok(())
    }
}

struct FramingError;

impl Head {
    fn read(&mut self, line: &[u8]) {
        // This rules out nearly every line cheaply.
        if !matches!(line.first(), Some(b'c' | b'C' | b't' | b'T')) {
            return;
        }
        let Some(colon) = memchr(b':', line) else {
            return;
        };
        let (name, value) = (&line[..colon], line[colon + 1..].trim_ascii());
        if name.eq_ignore_ascii_case(b"content-length") {
            self.ambiguous |= self.length.is_some();
            self.length = Some(decimal(value));
        } else if name.eq_ignore_ascii_case(b"transfer-encoding") {
            self.ambiguous |= self.chunked;
            self.chunked = true;
        }
    }

    /// Returns the state that follows this head.
    fn body(self) -> Result<FramingState, FramingError> {
        match (self.chunked, self.length) {
            _ if self.ambiguous => Err(FramingError),
            (true, Some(_)) => Err(FramingError),
            (true, None) => Ok(FramingState::ChunkSize),
            (false, Some(1..)) => Ok(FramingState::Body(self.length.unwrap_or_default())),
            (false, _) => Ok(FramingState::Between),
        }
    }
}

fn keep(line: &mut Vec<u8>, more: &[u8]) {
    let room = MAX_LINE.saturating_sub(line.len());
    line.extend_from_slice(&more[..more.len().min(room)]);
    // Mark a truncated line, so that it cannot be mistaken for a complete one.
    if let (true, Some(last)) = (more.len() > room, line.last_mut()) {
        *last = b'.';
    }
}

/// Parses a decimal number. Returns zero for invalid input, which hyper rejects anyway.
fn decimal(digits: &[u8]) -> u64 {
    let digits = std::str::from_utf8(digits).unwrap_or_default();
    digits.parse().unwrap_or_default()
}

fn chunk_size(line: &[u8]) -> u64 {
    let digits = line
        .iter()
        .take_while(|byte| byte.is_ascii_hexdigit())
        .count();
    let digits = std::str::from_utf8(&line[..digits]).unwrap_or_default();
    u64::from_str_radix(digits, 16).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const GET: &str = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    const POST: &str = "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nab\r\n\r";
    const CHUNKED: &str = "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n\
         1a;x=y\r\ncontent-length: 1\r\nhost: b\r\n\r\n0\r\nTrailer-Field: x\r\n\r\n";
    const BOTH: &str = "GET / HTTP/1.1\r\nContent-Length: 3\r\ntransfer-encoding: chunked\r\n\r\n";

    fn scan(chunks: &[&str]) -> Result<Framing, Ambiguous> {
        let mut framing = Framing::default();
        for chunk in chunks {
            framing.scan(chunk.as_bytes())?;
        }
        Ok(framing)
    }

    #[test]
    fn request_ends_at_declared_length() {
        for request in [GET, POST, CHUNKED, "\r\n\r\nGET / HTTP/1.0\n\n"] {
            assert_eq!(
                scan(&[request]).unwrap().at,
                FramingState::Between,
                "{request}"
            );
            assert!(scan(&[request, "GET"]).unwrap().in_head(), "{request}");
        }
        assert!(scan(&[&POST[..POST.len() - 1]]).unwrap().in_body());
        assert!(scan(&[&CHUNKED[..CHUNKED.len() - 1]]).unwrap().in_body());
    }

    #[test]
    fn conflicting_lengths_are_rejected_at_start_of_head() {
        assert_eq!(scan(&[BOTH]).err(), Some(Ambiguous(0)));
        let twice = "GET / HTTP/1.1\r\nContent-Length: 3\r\nContent-length: 3\r\n\r\n";
        let (first, second) = (format!("{GET}{BOTH}"), format!("{POST}{twice}"));
        assert_eq!(scan(&[&first]).err(), Some(Ambiguous(GET.len())));
        assert_eq!(scan(&[&second]).err(), Some(Ambiguous(POST.len())));
    }

    proptest! {
        #[test]
        fn result_is_independent_of_read_boundaries(
            order in proptest::collection::vec(0..3_usize, 1..6),
            cuts in proptest::collection::vec(1..40_usize, 1..60),
            last in any::<bool>(),
        ) {
            let mut stream: String = order.iter().map(|&at| [GET, POST, CHUNKED][at]).collect();
            if last {
                stream.push_str(BOTH);
            }
            let mut framing = Framing::default();
            let mut rest = stream.as_bytes();
            let mut cuts = cuts.iter().cycle();
            let mut refused = false;
            while !rest.is_empty() && !refused {
                let (chunk, after) = rest.split_at(rest.len().min(*cuts.next().unwrap()));
                refused = framing.scan(chunk).is_err();
                rest = after;
            }
            prop_assert_eq!(refused, last);
            prop_assert!(refused || framing.at == FramingState::Between);
        }

        #[test]
        fn framing_recovers_from_arbitrary_bytes(
            bytes in proptest::collection::vec(any::<u8>(), 0..2000),
        ) {
            let mut framing = Framing::default();
            let _ = framing.scan(&bytes);
            prop_assert!(framing.line.len() <= MAX_LINE);
        }
    }
}
