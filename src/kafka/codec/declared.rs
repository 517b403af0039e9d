//! Decodes and encodes the messages that are declared with `wire_structs!`.

use bytes::BytesMut;
use highwater_types::wire::{self, StructReader, Wire};

use super::Element;
use crate::handler::{Disconnect, Response};

/// Decodes a body that has passed the guard. The message owns its strings.
pub fn decode<M: Wire>(body: &[u8], version: i16) -> Result<M, Disconnect> {
    let message = M::read(&mut StructReader::new(body), version);
    message.map_err(|error| Disconnect(format!("malformed body: {error}")))
}

pub(crate) fn encode(message: &impl Wire, version: i16) -> Response {
    Response::from(BytesMut::from(bytes::Bytes::from(wire::encode(message, version))))
}

pub(crate) struct Declared<M>(pub(crate) M);

impl<M: Wire> Element for Declared<M> {
    fn put(&self, buffer: &mut BytesMut, version: i16) -> Result<(), Disconnect> {
        buffer.extend_from_slice(&wire::encode(&self.0, version));
        Ok(())
    }
}
