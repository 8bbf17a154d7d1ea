//! The JSON that is stored inside a string of a released type.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::error::Error;
use crate::release::Version;

/// A value that members exchange and store as JSON.
pub(crate) trait Payload: Serialize + DeserializeOwned {
    /// The name in errors, such as "the progress of the update".
    const NAME: &'static str;
    /// The version that last changed its shape. `jaco-testkit/tests/payloads/` has the shapes of
    /// each version.
    const SINCE: Version;
}

/// Implements [`Payload`] for each `type, (major, minor), name;`.
macro_rules! payloads {
    ($($type:ty, ($major:literal, $minor:literal), $name:literal;)*) => {$(
        impl $crate::codec::payload::Payload for $type {
            const NAME: &'static str = $name;
            const SINCE: $crate::release::Version =
                $crate::release::Version::new($major, $minor, 0);
        }
    )*};
}

pub(super) use payloads;

/// A payload that this version cannot read. It omits the text, which may contain a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} is malformed, or comes from a newer version of JACO")]
pub(crate) struct DecodeError(pub(super) &'static str);

impl From<DecodeError> for Error {
    fn from(error: DecodeError) -> Self {
        let message = format!("{error}; compare `jaco --version` with `jaco node list`");

        Self::invalid("version", message)
    }
}

/// The treatment of fields that this version does not have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum UnknownFields {
    Ignore,
    Refuse,
}

pub(super) fn encode(payload: &impl Payload) -> String {
    serde_json::to_string(payload).expect("plain data can be serialized")
}

pub(super) fn decode<T: Payload>(json: &str, unknown: UnknownFields) -> Result<T, DecodeError> {
    let error = DecodeError(T::NAME);
    let payload = serde_json::from_str(json).map_err(|_| error)?;

    if unknown == UnknownFields::Refuse && !is_complete(&payload, json.as_bytes()) {
        return Err(error);
    }
    Ok(payload)
}

/// Returns true if decoding `sent` has dropped no field.
pub(crate) fn is_complete(decoded: &impl Serialize, sent: &[u8]) -> bool {
    match (serde_json::to_value(decoded), serde_json::from_slice(sent)) {
        (Ok(read), Ok(sent)) => has_all(&read, &sent),
        _ => false,
    }
}

/// Returns true if `read` contains all of `sent`. It may have additional fields with defaults, and
/// may omit those that are null.
fn has_all(read: &Value, sent: &Value) -> bool {
    match (read, sent) {
        (Value::Object(read), Value::Object(sent)) => sent
            .iter()
            .all(|(key, sent)| has_all(read.get(key).unwrap_or(&Value::Null), sent)),
        (Value::Array(read), Value::Array(sent)) => {
            read.len() == sent.len()
                && read
                    .iter()
                    .zip(sent)
                    .all(|(read, sent)| has_all(read, sent))
        }
        (read, sent) => read == sent,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn dropped_field_is_detected() {
        let read = json!({"image": "web", "ports": [{"from": 80}], "new_default": 0});
        let same = json!({"image": "web", "ports": [{"from": 80}], "optional": null});
        let newer = json!({"image": "web", "ports": [{"from": 80, "to": 90}]});

        assert!(has_all(&read, &same));
        assert!(!has_all(&read, &newer));
    }
}
