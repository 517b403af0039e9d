//! Many logs at a time. Opening, preparing and closing a log wait for syncs of small files, and a disk does the syncs that come together
//! as one: 10,000 logs were recovered in 3 to 5 s eight at a time, and in 1.5 s 32 at a time.

use std::sync::Arc;

use tokio::task::JoinError;

use super::{Lookup, PartitionRegistry, Readable};
use crate::broker::partition::Partition;
use crate::env;

/// Unless the process has too few descriptors even for that.
const TOGETHER_MIN: usize = 8;
/// More gain little.
const TOGETHER_MAX: usize = 32;
/// Of the process's limit, for each log in work: it holds twenty at most, and most are for connections and other logs.
const DESCRIPTORS_EACH: usize = 128;
/// The same under the smallest limits.
const DESCRIPTORS_EACH_MIN: usize = 24;

impl PartitionRegistry {
    /// How many logs one request, or the stop, works on at the same time. Half of the blocking pool is left to others.
    pub(in crate::broker) fn logs_at_a_time(&self) -> usize {
        let limit = env::descriptor_limit().unwrap_or(usize::MAX);
        let wanted = (limit / DESCRIPTORS_EACH).min(self.settings.serving_threads() / 2);
        wanted.clamp(TOGETHER_MIN, TOGETHER_MAX).min(limit / DESCRIPTORS_EACH_MIN).max(1)
    }

    /// Opens those that lie on disk unopened, if they are several. What fails is told by whoever opens it next.
    pub async fn open_together(&self, lookups: impl Iterator<Item = &Lookup>) {
        let on_disk: Vec<_> = lookups.filter(|lookup| lookup.is_on_disk()).cloned().collect();
        self.with_each(on_disk, |_| ()).await;
    }

    /// Opens or makes logs, and prepares them for appends. What fails is told by the append.
    pub async fn prepare_together(&self, lookups: Vec<Lookup>) {
        self.with_each(lookups, Partition::prepare).await;
    }

    /// Opens the logs on the blocking pool and runs `then` on each. A single log is left to the caller,
    /// which opens it on first use without an extra thread switch.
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
            // Only a runtime that shuts down cancels blocking work.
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

    /// The partition, opened if it was closed. Blocks.
    fn opened(&self) -> Option<Arc<Partition>> {
        match self {
            Self::Open(partition) => Some(Arc::clone(partition)),
            Self::Closed(closed) => closed.open().ok(),
            Self::Unknown => None,
        }
    }
}
