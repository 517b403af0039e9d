//! The process's memory limit, and tuning of the allocator.

use super::platform::platform;

/// The allocator gets one arena for each this many bytes of the budget.
const BUDGET_BYTES_PER_ARENA: usize = 64 << 20;
/// An arena keeps the budget divided by this in free memory, so that all keep at most an eighth.
const ARENA_FREE_DIVISOR: usize = 128;

/// Returns the lowest of the limits on this process's memory in bytes: those of its cgroups, its
/// data segment and the machine. They are known only on Linux.
pub fn memory_limit() -> Option<u64> {
    platform().memory_limit()
}

/// Makes the free memory that the allocator retains follow the size of the budget.
pub fn tune_allocator(budget_bytes: usize) {
    let arenas = (budget_bytes / BUDGET_BYTES_PER_ARENA).clamp(2, 16);
    let free_bytes = (budget_bytes / ARENA_FREE_DIVISOR).clamp(256 << 10, 32 << 20);
    platform().limit_allocator(arenas as i32, free_bytes as i32);
}

/// Calls [`trim_heap`] if more than `bytes` are resident. Blocks.
pub fn trim_heap_above(bytes: usize) {
    if platform().resident_bytes() > Some(bytes as u64) {
        trim_heap();
    }
}

/// Returns free pages in a fragmented heap to the system. Takes milliseconds, and may block
/// allocations for that long.
pub fn trim_heap() {
    platform().trim_heap();
}
