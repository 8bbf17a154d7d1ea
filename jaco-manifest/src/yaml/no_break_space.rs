//! Finds the no-break space that YAML from a web page can have after a key.
//!
//! YAML reads `image:<U+00A0>nginx` as one word, so the parser fails only at the next key.

use granit_parser::Parser;

use crate::values::error::Span;

pub(super) const NO_BREAK_SPACE: char = '\u{a0}';

pub(crate) const ADVICE: &str =
    "a no-break space (U+00A0) follows the key; replace it with a normal space";

/// Returns the offset of a no-break space after the first colon of a line.
pub(crate) fn after_key(line: &str) -> Option<usize> {
    let (key, value) = line.split_once(':')?;

    (value.starts_with(NO_BREAK_SPACE) && !key.contains('#')).then_some(key.len() + 1)
}

/// Returns the no-break space that causes the syntax error in `error_line`, if one does.
pub(super) fn cause_of_error(text: &str, error_line: usize) -> Option<Span> {
    let mut nearest = None;
    let mut line_start = 0;
    for (index, line) in text.split_inclusive('\n').take(error_line).enumerate() {
        if let Some(offset) = after_key(line) {
            let start = line_start + offset;
            nearest = Some(Span {
                line: u32::try_from(index + 1).ok()?,
                column: u32::try_from(line[..offset].chars().count() + 1).ok()?,
                start: u32::try_from(start).ok()?,
                end: u32::try_from(start + NO_BREAK_SPACE.len_utf8()).ok()?,
            });
        }
        line_start += line.len();
    }
    let nearest = nearest?;

    // The character is valid inside a value, so it is the cause only if the error goes with it.
    let corrected = text.replace(NO_BREAK_SPACE, " ");
    let remaining = Parser::new_from_str(&corrected).find_map(Result::err);
    remaining
        .is_none_or(|error| error.marker().line() > error_line)
        .then_some(nearest)
}
