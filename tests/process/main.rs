//! The `highwater` binary as a child process: startup and shutdown, commands, SIGKILL and overload.

#![allow(
    missing_docs,
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "tests panic, print, and use real files, threads and clocks"
)]

mod backup_under_load;
mod cli;
mod container;
mod dev;
mod docs;
mod full_disk;
mod harness;
mod kill;
mod memory_limit;
mod overload;
#[cfg(target_os = "linux")]
mod platform;
mod server;
mod startup_cost;
mod transactional;

use highwater_test_support as support;
