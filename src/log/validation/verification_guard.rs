//! The token that a batch carries from transaction verification (KIP-890) to its append.
//!
//! Guards are issued and checked by `producer_state::verification`.

use std::sync::atomic::{AtomicU64, Ordering};

/// What the first batch of a transaction shows. No two are the same in the life of the process, so that one of a transaction
/// that has ended opens no other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinGuard(u64);

impl JoinGuard {
    pub(in crate::log) fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}
