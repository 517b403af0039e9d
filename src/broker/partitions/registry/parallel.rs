//! Opens and prepares many logs in parallel.
//!
//! Opening, preparing and closing a log wait for fsyncs of small files, and a disk combines
//! concurrent fsyncs: recovering 10,000 logs took 3 to 5 s eight at a time, and 1.5 s 32 at a time.

use highwater_env as env;
use tokio::task::JoinError;

use super::{Lookup, PartitionRegistry, Readable};
use crate::partition::Partition;

/// The minimum parallelism, unless the file descriptor limit is too low even for that.
const PARALLELISM_MIN: usize = 8;
/// Higher parallelism gains little.
const PARALLELISM_MAX: usize = 32;
/// The share of the descriptor limit required per log in progress. A log holds at most twenty, but
/// most descriptors are needed for connections and other logs.
const DESCRIPTORS_PER_LOG: usize = 128;
/// The same share under very low limits.
const DESCRIPTORS_PER_LOG_MIN: usize = 24;

impl PartitionRegistry {
    /// Returns how many logs one request, or the shutdown, processes concurrently. Half of the
    /// blocking pool is left for other work.
    pub fn open_parallelism(&self) -> usize {
        let limit = env::descriptor_limit().unwrap_or(usize::MAX);
        let wanted = (limit / DESCRIPTORS_PER_LOG).min(self.settings.request_threads_max() / 2);
        wanted.clamp(PARALLELISM_MIN, PARALLELISM_MAX).min(limit / DESCRIPTORS_PER_LOG_MIN).max(1)
    }

    /// Opens the existing unopened logs in parallel, if there are several. A failure is reported by
    /// the next attempt to open the log.
    pub async fn open_parallel(&self, lookups: impl Iterator<Item = &Lookup>) {
        let on_disk: Vec<_> = lookups.filter(|lookup| lookup.is_on_disk()).cloned().collect();
        self.for_each_parallel(on_disk, |_| ()).await;
    }

    /// Opens or creates logs and prepares them for appends in parallel, if there are several. A
    /// failure is reported by the append.
    pub async fn prepare_parallel(&self, lookups: Vec<Lookup>) {
        self.for_each_parallel(lookups, Partition::prepare).await;
    }

    /// Opens the logs on the blocking pool and runs `then` on each. A single log is left to the
    /// caller, which opens it on first use without an extra thread switch.
    async fn for_each_parallel(&self, lookups: Vec<Lookup>, then: fn(&Partition)) {
        if lookups.len() < 2 {
            return;
        }
        let chunk_len = lookups.len().div_ceil(self.open_parallelism()).max(1);
        let mut tasks = Vec::new();
        for chunk in lookups.chunks(chunk_len) {
            let chunk = chunk.to_vec();
            tasks.push(env::spawn_blocking(move || {
                for partition in chunk.iter().filter_map(|lookup| lookup.ensure_open().ok()) {
                    then(&partition);
                }
            }));
        }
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
}
