//! Compresses a response body as it streams.

use std::cell::Cell;
use std::io::{self, Write};
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::Frame;
use hyper::header::HeaderMap;
use jaco_core::ingress::compression::Coding;

use crate::ingress::upstream::BodyError;

pub(super) type PolledFrame = Poll<Option<Result<Frame<Bytes>, BodyError>>>;

/// Maximum number of encoders per worker. Each takes up to 2 MiB, and a slow client can hold one
/// for long. Further responses are sent uncompressed.
const MAX_ENCODERS: usize = 32;
/// The binary logarithm of the window: 256 KiB, which is more than most pages have.
const WINDOW_LOG: u32 = 18;
// Chosen so that all codecs compress about equally.
const ZSTD_LEVEL: i32 = 3;
const BROTLI_QUALITY: u32 = 4;
const GZIP_LEVEL: u32 = 4;

enum Codec {
    Zstd(zstd::stream::write::Encoder<'static, Vec<u8>>),
    Brotli(Box<brotli::CompressorWriter<Vec<u8>>>),
    Gzip(flate2::write::GzEncoder<Vec<u8>>),
}

/// The state of one compressed body.
pub(super) struct BodyEncoder {
    /// `None` once the compressed stream has ended.
    codec: Option<Codec>,
    /// True if the codec holds input that the client cannot decode yet.
    needs_flush: bool,
    trailers: Option<HeaderMap>,
    /// The number of encoders of this worker.
    count: Rc<Cell<usize>>,
}

impl Codec {
    fn new(coding: Coding, length: Option<u64>) -> io::Result<Self> {
        Ok(match coding {
            Coding::Zstd => {
                let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), ZSTD_LEVEL)?;
                encoder.window_log(WINDOW_LOG)?;
                // With the size, zstd allocates only the tables that it needs.
                encoder.set_pledged_src_size(length)?;
                Self::Zstd(encoder)
            }
            Coding::Brotli => {
                let encoder =
                    brotli::CompressorWriter::new(Vec::new(), 4_096, BROTLI_QUALITY, WINDOW_LOG);
                Self::Brotli(Box::new(encoder))
            }
            Coding::Gzip => {
                let level = flate2::Compression::new(GZIP_LEVEL);
                Self::Gzip(flate2::write::GzEncoder::new(Vec::new(), level))
            }
        })
    }

    fn writer(&mut self) -> &mut dyn Write {
        match self {
            Self::Zstd(encoder) => encoder,
            Self::Brotli(encoder) => encoder,
            Self::Gzip(encoder) => encoder,
        }
    }

    fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(match self {
            Self::Zstd(encoder) => encoder.get_mut(),
            Self::Brotli(encoder) => encoder.get_mut(),
            Self::Gzip(encoder) => encoder.get_mut(),
        })
    }

    fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Self::Zstd(encoder) => encoder.finish(),
            Self::Brotli(encoder) => Ok(encoder.into_inner()),
            Self::Gzip(encoder) => encoder.finish(),
        }
    }
}

impl BodyEncoder {
    /// Creates an encoder for a body of `length` bytes, unless the worker has too many.
    pub(super) fn new(
        coding: Coding,
        length: Option<u64>,
        count: &Rc<Cell<usize>>,
    ) -> Option<Box<Self>> {
        if count.get() >= MAX_ENCODERS {
            return None;
        }
        let codec = Codec::new(coding, length).ok()?;
        count.set(count.get() + 1);
        Some(Box::new(Self {
            codec: Some(codec),
            needs_flush: false,
            trailers: None,
            count: Rc::clone(count),
        }))
    }

    pub(super) fn has_ended(&self) -> bool {
        self.codec.is_none() && self.trailers.is_none()
    }

    /// Polls the next compressed frame. Whenever `source` has to wait, the client gets all that it
    /// has produced, so that streaming responses are not delayed.
    pub(super) fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
        mut source: impl FnMut(&mut Context<'_>) -> PolledFrame,
    ) -> PolledFrame {
        while let Some(codec) = &mut self.codec {
            let output = match source(cx)?.map(|frame| frame.map(Frame::into_data)) {
                Poll::Pending if !self.needs_flush => return Poll::Pending,
                Poll::Pending => {
                    self.needs_flush = false;
                    codec.writer().flush()?;
                    codec.take_output()
                }
                Poll::Ready(Some(Ok(data))) => {
                    self.needs_flush = true;
                    codec.writer().write_all(&data)?;
                    codec.take_output()
                }
                Poll::Ready(end) => {
                    self.trailers = end.and_then(|it| it.err()?.into_trailers().ok());
                    let output = self.codec.take().map(Codec::finish);
                    output.transpose()?.unwrap_or_default()
                }
            };
            if !output.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(output.into()))));
            }
        }
        Poll::Ready(self.trailers.take().map(|it| Ok(Frame::trailers(it))))
    }
}

impl Drop for BodyEncoder {
    fn drop(&mut self) {
        self.count.set(self.count.get() - 1);
    }
}
