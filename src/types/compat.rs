//! Released names of items that were renamed. They keep compiling; new code does not use them.

pub use crate::types::TransactionMarker as Marker;
pub use crate::types::TransactionResult as Outcome;
