//! Percent-encodes `"`, `<` and `>` in query strings. URLs must not contain them and hyper rejects
//! them, but clients send them and applications expect them, as in `?query=up{job="web"}`.

use bytes::{BufMut, Bytes, BytesMut};
use memchr::{memchr, memchr3};

/// Scans each request line and records the bytes that must be encoded.
#[derive(Default)]
pub(super) struct Queries {
    part: RequestLinePart,
    /// Offsets of the bytes to encode, relative to the most recently scanned bytes.
    found: Vec<usize>,
}

/// A part of a request line.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum RequestLinePart {
    #[default]
    Method,
    /// The first byte of the target.
    Target,
    Path,
    Query,
    /// After the query, or not a request line at all. Data after an upgrade is scanned too.
    Rest,
}

impl Queries {
    /// Marks the next byte as the start of a request line.
    pub(super) fn begin(&mut self) {
        self.part = RequestLinePart::Method;
    }

    /// Scans bytes of a request head that start at offset `position`.
    pub(super) fn follow(&mut self, bytes: &[u8], position: usize) {
        if self.part == RequestLinePart::Rest {
            return;
        }
        let end = memchr(b'\n', bytes);
        let line = &bytes[..end.unwrap_or(bytes.len())];
        // Skip the common case of a complete line with nothing to encode.
        if end.is_none() || memchr3(b'"', b'<', b'>', line).is_some() {
            for (at, &byte) in line.iter().enumerate() {
                self.step(byte, position + at);
            }
        }
        if end.is_some() {
            self.part = RequestLinePart::Rest;
        }
    }

    fn step(&mut self, byte: u8, position: usize) {
        self.part = match (self.part, byte) {
            (RequestLinePart::Method, b'A'..=b'Z') => RequestLinePart::Method,
            (RequestLinePart::Method, b' ') => RequestLinePart::Target,
            (RequestLinePart::Target, b'/' | b'h') => RequestLinePart::Path,
            (RequestLinePart::Path, b'?') => RequestLinePart::Query,
            (RequestLinePart::Path | RequestLinePart::Query, b' ') => RequestLinePart::Rest,
            (RequestLinePart::Path, _) => RequestLinePart::Path,
            (RequestLinePart::Query, _) => RequestLinePart::Query,
            _ => RequestLinePart::Rest,
        };
        if self.part == RequestLinePart::Query && matches!(byte, b'"' | b'<' | b'>') {
            self.found.push(position);
        }
    }

    /// Returns the most recently scanned bytes with the characters encoded, or `None` if there were
    /// none to encode.
    pub(super) fn encode(&mut self, bytes: &[u8]) -> Option<Bytes> {
        if self.found.is_empty() {
            return None;
        }
        let mut encoded = BytesMut::with_capacity(bytes.len() + 2 * self.found.len());
        let mut from = 0;
        for at in self.found.drain(..).filter(|&at| at < bytes.len()) {
            encoded.put_slice(&bytes[from..at]);
            encoded.put_slice(match bytes[at] {
                b'"' => b"%22",
                b'<' => b"%3C",
                _ => b"%3E",
            });
            from = at + 1;
        }
        encoded.put_slice(&bytes[from..]);
        Some(encoded.freeze())
    }
}
