//! A `Document` message that carries the Rust type of its JSON.

use std::marker::PhantomData;

use bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType};
use prost::{DecodeError, Message};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::proto::v1::Document;

/// The JSON encoding of a `T`. On the wire, it is a [`Document`].
#[derive(Clone, Debug, PartialEq)]
pub struct Json<T>(Document, PhantomData<fn() -> T>);

impl<T> Json<T> {
    pub(crate) fn new(value: &T) -> serde_json::Result<Self>
    where
        T: Serialize,
    {
        let json = serde_json::to_string(value)?;
        Ok(Self::from_untyped(Document { json }))
    }

    pub(crate) fn parse(&self) -> serde_json::Result<T>
    where
        T: DeserializeOwned,
    {
        serde_json::from_str(&self.0.json)
    }

    pub(crate) fn from_untyped(document: Document) -> Self {
        Self(document, PhantomData)
    }

    pub(crate) fn into_untyped(self) -> Document {
        self.0
    }
}

impl<T> Default for Json<T> {
    fn default() -> Self {
        Self::from_untyped(Document::default())
    }
}

impl<T> Message for Json<T> {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        self.0.encode_raw(buffer);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.0.merge_field(tag, wire_type, buffer, context)
    }

    fn encoded_len(&self) -> usize {
        self.0.encoded_len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_encodes_as_document() {
        let json = "[1,2]".to_owned();
        let bytes = Document { json }.encode_to_vec();
        assert_eq!(Json::new(&[1, 2]).unwrap().encode_to_vec(), bytes);
        let decoded = Json::<[u8; 2]>::decode(bytes.as_slice()).unwrap();
        assert_eq!(decoded.parse().unwrap(), [1, 2]);
    }
}
