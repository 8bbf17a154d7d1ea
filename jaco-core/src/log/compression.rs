//! Compresses large batches. A revision repeats a shared env file for each service, in its files
//! and again in its spec. Compressed, the log has that text about once.

use std::io::{self, Read};

use base64::prelude::{BASE64_STANDARD, Engine};
use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder};

/// Size in bytes below which a batch stays as it is. Reports of nodes are smaller.
const MIN_BYTES: usize = 32 << 10;

/// Returns a JSON array as it is, or deflated and in Base64.
pub(super) fn compress(json: String) -> String {
    if json.len() < MIN_BYTES {
        return json;
    }

    // The default level misses most of the long repetitions.
    let mut deflated = Vec::new();
    DeflateEncoder::new(json.as_bytes(), Compression::best())
        .read_to_end(&mut deflated)
        .expect("reading from memory cannot fail");
    BASE64_STANDARD.encode(deflated)
}

/// Reverses [`compress`]. Base64 has no brackets, so the first byte shows the form.
pub(super) fn expand(text: String) -> io::Result<String> {
    if text.starts_with('[') {
        return Ok(text);
    }

    let deflated = BASE64_STANDARD.decode(text).map_err(io::Error::other)?;
    io::read_to_string(DeflateDecoder::new(deflated.as_slice()))
}
