//! The transaction index (`.txnindex`) of one segment, which lists its aborted transactions
//! (Kafka's `TransactionIndex`).
//!
//! - `state`: how far the file can be trusted, and what replaces it when it cannot.
//! - `blocks`: an in-memory summary with which a query reads only the relevant parts of the file.
//! - `open_transactions`: the working state of a scan of the batches.
//! - `reader`, `writer`: access to the file, or to an index that was rebuilt in memory.
//!
//! Queries, verification and rebuild span several segments and are in `log::read`.

pub(crate) mod blocks;
pub(crate) mod open_transactions;
pub(crate) mod reader;
pub(crate) mod state;
pub(crate) mod writer;
