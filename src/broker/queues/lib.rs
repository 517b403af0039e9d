//! Queues: the share groups of KIP-932 on the leader of a partition.
//!
//! - `share` delivers records to the members of a group, and reads and changes their stored state.
//! - `dead_letters` writes the records that a group has given up to another topic.
//! - `redrive` lists, redrives and purges those.

#![deny(unsafe_code)]

pub mod dead_letters;
pub mod redrive;
pub mod share;
