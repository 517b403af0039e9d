//! Building responses within the memory budget and without stalling an async thread.
//!
//! A handler whose response can be large or slow to build goes through one of these modules. They
//! reserve memory before the response exists and move long work to the blocking pool.

pub(super) mod blocking;
pub(super) mod coordinators;
pub(super) mod describe_list;
pub(super) mod listing;
pub(super) mod oversized;
