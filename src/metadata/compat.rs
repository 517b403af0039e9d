//! Released paths that have moved or been renamed.

/// The released path of the record field codec.
pub mod wire {
    pub use crate::types::wire::{
        StructReader as Reader, StructWriter as Writer, TEXT_BYTES_MAX, TagUse, Tags, WireError,
    };
}
