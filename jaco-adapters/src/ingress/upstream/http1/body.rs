//! Splits the body of a response into frames.

use bytes::{Buf, Bytes, BytesMut};
use httparse::Status;
use hyper::body::Frame;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use memchr::memchr;

use super::error::Http1Error;
use crate::ingress::limits::MAX_HEADERS;

/// Maximum length of a chunk's size line with its extensions, and of all trailers together.
const MAX_METADATA: usize = 16 * 1024;

const BAD_CHUNK: Http1Error = Http1Error::Invalid("a chunk is malformed");
const BAD_TRAILERS: Http1Error = Http1Error::Invalid("the trailers are malformed or too large");

/// The part of a body that the next byte belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BodyDecoder {
    /// A body with this many bytes remaining, at least one.
    Length(u64),
    UntilClose,
    ChunkSize,
    Chunk(u64),
    /// The line ending after a chunk.
    ChunkEnd,
    Trailers,
    Ended,
}

impl BodyDecoder {
    /// Takes the next frame off the front of `received`. Returns `None` if the body has ended or
    /// more bytes are needed.
    pub(super) fn decode(
        &mut self,
        received: &mut BytesMut,
    ) -> Result<Option<Frame<Bytes>>, Http1Error> {
        while !received.is_empty() {
            match *self {
                Self::Ended => break,
                Self::UntilClose => return Ok(Some(Frame::data(received.split().freeze()))),
                Self::Length(left) | Self::Chunk(left) => {
                    return Ok(Some(self.data(left, received)));
                }
                Self::ChunkSize => match chunk_size(received)? {
                    None => break,
                    Some(0) => *self = Self::Trailers,
                    Some(size) => *self = Self::Chunk(size),
                },
                Self::ChunkEnd | Self::Trailers if received.starts_with(b"\r\n") => {
                    received.advance(2);
                    *self = match self {
                        Self::ChunkEnd => Self::ChunkSize,
                        _ => Self::Ended,
                    };
                }
                Self::ChunkEnd if received[..] == *b"\r" => break,
                Self::ChunkEnd => return Err(BAD_CHUNK),
                Self::Trailers => {
                    let trailers = trailers(received)?;
                    if trailers.is_some() {
                        *self = Self::Ended;
                    }
                    return Ok(trailers.map(Frame::trailers));
                }
            }
        }
        Ok(None)
    }

    fn data(&mut self, left: u64, received: &mut BytesMut) -> Frame<Bytes> {
        let length = usize::try_from(left).map_or(received.len(), |it| it.min(received.len()));
        *self = match (*self, left - length as u64) {
            (Self::Chunk(_), 0) => Self::ChunkEnd,
            (Self::Chunk(_), left) => Self::Chunk(left),
            (_, 0) => Self::Ended,
            (_, left) => Self::Length(left),
        };
        Frame::data(received.split_to(length).freeze())
    }

    /// Handles the end of the connection, which ends only a body without framing.
    pub(super) fn close(&mut self) -> Result<(), Http1Error> {
        if *self != Self::UntilClose {
            return Err(Http1Error::Incomplete);
        }
        *self = Self::Ended;
        Ok(())
    }

    pub(super) fn remaining(self) -> Option<u64> {
        match self {
            Self::Length(left) => Some(left),
            Self::Ended => Some(0),
            _ => None,
        }
    }
}

/// Takes a chunk's size line off the front of `received`, once it is complete.
fn chunk_size(received: &mut BytesMut) -> Result<Option<u64>, Http1Error> {
    let window = &received[..received.len().min(MAX_METADATA)];
    // httparse would read an empty line as the last chunk.
    if !window.first().is_some_and(u8::is_ascii_hexdigit) {
        return Err(BAD_CHUNK);
    }
    let line = match memchr(b'\n', window) {
        Some(end) => &window[..=end],
        None if window.len() < MAX_METADATA => return Ok(None),
        None => return Err(BAD_CHUNK),
    };
    let Ok(Status::Complete((length, size))) = httparse::parse_chunk_size(line) else {
        return Err(BAD_CHUNK);
    };
    received.advance(length);
    Ok(Some(size))
}

