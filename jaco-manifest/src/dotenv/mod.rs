//! Parses env files using compose's `.env` grammar.
//!
//! Supports `KEY=value`, `KEY: value`, `export KEY=value`, comments, literal single quotes, double
//! quotes with escapes, multi-line quoted values, and `${EARLIER}` back references.

use std::cell::Cell;

use indexmap::IndexMap;

use super::interpolate::{self, interpolate};
use crate::bounds::MAX_EXPANDED;

/// Variables in file order. A repeated key keeps its first position and its last value.
pub type Variables = IndexMap<String, String>;

/// A syntax error in an env file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct DotenvError {
    /// The line of the offending key or quote, starting at 1.
    pub line: usize,
    /// The description. Never contains a value, which may be a secret.
    pub reason: String,
}

/// The variables that an env file can refer to, in addition to its own earlier lines.
#[derive(Clone, Copy)]
pub(crate) struct OuterVariables<'f, 'v> {
    /// Those that take precedence over the file's lines, as the project's do in an `env_file`.
    pub(crate) overriding: &'f dyn Fn(&str) -> Option<&'v str>,
    pub(crate) fallback: &'f dyn Fn(&str) -> Option<&'v str>,
    /// Gets the name of each variable that is empty because it refers to an unset one.
    pub(crate) on_emptied: &'f dyn Fn(&str),
}

impl<'f, 'v> OuterVariables<'f, 'v> {
    /// Creates variables of which none takes precedence over the file's lines.
    pub(crate) fn fallback(fallback: &'f dyn Fn(&str) -> Option<&'v str>) -> Self {
        Self {
            overriding: &|_| None,
            fallback,
            on_emptied: &|_| {},
        }
    }
}

/// Parses an env file. References resolve to earlier lines, then to `outer`. A name without `=`
/// inherits its value from `outer`, or stays unset.
pub fn parse(text: &str, outer: &Variables) -> Result<Variables, DotenvError> {
    parse_with(
        text,
        OuterVariables::fallback(&|name| outer.get(name).map(String::as_str)),
        &Cell::new(0),
    )
}

/// Parses like [`parse`], and adds the number of bytes copied by references to `copied`.
pub(crate) fn parse_with(
    text: &str,
    outer: OuterVariables<'_, '_>,
    copied: &Cell<usize>,
) -> Result<Variables, DotenvError> {
    parse_entries(text, outer, copied, DotenvDialect::Compose)
}

/// Parses an env file that must define every variable that it refers to. Secret stores print
/// values without escapes, and `pa$word` would otherwise become `pa`. YAML would lose its
/// nesting and its multi-line values.
pub(crate) fn parse_self_contained(text: &str) -> Result<Variables, DotenvError> {
    parse_entries(
        text,
        OuterVariables::fallback(&|_| None),
        &Cell::new(0),
        DotenvDialect::SelfContained,
    )
}

/// The variants of the grammar.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DotenvDialect {
    Compose,
    /// Without unset references, and with `=` in every entry.
    SelfContained,
}

fn parse_entries(
    text: &str,
    outer: OuterVariables<'_, '_>,
    copied: &Cell<usize>,
    dialect: DotenvDialect,
) -> Result<Variables, DotenvError> {
    let mut reader = Reader::new(text);
    let mut variables = Variables::new();
    while let Some(DotenvKey {
        name,
        line,
        separator,
    }) = reader.key()?
    {
        if dialect == DotenvDialect::SelfContained && separator != Some('=') {
            let reason = "expected NAME=value; convert YAML to JSON, for example with `sops \
                          --output-type json`"
                .to_owned();
            return Err(DotenvError { line, reason });
        }

        let has_unset = Cell::new(false);
        let lookup = |name: &str| {
            let value = (outer.overriding)(name)
                .or_else(|| variables.get(name).map(String::as_str))
                .or_else(|| (outer.fallback)(name));
            has_unset.set(has_unset.get() || value.is_none());
            value.inspect(|value| copied.set(copied.get() + value.len()))
        };
        let value = match reader.value()? {
            _ if separator.is_none() => Ok(lookup(&name).map(str::to_owned)),
            (raw, Quote::Single) => Ok(Some(raw.replace("\\'", "'"))),
            (raw, Quote::Double) => fill(&unescape(&raw), line, dialect, lookup).map(Some),
            (raw, Quote::None) => fill(&raw, line, dialect, lookup).map(Some),
        }?;
        if copied.get() > MAX_EXPANDED {
            let reason = format!("the values in the file exceed {MAX_EXPANDED} bytes");
            return Err(DotenvError { line, reason });
        }
        if has_unset.get() && value.as_deref() == Some("") {
            (outer.on_emptied)(&name);
        }
        variables.extend(value.map(|value| (name, value)));
    }
    Ok(variables)
}

