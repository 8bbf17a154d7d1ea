use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::v3::error::Error;

pub(crate) trait Payload: Serialize + DeserializeOwned {
    const NAME: &'static str;
}

macro_rules! payloads {
    ($($type:ty, ($major:literal, $minor:literal), $name:literal;)*) => {$(
        impl $crate::v3::codec::payload::Payload for $type {
            const NAME: &'static str = $name;
        }
    )*};
}

pub(super) use payloads;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} is malformed, or comes from a newer version of JACO")]
pub(crate) struct DecodeError(pub(super) &'static str);

impl From<DecodeError> for Error {
    fn from(error: DecodeError) -> Self {
        let message = format!("{error}; compare `jaco --version` with `jaco node list`");

        Self::invalid("version", message)
    }
}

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

pub(crate) fn is_complete(decoded: &impl Serialize, sent: &[u8]) -> bool {
    match (serde_json::to_value(decoded), serde_json::from_slice(sent)) {
        (Ok(read), Ok(sent)) => has_all(&read, &sent),
        _ => false,
    }
}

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
