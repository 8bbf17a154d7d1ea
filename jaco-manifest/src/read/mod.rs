//! A typed reader for YAML trees that collects all violations instead of stopping at the first.
//!
//! A decoder is a function `fn(View<'_>) -> Option<T>`, where `None` means that it has recorded a
//! violation. [`Fields`] consumes the keys of a mapping and rejects those that remain.

mod scalars;
pub(crate) mod schedule;

use std::collections::BTreeMap;
use std::fmt;

use strsim::osa_distance;

pub(crate) use scalars::*;

use super::findings::Findings;
use super::nested_keys::Section;
use super::yaml::{At, Mapping, Value, YamlEntry, YamlNode, no_break_space};
use crate::values::error::ErrorCode;
use crate::values::notice::Notice;

/// The key path of a node, such as `services.web.ports[0]`. Each segment links to its parent on the
/// stack, so a path is not allocated until it is printed.
#[derive(Clone, Copy)]
pub(crate) enum Path<'a> {
    Root,
    Key(&'a Path<'a>, &'a str),
    Index(&'a Path<'a>, usize),
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Path::Root => Ok(()),
            Path::Key(Path::Root, key) => write!(f, "{key:.128}"),
            Path::Key(parent, key) => write!(f, "{parent}.{key:.128}"),
            Path::Index(parent, index) => write!(f, "{parent}[{index}]"),
        }
    }
}

/// A value with its source location and key path.
#[derive(Clone, Debug)]
pub(crate) struct Located<T> {
    pub(crate) value: T,
    pub(crate) at: At,
    pub(crate) path: String,
}

/// Wraps a decoder so that it also returns the value's location.
pub(crate) fn located<T>(
    decode: impl Fn(View<'_>) -> Option<T>,
) -> impl Fn(View<'_>) -> Option<Located<T>> {
    move |view| {
        Some(Located {
            value: decode(view)?,
            at: view.at(),
            path: view.path.to_string(),
        })
    }
}

/// A node with its key path and the collector for its violations.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub(crate) node: &'a YamlNode,
    pub(crate) path: &'a Path<'a>,
    pub(crate) findings: &'a Findings,
}

impl<'a> View<'a> {
    pub(crate) fn at(&self) -> At {
        self.node.at
    }

    /// Records a `validation_failed` at this node. Always returns `None`, for use as a decoder's
    /// result.
    pub(crate) fn invalid<T>(&self, message: impl Into<String>) -> Option<T> {
        self.refuse(ErrorCode::ValidationFailed, message, &[])
    }

    pub(crate) fn refuse<T>(
        &self,
        code: ErrorCode,
        message: impl Into<String>,
        details: &[(&str, &str)],
    ) -> Option<T> {
        if !self.node.is_unknown() {
            self.findings
                .refuse(code, self.node.at, self.path, message, details);
        }
        None
    }

    /// Records that the node has the wrong type or form.
    pub(crate) fn expected<T>(&self, what: &str) -> Option<T> {
        let message = format!("{} must be {what}", self.name());

        match self.node.as_text().and_then(no_break_space::after_key) {
            Some(_) => self.invalid(format!("{message}, but {}", no_break_space::ADVICE)),
            None => self.invalid(message),
        }
    }

    /// Returns the name of this node for messages.
    pub(crate) fn name(&self) -> String {
        match self.path {
            Path::Root => "the document".to_owned(),
            path => path.to_string(),
        }
    }

