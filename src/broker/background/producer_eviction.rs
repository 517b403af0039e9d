//! Forgets the longest-idle producers of all partitions when their state nears its memory limit.
//! The rules are in `log::ProducerMemory`; this runs as a housekeeping job.

use std::sync::Arc;

use super::Background;
use crate::broker::scheduler::Job;
use crate::env;

/// While every producer is too recent to be forgotten, the eviction is repeated at this interval.
const RETRY_INTERVAL_MS: i64 = 1_000;

impl Background {
    /// Has evictions scheduled whenever they become due.
    pub(super) fn watch_producer_memory(&self) {
        let agenda = Arc::downgrade(&self.scheduler);
        self.partitions.producer_memory().on_pressure(move || {
            if let Some(agenda) = agenda.upgrade() {
                agenda.plan(0, Job::EvictProducers);
            }
        });
    }

    /// Takes each open partition's lock twice, for a pass over its producers. Blocks.
    pub(super) fn evict_producers(&self) {
        let (memory, partitions) =
            (self.partitions.producer_memory(), self.partitions.open_partitions());
        let mut census = memory.begin_eviction(self.env.clock.wall());
        for partition in &partitions {
            partition.lock().log.count_idle_producers(&mut census);
        }
        let mut eviction = census.choose();
        for partition in &partitions {
            partition.lock().log.evict_producers(&mut eviction);
        }
        if memory.finish_eviction(&eviction) {
            self.scheduler.plan(RETRY_INTERVAL_MS, Job::EvictProducers);
        } else {
            env::give_memory_back();
        }
    }
}
