//! Avro: <https://avro.apache.org/docs/1.12.0/specification/>.
//!
//! The behaviour is that of Avro's Java implementation, which Confluent runs. The apache-avro crate
//! serves only as a second implementation in the tests
//! (docs/internals/decisions/23-schema-libraries.md).

mod branch;
mod compatibility;
mod decode;
mod encode;
mod example;
mod logical;
mod model;
mod parse;
mod print;
mod strict;

pub(super) use compatibility::compare;
pub(super) use decode::decode;
pub(super) use encode::encode;
pub(super) use example::example;
pub(super) use model::Model;
pub(super) use parse::parse;
