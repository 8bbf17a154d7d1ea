//! Interpolates `$VAR`, `${VAR}` and related forms.
//!
//! Works on one scalar at a time, after YAML parsing and before decoding.
//!
//! Invariant (`tests/manifest/manifest_props.rs`): no input panics, and text without `$` is
//! unchanged.

use std::collections::BTreeMap;
use std::fmt;

use super::bounds::MAX_VALUE;

/// Maximum nesting depth of `${A:-${B:-…}}`.
const MAX_NESTING: usize = 32;

/// The variables that the files read: false if one is unset, and true if that would change the
/// result. One that is empty, or set to its default, has no entry.
pub(crate) type OverriddenDefaults = BTreeMap<String, bool>;

/// Returns the key in `OverriddenDefaults` of a variable that a service reads from an env file.
pub fn env_file_entry(service: &str, variable: &str) -> String {
    format!("{service}/{variable}")
}

/// Records one use of a variable. Without a default, an unset variable is empty.
pub(super) fn record_use(
    uses: &mut OverriddenDefaults,
    name: &str,
    value: Option<&str>,
    default: &str,
) {
    if value.is_none_or(|value| !value.is_empty() && value != default) {
        uses.insert(name.to_owned(), value.is_some());
    }
}

/// An interpolation error and its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The byte offset of the offending `$` in the scalar's text.
    pub offset: usize,
    pub error: TemplateError,
}

/// An error in an interpolation template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TemplateError {
    /// `${NAME:?message}` or `${NAME?message}` without a value.
    Required { name: String, message: String },
    /// The template is malformed. Contains the entire text.
    Invalid(String),
    /// The result would be longer than [`MAX_VALUE`].
    TooLong,
}

impl fmt::Display for TemplateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Required { name, message } if message.is_empty() => {
                write!(f, "required variable {name} is missing a value")
            }
            Self::Required { name, message } => {
                write!(f, "required variable {name} is missing a value: {message}")
            }
            Self::Invalid(text) => write!(f, "invalid template \"{text}\""),
            Self::TooLong => write!(f, "the interpolated value exceeds {MAX_VALUE} bytes"),
        }
    }
}

/// The result of interpolation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filled {
    /// The text with all variables substituted.
    pub text: String,
    /// Variables that had neither a value nor a default and became empty.
    pub unset: Vec<String>,
}

/// Substitutes the variables in `text`. Substituted values are not expanded again.
pub fn interpolate<'v>(
    text: &str,
    lookup: impl Fn(&str) -> Option<&'v str>,
) -> Result<Filled, Fault> {
    interpolate_with_defaults(text, lookup).map(|(filled, _)| filled)
}

/// Works like [`interpolate`], and also returns the variables that the text reads.
pub(super) fn interpolate_with_defaults<'v>(
    text: &str,
    lookup: impl Fn(&str) -> Option<&'v str>,
) -> Result<(Filled, OverriddenDefaults), Fault> {
    let mut template = Template {
        text,
        lookup: &lookup,
        unset: Vec::new(),
        defaults: OverriddenDefaults::new(),
    };
    let text = template.expand(0, text.len(), 0)?;
    let unset = template.unset;
    Ok((Filled { text, unset }, template.defaults))
}

struct Template<'t, 'v> {
    text: &'t str,
    lookup: &'t dyn Fn(&str) -> Option<&'v str>,
    unset: Vec<String>,
    defaults: OverriddenDefaults,
}

/// The operator after the name in `${NAME…}`.
#[derive(Clone, Copy)]
enum Operator {
    Default,
    Required,
    Alternative,
}

