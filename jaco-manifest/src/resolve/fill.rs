//! Interpolates a YAML tree, with errors that point into the original file.

use std::collections::BTreeMap;

use super::shell_paths;
use super::variables::FileVariables;
use crate::findings::Findings;
use crate::interpolate::{Fault, TemplateError, interpolate, interpolate_with_defaults};
use crate::read::Path;
use crate::redact::is_distinctive;
use crate::size::Size;
use crate::values::error::{ErrorCode, Span};
use crate::values::notice::Notice;
use crate::yaml::{At, Scalar, Value, YamlEntry, YamlNode};

/// Interpolates every scalar value. Keys are left unchanged.
pub(super) fn fill(
    node: &mut YamlNode,
    text: &str,
    variables: &FileVariables,
    path: &Path<'_>,
    findings: &Findings,
) {
    let filler = Filler {
        text,
        variables,
        findings,
    };
    filler.node(node, path);
}

struct Filler<'a> {
    text: &'a str,
    variables: &'a FileVariables,
    findings: &'a Findings,
}

impl Filler<'_> {
    fn node(&self, node: &mut YamlNode, path: &Path<'_>) {
        match &mut node.value {
            Value::Unknown => {}
            _ if self.findings.is_stopped() => {}
            Value::Scalar(scalar) if !scalar.text.contains('$') => {}
            Value::Scalar(_) if !self.variables.are_known() => node.value = Value::Unknown,
            Value::Scalar(scalar) => match self.scalar(&scalar.text, node.at, path) {
                // An interpolated value is always text, so `~` does not become a null.
                Some(text) => {
                    let written = std::mem::replace(scalar, Scalar::quoted(text));
                    self.variables.record_use(&written.text, false, node, path);
                }
                None => node.value = Value::Unknown,
            },
            Value::Sequence(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    let name = item.as_text().filter(|_| is_environment(path));
                    let bare = name
                        .filter(|name| !name.contains(['=', '$']))
                        .inspect(|name| self.variables.record_bare_name(name, item.at))
                        .map(|name| format!("{name}=${{{name}}}"));

                    match name.and_then(|name| Some((name, self.value(name, item.at)?))) {
                        Some((name, own)) => {
                            *item = YamlNode::text(format!("{name}={own}"), item.at);
                        }
                        None => self.node(item, &Path::Index(path, index)),
                    }
                    if let Some(template) = bare {
                        self.variables.record_use(&template, true, item, path);
                    }
                }
            }
            Value::Mapping(mapping) => {
                for YamlEntry { key, value, .. } in &mut mapping.entries {
                    let name = (value.is_null() && is_environment(path)).then_some(&*key);
                    match name.and_then(|name| self.value(name, value.at)) {
                        Some(own) => *value = YamlNode::text(own, value.at),
                        None => self.node(value, &Path::Key(path, key)),
                    }
                    if let Some(name) = name {
                        self.variables.record_bare_name(name, value.at);
                        self.variables
                            .record_use(&format!("${{{name}}}"), true, value, path);
                    }
                }
            }
        }
    }

    /// Looks up a variable and charges its size to the budget.
    fn value(&self, name: &str, at: At) -> Option<&str> {
        let value = self.variables.get_and_record(name, Some(at))?;
        self.findings.charge_budget(Size::bytes(value.len()), at)?;
        if is_distinctive(value) {
            self.findings.hide_in_errors(at, name, value);
        }
        Some(value)
    }

    /// Interpolates a text, and writes each of the `unset` variables as `${NAME}`.
    fn with_placeholders(&self, text: &str, unset: &[String], at: At) -> String {
        let placeholders: BTreeMap<&str, String> = unset
            .iter()
            .map(|name| (name.as_str(), format!("${{{name}}}")))
            .collect();
        let filled = interpolate(text, |name| {
            let placeholder = placeholders.get(name).map(String::as_str);
            placeholder.or_else(|| self.value(name, at))
        });

        filled.map_or_else(|_| text.to_owned(), |filled| filled.text)
    }

    fn scalar(&self, text: &str, at: At, path: &Path<'_>) -> Option<String> {
        self.findings
            .charge_budget(Size::items(text.matches('$').count()), at)?;
        match interpolate_with_defaults(text, |name| self.value(name, at)) {
            Ok((filled, _))
                if self.findings.shows_unset_variables
                    && !filled.unset.is_empty()
                    && is_read_by_proxies(path) =>
            {
                Some(self.with_placeholders(text, &filled.unset, at))
            }
            Ok((filled, defaults)) => {
                self.variables.record_defaults(at, defaults);
                for name in filled
                    .unset
                    .iter()
                    .take_while(|_| !self.findings.is_stopped())
                {
                    shell_paths::record_unset(self.variables, name, at);
                    let hint = self.variables.hint(name);
                    let message = Notice::UnsetVariable {
                        name: name.to_string(),
                        hint: hint.to_string(),
                    };
                    self.findings.notice(at, path, &message);
                }
                Some(filled.text)
            }
            Err(fault) => {
                let reason = match &fault.error {
                    TemplateError::Required { name, .. } => {
                        format!("{}{}", fault.error, self.variables.hint(name))
                    }
                    TemplateError::Invalid(_) => {
                        let mut parts = text[fault.offset..].split_inclusive(['}', '\n']);
                        let template = parts.next().unwrap_or_default().trim_end();
                        // Without its brace, it may be the rest of a password.
                        let shown = if template.ends_with('}') {
                            template
                        } else {
                            "${…"
                        };
                        format!("invalid template \"{shown}\"; write $$ for a literal $")
                    }
                    TemplateError::TooLong => fault.error.to_string(),
                };
                let at = self.locate(text, at, &fault);
                let file = self.findings.file_name(at.file);
                let Span { line, column, .. } = at.span;
                let message = format!(
                    "interpolate {file}: interpolate ${{VAR}} at line {line} col {column}: {reason}"
                );
                let missing = match &fault.error {
                    TemplateError::Required { name, .. } => Some(("variable", name.as_str())),
                    _ => None,
                };
                self.findings.refuse(
                    ErrorCode::ValidationFailed,
                    at,
                    path,
                    message,
                    missing.as_slice(),
                );
                None
            }
        }
    }

    /// Returns the position of the offending `$` in the file. YAML may fold lines and remove
    /// escapes, but the n-th `$` of the value is still the n-th of the source.
    fn locate(&self, text: &str, at: At, fault: &Fault) -> At {
        let nth = text[..fault.offset].matches('$').count();
        let (start, end) = (index(at.span.start), index(at.span.end));
        let source = self.text.get(start..end).unwrap_or_default();
        let Some((offset, _)) = source.match_indices('$').nth(nth) else {
            return at;
        };
        let before = &source[..offset];
        let (lines, column) = match before.rfind('\n') {
            None => (0, at.span.column + number(before.chars().count())),
            Some(newline) => (
                number(before.matches('\n').count()),
                1 + number(before[newline + 1..].chars().count()),
            ),
        };
        let span = Span {
            line: at.span.line + lines,
            column,
            start: number(start + offset),
            end: at.span.end,
        };
        At { span, ..at }
    }
}

/// Returns true if `path` is `services.<name>.environment`.
fn is_environment(path: &Path<'_>) -> bool {
    match path {
        Path::Key(Path::Key(Path::Key(Path::Root, section), _), key) => {
            (*section, *key) == ("services", "environment")
        }
        _ => false,
    }
}

fn index(offset: u32) -> usize {
    usize::try_from(offset).unwrap_or(usize::MAX)
}

fn number(value: usize) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}

/// Returns true for a label, an argument or a variable of a service.
fn is_read_by_proxies(path: &Path<'_>) -> bool {
    let is_setting =
        |path: &Path<'_>| matches!(path, Path::Key(_, "command" | "environment" | "labels"));

    match path {
        Path::Key(parent, _) | Path::Index(parent, _) => is_setting(path) || is_setting(parent),
        Path::Root => false,
    }
}
