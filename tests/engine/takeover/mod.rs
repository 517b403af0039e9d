//! In-place migration from an Apache Kafka directory: checking, serving, repairing and rejecting
//! it.

mod batch_headers;
mod check;
mod golden;
mod incomplete_directories;
mod refusals;
mod repair;
mod repair_transactions;