/// Parses an env file with `format: raw`, in which everything after the `=` is the value.
pub fn parse_raw(text: &str) -> Result<Variables, DotenvError> {
    let mut variables = Variables::new();
    for (index, line) in text.lines().flat_map(|line| line.split('\r')).enumerate() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (key, value) = line.split_once('=').unwrap_or((line, ""));
        check_key(key.trim_end(), index + 1)?;
        if line.contains('=') {
            variables.insert(key.trim_end().to_owned(), value.to_owned());
        }
    }
    Ok(variables)
}

/// The characters that end a line outside quotes.
const LINE_ENDS: [char; 2] = ['\n', '\r'];

/// The quoting style of a value.
#[derive(Clone, Copy)]
enum Quote {
    None,
    Single,
    Double,
}

struct DotenvKey {
    name: String,
    line: usize,
    /// The `=` or `:` before the value, if there is one.
    separator: Option<char>,
}

struct Reader<'t> {
    text: &'t str,
    here: usize,
    line: usize,
}

impl<'t> Reader<'t> {
    fn new(text: &'t str) -> Self {
        Self {
            text,
            here: 0,
            line: 1,
        }
    }

    fn rest(&self) -> &'t str {
        &self.text[self.here..]
    }

    fn advance(&mut self, bytes: usize) {
        let passed = &self.text[self.here..self.here + bytes];
        self.line += passed.bytes().filter(|byte| *byte == b'\n').count();
        self.here += bytes;
    }

    /// Reads the next key. Leaves the reader after its `=`, or at the end of the line if it has
    /// none.
    fn key(&mut self) -> Result<Option<DotenvKey>, DotenvError> {
        self.skip_blank_and_comments();
        let line = self.line;
        let rest = self.rest();
        if rest.is_empty() {
            return Ok(None);
        }
        let exported = rest
            .strip_prefix("export")
            .filter(|rest| rest.starts_with([' ', '\t']))
            .map_or(rest, |rest| rest.trim_start_matches([' ', '\t']));
        self.advance(rest.len() - exported.len());
        let end = exported
            .find(['=', ':', '\n', '\r'])
            .unwrap_or(exported.len());
        let key = exported[..end].trim_end();
        let key = if exported[end..].starts_with(['=', ':']) {
            key
        } else {
            key.split(" #").next().unwrap_or(key).trim_end()
        };
        check_key(key, line)?;
        let separator = exported[end..]
            .chars()
            .next()
            .filter(|next| !LINE_ENDS.contains(next));
        self.advance(end + usize::from(separator.is_some()));
        Ok(Some(DotenvKey {
            name: key.to_owned(),
            line,
            separator,
        }))
    }

    fn skip_blank_and_comments(&mut self) {
        loop {
            let rest = self.rest();
            let blank = rest.len() - rest.trim_start().len();
            self.advance(blank);
            if !self.rest().starts_with('#') {
                return;
            }
            self.advance(self.rest().find(LINE_ENDS).unwrap_or(self.rest().len()));
        }
    }

    /// Reads the raw value after an `=`, up to the end of the line or the closing quote.
    fn value(&mut self) -> Result<(String, Quote), DotenvError> {
        let rest = self.rest();
        let blank = rest.len() - rest.trim_start_matches([' ', '\t']).len();
        match rest.as_bytes().get(blank) {
            Some(b'\'') => self.quoted(blank, '\'', Quote::Single),
            Some(b'"') => self.quoted(blank, '"', Quote::Double),
            _ => Ok((self.unquoted(), Quote::None)),
        }
    }

    fn unquoted(&mut self) -> String {
        let rest = self.rest();
        let line = &rest[..rest.find(LINE_ENDS).unwrap_or(rest.len())];
        self.advance(line.len());
        let bytes = line.as_bytes();
        let comment =
            (1..bytes.len()).find(|at| bytes[*at] == b'#' && matches!(bytes[at - 1], b' ' | b'\t'));
        line[..comment.unwrap_or(line.len())].trim().to_owned()
    }

    fn quoted(
        &mut self,
        blank: usize,
        mark: char,
        quote: Quote,
    ) -> Result<(String, Quote), DotenvError> {
        let line = self.line;
        let body = &self.rest()[blank + 1..];
        let Some(end) = closing_quote(body, mark) else {
            let reason = format!("unterminated quoted value, opened by {mark}");
            return Err(DotenvError { line, reason });
        };
        self.advance(blank + 1 + end + 1);
        let rest = self.rest();
        let tail = &rest[..rest.find(LINE_ENDS).unwrap_or(rest.len())];
        if !tail.trim().is_empty() && !tail.trim_start().starts_with('#') {
            let reason = "unexpected text after the closing quote".to_owned();
            return Err(DotenvError {
                line: self.line,
                reason,
            });
        }
        self.advance(tail.len());
        Ok((body[..end].to_owned(), quote))
    }
}

