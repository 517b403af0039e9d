//! Caches give way: when requests wait for the whole budget, cached log tails and idle fetch
//! sessions are dropped. Consumers then read from the page cache, and open new sessions.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::broker::Broker;
use crate::env::{self, Pool};

impl Broker {
    /// Starts to drop the caches if the budget is short and they hold any of it.
    pub(crate) fn evict_caches_if_short(self: &Arc<Self>) {
        let holds = |pool| self.budget.pool(pool).used_bytes() > 0;
        let is_useful =
            self.budget.is_short() && (holds(Pool::TailCache) || holds(Pool::FetchSessions));
        if !is_useful || self.is_evicting_caches.swap(true, Ordering::AcqRel) {
            return;
        }
        let broker = Arc::clone(self);
        // Detached: it changes no file and ends by itself.
        drop(env::spawn_blocking(move || {
            broker.fetch_sessions.evict_idle(broker.env.clock.monotonic());
            for partition in broker.partitions.open_partitions() {
                let mut appender = partition.lock();
                appender.log.drop_tail();
                partition.publish(&appender);
            }
            broker.partitions.trim_tail_pool();
            broker.is_evicting_caches.store(false, Ordering::Release);
        }));
    }
}