impl Template<'_, '_> {
    /// Expands the byte range `start..end` of the text.
    fn expand(&mut self, start: usize, end: usize, nesting: usize) -> Result<String, Fault> {
        let mut out = String::with_capacity(end - start);
        let mut here = start;
        while let Some(found) = self.text[here..end].find('$') {
            let dollar = here + found;
            if out.len() > MAX_VALUE {
                let error = TemplateError::TooLong;
                return Err(Fault {
                    offset: dollar,
                    error,
                });
            }
            out.push_str(&self.text[here..dollar]);
            here = match self.text.as_bytes()[dollar + 1..end].first() {
                Some(b'$') => {
                    out.push('$');
                    dollar + 2
                }
                Some(b'{') => self.braced(dollar, end, nesting, &mut out)?,
                _ => self.bare(dollar, end, &mut out),
            };
        }
        out.push_str(&self.text[here..end]);
        Ok(out)
    }

    /// Expands `$NAME`, or copies a `$` that starts no name. Returns the end offset.
    fn bare(&mut self, dollar: usize, end: usize, out: &mut String) -> usize {
        let stop = dollar + 1 + name_length(&self.text[dollar + 1..end]);
        match &self.text[dollar + 1..stop] {
            "" => out.push('$'),
            name => self.plain(name, out),
        }
        stop
    }

    /// Expands `${NAME…}` and returns the end offset.
    fn braced(
        &mut self,
        dollar: usize,
        end: usize,
        nesting: usize,
        out: &mut String,
    ) -> Result<usize, Fault> {
        let open = dollar + 2;
        let close = match self.closing_brace(open, end) {
            Some(close) if nesting < MAX_NESTING => close,
            _ => return Err(self.invalid(dollar)),
        };
        let length = name_length(&self.text[open..close]);
        let name = &self.text[open..open + length];
        let rest = &self.text[open + length..close];
        if length == 0 {
            return Err(self.invalid(dollar));
        }
        if rest.is_empty() {
            self.plain(name, out);
            return Ok(close + 1);
        }
        let (operator, or_empty, skip) = operator(rest).ok_or_else(|| self.invalid(dollar))?;
        let value = (self.lookup)(name);
        let default = match operator {
            Operator::Default => &rest[skip..],
            Operator::Required | Operator::Alternative => "",
        };
        record_use(&mut self.defaults, name, value, default);

        let value = value.filter(|value| !(or_empty && value.is_empty()));

        let argument =
            |template: &mut Self| template.expand(close - rest.len() + skip, close, nesting + 1);
        match (operator, value) {
            (Operator::Alternative, Some(_)) | (Operator::Default, None) => {
                out.push_str(&argument(self)?);
            }
            (Operator::Alternative, None) => {}
            (Operator::Default | Operator::Required, Some(value)) => out.push_str(value),
            (Operator::Required, None) => {
                let error = TemplateError::Required {
                    name: name.to_owned(),
                    message: argument(self)?,
                };
                return Err(Fault {
                    offset: dollar,
                    error,
                });
            }
        }
        Ok(close + 1)
    }

    fn plain(&mut self, name: &str, out: &mut String) {
        let value = (self.lookup)(name);
        record_use(&mut self.defaults, name, value, "");

        match value {
            Some(value) => out.push_str(value),
            None => self.unset.push(name.to_owned()),
        }
    }

    /// Finds the brace that matches the one before `open`. All braces in between nest, including
    /// those of a JSON default value.
    fn closing_brace(&self, open: usize, end: usize) -> Option<usize> {
        let bytes = &self.text.as_bytes()[..end];
        let mut depth = 0usize;
        let mut here = open;
        while here < end {
            match (bytes[here], bytes.get(here + 1)) {
                (b'$', Some(b'$')) => here += 1,
                (b'{', _) => depth += 1,
                (b'}', _) if depth == 0 => return Some(here),
                (b'}', _) => depth -= 1,
                _ => {}
            }
            here += 1;
        }
        None
    }

    fn invalid(&self, offset: usize) -> Fault {
        Fault {
            offset,
            error: TemplateError::Invalid(self.text.to_owned()),
        }
    }
}

