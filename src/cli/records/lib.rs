//! The commands that produce or read records through a broker.
//!
//! An async function is compiled in the crate that awaits it, and the crates above this one are
//! barely optimized. So a command's entry point must be a plain function.

#![deny(unsafe_code)]

pub mod bench;
pub mod consume;
pub mod dlq;
pub mod kafka_tools;
mod line_reader;
pub mod produce;
pub mod receive;
pub mod record;
pub mod schedule;
#[cfg(feature = "gateway")]
pub mod schema;
pub mod trace;