/// Takes the trailers off the front of `received`, once they are complete.
fn trailers(received: &mut BytesMut) -> Result<Option<HeaderMap>, Http1Error> {
    let window = &received[..received.len().min(MAX_METADATA)];
    let mut fields = vec![httparse::EMPTY_HEADER; MAX_HEADERS.min(window.len())];
    let (length, fields) = match httparse::parse_headers(window, &mut fields) {
        Ok(Status::Complete(parsed)) => parsed,
        Ok(Status::Partial) if window.len() < MAX_METADATA => return Ok(None),
        _ => return Err(BAD_TRAILERS),
    };
    let mut trailers = HeaderMap::new();
    for field in fields {
        let name = HeaderName::from_bytes(field.name.as_bytes()).map_err(|_| BAD_TRAILERS)?;
        let value = HeaderValue::from_bytes(field.value).map_err(|_| BAD_TRAILERS)?;
        trailers.append(name, value);
    }
    received.advance(length);
    Ok(Some(trailers))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Decodes a chunked body that arrives `step` bytes at a time. Returns its data, its trailers
    /// and the bytes after it.
    fn chunked(bytes: &[u8], step: usize) -> Result<(Vec<u8>, HeaderMap, BytesMut), Http1Error> {
        let (mut decoder, mut received) = (BodyDecoder::ChunkSize, BytesMut::new());
        let (mut data, mut trailers) = (Vec::new(), HeaderMap::new());
        for piece in bytes.chunks(step) {
            received.extend_from_slice(piece);
            while let Some(frame) = decoder.decode(&mut received)? {
                match frame.into_data() {
                    Ok(more) => data.extend(more),
                    Err(frame) => trailers = frame.into_trailers().unwrap(),
                }
            }
        }
        if decoder != BodyDecoder::Ended {
            decoder.close()?;
        }
        Ok((data, trailers, received))
    }

    proptest! {
        #[test]
        fn chunks_are_decoded_wherever_reads_end(
            chunks in proptest::collection::vec(
                proptest::collection::vec(any::<u8>(), 1..40), 0..5),
            has_trailer in any::<bool>(),
            step in 1..80_usize,
        ) {
            let mut bytes = Vec::new();
            for chunk in &chunks {
                bytes.extend(format!("{:x};name=value\r\n", chunk.len()).bytes());
                bytes.extend(chunk.iter().chain(b"\r\n"));
            }
            let trailer = if has_trailer { "Sum: 1\r\n" } else { "" };
            bytes.extend(format!("0\r\n{trailer}\r\nnext").bytes());
            let (data, trailers, rest) = chunked(&bytes, step).unwrap();
            prop_assert_eq!(data, chunks.concat());
            prop_assert_eq!(trailers.contains_key("sum"), has_trailer);
            prop_assert_eq!(&rest[..], b"next");
        }
    }

    #[test]
    fn malformed_and_truncated_chunks_are_rejected() {
        let long_line = format!("1;{}\r\na\r\n0\r\n\r\n", "x".repeat(MAX_METADATA));
        let long_trailer = format!("0\r\na: {}\r\n\r\n", "x".repeat(MAX_METADATA));
        for body in [
            "\r\n\r\n",
            "1\na\r\n0\r\n\r\n",
            "1;x\ny\r\na\r\n0\r\n\r\n",
            "1\r\nab\r\n0\r\n\r\n",
            "1\r\na\n0\r\n\r\n",
            "-1\r\na\r\n0\r\n\r\n",
            "0x1\r\na\r\n0\r\n\r\n",
            "10000000000000001\r\na\r\n0\r\n\r\n",
            "0\r\nno colon\r\n\r\n",
            "1\r\na\r\n",
            "0\r\n",
            &long_line,
            &long_trailer,
        ] {
            for step in [3, 100_000] {
                assert!(chunked(body.as_bytes(), step).is_err(), "{body:.40}");
            }
        }
    }
}
