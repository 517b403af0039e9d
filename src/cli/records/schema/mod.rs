//! Keys and values by their schemas, and the client of the schema registry.

pub mod client;
mod decoder;
mod encoder;
mod formats;
mod schemas;

pub(super) use self::decoder::{DecodeArguments, RecordDecoder};
pub(super) use self::encoder::{EncodeArguments, RecordEncoder};
