//! Opens and prepares many logs in parallel.
//!
//! Opening, preparing and closing a log wait for fsyncs of small files, and a disk combines
//! concurrent fsyncs: recovering 10,000 logs took 3 to 5 s eight at a time, and 1.5 s 32 at a time.

use std::sync::Arc;

use tokio::task::JoinError;

use super::{Lookup, PartitionRegistry, Readable};
use crate::broker::partition::Partition;
use crate::env;

/// The minimum parallelism, unless the file descriptor limit is too low even for that.
const TOGETHER_MIN: usize = 8;
/// Higher parallelism gains little.
const TOGETHER_MAX: usize = 32;
/// The share of the descriptor limit required per log in progress. A log holds at most twenty, but
/// most descriptors are needed for connections and other logs.
const DESCRIPTORS_EACH: usize = 128;
/// The same share under very low limits.
const DESCRIPTORS_EACH_MIN: usize = 24;

impl PartitionRegistry {
    /// Returns how many logs one request, or the shutdown, processes concurrently. Half of the
    /// blocking pool is left for other work.
    pub(in crate::broker) fn logs_at_a_time(&self) -> usize {
        let limit = env::descriptor_limit().unwrap_or(usize::MAX);
        let wanted = (limit / DESCRIPTORS_EACH).min(self.settings.request_threads_max() / 2);
        wanted.clamp(TOGETHER_MIN, TOGETHER_MAX).min(limit / DESCRIPTORS_EACH_MIN).max(1)
    }

    /// Opens the existing unopened logs in parallel, if there are several. A failure is reported by
    /// the next attempt to open the log.
    pub async fn open_together(&self, lookups: impl Iterator<Item = &Lookup>) {
        let on_disk: Vec<_> = lookups.filter(|lookup| lookup.is_on_disk()).cloned().collect();
        self.with_each(on_disk, |_| ()).await;
    }

    /// Opens or creates logs and prepares them for appends in parallel, if there are several. A
    /// failure is reported by the append.
    pub async fn prepare_together(&self, lookups: Vec<Lookup>) {
        self.with_each(lookups, Partition::prepare).await;
    }

    /// Opens the logs on the blocking pool and runs `then` on each. A single log is left to the
    /// caller, which opens it on first use without an extra thread switch.
    async fn with_each(&self, lookups: Vec<Lookup>, then: fn(&Partition)) {
        if lookups.len() < 2 {
            return;
        }
        let share = lookups.len().div_ceil(self.logs_at_a_time()).max(1);
        let open = |some: &[Lookup]| {
            let some = some.to_vec();
            env::spawn_blocking(move || {
                some.iter().filter_map(Lookup::opened).for_each(|opened| then(&opened));
            })
        };
        let tasks: Vec<_> = lookups.chunks(share).map(open).collect();
        for task in tasks {
            // Blocking work is cancelled only when the runtime shuts down.
            if let Err(Ok(panic)) = task.await.map_err(JoinError::try_into_panic) {
                std::panic::resume_unwind(panic);
            }
        }
    }
}

impl Lookup {
    fn is_on_disk(&self) -> bool {
        matches!(self, Self::Closed(closed) if matches!(closed.readable(), Readable::OnDisk))
    }

    /// Returns the partition, opening it if necessary. Blocks.
    fn opened(&self) -> Option<Arc<Partition>> {
        match self {
            Self::Open(partition) => Some(Arc::clone(partition)),
            Self::Closed(closed) => closed.open().ok(),
            Self::Unknown => None,
        }
    }
}
