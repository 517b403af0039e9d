//! The use cases of a whole broker within the process of the test.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::unwrap_used,
    missing_docs,
    reason = "a test may panic, and plays the machine and the operator"
)]

#[path = "../support/mod.rs"]
mod support;

mod cleaning;
mod coordinator_limits;
mod data;
mod descriptors;
mod directories;
mod directory_moves;
mod full_disk;
mod golden_groups;
mod golden_transactions;
mod group_transactions;
mod groups;
mod missing_logs;
mod producer_memory;
mod recovery;
mod recreated_topics;
mod retention;
mod shortages;
mod stop;
mod topic_deletion;
mod transaction_cleaning;
mod transactions;
