//! Decodes and encodes the messages that are declared with `wire_structs!`.

use bytes::BytesMut;

use super::newer_versions::Element;
use crate::kafka::handler::{Disconnect, Response};
use crate::types::wire::{StructReader, StructWriter, Wire};

/// Decodes a body that has passed the guard. The message owns its strings.
pub(in crate::kafka) fn decode<M: Wire>(body: &[u8], version: i16) -> Result<M, Disconnect> {
    let message = M::read(&mut StructReader::new(body), version);
    message.map_err(|error| Disconnect(format!("malformed body: {error}")))
}

pub(in crate::kafka) fn encode(message: &impl Wire, version: i16) -> Response {
    Response::from(BytesMut::from(bytes::Bytes::from(to_bytes(message, version))))
}

pub(in crate::kafka) fn to_bytes(message: &impl Wire, version: i16) -> Vec<u8> {
    let mut writer = StructWriter::default();
    message.write(&mut writer, version);
    writer.into_bytes()
}

/// A declared struct as an element of a response's list.
pub(in crate::kafka) struct Declared<M>(pub(in crate::kafka) M);

impl<M: Wire> Element for Declared<M> {
    fn put(&self, buffer: &mut BytesMut, version: i16) -> Result<(), Disconnect> {
        buffer.extend_from_slice(&to_bytes(&self.0, version));
        Ok(())
    }
}
