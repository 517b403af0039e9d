//! Tiered storage in a whole broker, with a directory as its object store and a manual clock.

pub mod client;
pub mod commands;
mod deletion;
mod faults;
mod format;
mod lost_disk;
pub mod node;
pub mod reads;
mod uploads;
