//! Encodes what the gateway of a cluster asks of a shard on another broker, and the replies. Kafka
//! clients find the coordinator themselves, so only the gateway's commands have an encoding.
//!
//! A command is one byte for its kind, followed by its fields. Its reply begins with the same byte.
//! Kafka's messages are embedded in one fixed version each. The kinds are never reused.

mod groups;
pub mod listings;
mod share_groups;
#[cfg(test)]
mod tests;
mod transactions;

use bytes::Bytes;
use highwater_types::wire::{StructReader, StructWriter, Wire};
use kafka_protocol::protocol::{Decodable, Encodable};

use crate::groups::{Call, Client};
use crate::machine::Machine;
pub use transactions::NamedPartition;

/// That of our own messages.
pub const VERSION: i16 = 0;

/// A state machine whose commands can be sent to another broker. Each function returns `None` for
/// what has no encoding, or is malformed.
pub trait Forwarded: Machine {
    fn encode_command(command: &Self::Command) -> Option<Bytes>;

    fn decode_command(bytes: &[u8]) -> Option<Self::Command>;

    fn encode_reply(reply: &Self::Reply) -> Option<Bytes>;

    fn decode_reply(bytes: &[u8]) -> Option<Self::Reply>;

    /// False if the command would have another result after it has taken effect once.
    fn is_repeatable(command: &Self::Command) -> bool;

    /// As [`Self::decode_reply`], but only if it responds to the encoded `command`.
    fn decode_reply_to(command: &[u8], reply: &[u8]) -> Option<Self::Reply> {
        (command.first() == reply.first()).then(|| Self::decode_reply(reply))?
    }
}

struct Encoder(StructWriter);

impl Encoder {
    fn new(kind: i8) -> Self {
        Self(StructWriter::default()).put(&kind)
    }

    fn put(self, value: &impl Wire) -> Self {
        self.put_in(value, VERSION)
    }

    fn put_in(mut self, value: &impl Wire, version: i16) -> Self {
        value.write(&mut self.0, version);
        self
    }

    fn text(mut self, text: &str) -> Self {
        self.0.string(text);
        self
    }

    fn message(mut self, message: &impl Encodable, version: i16) -> Option<Self> {
        let mut bytes = Vec::new();
        message.encode(&mut bytes, version).ok()?;
        self.0.bytes(&bytes);
        Some(self)
    }

    fn call(self, call: &Call<impl Encodable>, version: i16) -> Option<Self> {
        let Call { version: own_version, client, request, .. } = call;
        self.put(own_version).text(&client.id).text(&client.host).message(request, version)
    }

    fn finish(self) -> Bytes {
        self.0.into_bytes().into()
    }
}

struct Decoder<'a>(StructReader<'a>);

impl<'a> Decoder<'a> {
    fn new(bytes: &'a [u8]) -> Self {
        Self(StructReader::new(bytes))
    }

    fn get<T: Wire>(&mut self) -> Option<T> {
        self.get_in(VERSION)
    }

    fn get_in<T: Wire>(&mut self, version: i16) -> Option<T> {
        T::read(&mut self.0, version).ok()
    }

    fn text<T: From<&'a str>>(&mut self) -> Option<T> {
        self.0.text().ok().map(T::from)
    }

    fn message<T: Decodable>(&mut self, version: i16) -> Option<T> {
        T::decode(&mut self.get::<Bytes>()?, version).ok()
    }

    fn call<T: Decodable>(&mut self, version: i16) -> Option<Call<T>> {
        let own_version = self.get()?;
        let client = Client { id: self.text()?, host: self.text()? };
        Some(Call::new(own_version, client, self.message(version)?))
    }
}
