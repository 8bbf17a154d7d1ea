//! File names in trees, which are escaped like the contents of a string literal in Go.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::str::Chars;

/// The characters that have a short escape, each with the letter after the backslash.
const SHORT_ESCAPES: [(char, char); 9] = [
    ('\\', '\\'),
    ('"', '"'),
    ('\x07', 'a'),
    ('\x08', 'b'),
    ('\x0c', 'f'),
    ('\n', 'n'),
    ('\r', 'r'),
    ('\t', 't'),
    ('\x0b', 'v'),
];

pub(super) fn escape(name: &OsStr) -> String {
    let mut text = String::with_capacity(name.len());
    for run in name.as_bytes().utf8_chunks() {
        for character in run.valid().chars() {
            match SHORT_ESCAPES.iter().find(|(plain, _)| *plain == character) {
                Some((_, letter)) => text.extend(['\\', *letter]),
                None => text.push(character),
            }
        }
        text.extend(run.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    text
}

/// Returns the name, or `None` if the text is invalid or is not a single component of a path.
pub(super) fn unescape(text: &str) -> Option<OsString> {
    let mut name = Vec::with_capacity(text.len());
    let mut rest = text.chars();
    while let Some(mut character) = rest.next() {
        if character == '\\' {
            character = match rest.next()? {
                'x' => {
                    name.push(hexadecimal(&mut rest, 2)? as u8);
                    continue;
                }
                'u' => char::from_u32(hexadecimal(&mut rest, 4)?)?,
                'U' => char::from_u32(hexadecimal(&mut rest, 8)?)?,
                short => SHORT_ESCAPES.iter().find(|(_, letter)| *letter == short)?.0,
            };
        }
        name.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
    }

    let is_component = !matches!(&name[..], b"" | b"." | b"..") && !name.contains(&b'/');
    is_component.then(|| OsString::from_vec(name))
}

fn hexadecimal(rest: &mut Chars<'_>, digits: usize) -> Option<u32> {
    (0..digits).try_fold(0, |value, _| Some(value * 16 + rest.next()?.to_digit(16)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_lead_out_of_their_directory() {
        for text in [
            "",
            ".",
            "..",
            "a/b",
            r"\x2e\x2e",
            r"a\u002fb",
            r"\q",
            r"\x4",
        ] {
            assert_eq!(unescape(text), None, "{text}");
        }
    }
}
