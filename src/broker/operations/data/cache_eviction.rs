//! Drops the tail caches and idle fetch sessions when requests are waiting for the memory budget.
//! Consumers then read from the page cache and open new sessions.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_env::{self as env, Pool};

use super::DataPlane;

impl DataPlane {
    /// Starts dropping the read caches if the memory budget is exhausted and they hold part of it.
    pub fn evict_caches_if_short(self: &Arc<Self>) {
        let holds = |pool| self.budget.pool(pool).used_bytes() > 0;
        let is_useful =
            self.budget.is_exhausted() && (holds(Pool::TailCache) || holds(Pool::FetchSessions));
        if !is_useful || self.is_evicting_caches.swap(true, Ordering::AcqRel) {
            return;
        }
        let this = Arc::clone(self);
        // Detached: the task changes no file and ends by itself.
        drop(env::spawn_blocking(move || {
            this.fetch_sessions.evict_idle(this.env.clock.monotonic());
            for partition in this.partitions.open_partitions() {
                let mut appender = partition.lock();
                appender.log.drop_tail();
                partition.publish(&appender);
            }
            this.partitions.trim_tail_pool();
            this.is_evicting_caches.store(false, Ordering::Release);
        }));
    }
}
