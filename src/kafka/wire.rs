//! The released path of the wire primitives, which are defined in `types::wire`.

pub use crate::types::wire::{Malformed, Reader, Writer};
