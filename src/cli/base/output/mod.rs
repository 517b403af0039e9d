//! The output of commands: tables, JSON, units and progress.

pub mod format;
pub mod human;
pub mod progress;
pub mod table;
