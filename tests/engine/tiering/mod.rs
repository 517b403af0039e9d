//! Tiered storage in a whole broker, with a directory as its object store and a manual clock.

mod client;
mod commands;
mod deletion;
mod faults;
mod format;
mod node;
mod reads;
mod uploads;
