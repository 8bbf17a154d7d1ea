//! Compresses large batches. A revision repeats a shared env file for each service, in its files
//! and again in its spec. Compressed, the log has that text about once.

use std::io;

use base64::prelude::{BASE64_STANDARD, Engine};

/// Size in bytes below which a batch stays as it is. Reports of nodes are smaller.
const MIN_BYTES: usize = 32 << 10;

/// Returns a JSON array as it is, or compressed and in Base64.
pub(super) fn compress(json: String) -> String {
    if json.len() < MIN_BYTES {
        return json;
    }

    // zstd finds a repetition up to 2 MiB back, and deflate only 32 KiB.
    let compressed = zstd::bulk::compress(json.as_bytes(), zstd::DEFAULT_COMPRESSION_LEVEL)
        .expect("the level is valid, and the buffer fits any result");
    BASE64_STANDARD.encode(compressed)
}

/// Reverses [`compress`]. Base64 has no brackets, so the first byte shows the form.
pub(super) fn expand(text: String) -> io::Result<String> {
    if text.starts_with('[') {
        return Ok(text);
    }

    let compressed = BASE64_STANDARD.decode(text).map_err(io::Error::other)?;
    io::read_to_string(zstd::Decoder::with_buffer(compressed.as_slice())?)
}
