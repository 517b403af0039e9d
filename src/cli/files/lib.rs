//! The commands that read or write a node's files, and the reader of a cluster's write-ahead logs.

#![deny(unsafe_code)]

pub mod backup;
pub mod check;
pub mod dump;
pub mod repair;
pub mod source_wals;
pub mod stopped_node;
