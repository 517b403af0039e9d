//! Released names on `Partition` and on the types that its methods expose.

use std::sync::Arc;
use std::time::Duration;

use highwater_log::{Appended, Isolation, Origin, StaleEpoch, ValidatedBatch, VerificationGuard};
use highwater_types::{
    Offset, ProducerId, ProducerIdAndEpoch, Timestamp, TransactionMarker, TransactionVersion,
};

use super::errors::PartitionAppendError;
use crate::partition::{
    Appender, CleaningState, FetchPurgatory, Slot, SyncNeed, SyncWaiter, VisibilityChange,
};
use crate::{OffsetSnapshot, Partition};

impl OffsetSnapshot {
    #[doc(hidden)]
    pub fn visible(&self, isolation: Isolation) -> Offset {
        self.upper_bound(isolation)
    }
}

impl Partition {
    /// Appends a validated batch. The second value says whether the caller must wait for a sync.
    pub fn append(
        self: &Arc<Self>,
        batch: &ValidatedBatch<'_>,
        now: Timestamp,
    ) -> Result<(Appended, SyncNeed), PartitionAppendError> {
        Ok(self.append_batch(batch, now)?)
    }

    /// Appends a batch that the broker has built, applying the topic's timestamp type.
    pub fn append_internal(
        self: &Arc<Self>,
        bytes: Vec<u8>,
        origin: Origin,
        now: Timestamp,
    ) -> Result<(Appended, SyncNeed), PartitionAppendError> {
        Ok(self.append_built(bytes, origin, now)?)
    }

    /// Ends a producer's transaction in this partition by appending a transaction marker.
    pub fn end_transaction(
        self: &Arc<Self>,
        marker: &TransactionMarker,
        now: Timestamp,
    ) -> Result<(Appended, SyncNeed), PartitionAppendError> {
        Ok(self.append_marker(marker, now)?)
    }

    #[doc(hidden)]
    pub fn begin_join(
        &self,
        producer: ProducerIdAndEpoch,
        sequence: i32,
        version: TransactionVersion,
        now: Timestamp,
    ) -> Result<Option<VerificationGuard>, StaleEpoch> {
        self.start_verification(producer, sequence, version, now)
    }

    #[doc(hidden)]
    pub fn give_up_join(&self, producer: ProducerId, guard: VerificationGuard) {
        self.cancel_verification(producer, guard)
    }

    #[doc(hidden)]
    pub fn takes_inline(&self, bytes: usize, now: Duration) -> bool {
        self.can_append_inline(bytes, now)
    }

    #[doc(hidden)]
    pub fn append_own(
        self: &Arc<Self>,
        bytes: Vec<u8>,
        origin: Origin,
        now: Timestamp,
    ) -> Result<(Appended, SyncNeed), PartitionAppendError> {
        self.append_internal(bytes, origin, now)
    }

    #[doc(hidden)]
    pub fn abandon(&self) {
        self.release_waiters()
    }

    #[doc(hidden)]
    pub fn rest_if_idle(&self) -> bool {
        self.release_if_idle()
    }

    #[doc(hidden)]
    pub fn fetch_interests(&self) -> &FetchPurgatory {
        self.purgatory()
    }

    #[doc(hidden)]
    pub fn consider_cleaning(self: &Arc<Self>) {
        self.request_cleaning_check()
    }

    #[doc(hidden)]
    pub fn ends(&self) -> OffsetSnapshot {
        self.offsets()
    }

    #[doc(hidden)]
    pub fn synced_end(&self) -> Offset {
        self.synced_offset()
    }

    #[doc(hidden)]
    pub fn log_start_raised(self: &Arc<Self>, appender: &mut Appender) {
        self.publish_log_start_offset(appender)
    }

    #[doc(hidden)]
    pub fn hold_until_synced(&self, end_offset: Offset, waiter: &Arc<SyncWaiter>) {
        self.add_sync_waiter(end_offset, waiter)
    }

    #[doc(hidden)]
    pub fn hold_until_visible(self: &Arc<Self>, waiter: &Arc<SyncWaiter>) {
        self.add_visibility_waiter(waiter)
    }
}

impl Appender {
    #[doc(hidden)]
    pub fn rests(&self) -> bool {
        self.is_idle()
    }
}

impl CleaningState {
    #[doc(hidden)]
    pub fn plan(&self) -> bool {
        self.mark_pending()
    }

    #[doc(hidden)]
    pub fn take_waits_for_settled(&self) -> bool {
        self.take_recheck_on_advance()
    }
}

impl FetchPurgatory {
    #[doc(hidden)]
    pub fn gained(&self, bytes: usize, change: VisibilityChange) {
        self.on_visible(bytes, change)
    }
}

impl Slot {
    #[doc(hidden)]
    pub fn fetch_interests(&self) -> &FetchPurgatory {
        self.purgatory()
    }
}

impl SyncWaiter {
    #[doc(hidden)]
    pub fn settle(&self) {
        self.release()
    }

    #[doc(hidden)]
    pub fn is_settled(&self) -> bool {
        self.is_complete()
    }

    #[doc(hidden)]
    pub async fn settled(&self) {
        self.completed().await
    }
}
