//! The producer state of one partition: sequence numbers, epochs and open transactions of
//! idempotent and transactional producers (Kafka's `ProducerStateManager`).
//!
//! Owned by the log's appender. [`ProducerState::check`] validates a batch, and
//! [`ProducerState::apply`] applies it, in live traffic and in recovery alike. Producer state is
//! rebuilt at startup in `log::recovery::rebuild_producer_state`.
//!
//! - `checks`: duplicate, epoch, sequence and transaction checks.
//! - `verification`: transaction verification (KIP-890).
//! - `unreplicated`: completed transactions whose markers are above the high watermark.
//! - `snapshots`: reading and writing `.snapshot` files.
//! - `table`, `memory`: compact storage, and eviction under the memory limit.

pub(super) mod checks;
pub(super) mod memory;
pub(super) mod snapshots;
mod table;
pub(super) mod unreplicated;
pub(super) mod verification;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_env::BytePermit;
use highwater_records::batch::BatchHeader;
use highwater_records::format::aborted_index::AbortedEntry;
use highwater_records::marker::EndMarker;
use highwater_types::{
    Offset, ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TransactionResult,
    TransactionVersion,
};
use smallvec::SmallVec;

pub use self::memory::ProducerMemory;
use self::table::{Entry, ProducerTable, Seconds};
use self::verification::{StaleEpoch, Verifications};
use crate::validation::VerificationGuard;

/// The number of batches per producer for which a retry is recognized as a duplicate.
pub(super) const RECENT_BATCHES_MAX: usize = 5;

/// The fields that identify a duplicate of a batch (Kafka's `BatchMetadata`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecentBatch {
    pub(super) last_sequence: i32,
    pub(super) last_offset: Offset,
    pub(super) offset_delta: i32,
    pub(super) timestamp: Timestamp,
}

impl RecentBatch {
    pub(super) fn first_sequence(&self) -> i32 {
        // Sequence numbers wrap from 2³¹−1 to 0.
        self.last_sequence.wrapping_sub(self.offset_delta) & i32::MAX
    }

    pub(super) fn base_offset(&self) -> Offset {
        self.last_offset.plus(-i64::from(self.offset_delta))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ProducerStateEntry {
    pub(super) epoch: ProducerEpoch,
    /// −1 until the first marker.
    pub(super) coordinator_epoch: i32,
    pub(super) last_timestamp: Timestamp,
    /// First offset of its open transaction.
    pub(super) transaction_first_offset: Option<Offset>,
    /// Oldest first; empty if only markers were seen in this epoch.
    pub(super) recent_batches: SmallVec<[RecentBatch; RECENT_BATCHES_MAX]>,
}

/// A transaction that a marker has completed (Kafka's `CompletedTxn`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CompletedTransaction {
    /// Its offsets, in the form of a transaction index entry.
    pub(super) entry: AbortedEntry,
    pub(super) outcome: TransactionResult,
}

impl CompletedTransaction {
    /// Returns the transaction index entry if the transaction was aborted.
    pub(super) fn aborted(&self) -> Option<AbortedEntry> {
        (self.outcome == TransactionResult::Abort).then_some(self.entry)
    }
}

#[derive(Debug, Default)]
pub(super) struct ProducerState {
    table: ProducerTable,
    /// Open transactions by first offset.
    open_transactions: BTreeMap<Offset, ProducerId>,
    pub(super) verifications: Verifications,
    /// The pool and the table's permit in it; `None` if the memory is not accounted.
    memory: Option<(Arc<ProducerMemory>, BytePermit)>,
    activity: Activity,
    /// The batches that are being replayed were appended no later than this.
    replayed_append_time: Seconds,
    /// When a new producer was last rejected; kept for a few seconds.
    refused_at: Option<Seconds>,
}

/// The source of a producer's last activity time. Clients choose batch timestamps, so these are
/// used only during recovery, where little else is available.
#[derive(Clone, Copy, Debug)]
enum Activity {
    /// The log is being opened. The table had `trimmed_bytes` after it was last trimmed.
    Replayed {
        opened_at: Seconds,
        trimmed_bytes: usize,
    },
    Appended {
        now: Seconds,
    },
}

impl Default for Activity {
    fn default() -> Self {
        Self::Replayed { opened_at: 0, trimmed_bytes: 0 }
    }
}

impl ProducerState {
    /// Inserts a producer from a snapshot.
    pub(super) fn restore(&mut self, id: ProducerId, producer: ProducerStateEntry) {
        if let Some(start) = producer.transaction_first_offset {
            self.open_transactions.insert(start, id);
        }
        self.update(id, producer.last_timestamp, |known| *known = producer);
    }

