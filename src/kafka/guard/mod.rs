//! The check in front of the generated decoder.
//!
//! The decoder reserves memory for as many elements as a count on the wire claims, so five bytes
//! from anybody could end the process. The guard walks a request body along its [`Field`]s, refuses
//! counts that the remaining bytes cannot hold, and measures what decoding it will take. Values and
//! what may be null are the decoder's business. It allocates nothing and is linear in the number of
//! elements.
//!
//! The same walk takes fields out of a body that the generated decoder is too old for ([`lower`], used by `codec::lift`).

mod footprint;
mod requests;
mod schema;
mod walk;

pub(super) use footprint::{Footprint, Weights};
pub use requests::*;
pub use schema::{Field, Kind};
pub use walk::{ELEMENTS_MAX, Lowered, check, lower};
pub(super) use walk::{measure, with_valid_text};

#[cfg(test)]
mod tests;
