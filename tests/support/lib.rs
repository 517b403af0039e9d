//! Fixtures and helpers that the integration tests and benchmarks share.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "tests panic, print, and use real files, threads and clocks"
)]
#![allow(clippy::new_without_default, reason = "a fixture is created, and has no default value")]

pub mod allocator;
pub mod batches;
pub mod broker;
pub mod cluster;
pub mod commands;
pub mod consumer;
pub mod contents;
pub mod data_directories;
pub mod fake_etcd;
pub mod fake_s3;
pub mod faulty_files;
pub mod gate;
pub mod golden;
pub mod group_requests;
pub mod groups;
pub mod http_server;
pub mod instance;
pub mod isolation;
pub mod logs;
pub mod metadata_logs;
pub mod process;
pub mod raw;
pub mod relay;
pub mod requests;
pub mod scheduling;
pub mod serving;
pub mod settings;
pub mod share;
pub mod simulated_disk;
pub mod small_volume;
pub mod sparse_logs;
pub mod streams_schema;
pub mod strict_check;
pub mod tier;
pub mod transactions;
