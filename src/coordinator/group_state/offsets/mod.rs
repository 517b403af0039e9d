//! The data model of committed offsets, including those of open transactions.

pub(crate) mod cleanup;
pub(crate) mod committed;
pub(crate) mod interest;
mod packing;
mod pending;
pub(crate) mod producer_state;
pub(crate) mod unverified_commit;
pub(crate) mod verifications;
