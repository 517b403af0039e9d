//! The memory pool for the tail caches of all logs of a broker.
//!
//! A chunk returns here when its last reader drops it, and is reused as it is: its pages are
//! already resident, so filling it causes no page faults. No request waits for the pool's lock:
//! while another thread holds it, a chunk is allocated or freed instead.

use std::fmt;
use std::sync::Arc;

use highwater_env::{ByteBudget, BytePermit, Pool};
use parking_lot::Mutex;

use super::chunk::Memory;
use crate::producer_state::ProducerMemory;

/// The size of a log's first chunk. It is small because most partitions receive few records.
pub(crate) const CHUNK_BYTES_FIRST: usize = 1 << 10;
pub(crate) const CHUNK_BYTES_MIN: usize = 16 << 10;
/// The maximum chunk size, except for a single larger batch.
pub(crate) const CHUNK_BYTES_MAX: usize = 1 << 20;

/// Sizes of pooled chunks: 1 KiB, doubling, to 1 MiB.
const CLASSES: usize = 11;
/// Maximum bytes of unused chunks that are kept for reuse.
const FREE_BYTES_MAX: usize = 16 << 20;
/// The index entries of all active segments may take as much as the budget divided by this.
const INDEX_DIVISOR: usize = 8;

/// Leases chunks to tail caches. All its memory counts against one budget.
pub struct TailPool {
    budget: Arc<ByteBudget>,
    free: Mutex<FreeChunks>,
    /// Stored here because this pool is how every log of a broker reaches the memory budget.
    producer_memory: Arc<ProducerMemory>,
    /// Separate from `budget`, which cached records would fill.
    index_budget: Arc<ByteBudget>,
}

#[derive(Default)]
struct FreeChunks {
    by_class: [Vec<Allocation>; CLASSES],
    bytes: usize,
}

struct Allocation {
    memory: Memory,
    _permit: BytePermit,
}

impl fmt::Debug for TailPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TailPool({} of {} bytes)", self.held_bytes(), self.budget.limit_bytes())
    }
}

impl TailPool {
    /// A pool that takes its memory from the tail cache's pool of `budget`.
    pub fn new(budget: Arc<ByteBudget>) -> Arc<Self> {
        Arc::new(Self {
            budget: budget.pool(Pool::TailCache),
            free: Mutex::default(),
            producer_memory: ProducerMemory::new(&budget),
            index_budget: ByteBudget::new(budget.limit_bytes() / INDEX_DIVISOR),
        })
    }

    /// The producer state pool of the same logs.
    pub fn producer_memory(&self) -> &Arc<ProducerMemory> {
        &self.producer_memory
    }

    /// The limit on the index entries that the same logs keep in memory.
    pub(crate) fn index_budget(&self) -> &Arc<ByteBudget> {
        &self.index_budget
    }

    /// Bytes allocated, both leased and free.
    pub fn held_bytes(&self) -> usize {
        self.budget.used_bytes()
    }

    pub fn trim(&self) {
        let free = std::mem::take(&mut *self.free.lock());
        drop(free);
    }

    /// Leases a chunk of at least `len` bytes; `None` if the budget is exhausted.
    pub(crate) fn lease(self: &Arc<Self>, len: usize) -> Option<Lease> {
        if self.budget.is_exhausted() {
            self.try_trim();
        }
        let capacity = capacity_for(len);
        let reused = self.free.try_lock().and_then(|mut free| free.pop(capacity));
        let allocation = reused.or_else(|| self.allocate(capacity)).or_else(|| {
            // Freeing unused chunks of other sizes may release enough budget.
            self.try_trim();
            self.allocate(capacity)
        })?;
        Some(Lease { allocation: Some(allocation), pool: Arc::clone(self) })
    }

    fn try_trim(&self) {
        let free = self.free.try_lock().map(|mut free| std::mem::take(&mut *free));
        drop(free);
    }

    fn allocate(&self, capacity: usize) -> Option<Allocation> {
        let permit = self.budget.try_take(capacity)?;
        Some(Allocation { memory: Memory::zeroed(capacity), _permit: permit })
    }

