//! The REST APIs: Confluent's, and our extensions.

pub(super) mod extensions;
mod records;
pub(super) mod v2;
