//! What a front end needs in order to process a request: the clock, memory and admin permits.

use std::sync::Arc;

use highwater_env::{ByteBudget, Clock, Pool};
use tokio::sync::OwnedSemaphorePermit;

use super::Session;
use crate::ResponseMemory;

impl Session {
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.broker().env.clock
    }

    /// One pool of the broker's memory budget.
    pub fn memory_pool(&self, pool: Pool) -> Arc<ByteBudget> {
        self.broker().budget.pool(pool)
    }

    /// The memory for large responses.
    pub fn response_memory(&self) -> &ResponseMemory {
        &self.broker().response_memory
    }

    /// The memory of all coordinator state, which bounds the size of any response about it.
    pub fn coordinator_state_bytes(&self) -> usize {
        self.broker().coordinator_memory.bytes()
    }

    /// Waits for one of the few permits to run an admin request on the blocking pool.
    pub async fn admin_permit(&self) -> OwnedSemaphorePermit {
        let permits = Arc::clone(&self.broker().admin_permits);
        permits.acquire_owned().await.expect("the admin semaphore is never closed")
    }
}