/// Parses an operator. Also returns whether an empty value counts as unset, and the length.
fn operator(rest: &str) -> Option<(Operator, bool, usize)> {
    let (or_empty, sign) = match rest.strip_prefix(':') {
        Some(rest) => (true, rest.bytes().next()),
        None => (false, rest.bytes().next()),
    };
    let operator = match sign? {
        b'-' => Operator::Default,
        b'?' => Operator::Required,
        b'+' => Operator::Alternative,
        _ => return None,
    };
    Some((operator, or_empty, 1 + usize::from(or_empty)))
}

/// Returns the length of the variable name at the start of `text`.
fn name_length(text: &str) -> usize {
    let bytes = text.as_bytes();
    if bytes.first().is_none_or(u8::is_ascii_digit) {
        return 0;
    }
    let is_name = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    bytes.iter().take_while(|byte| is_name(byte)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expect: &str) {
        let lookup = |name: &str| match name {
            "A" => Some("a"),
            "EMPTY" => Some(""),
            "DOLLAR" => Some("$A"),
            _ => None,
        };
        let got = match interpolate(text, lookup) {
            Ok(filled) => filled.text,
            Err(fault) => format!("{} @{}", fault.error, fault.offset),
        };
        assert_eq!(got, expect, "{text}");
    }

    #[test]
    fn all_template_forms_expand() {
        check("plain", "plain");
        check("$A-${A}", "a-a");
        check("$$A $${A}", "$A ${A}");
        check("${EMPTY:-d}|${EMPTY-d}|${NONE-d}|${A:-d}", "d||d|a");
        check("${EMPTY:+x}|${EMPTY+x}|${NONE+x}|${A:+x}", "|x||x");
        check("${A:?e}${A?e}${EMPTY?e}", "aa");
        check("[$NONE]", "[]");
        check("${NONE:-${EMPTY:-${A}}}", "a");
        check("${NONE:-a}b}", "ab}");
        check("${NONE:-}", "");
        check("${NONE:-$$}", "$");
        check("$DOLLAR", "$A");
        check("é$A…", "éa…");
    }

    #[test]
    fn regression_dollar_without_variable_is_literal() {
        for text in [
            "$",
            "a$ b",
            "$1",
            "$é",
            "costs 5$",
            "($|/)",
            "$(wc -l) $?",
            "$2a$14$1l.Ioz",
        ] {
            check(text, text);
            check(&format!("${{NONE:-{text}}}"), text);
        }
        check("$$$A $$$", "$a $$");
    }

    #[test]
    fn regression_braces_nest_in_default() {
        check(r#"${A:-{"n":1}}"#, "a");
        check(r#"${NONE:-{"a":{"b":"${A}"}}}"#, r#"{"a":{"b":"a"}}"#);
        check("${A:-http://e.example/{id}/sub}", "a");
        check("{{{ ${NONE:-a} }}}", "{{{ a }}}");
    }

    #[test]
    fn errors_include_variable_and_offset() {
        check(
            "x ${NONE:?set it}",
            "required variable NONE is missing a value: set it @2",
        );
        check(
            "${EMPTY:?set it}",
            "required variable EMPTY is missing a value: set it @0",
        );
        check("${NONE?}", "required variable NONE is missing a value @0");
        check(
            "${NONE:?no ${A}}",
            "required variable NONE is missing a value: no a @0",
        );
        check(
            "${NONE:-x${B:?m}}",
            "required variable B is missing a value: m @9",
        );
    }

    #[test]
    fn malformed_template_is_rejected() {
        for text in [
            "${}", "${A", "${1A}", "${A!x}", "${A:}", "${ A }", "${A:-{}", "$ ${",
        ] {
            let offset = text.find("${").unwrap();
            check(text, &format!("invalid template \"{text}\" @{offset}"));
        }
    }

    #[test]
    fn nesting_is_limited() {
        let deep = "${N:-".repeat(100_000) + &"}".repeat(100_000);
        assert!(interpolate(&deep, |_| None).is_err());
    }

    #[test]
    fn unset_variables_are_reported() {
        let filled = interpolate("$X${Y}${Z:-}", |_| None).unwrap();
        assert_eq!(filled.unset, ["X", "Y"]);
    }
}
