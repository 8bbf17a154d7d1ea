//! The records of a zone, as providers return and change them.

use std::collections::BTreeSet;

/// The types of record that affect the addresses or the mail of a name, or mark its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordSetKind {
    A,
    Aaaa,
    Txt,
    /// A CNAME, or another record that takes the place of plain addresses. It is never changed.
    Alias,
    /// It is never changed, and only its presence matters.
    Mx,
    /// Below the top of a zone, it delegates its name and all names below. It is never changed.
    Ns,
}

impl RecordSetKind {
    /// Parses the name of a type, such as `AAAA`. Returns `None` for an unrelated one.
    pub fn parse(name: &str) -> Option<Self> {
        [
            Self::A,
            Self::Aaaa,
            Self::Txt,
            Self::Alias,
            Self::Mx,
            Self::Ns,
        ]
        .into_iter()
        .find(|kind| kind.as_str().eq_ignore_ascii_case(name))
    }

    /// Returns the name of the type.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::A => "A",
            Self::Aaaa => "AAAA",
            Self::Txt => "TXT",
            Self::Alias => "CNAME",
            Self::Mx => "MX",
            Self::Ns => "NS",
        }
    }
}

/// Records of one name and type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordSet {
    /// The fully qualified name in lower case, without a final dot.
    pub name: String,
    pub kind: RecordSetKind,
    /// The TTL in seconds.
    pub ttl: u32,
    /// Addresses, or text without quotes.
    pub values: BTreeSet<String>,
}

impl RecordSet {
    /// Creates a set from a provider's spelling of its name and values.
    pub fn new(
        name: &str,
        kind: RecordSetKind,
        ttl: u32,
        values: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Self {
        Self {
            name: name.trim_end_matches('.').to_ascii_lowercase(),
            kind,
            ttl,
            values: values
                .into_iter()
                .map(|value| value.as_ref().trim_matches('"').to_owned())
                .collect(),
        }
    }

    /// Returns one of the values as a zone file has it.
    pub fn quoted(&self, value: &str) -> String {
        match self.kind {
            RecordSetKind::Txt => format!("\"{value}\""),
            _ => value.to_owned(),
        }
    }
}

/// The replacement of all records of one name and type. A set without values does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordSetChange {
    pub old: RecordSet,
    pub new: RecordSet,
}

impl RecordSetChange {
    /// Creates the change from `old` to this TTL and these values.
    pub fn new(
        old: RecordSet,
        ttl: u32,
        values: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Self {
        let new = RecordSet::new(&old.name, old.kind, ttl, values);
        Self { old, new }
    }
}
