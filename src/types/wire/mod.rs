//! Kafka's primitive wire types, shared by requests, responses and the records of internal logs.
//!
//! Integers are big-endian. In flexible versions (KIP-482) the length of a string, byte array or
//! array is an unsigned varint of length + 1, with 0 for null, and every struct ends with its
//! tagged fields: a count, then the tag, size and bytes of each. In older versions strings have an
//! `i16` length, byte arrays and arrays have an `i32` length, -1 means null, and there are no
//! tagged fields.
//!
//! [`Reader`] and [`Writer`] implement this encoding and its bounds checks. [`StructReader`] and
//! [`StructWriter`] build on them to handle the nested, owned values of metadata and coordinator
//! records.

mod message;
mod reader;
mod structs;
mod writer;

pub use crate::wire_structs;
pub use message::{
    Encoding, NoneAs, NoneIfNegative, Nullable, Number, Wire, WireStruct, decode, encode,
};
pub use reader::{Malformed, Reader, TEXT_BYTES_MAX};
pub use structs::{StructReader, StructWriter, TagUse, Tags, WireError};
pub use writer::Writer;
