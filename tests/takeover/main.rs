//! Starting in place on a directory of Apache Kafka: what is found, served, mended and refused.
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::unwrap_used,
    missing_docs,
    reason = "a test may panic, and plays the machine and the operator"
)]

#[path = "../support/mod.rs"]
mod support;

mod check;
mod golden;
mod mends;
mod refusals;
mod repair;
