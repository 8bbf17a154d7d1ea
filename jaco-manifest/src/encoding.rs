//! Decodes text files in the encodings that editors and shells produce.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};

use super::bounds::MAX_MANIFEST;

/// The reason why a file cannot be read as a manifest or env file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TextError {
    #[error("file has {0} bytes; at most {MAX_MANIFEST} are allowed")]
    TooLarge(usize),
    #[error("invalid UTF-8 on line {0}; save the file as UTF-8")]
    NotUtf8(usize),
    #[error("invalid UTF-16; save the file as UTF-8")]
    NotUtf16,
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, as written by `>` in Windows PowerShell. The
/// text does not include the mark.
pub fn decode_text(bytes: &[u8]) -> Result<String, TextError> {
    if bytes.len() > MAX_MANIFEST {
        return Err(TextError::TooLarge(bytes.len()));
    }

    let (encoding, mark) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    match encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]) {
        Some(text) => Ok(text.into_owned()),
        None if encoding == UTF_8 => {
            let valid = &bytes[..Encoding::utf8_valid_up_to(bytes)];
            Err(TextError::NotUtf8(
                valid.split(|byte| *byte == b'\n').count(),
            ))
        }
        None => Err(TextError::NotUtf16),
    }
}

/// Decodes like [`decode_text`], but replaces invalid bytes. This is for formats whose own tools
/// accept any encoding in comments.
pub fn decode_text_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}
