//! The metadata log: what Apache Kafka wrote, opening it in every state, changes and their durability.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    missing_docs,
    reason = "a test may panic, and plays the machine and the operator"
)]

#[path = "../support/mod.rs"]
mod support;

mod damage;
mod golden;
mod opening;
mod store;
