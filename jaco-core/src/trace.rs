//! The position of a request in a distributed trace.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A `traceparent` of W3C Trace Context: a trace, and the span in it that led to something here.
///
/// ```
/// use jaco_core::trace::TraceParent;
///
/// let text = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
/// assert_eq!(TraceParent::parse(text).unwrap().to_string(), text);
/// assert_eq!(TraceParent::parse("00-0af7-b7ad-01"), None);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TraceParent(String);

impl TraceParent {
    /// Parses a `traceparent` of version 00, the only one defined. Returns `None` for anything
    /// else.
    pub fn parse(text: &str) -> Option<Self> {
        let is_hex = |part: &str| {
            let mut digits = part.bytes();
            digits.all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
        };
        let parts: Vec<&str> = text.split('-').collect();
        let is_valid = parts.iter().map(|part| part.len()).eq([2, 32, 16, 2])
            && parts[0] == "00"
            && parts.iter().all(|part| is_hex(part));
        is_valid.then(|| Self(text.to_owned()))
    }
}

impl fmt::Display for TraceParent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
