//! The storage engine and the broker, called through their Rust API inside the test process.

#![allow(
    missing_docs,
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "tests panic, print, and use real files, threads and clocks"
)]

mod broker;
#[cfg(feature = "store")]
mod captured_log;
mod cluster;
mod coordinator_memory;
mod faults;
mod log;
mod metadata;
mod takeover;
#[cfg(feature = "store")]
mod tiering;

use highwater_test_support as support;

#[global_allocator]
static ALLOCATOR: support::allocator::PerThread = support::allocator::PerThread;
