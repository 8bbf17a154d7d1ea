//! Hides free text in the lines that an error quotes. The file may not parse, so the keys above a
//! line are found by indentation.

/// The keys of both kinds of file whose values can be any text, in addition to `x-*`.
const FREE_TEXT: [&str; 11] = [
    "annotations",
    "args",
    "basic_auth",
    "content",
    "driver_opts",
    "entrypoint",
    "environment",
    "labels",
    "options",
    "request_headers",
    "test",
];

/// A dash counts, because a list can have the indentation of its key.
const INDENTATION: [char; 3] = [' ', '\t', '-'];

/// Returns the line of `source` that starts at the byte `start`, with `*` for each byte of free
/// text, so that positions in it stay valid. The punctuation at the byte `marked` stays visible.
pub fn redacted_line(source: &str, start: usize, marked: usize) -> String {
    let (before, rest) = source.split_at(start);
    let line = rest.lines().next().unwrap_or_default();

    let mut hidden_from = if ancestors(before, line).any(|above| free_text_start(above).is_some()) {
        value_start(line)
    } else {
        free_text_start(line).unwrap_or(line.len())
    };

    // An error at a key may be about its spelling, so its value can be anything.
    let after_key = source[marked..].trim_start_matches(is_in_name);
    if let Some(value) = after_key.strip_prefix(':') {
        hidden_from = hidden_from.min(source.len() - value.len() - start);
    }

    let mut shown = String::new();
    for (at, letter) in line.char_indices() {
        if at < hidden_from
            || letter == ' '
            || start + at == marked && letter.is_ascii_punctuation()
        {
            shown.push(letter);
        } else {
            shown.extend(std::iter::repeat_n('*', letter.len_utf8()));
        }
    }
    shown
}

/// Returns the lines that contain `line`, innermost first.
fn ancestors<'a>(before: &'a str, line: &str) -> impl Iterator<Item = &'a str> {
    let depth = |line: &str| line.len() - line.trim_start_matches(INDENTATION).len();
    let mut inner = depth(line);

    before
        .lines()
        .rev()
        .filter(|above| !above.trim().is_empty() && !above.trim_start().starts_with('#'))
        .filter(move |above| {
            let is_outside = depth(above) < inner;
            inner = inner.min(depth(above));
            is_outside
        })
}

/// Returns the position after the first key that takes free text.
fn free_text_start(line: &str) -> Option<usize> {
    line.match_indices(':').find_map(|(colon, _)| {
        let key = line[..colon].trim_end_matches(['"', '\'', ' ']);
        let key = key.rsplit(|letter| !is_in_name(letter)).next()?;

        (key.starts_with("x-") || FREE_TEXT.contains(&key) || super::COMMANDS.contains(&key))
            .then_some(colon + 1)
    })
}

/// Returns the position after `NAME: ` or `NAME=`, or else that of the line's content.
fn value_start(line: &str) -> usize {
    let content = line.trim_start_matches(INDENTATION);
    let after_name = content.trim_start_matches(is_in_name);

    let value = ["=", ": "]
        .iter()
        .find_map(|separator| after_name.strip_prefix(separator));
    line.len() - value.unwrap_or(content).len()
}

fn is_in_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "_-.".contains(letter)
}
