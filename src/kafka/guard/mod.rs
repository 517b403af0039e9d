//! Validates request bodies before they reach the generated decoder.
//!
//! The decoder preallocates as many elements as a count on the wire claims, so five bytes from any
//! client could abort the process. The guard walks a body along its [`Field`]s, rejects counts that
//! cannot fit in the remaining bytes, and estimates the memory that decoding will need. Values and
//! nullability are left to the decoder. The check allocates nothing and is linear in the number of
//! elements.
//!
//! The same walk strips the fields that the generated decoder is too old for ([`strip_new_fields`],
//! used by `codec::newer_versions`).
//!
//! The client checks the responses that a mirror gets in the same way ([`check_response`]).
//!
//! `compat/run layouts` generates the layouts from Kafka's message definitions.

mod footprint;
#[rustfmt::skip] // One field per line, with its name.
mod generated;
mod schema;
mod walk;

pub(super) use footprint::{Footprint, Weights};
pub use generated::*;
pub use schema::{Field, Kind, TAGGED_FIELDS};
pub use walk::{ELEMENTS_MAX, Stripped, check, check_response, strip_new_fields};
pub(super) use walk::{measure, with_valid_text};

#[cfg(test)]
mod tests;
