//! A running estimate of the memory used by soft state. Each part updates the total as it changes,
//! so reading it needs no traversal.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The total over all parts of one state. Clones share the total.
#[derive(Clone, Debug, Default)]
pub struct Footprint(Arc<AtomicUsize>);

impl Footprint {
    pub fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn part(&self) -> FootprintPart {
        FootprintPart { sum: self.clone(), bytes: 0 }
    }
}

/// One part's contribution to the total, subtracted on drop.
#[derive(Debug)]
pub(crate) struct FootprintPart {
    sum: Footprint,
    bytes: usize,
}

impl FootprintPart {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        // Only the task that owns the state writes the total.
        self.sum.0.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn subtract(&mut self, bytes: usize) {
        debug_assert!(bytes <= self.bytes, "cannot subtract {bytes} from {} bytes", self.bytes);
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        self.sum.0.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Drop for FootprintPart {
    fn drop(&mut self) {
        self.subtract(self.bytes);
    }
}
