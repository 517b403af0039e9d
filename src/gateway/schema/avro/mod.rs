//! Avro: <https://avro.apache.org/docs/1.12.0/specification/>.
//!
//! The apache-avro crate only serves as a second implementation in the tests. Its parser drops
//! attributes that the canonical text needs and copies a type once per alias and nesting level, and
//! its compatibility checker disagrees with Avro's Java implementation, which Confluent runs.

mod compatibility;
mod decode;
mod encode;
mod model;
mod parse;
mod print;
mod strict;

pub(super) use compatibility::compare;
pub(super) use decode::decode;
pub(super) use encode::encode;
pub(super) use model::Model;
pub(super) use parse::parse;
