//! Forgets the longest-idle producers of all partitions when their state nears its memory limit.
//! The rules are in `log::ProducerMemory`; this runs as a housekeeping job.

use std::sync::Arc;

use crate::broker::Broker;
use crate::broker::scheduler::Job;
use crate::env;
use crate::log::ProducerMemory;

/// While every producer is too recent to be forgotten, the eviction is repeated at this interval.
const RETRY_INTERVAL_MS: i64 = 1_000;

impl Broker {
    /// The memory of producer state, with its counters.
    pub(crate) fn producer_memory(&self) -> &Arc<ProducerMemory> {
        self.partitions.producer_memory()
    }

    /// Has evictions scheduled whenever they become due.
    pub(in crate::broker) fn watch_producer_memory(&self) {
        let agenda = Arc::downgrade(&self.agenda);
        self.producer_memory().on_pressure(move || {
            if let Some(agenda) = agenda.upgrade() {
                agenda.plan(0, Job::EvictProducers);
            }
        });
    }

    /// Takes each open partition's lock twice, for a pass over its producers. Blocks.
    pub(in crate::broker) fn evict_producers(&self) {
        let (memory, partitions) = (self.producer_memory(), self.partitions.open_partitions());
        let mut census = memory.begin_eviction(self.env.clock.wall());
        for partition in &partitions {
            partition.lock().log.count_idle_producers(&mut census);
        }
        let mut eviction = census.choose();
        for partition in &partitions {
            partition.lock().log.evict_producers(&mut eviction);
        }
        if memory.finish_eviction(&eviction) {
            self.agenda.plan(RETRY_INTERVAL_MS, Job::EvictProducers);
        } else {
            env::give_memory_back();
        }
    }
}
