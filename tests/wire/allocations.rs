//! A global allocator that counts the memory use of the whole test process.

use std::alloc::{GlobalAlloc, Layout};
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::support::allocator::PerThread;

#[global_allocator]
static ALLOCATOR: Counting = Counting {
    live: AtomicUsize::new(0),
    largest: AtomicUsize::new(0),
    peak: AtomicUsize::new(0),
    total: AtomicUsize::new(0),
};

struct Counting {
    live: AtomicUsize,
    largest: AtomicUsize,
    peak: AtomicUsize,
    total: AtomicUsize,
}

/// Starts a new measurement of [`peak_bytes`]; returns the bytes allocated now.
pub(crate) fn reset_peak() -> usize {
    let live = live_bytes();
    ALLOCATOR.peak.store(live, Ordering::Relaxed);
    live
}

/// The most bytes allocated at a time since [`reset_peak`].
pub(crate) fn peak_bytes() -> usize {
    ALLOCATOR.peak.load(Ordering::Relaxed)
}

/// Bytes of all allocations so far.
pub(crate) fn allocated_bytes() -> usize {
    ALLOCATOR.total.load(Ordering::Relaxed)
}

/// Bytes allocated now.
pub(crate) fn live_bytes() -> usize {
    ALLOCATOR.live.load(Ordering::Relaxed)
}

/// The largest single allocation so far.
pub(crate) fn largest_bytes() -> usize {
    ALLOCATOR.largest.load(Ordering::Relaxed)
}

// SAFETY: every call goes to `PerThread` unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let before = self.live.fetch_add(layout.size(), Ordering::Relaxed);
        self.peak.fetch_max(before + layout.size(), Ordering::Relaxed);
        self.total.fetch_add(layout.size(), Ordering::Relaxed);
        self.largest.fetch_max(layout.size(), Ordering::Relaxed);
        // SAFETY: the caller upholds the `GlobalAlloc` contract, which is all that `PerThread`
        // requires.
        unsafe { PerThread.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        self.live.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: as above.
        unsafe { PerThread.dealloc(pointer, layout) }
    }
}
