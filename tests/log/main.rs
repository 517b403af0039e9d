//! The engine of one partition: against models, against what Apache Kafka wrote, and under power cuts.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::unwrap_used,
    missing_docs,
    reason = "a test may panic, and plays the machine and the operator"
)]

#[path = "../fuzz/allocator.rs"]
mod allocator;
#[path = "../support/mod.rs"]
mod support;

mod append;
mod compaction;
mod crash;
mod damage;
mod directory;
mod golden_batches;
mod golden_compaction;
mod golden_logs;
mod lost;
mod many_keys;
mod model;
mod moving;
mod resume;
mod side_files;
mod transaction_model;
mod transactions;
mod unfinished;
mod unindexed;