    /// Returns a reader for the keys of this mapping.
    pub(crate) fn fields(self) -> Option<Fields<'a>> {
        match &self.node.value {
            Value::Mapping(mapping) => Some(Fields {
                view: self,
                mapping,
                taken: vec![false; mapping.entries.len()],
                absent: Vec::new(),
            }),
            _ => self.expected("a mapping"),
        }
    }

    /// Returns this view, unless its list or mapping has more than `limit` members.
    pub(crate) fn at_most(self, limit: usize) -> Option<Self> {
        let count = match &self.node.value {
            Value::Mapping(mapping) => mapping.entries.len(),
            Value::Sequence(items) => items.len(),
            _ => 0,
        };
        if count > limit {
            let name = self.name();
            let message = format!("{name} has {count} entries; at most {limit} are allowed");
            self.findings.stop(self.at(), self.path, message);
        }
        (count <= limit).then_some(self)
    }

    /// Records a violation, unless the document is that of a release which may have been stored
    /// before the rule existed.
    pub(crate) fn invalid_unless_stored(&self, message: impl Into<String>) {
        if !self.findings.is_for_bundle.get() {
            self.findings.invalid(self.at(), self.path, message);
        }
    }

    /// Records a notice at this node.
    pub(crate) fn notice(&self, notice: &Notice) {
        self.findings.notice(self.at(), self.path, notice);
    }

    /// Visits each entry of this mapping.
    pub(crate) fn each_entry(self, mut visit: impl FnMut(&'a str, At, View<'_>)) -> Option<()> {
        let Value::Mapping(mapping) = &self.node.value else {
            return self.expected("a mapping");
        };
        for entry in mapping
            .entries
            .iter()
            .take_while(|_| !self.findings.is_stopped())
        {
            let path = Path::Key(self.path, &entry.key);
            visit(&entry.key, entry.key_at, self.child(&entry.value, &path));
        }
        Some(())
    }

    /// Visits each item of this sequence.
    pub(crate) fn each_item(self, mut visit: impl FnMut(View<'_>)) -> Option<()> {
        let Value::Sequence(items) = &self.node.value else {
            return self.expected("a list");
        };
        let items = items.iter().take_while(|_| !self.findings.is_stopped());
        for (index, item) in items.enumerate() {
            let path = Path::Index(self.path, index);
            visit(self.child(item, &path));
        }
        Some(())
    }

    fn child<'b>(&self, node: &'b YamlNode, path: &'b Path<'b>) -> View<'b>
    where
        'a: 'b,
    {
        View {
            node,
            path,
            findings: self.findings,
        }
    }
}

/// A mapping whose keys are consumed one at a time.
pub(crate) struct Fields<'a> {
    pub(crate) view: View<'a>,
    mapping: &'a Mapping,
    taken: Vec<bool>,
    /// The requested keys that the mapping lacks, as candidates for spelling suggestions.
    absent: Vec<&'static str>,
}

