//! Decodes text files in the encodings that editors and shells produce.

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

/// Decodes UTF-8, or UTF-16 as written by `>` in Windows PowerShell. The encoding is detected from
/// the first two bytes, as in section 5.2 of YAML 1.2.
pub fn decode_text(bytes: Vec<u8>) -> Result<String, TextError> {
    if bytes.len() > MAX_MANIFEST {
        return Err(TextError::TooLarge(bytes.len()));
    }
    let unit = match bytes[..] {
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => u16::from_be_bytes,
        _ => {
            return String::from_utf8(bytes).map_err(|error| {
                let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
                TextError::NotUtf8(valid.split(|byte| *byte == b'\n').count())
            });
        }
    };
    let (pairs, []) = bytes.as_chunks() else {
        return Err(TextError::NotUtf16);
    };
    let units = pairs.iter().copied().map(unit);
    char::decode_utf16(units.skip_while(|unit| *unit == 0xfeff))
        .collect::<Result<_, _>>()
        .map_err(|_| TextError::NotUtf16)
}
