//! Verifies a layer against its digests while it passes through.
//!
//! An engine does not read a layer that it already has, so it would accept any bytes for a layer
//! of another deployment.

use std::io::{self, Write};

use flate2::write::MultiGzDecoder;
use jaco_core::hash::hex;
use jaco_core::images::contents::{LayerEncoding, MAX_LAYER_BYTES};
use sha2::{Digest, Sha256};

/// The hashes of a layer so far, as it is sent and uncompressed.
pub(crate) struct LayerCheck {
    sent: LayerHash,
    unpacked: LayerDecoder,
}

enum LayerDecoder {
    None,
    Gzip(Box<MultiGzDecoder<LayerHash>>),
    Zstd(Box<zstd::stream::write::Decoder<'static, LayerHash>>),
}

impl LayerCheck {
    pub(crate) fn new(encoding: LayerEncoding) -> io::Result<Self> {
        let hash = LayerHash::default();
        let unpacked = match encoding {
            LayerEncoding::Plain => LayerDecoder::None,
            LayerEncoding::Gzip => LayerDecoder::Gzip(Box::new(MultiGzDecoder::new(hash))),
            LayerEncoding::Zstd => {
                LayerDecoder::Zstd(Box::new(zstd::stream::write::Decoder::new(hash)?))
            }
        };
        Ok(Self {
            sent: LayerHash::default(),
            unpacked,
        })
    }

    pub(crate) fn add(mut self, chunk: &[u8]) -> io::Result<Self> {
        self.sent.write_all(chunk)?;
        match &mut self.unpacked {
            LayerDecoder::None => {}
            LayerDecoder::Gzip(decoder) => decoder.write_all(chunk)?,
            LayerDecoder::Zstd(decoder) => decoder.write_all(chunk)?,
        }
        Ok(self)
    }

    /// Checks the digests of the layer as it was sent, and uncompressed.
    pub(crate) fn finish(self, digest: &str, diff_id: &str) -> io::Result<()> {
        let sent = self.sent.digest();
        let unpacked = match self.unpacked {
            LayerDecoder::None => sent.clone(),
            LayerDecoder::Gzip(decoder) => decoder.finish()?.digest(),
            LayerDecoder::Zstd(mut decoder) => {
                decoder.flush()?;
                decoder.into_inner().digest()
            }
        };

        if sent != digest || unpacked != diff_id {
            return Err(io::Error::other("it does not match its digest"));
        }
        Ok(())
    }
}

#[derive(Default)]
struct LayerHash {
    hash: Sha256,
    size: u64,
}

impl LayerHash {
    fn digest(self) -> String {
        format!("sha256:{}", hex(&self.hash.finalize()))
    }
}

impl Write for LayerHash {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.size += bytes.len() as u64;
        if self.size > MAX_LAYER_BYTES {
            return Err(io::Error::other("it exceeds 64 GiB"));
        }

        self.hash.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use jaco_core::images::contents::digest_of;

    use super::*;

    #[test]
    fn layer_must_match_both_digests_in_every_encoding() {
        let layer = b"layer".repeat(100_000);
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(&layer).unwrap();
        let zstd = zstd::encode_all(layer.as_slice(), 1).unwrap();

        for blob in [layer.clone(), gzip.finish().unwrap(), zstd] {
            let verify = |sent: &[u8], unpacked: &[u8]| {
                let check = LayerCheck::new(LayerEncoding::detect(&blob))?;
                let check = blob.chunks(1_000).try_fold(check, LayerCheck::add)?;
                check.finish(&digest_of(sent), &digest_of(unpacked))
            };

            verify(&blob, &layer).unwrap();
            verify(&blob, b"another").unwrap_err();
            verify(b"another", &layer).unwrap_err();
        }
    }
}