impl<'a> Fields<'a> {
    /// Decodes the value of a key. A null or an empty string counts as absent.
    pub(crate) fn take<T>(
        &mut self,
        key: &'static str,
        decode: impl FnOnce(View<'_>) -> Option<T>,
    ) -> Option<T> {
        self.take_raw(key, |view| {
            if view.node.is_empty() {
                None
            } else {
                decode(view)
            }
        })
    }

    /// Decodes like [`Fields::take`], but passes an empty string to the decoder.
    pub(crate) fn take_text<T>(
        &mut self,
        key: &'static str,
        decode: impl FnOnce(View<'_>) -> Option<T>,
    ) -> Option<T> {
        self.take_raw(key, |view| {
            if view.node.is_null() {
                None
            } else {
                decode(view)
            }
        })
    }

    /// Decodes like [`Fields::take`], and falls back to the type's default.
    pub(crate) fn take_or_default<T: Default>(
        &mut self,
        key: &'static str,
        decode: impl FnOnce(View<'_>) -> Option<T>,
    ) -> T {
        self.take(key, decode).unwrap_or_default()
    }

    /// Decodes like [`Fields::take`], and records a violation if the key is absent.
    pub(crate) fn require<T>(
        &mut self,
        key: &'static str,
        decode: impl FnOnce(View<'_>) -> Option<T>,
    ) -> Option<T> {
        if self.mapping.get(key).is_none_or(YamlNode::is_empty) {
            self.mark(key);
            let name = Path::Key(self.view.path, key);
            let message = format!("{name} is missing");
            self.view.findings.invalid(self.view.at(), name, message);
            return None;
        }
        self.take(key, decode)
    }

    /// Decodes the value of a key, even if it is null.
    pub(crate) fn take_raw<T>(
        &mut self,
        key: &'static str,
        decode: impl FnOnce(View<'_>) -> Option<T>,
    ) -> Option<T> {
        let index = self.mark(key)?;
        let path = Path::Key(self.view.path, key);
        decode(self.view.child(&self.mapping.entries[index].value, &path))
    }

    /// Returns the location of a key's value, or of the mapping if the key is absent.
    pub(crate) fn at(&self, key: &str) -> At {
        let entry = self.mapping.entry(key);
        entry.map_or(self.view.at(), |entry| entry.value.at)
    }

    /// Consumes a key that has no effect and records a notice, unless it was already consumed.
    pub(crate) fn ignore(&mut self, key: &str, note: &str) {
        if let Some(index) = self.index(key).filter(|index| !self.taken[*index]) {
            self.taken[index] = true;
            let path = Path::Key(self.view.path, key);
            let message = Notice::IgnoredKey {
                path: path.to_string(),
                note: note.to_string(),
            };
            let at = self.mapping.entries[index].key_at;
            self.view.findings.notice(at, path, &message);
        }
    }

    /// Rejects all remaining keys except `x-*` extensions.
    pub(crate) fn close(self) {
        self.close_with(|_| None);
    }

    /// Closes like [`Fields::close`], using the section's explanations for unsupported keys.
    pub(crate) fn close_section(mut self, section: &Section) {
        for (key, note) in section.ignored {
            self.ignore(key, note);
        }
        self.close_with(|key| KeyRefusal::unsupported(section.refused, key));
    }

    /// Rejects all remaining keys, including extensions.
    pub(crate) fn close_without_extensions(self) {
        self.remaining()
            .for_each(|entry| self.refuse(entry, &self.unknown(&entry.key)));
    }

    /// Closes like [`Fields::close`]. `explain` can supply a more specific reason than "unknown
    /// key".
    pub(crate) fn close_with(self, explain: impl Fn(&str) -> Option<KeyRefusal>) {
        for entry in self
            .remaining()
            .filter(|entry| !entry.key.starts_with("x-"))
        {
            let refusal = explain(&entry.key).unwrap_or_else(|| self.unknown(&entry.key));
            self.refuse(entry, &refusal);
        }
    }

    fn remaining(&self) -> impl Iterator<Item = &'a YamlEntry> {
        let entries = self.mapping.entries.iter().zip(&self.taken);
        entries
            .filter(|(_, taken)| !**taken && !self.view.findings.is_stopped())
            .map(|(entry, _)| entry)
    }

    fn unknown(&self, key: &str) -> KeyRefusal {
        let most = key.len().div_ceil(4);
        let similar = self
            .absent
            .iter()
            .filter(|name| name.len().abs_diff(key.len()) <= most)
            .map(|name| (osa_distance(key, name), *name))
            .filter(|(distance, _)| *distance <= most);
        KeyRefusal {
            code: ErrorCode::ValidationFailed,
            message: format!("unknown key {key:?}"),
            details: Vec::new(),
            suggestion: similar.min().map(|(_, name)| name.to_owned()),
        }
    }

    fn refuse(&self, entry: &YamlEntry, refusal: &KeyRefusal) {
        let path = Path::Key(self.view.path, &entry.key);
        let mut message = format!("{} at {path}", refusal.message);
        if let Some(name) = &refusal.suggestion {
            message += &format!("; did you mean {name:?}?");
        }
        let details = refusal
            .details
            .iter()
            .map(|(key, value)| (*key, value.as_str()));
        let details: Vec<_> = details.collect();
        self.view
            .findings
            .refuse(refusal.code, entry.key_at, path, message, &details);
    }

    fn mark(&mut self, key: &'static str) -> Option<usize> {
        let Some(index) = self.index(key) else {
            self.absent.push(key);
            return None;
        };
        self.taken[index] = true;
        Some(index)
    }

    fn index(&self, key: &str) -> Option<usize> {
        let mut entries = self.mapping.entries.iter();
        entries.position(|entry| entry.key == key)
    }
}

/// The reason why a key is rejected.
pub(crate) struct KeyRefusal {
    pub(crate) code: ErrorCode,
    /// The message, to which the key path is appended.
    pub(crate) message: String,
    pub(crate) details: Vec<(&'static str, String)>,
    /// The known key that this one may be a misspelling of.
    pub(crate) suggestion: Option<String>,
}

impl KeyRefusal {
    /// Returns the rejection for `key` if `table` lists it.
    pub(crate) fn unsupported(table: &[(&str, &str)], key: &str) -> Option<Self> {
        let (_, note) = table.iter().find(|(name, _)| *name == key)?;
        Some(Self {
            code: ErrorCode::ValidationFailed,
            message: format!("unsupported key {key:?} ({note})"),
            details: Vec::new(),
            suggestion: None,
        })
    }
}

/// Returns a decoder for a list of items.
pub(crate) fn list<T>(
    decode: impl Fn(View<'_>) -> Option<T>,
) -> impl Fn(View<'_>) -> Option<Vec<T>> {
    move |view| {
        let mut items = Vec::new();
        view.each_item(|item| items.extend(decode(item)))?;
        Some(items)
    }
}

/// Returns a decoder for a mapping of values.
pub(crate) fn map<T>(
    decode: impl Fn(View<'_>) -> Option<T>,
) -> impl Fn(View<'_>) -> Option<BTreeMap<String, T>> {
    move |view| {
        let mut pairs = BTreeMap::new();
        view.each_entry(|key, _, value| {
            pairs.extend(decode(value).map(|value| (key.to_owned(), value)));
        })?;
        Some(pairs)
    }
}

/// Decodes a single string or a list of strings.
pub(crate) fn strings(view: View<'_>) -> Option<Vec<String>> {
    match &view.node.value {
        Value::Scalar(_) => Some(vec![string(view)?]),
        _ => list(string)(view),
    }
}

/// Decodes `KEY: value` pairs or a list of `KEY=value`. A missing value is the empty string.
pub(crate) fn key_values(view: View<'_>) -> Option<BTreeMap<String, String>> {
    let mut pairs = BTreeMap::new();
    each_pair(view, |key, value, _| {
        pairs.insert(key.to_owned(), value.unwrap_or_default().to_owned());
    })?;
    Some(pairs)
}

/// Decodes environment variables like [`key_values`], except that a name without a value is unset.
pub(crate) fn environment(view: View<'_>) -> Option<BTreeMap<String, String>> {
    let mut variables = BTreeMap::new();
    each_pair(view, |name, value, view| match value {
        _ if name.is_empty() || name.ends_with(char::is_whitespace) => {
            view.invalid::<()>(format!(
                "invalid variable name {name:?}; write NAME=value, without spaces around the ="
            ));
        }
        Some(value) => drop(variables.insert(name.to_owned(), value.to_owned())),
        None => drop(variables.remove(name)),
    })?;
    Some(variables)
}

/// Visits the pairs of a mapping or of a list. A name without a value has `None`.
pub(crate) fn each_pair(
    view: View<'_>,
    mut visit: impl FnMut(&str, Option<&str>, View<'_>),
) -> Option<()> {
    match &view.node.value {
        Value::Mapping(_) => view.each_entry(|key, _, value| {
            if value.node.is_null() {
                visit(key, None, value);
            } else if let Some(text) = string(value) {
                visit(key, Some(&text), value);
            }
        }),
        Value::Sequence(_) => view.each_item(|item| {
            let Some(text) = string(item) else { return };
            match text.split_once('=') {
                Some((key, value)) => visit(key, Some(value), item),
                None if text.is_empty() => {}
                None => visit(&text, None, item),
            }
        }),
        _ => view.expected("a mapping, or a list of KEY=value"),
    }
}
