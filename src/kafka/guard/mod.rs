//! Validates request bodies before they reach the generated decoder.
//!
//! The decoder preallocates a struct for each element that a count on the wire claims, so one byte
//! from any client could reserve a hundred. The guard walks a body along its [`Field`]s, rejects
//! counts that cannot fit in the remaining bytes, and estimates the memory that decoding will need.
//! Values and nullability are left to the decoder. The check allocates nothing and is linear in the
//! number of elements.
//!
//! The client checks the responses that a mirror gets in the same way ([`check_response`]).
//!
//! `compat/run layouts` generates the layouts from Kafka's message definitions.

#[rustfmt::skip] // One field per line.
mod generated;
mod schema;
mod walk;

pub use generated::*;
pub(crate) use schema::always;
pub use schema::{Field, Kind};
pub use walk::{ELEMENTS_MAX, check, check_response, response_layout};
pub(super) use walk::{Footprint, Weights, measure, with_valid_text};

#[cfg(test)]
mod tests;
