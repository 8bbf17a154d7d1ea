pub(crate) mod build;
pub(crate) mod json;
pub(crate) mod no_break_space;
pub(crate) mod scalar;

pub(crate) use build::parse;
pub(crate) use json::write_json;
pub(crate) use scalar::Scalar;

use indexmap::IndexMap;

pub(crate) use super::position::At;
use super::size::Size;

#[derive(Clone, Debug)]
pub(crate) struct YamlNode {
    pub(crate) value: Value,
    pub(crate) at: At,
    pub(crate) merge: MergeTag,
}

impl YamlNode {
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

    pub(crate) fn section(&self, key: &str) -> &[YamlEntry] {
        let mapping = self.get(key).and_then(YamlNode::as_mapping);
        mapping.map_or(&[], |mapping| &mapping.entries)
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Value {
    Scalar(Scalar),
    Sequence(Vec<YamlNode>),
    Mapping(Mapping),
    Unknown,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MergeTag {
    #[default]
    None,
    Reset,
    Override,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Mapping {
    pub(crate) entries: Vec<YamlEntry>,
}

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

    pub(crate) fn text(text: impl Into<String>, at: At) -> Self {
        Self::new(Value::Scalar(Scalar::quoted(text)), at)
    }

    pub(crate) fn null(at: At) -> Self {
        let text = String::new();
        let quoted = false;
        Self::new(Value::Scalar(Scalar { text, quoted }), at)
    }

    pub(crate) fn as_mapping(&self) -> Option<&Mapping> {
        match &self.value {
            Value::Mapping(mapping) => Some(mapping),
            _ => None,
        }
    }

    pub(crate) fn as_text(&self) -> Option<&str> {
        match &self.value {
            Value::Scalar(scalar) if !scalar.is_null() => Some(&scalar.text),
            _ => None,
        }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&YamlNode> {
        self.as_mapping()?.get(key)
    }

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
}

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
