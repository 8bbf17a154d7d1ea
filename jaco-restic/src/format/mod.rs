//! The encodings of restic's repository format, version 2.
//!
//! Files are cut into chunks. Each chunk, and the JSON of each directory, is a *blob* whose ID is
//! its SHA-256. Blobs are compressed, encrypted and joined into *packs*, each of which ends with a
//! list of its blobs. *Index* files repeat those lists, and a *snapshot* names a root directory.
//! Every file but `config` is named after its own SHA-256.
//!
//! The specification is at <https://restic.readthedocs.io/en/stable/100_references.html>.

pub(crate) mod chunker;
pub(crate) mod config;
pub(crate) mod crypto;
pub(crate) mod id;
mod names;
pub(crate) mod node;
pub(crate) mod pack;
mod polynomial;
pub(crate) mod snapshot;

/// Encodes one of this module's types, none of which has a map or a fallible field.
pub(crate) fn to_json(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("the type can be represented as JSON")
}

/// Bytes that are Base64 in JSON. `null` is empty.
mod base64_bytes {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(bytes))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<u8>, D::Error> {
        let text = Option::<String>::deserialize(input)?.unwrap_or_default();
        STANDARD.decode(text).map_err(de::Error::custom)
    }
}
