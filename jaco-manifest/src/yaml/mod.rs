//! A YAML tree that records the location of every key and scalar.
//!
//! Anchors, aliases and merge keys are resolved while it is built ([`build`]). Scalars keep their
//! text, because interpolation happens before typing and `017` must stay a string.

mod build;
mod json;
pub(crate) mod no_break_space;
pub(crate) mod scalar;

pub(crate) use build::parse;
pub(crate) use json::{to_value, write_json};
pub(crate) use scalar::Scalar;

use indexmap::IndexMap;

pub(crate) use super::position::At;
use super::size::Size;

/// A node of a YAML document.
#[derive(Clone, Debug)]
pub(crate) struct YamlNode {
    pub(crate) value: Value,
    pub(crate) at: At,
    pub(crate) merge: MergeTag,
}

impl YamlNode {
    /// Returns the size to charge for a copy of this node.
    pub(crate) fn size(&self) -> Size {
        let inner = match &self.value {
            Value::Unknown => Size::default(),
            Value::Scalar(scalar) => Size::bytes(scalar.text.len()),
            Value::Sequence(items) => items.iter().map(YamlNode::size).sum(),
            Value::Mapping(mapping) => {
                let entries = mapping.entries.iter();
                entries
                    .map(|it| Size::of_text(&it.key) + it.value.size())
                    .sum()
            }
        };
        Size::items(1) + inner
    }

    /// Returns the entries of the mapping under `key`, or an empty slice.
    pub(crate) fn section(&self, key: &str) -> &[YamlEntry] {
        let mapping = self.get(key).and_then(YamlNode::as_mapping);
        mapping.map_or(&[], |mapping| &mapping.entries)
    }

    pub(crate) fn section_mut(&mut self, key: &str) -> &mut [YamlEntry] {
        let mapping = self.get_mut(key).and_then(YamlNode::as_mapping_mut);
        mapping.map_or(&mut [], |mapping| &mut mapping.entries)
    }

    /// Returns the items of the list under `key`, or an empty slice.
    pub(crate) fn items(&self, key: &str) -> &[YamlNode] {
        let items = self.get(key).and_then(YamlNode::as_sequence);
        items.unwrap_or_default()
    }

    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut YamlNode> {
        self.as_mapping_mut()?.get_mut(key)
    }
}

/// The value of a YAML node.
#[derive(Clone, Debug)]
pub(crate) enum Value {
    Scalar(Scalar),
    Sequence(Vec<YamlNode>),
    Mapping(Mapping),
    /// A scalar that failed to interpolate. That error is already reported, so further errors about
    /// it are suppressed.
    Unknown,
}

/// A compose merge tag: `!reset` removes a key, and `!override` replaces its value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MergeTag {
    #[default]
    None,
    Reset,
    Override,
}

/// Key-value pairs with unique keys, in file order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mapping {
    pub(crate) entries: Vec<YamlEntry>,
}

/// A key-value pair of a mapping.
#[derive(Clone, Debug)]
pub(crate) struct YamlEntry {
    pub(crate) key: String,
    pub(crate) key_at: At,
    pub(crate) value: YamlNode,
}

impl YamlNode {
    pub(crate) fn new(value: Value, at: At) -> Self {
        Self {
            value,
            at,
            merge: MergeTag::None,
        }
    }

    /// Creates a scalar that is always treated as a string.
    pub(crate) fn text(text: impl Into<String>, at: At) -> Self {
        Self::new(Value::Scalar(Scalar::quoted(text)), at)
    }

    pub(crate) fn null(at: At) -> Self {
        let text = String::new();
        let quoted = false;
        Self::new(Value::Scalar(Scalar { text, quoted }), at)
    }

    /// Returns true for null and the empty string, which compose treats as an absent key.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(&self.value, Value::Scalar(scalar) if scalar.is_null() || scalar.text.is_empty())
    }

    pub(crate) fn is_unknown(&self) -> bool {
        matches!(self.value, Value::Unknown)
    }

    /// Returns true if this node or any node below it is unknown.
    pub(crate) fn has_unknown(&self) -> bool {
        match &self.value {
            Value::Unknown => true,
            Value::Scalar(_) => false,
            Value::Sequence(items) => items.iter().any(Self::has_unknown),
            Value::Mapping(mapping) => mapping
                .entries
                .iter()
                .any(|entry| entry.value.has_unknown()),
        }
    }

    pub(crate) fn as_mapping(&self) -> Option<&Mapping> {
        match &self.value {
            Value::Mapping(mapping) => Some(mapping),
            _ => None,
        }
    }

    pub(crate) fn as_mapping_mut(&mut self) -> Option<&mut Mapping> {
        match &mut self.value {
            Value::Mapping(mapping) => Some(mapping),
            _ => None,
        }
    }

    pub(crate) fn as_sequence(&self) -> Option<&[YamlNode]> {
        match &self.value {
            Value::Sequence(items) => Some(items),
            _ => None,
        }
    }

    /// Returns the text of a non-null scalar.
    pub(crate) fn as_text(&self) -> Option<&str> {
        match &self.value {
            Value::Scalar(scalar) if !scalar.is_null() => Some(&scalar.text),
            _ => None,
        }
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(&self.value, Value::Scalar(scalar) if scalar.is_null())
    }

    /// Returns the value of `key` if this node is a mapping that contains it.
    pub(crate) fn get(&self, key: &str) -> Option<&YamlNode> {
        self.as_mapping()?.get(key)
    }

    /// Returns the name of this node's type for messages.
    pub(crate) fn kind(&self) -> &'static str {
        match &self.value {
            Value::Scalar(scalar) if scalar.is_null() => "null",
            Value::Scalar(_) => "a scalar",
            Value::Sequence(_) => "a list",
            Value::Mapping(_) => "a mapping",
            Value::Unknown => "an unknown value",
        }
    }
}

impl Mapping {
    pub(crate) fn get(&self, key: &str) -> Option<&YamlNode> {
        self.entry(key).map(|entry| &entry.value)
    }

    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut YamlNode> {
        let entry = self.entries.iter_mut().find(|entry| entry.key == key)?;
        Some(&mut entry.value)
    }

    pub(crate) fn entry(&self, key: &str) -> Option<&YamlEntry> {
        self.entries.iter().find(|entry| entry.key == key)
    }

    pub(crate) fn remove(&mut self, key: &str) -> Option<YamlEntry> {
        let index = self.entries.iter().position(|entry| entry.key == key)?;
        Some(self.entries.remove(index))
    }

    /// Replaces the value of `key`, or appends a new entry.
    pub(crate) fn set(&mut self, key: &str, key_at: At, value: YamlNode) {
        match self.get_mut(key) {
            Some(slot) => *slot = value,
            None => self.entries.push(YamlEntry {
                key: key.to_owned(),
                key_at,
                value,
            }),
        }
    }
}

impl YamlEntry {
    /// Creates an entry whose key has the position of its value.
    pub(crate) fn new(key: impl Into<String>, value: YamlNode) -> Self {
        Self {
            key: key.into(),
            key_at: value.at,
            value,
        }
    }
}

/// A repeated key keeps its first position and its last value.
impl FromIterator<YamlEntry> for Mapping {
    fn from_iter<I: IntoIterator<Item = YamlEntry>>(entries: I) -> Self {
        let entries = entries
            .into_iter()
            .map(|it| (it.key, (it.key_at, it.value)));
        let unique = entries.collect::<IndexMap<_, _>>().into_iter();
        let entries = unique.map(|(key, (key_at, value))| YamlEntry { key, key_at, value });
        Self {
            entries: entries.collect(),
        }
    }
}
