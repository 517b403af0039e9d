//! Released methods that were renamed, and released types that lack a case of today's. The facade
//! exports these types under their released paths; new code does not use them.

pub mod admin;
mod api;
pub mod errors;
pub mod fetch;
mod log_dir;
mod partition;
pub mod read_errors;

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use highwater_coordinator::transactions::{Partitions, TransactionError};
use highwater_types::{Offset, TopicPartition};
use tokio::sync::OwnedSemaphorePermit;

use self::errors::OpenPartitionError;
use crate::{
    BoxFuture, Broker, ClosedPartition, Lookup, MoveRequestError, Moves, Partition,
    PartitionRegistry, ResponseMemory,
};

// Released with these auto traits, which its `dyn Clock` would take away. It only starts timers on
// that clock, so a panic leaves no broken state there.
impl UnwindSafe for ResponseMemory {}
impl RefUnwindSafe for ResponseMemory {}

impl Broker {
    #[doc(hidden)]
    pub fn refuse_move(&self, topic: &str, directory: &str) -> MoveRequestError {
        self.invalid_topic_move_error(topic, directory)
    }

    #[doc(hidden)]
    pub fn serves_consumer_protocol(&self) -> bool {
        self.supports_consumer_protocol()
    }

    #[doc(hidden)]
    pub fn join_transaction(
        self: &Arc<Self>,
        requested: Partitions,
    ) -> BoxFuture<Result<(), TransactionError>> {
        self.verify_transaction(requested)
    }
}

impl ClosedPartition {
    /// Opens the log, recovering it after an unclean shutdown. Blocks.
    pub fn open(&self) -> Result<Arc<Partition>, OpenPartitionError> {
        Ok(self.ensure_open()?)
    }

    #[doc(hidden)]
    pub fn fetch_interests(&self) -> &crate::partition::FetchPurgatory {
        self.purgatory()
    }

    #[doc(hidden)]
    pub fn end_at_stop(&self) -> Option<Offset> {
        self.checkpointed_high_watermark()
    }
}

impl Moves {
    #[doc(hidden)]
    pub fn call_off(&self, name: &TopicPartition) {
        self.cancel(name)
    }
}

impl PartitionRegistry {
    #[doc(hidden)]
    pub async fn open_together(&self, lookups: impl Iterator<Item = &Lookup>) {
        self.open_parallel(lookups).await
    }

    #[doc(hidden)]
    pub async fn prepare_together(&self, lookups: Vec<Lookup>) {
        self.prepare_parallel(lookups).await
    }
}

impl ResponseMemory {
    #[doc(hidden)]
    pub fn try_borrow_pages(&self) -> Option<OwnedSemaphorePermit> {
        self.try_sendfile_permit()
    }
}
