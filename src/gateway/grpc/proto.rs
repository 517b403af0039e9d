//! The messages that are generated from `proto/highwater/v1`.

#![allow(clippy::all, dead_code, missing_docs, reason = "generated")]

include!("generated/messages.rs");

/// The encoded `FileDescriptorSet` of the package, with its comments.
pub(super) const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");
