//! The code that `build.rs` generates from `proto/highwater/v1`.

#![allow(clippy::all, dead_code, missing_docs, reason = "generated")]

macro_rules! generated {
    ($($name:literal),*) => {
        $(include!(concat!(env!("OUT_DIR"), "/highwater.v1", $name, ".rs"));)*
    };
}

generated!("", ".Admin", ".Consumer", ".DeadLetters", ".Groups");
generated!(".Producer", ".Queues", ".Schedules", ".Transactions");

/// The encoded `FileDescriptorSet` of the package, with its comments.
pub(super) const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