    /// Returns a copy without what batches from `end` on have added. A producer whose recent
    /// batches are all among those is left out, since replaying them restores it.
    pub(super) fn before(&self, end: Offset, now: Timestamp) -> Self {
        let mut earlier = self.loading_beside(now);
        for (id, producer) in self.sorted_for_snapshot() {
            let mut producer = producer.into_owned();
            if producer.recent_batches.first().is_some_and(|oldest| oldest.last_offset >= end) {
                continue;
            }
            producer.recent_batches.retain(|batch| batch.last_offset < end);
            producer.transaction_first_offset.take_if(|start| *start >= end);
            earlier.restore(id, producer);
        }
        earlier
    }

    /// Iterates over all producers in id order.
    pub(super) fn sorted(&self) -> impl Iterator<Item = (ProducerId, Cow<'_, ProducerStateEntry>)> {
        self.table.iter().map(|entry| (entry.id, entry.producer()))
    }

    /// As [`Self::sorted`], for a snapshot. Its format has one time for a producer, which must be
    /// the one that expiry counts from.
    fn sorted_for_snapshot(
        &self,
    ) -> impl Iterator<Item = (ProducerId, Cow<'_, ProducerStateEntry>)> {
        let lag_ms_max = self.timestamp_lag_ms_max();
        self.table.iter().map(move |entry| (entry.id, producer_as_of_append(entry, lag_ms_max)))
    }

    pub(super) fn len(&self) -> usize {
        self.table.len()
    }

    pub(super) fn get(&self, id: ProducerId) -> Option<Cow<'_, ProducerStateEntry>> {
        self.table.get(id).map(Entry::producer)
    }

    /// Returns the state of a producer; an unknown one has no epoch.
    pub(super) fn get_or_unknown(&self, id: ProducerId) -> Cow<'_, ProducerStateEntry> {
        self.get(id).unwrap_or_else(|| Cow::Owned(ProducerStateEntry::unknown()))
    }

    /// Applies `change` to a producer, for a batch with this timestamp.
    fn update<T>(
        &mut self,
        id: ProducerId,
        timestamp: Timestamp,
        change: impl FnOnce(&mut ProducerStateEntry) -> T,
    ) -> T {
        let active_at = match self.activity {
            Activity::Replayed { .. } => {
                let lag_ms_max = self.timestamp_lag_ms_max();
                memory::seconds(idle_since(timestamp, self.replayed_append_time, lag_ms_max))
            }
            Activity::Appended { now } => now,
        };
        let result = self.table.update(id, active_at, change);
        self.update_permit();
        result
    }

    /// Starts transaction verification for a producer whose first batch has this sequence number.
    /// Returns the guard that the append must present once the coordinator has confirmed, or `None`
    /// if the transaction is already open in this partition.
    pub(super) fn start_verification(
        &mut self,
        producer: ProducerIdAndEpoch,
        sequence: i32,
        version: TransactionVersion,
        now: Timestamp,
    ) -> Result<Option<VerificationGuard>, StaleEpoch> {
        let known = self.get(producer.id);
        if known.as_ref().is_some_and(|known| producer.epoch < known.epoch) {
            return Err(StaleEpoch);
        }
        if known.is_some_and(|known| known.is_in_transaction(producer.epoch)) {
            return Ok(None);
        }
        Ok(Some(self.verifications.start(producer, sequence, version, now)))
    }

    /// True if any known producer has an open transaction, or has written a transaction marker.
    pub(super) fn have_seen_transactions(&self) -> bool {
        !self.open_transactions.is_empty()
            || self.sorted().any(|(_, producer)| producer.coordinator_epoch >= 0)
    }

    pub(super) fn first_unstable_offset(&self) -> Option<Offset> {
        self.open_transactions.keys().next().copied()
    }

    pub(super) fn oldest_transaction_last_write(&self) -> Option<Timestamp> {
        let (_, id) = self.open_transactions.first_key_value()?;
        Some(self.get(*id)?.last_timestamp)
    }

    /// Applies a batch that is in the log, with its final offsets. `marker` is the content of a
    /// transaction marker. Returns the transaction that the batch completes, if any.
    pub(super) fn apply(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
    ) -> Option<CompletedTransaction> {
        if !header.has_producer_id() {
            return None;
        }
        if header.is_transactional() {
            // Data opens the transaction and a marker ends it; either invalidates a pending
            // verification.
            self.verifications.clear(header.producer_id);
        }
        if header.is_control() {
            let completed = marker.and_then(|marker| self.completed_by(header, marker));
            // Compaction removes the record of a marker whose transaction has no data left, and
            // retains the batch for its producer epoch. Kafka loses that epoch when it recovers
            // such a log, and then no longer fences older ones.
            if marker.is_some() || header.records_count == 0 {
                self.end_transaction(header, marker.map(|marker| marker.coordinator_epoch));
            }
            return completed;
        }
        let opens_transaction = self.update(header.producer_id, header.max_timestamp, |producer| {
            producer.add_batch(header);
            let opens = header.is_transactional() && producer.transaction_first_offset.is_none();
            if opens {
                producer.transaction_first_offset = Some(header.base_offset);
            }
            opens
        });
        if opens_transaction {
            self.open_transactions.insert(header.base_offset, header.producer_id);
        }
        None
    }

    fn end_transaction(&mut self, header: &BatchHeader, coordinator_epoch: Option<i32>) {
        let start = self.update(header.producer_id, header.max_timestamp, |producer| {
            producer.enter_epoch(header.producer_epoch);
            producer.coordinator_epoch = coordinator_epoch.unwrap_or(producer.coordinator_epoch);
            // A marker that a repair has written has no time.
            if header.max_timestamp != Timestamp::NONE {
                producer.last_timestamp = header.max_timestamp;
            }
            producer.transaction_first_offset.take()
        });
        if let Some(start) = start {
            self.open_transactions.remove(&start);
        }
    }

    /// Returns the transaction that a marker would complete, or `None` if none is open. The offsets
    /// in `header` must be final.
    pub(super) fn completed_by(
        &self,
        header: &BatchHeader,
        marker: EndMarker,
    ) -> Option<CompletedTransaction> {
        let first_offset = self.get(header.producer_id)?.transaction_first_offset?;
        let last_offset = header.last_offset();
        let next_open =
            self.open_transactions.keys().find(|start| **start != first_offset).copied();
        let entry = AbortedEntry {
            producer_id: header.producer_id,
            first_offset,
            last_offset,
            last_stable_offset: next_open.unwrap_or(last_offset.plus(1)),
        };
        Some(CompletedTransaction { entry, outcome: marker.outcome })
    }

    /// Removes producers that have been idle for `expiration_ms` and have no open transaction.
    pub(super) fn expire(&mut self, now: Timestamp, expiration_ms: i64) {
        let lag_ms_max = self.timestamp_lag_ms_max();
        self.table.retain(|entry| {
            !producer_as_of_append(entry, lag_ms_max).is_expired(now, expiration_ms)
        });
        self.update_permit();
        self.verifications.expire(now, expiration_ms);
    }
}