fn closing_quote(body: &str, mark: char) -> Option<usize> {
    let mut escaped = false;
    body.char_indices().find_map(|(index, character)| {
        let closes = character == mark && !escaped;
        escaped = character == '\\' && !escaped;
        closes.then_some(index)
    })
}

fn check_key(key: &str, line: usize) -> Result<(), DotenvError> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-' | '[' | ']');
    let reason = match key.chars().find(|c| !allowed(*c)) {
        None if !key.is_empty() => return Ok(()),
        None => "a line starts without a variable name".to_owned(),
        Some(character) => format!("unexpected character {character:?} in a variable name"),
    };
    Err(DotenvError { line, reason })
}

fn fill<'v>(
    raw: &str,
    line: usize,
    dialect: DotenvDialect,
    lookup: impl Fn(&str) -> Option<&'v str>,
) -> Result<String, DotenvError> {
    let filled = interpolate(raw, lookup).map_err(|fault| {
        // Do not quote an invalid template, since it may contain a secret.
        let reason = match fault.error {
            interpolate::TemplateError::Invalid(_) => {
                "invalid template in the value; write $$ for a literal $".to_owned()
            }
            required => required.to_string(),
        };
        DotenvError { line, reason }
    })?;

    if dialect == DotenvDialect::SelfContained && !filled.unset.is_empty() {
        let reason = "the value refers to an unset variable; for a literal $, put the value in \
                      single quotes or use JSON"
            .to_owned();
        return Err(DotenvError { line, reason });
    }
    Ok(filled.text)
}

/// Resolves the escapes in a double-quoted value before interpolation. `\$` becomes `$$`, which
/// interpolates to one `$`. Unknown escapes are left unchanged.
fn unescape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut characters = text.chars();
    // True if `out` ends in an undoubled `$`, which would pair with the next one.
    let mut single = false;
    while let Some(character) = characters.next() {
        if character != '\\' {
            out.push(character);
            single = character == '$' && !single;
            continue;
        }
        if std::mem::take(&mut single) && characters.as_str().starts_with('$') {
            out.push('$');
        }
        match characters.next() {
            Some('n') => out.push('\n'),
            Some('r') => out.push('\r'),
            Some('t') => out.push('\t'),
            Some('$') => out.push_str("$$"),
            Some(plain @ ('\\' | '"' | '\'')) => out.push(plain),
            Some(other) => out.extend(['\\', other]),
            None => out.push('\\'),
        }
    }
    out
}

#[cfg(test)]
mod tests;
