//! Evicts the longest-idle producers of all partitions when producer state nears its memory limit.
//! This runs as a housekeeping job; the policy is in `log::ProducerMemory`.

use std::sync::Arc;

use highwater_env as env;

use super::Background;
use crate::scheduler::Job;

/// The retry interval while all producers are too recent to be evicted.
const RETRY_INTERVAL_MS: i64 = 1_000;

impl Background {
    /// Schedules an eviction whenever producer state comes under memory pressure.
    pub(super) fn watch_producer_memory(&self) {
        let scheduler = Arc::downgrade(&self.scheduler);
        self.partitions.producer_memory().on_pressure(move || {
            if let Some(scheduler) = scheduler.upgrade() {
                scheduler.schedule(0, Job::EvictProducers);
            }
        });
    }

    /// Locks each open partition twice: to count its idle producers, and to evict them. Blocks.
    pub(super) fn evict_producers(&self) {
        let memory = self.partitions.producer_memory();
        let partitions = self.partitions.open_partitions();
        let mut census = memory.begin_eviction(self.env.clock.wall());
        for partition in &partitions {
            partition.lock().log.count_idle_producers(&mut census);
        }
        let mut eviction = census.select();
        for partition in &partitions {
            partition.lock().log.evict_producers(&mut eviction);
        }
        if memory.finish_eviction(&eviction) {
            self.scheduler.schedule(RETRY_INTERVAL_MS, Job::EvictProducers);
        } else {
            env::trim_heap();
        }
    }
}