/// The producer, with the time since which it counts as idle as its last timestamp.
fn producer_as_of_append(entry: &Entry, lag_ms_max: i64) -> Cow<'_, ProducerStateEntry> {
    let mut producer = entry.producer();
    let since = idle_since(producer.last_timestamp, entry.active_at, lag_ms_max);
    if since != producer.last_timestamp {
        producer.to_mut().last_timestamp = since;
    }
    producer
}

/// The timestamp of a producer's last batch, or the time of its append if that is later by more
/// than `lag_ms_max`.
fn idle_since(timestamp: Timestamp, appended: Seconds, lag_ms_max: i64) -> Timestamp {
    let appended_ms = i64::from(appended) * 1_000;
    if appended_ms.saturating_sub(timestamp.get()) > lag_ms_max {
        Timestamp::new(appended_ms)
    } else {
        timestamp
    }
}

impl ProducerStateEntry {
    fn unknown() -> Self {
        Self {
            epoch: ProducerEpoch::NONE,
            coordinator_epoch: -1,
            last_timestamp: Timestamp::NONE,
            transaction_first_offset: None,
            recent_batches: SmallVec::new(),
        }
    }

    pub(super) fn is_in_transaction(&self, epoch: ProducerEpoch) -> bool {
        self.transaction_first_offset.is_some() && self.epoch == epoch
    }

    pub(super) fn is_expired(&self, now: Timestamp, expiration_ms: i64) -> bool {
        let idle_ms = now.get().saturating_sub(self.last_timestamp.get());
        self.transaction_first_offset.is_none() && idle_ms >= expiration_ms
    }

    /// Switches to `epoch`. Batches of another epoch say nothing about its sequence numbers.
    fn enter_epoch(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.recent_batches.clear();
        }
    }

    fn add_batch(&mut self, header: &BatchHeader) {
        self.enter_epoch(header.producer_epoch);
        if self.recent_batches.len() == RECENT_BATCHES_MAX {
            self.recent_batches.remove(0);
        }
        self.recent_batches.push(RecentBatch {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        });
        self.last_timestamp = header.max_timestamp;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiring_producers_frees_their_memory() {
        let mut producers = ProducerState::default();
        for id in 0..10_000 {
            let last_timestamp = Timestamp::new(if id == 7 { 1_000 } else { 0 });
            let producer = ProducerStateEntry { last_timestamp, ..ProducerStateEntry::unknown() };
            producers.restore(ProducerId::new(id), producer);
        }
        producers.expire(Timestamp::new(1_000), 1_000);
        assert_eq!(producers.len(), 1);
        assert!(producers.table.bytes() < 1_000, "{}", producers.table.bytes());
    }
}