    fn release(&self, allocation: Allocation) {
        if !self.budget.is_exhausted() {
            let surplus = self.free.try_lock().and_then(|mut free| free.push(allocation));
            drop(surplus);
        }
    }
}

impl FreeChunks {
    fn pop(&mut self, capacity: usize) -> Option<Allocation> {
        let allocation = self.by_class.get_mut(class_of(capacity)?)?.pop()?;
        self.bytes -= capacity;
        Some(allocation)
    }

    /// Keeps the allocation for reuse, or returns it if it has no size class or enough is kept
    /// already.
    fn push(&mut self, allocation: Allocation) -> Option<Allocation> {
        let capacity = allocation.memory.capacity();
        match class_of(capacity) {
            Some(class) if self.bytes + capacity <= FREE_BYTES_MAX => {
                self.by_class[class].push(allocation);
                self.bytes += capacity;
                None
            }
            _ => Some(allocation),
        }
    }
}

/// A leased allocation, which returns to the pool on drop.
pub(crate) struct Lease {
    /// `None` only while being dropped.
    allocation: Option<Allocation>,
    pool: Arc<TailPool>,
}

impl Lease {
    pub(crate) fn memory(&self) -> &Memory {
        &self.allocation.as_ref().expect("taken only in drop").memory
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(allocation) = self.allocation.take() {
            self.pool.release(allocation);
        }
    }
}

fn capacity_for(len: usize) -> usize {
    if len > CHUNK_BYTES_MAX {
        return len;
    }
    len.next_power_of_two().max(CHUNK_BYTES_FIRST)
}

fn class_of(capacity: usize) -> Option<usize> {
    let class =
        (CHUNK_BYTES_FIRST..=CHUNK_BYTES_MAX).contains(&capacity) && capacity.is_power_of_two();
    class.then(|| (capacity / CHUNK_BYTES_FIRST).trailing_zeros() as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_memory_is_reused() {
        let budget = ByteBudget::new(4 << 20);
        let pool = TailPool::new(Arc::clone(&budget));
        let lease = pool.lease(20_000).expect("the budget has 32 KiB");
        let start = std::ptr::from_ref(lease.memory()).cast::<u8>();
        assert!(!start.is_null());
        assert_eq!(budget.used_bytes(), 32 << 10);
        drop(lease);
        assert_eq!(pool.held_bytes(), 32 << 10);
        let again = pool.lease(32 << 10).expect("the same again");
        assert_eq!(pool.held_bytes(), 32 << 10);
        drop(again);
        pool.trim();
        assert_eq!((pool.held_bytes(), budget.used_bytes()), (0, 0));
    }

    #[test]
    fn chunks_are_leased_and_released_while_the_pool_is_locked() {
        let pool = TailPool::new(ByteBudget::new(4 << 20));
        let _locked = pool.free.lock();
        let all = pool.lease(1 << 20).expect("a quarter of the budget");
        assert!(pool.lease(1 << 20).is_none());
        drop(all);
        assert_eq!(pool.held_bytes(), 0);
    }

    #[test]
    fn an_exhausted_budget_denies_a_lease() {
        let budget = ByteBudget::new(4 << 20);
        let pool = TailPool::new(Arc::clone(&budget));
        let all = pool.lease(1 << 20).expect("a quarter of the budget");
        assert!(pool.lease(16 << 10).is_none());
        assert_eq!(budget.used_bytes(), 1 << 20);
        drop(all);
        assert!(pool.lease(16 << 10).is_some(), "unused chunks of another size are freed");
    }

    #[test]
    fn a_batch_larger_than_a_chunk_gets_exactly_its_size() {
        let pool = TailPool::new(ByteBudget::new(64 << 20));
        let lease = pool.lease((1 << 20) + 1).expect("the budget suffices");
        assert_eq!(lease.memory().capacity(), (1 << 20) + 1);
        drop(lease);
        assert_eq!(pool.held_bytes(), 0, "odd sizes are not kept");
    }
}
