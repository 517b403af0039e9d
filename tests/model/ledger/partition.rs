//! The records and committed offsets of one partition.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::TransactionNumber;
use super::share::ShareLedger;
use crate::client::Producer;
use crate::client::data::Acks;
use crate::records::Record;

/// An allowance for the markers of one transaction, which the coordinator may write more than once.
const MARKER_BYTES_MAX: i64 = 2 * 78;

#[derive(Clone, Debug, Default)]
pub struct Partition {
    /// Every record that was sent, by id.
    pub sent: BTreeMap<i64, Sent>,
    /// The id of the record at each offset that was acknowledged or served.
    pub stored: BTreeMap<i64, i64>,
    /// All records below this offset were served, or acknowledged with acks=all. With `fsync`
    /// durability that makes them durable.
    pub durable_end: i64,
    /// All records below this offset preceded a clean shutdown, so they are durable in every mode.
    pub synced_end: i64,
    /// An upper bound on the log end offset. `None` once the log may hold transaction markers.
    pub end_max: Option<i64>,
    /// The highest log start offset that DeleteRecords acknowledged.
    pub start_min: i64,
    /// The highest offset that DeleteRecords was sent with.
    pub deleted_below: i64,
    /// Offsets that injected damage has hit.
    pub damaged: Range<i64>,
    /// The damage has hit a marker, so after a repair its transaction may end either way.
    pub has_lost_marker: bool,
    /// An upper bound on the bytes ever appended.
    pub appended_bytes_max: i64,
    /// Those of the consumers that the last audit has left at the end of the log.
    pub positions: Vec<Position>,
    /// The offset commits of each group, in the order they were sent.
    pub commits: [Vec<Commit>; 3],
    /// The commits that each group had sent for the topic when this partition was added.
    pub earlier_commits: [Vec<Commit>; 3],
    pub share: ShareLedger,
    pub next_sequences: BTreeMap<Producer, i32>,
    pub last_batches: BTreeMap<Producer, IdempotentBatch>,
}

#[derive(Clone, Copy, Debug)]
pub struct Sent {
    pub record: Record,
    pub transaction: Option<TransactionNumber>,
    /// `None` while the outcome is unknown.
    pub offset: Option<i64>,
    /// `appended_bytes_max` after its batch, without the allowance for markers that follow it.
    pub position_bytes: i64,
    pub may_expire: bool,
    pub may_be_compacted: bool,
}

/// The position of a consumer, with the leader epoch by which it validates that (KIP-320).
#[derive(Clone, Copy, Debug)]
pub struct Position {
    pub epoch: i32,
    pub offset: i64,
    /// The records with higher ids were sent after the consumer had reached `offset`.
    pub last_id: i64,
    pub may_be_truncated: bool,
}

/// The batch that an idempotent producer keeps for retries.
#[derive(Clone, Debug)]
pub struct IdempotentBatch {
    pub records: Vec<Record>,
    pub bytes: Bytes,
    pub is_acknowledged: bool,
}

/// An offset commit. Its offset is an id, so the value identifies the commit.
#[derive(Clone, Copy, Debug)]
pub struct Commit {
    pub offset: i64,
    pub transaction: Option<TransactionNumber>,
    pub is_acknowledged: bool,
    /// Set once the log may have lost records, to the lowest offset at which it can have ended. The
    /// broker lowers an offset to that end.
    pub lowered_min: Option<i64>,
}

impl Partition {
    pub fn new(may_get_markers: bool) -> Self {
        Self { end_max: (!may_get_markers).then_some(0), ..Self::default() }
    }

    /// A lower bound on the log end offset.
    pub fn end_min(&self) -> i64 {
        self.stored.last_key_value().map_or(0, |(offset, _)| offset + 1).max(self.durable_end)
    }

    /// Called before the batch is sent for the first time.
    pub fn send(&mut self, records: &[Record], len: usize, transaction: Option<TransactionNumber>) {
        // Each of the two transactional producers may still owe a marker for earlier records.
        let owed_bytes = if self.end_max.is_none() { 2 * MARKER_BYTES_MAX } else { 0 };
        self.appended_bytes_max += len as i64;
        self.end_max = self.end_max.map(|end| end + records.len() as i64);
        for &record in records {
            let sent = Sent {
                record,
                transaction,
                offset: None,
                position_bytes: self.appended_bytes_max - owed_bytes,
                may_expire: false,
                may_be_compacted: false,
            };
            self.sent.insert(record.id, sent);
        }
    }

    /// Called before the partition is added to a transaction.
    pub fn expect_marker(&mut self) {
        self.end_max = None;
        self.appended_bytes_max += MARKER_BYTES_MAX;
    }

    /// Returns the base sequence for a batch of `count` records.
    pub fn take_sequence(&mut self, producer: Producer, count: usize) -> i32 {
        let next = self.next_sequences.entry(producer).or_default();
        std::mem::replace(next, *next + count as i32)
    }

    pub fn acknowledge(&mut self, records: &[Record], base_offset: i64, acks: Acks) {
        for (offset, record) in (base_offset..).zip(records) {
            self.store(offset, record);
        }
        if acks == Acks::All {
            self.durable_end = self.durable_end.max(base_offset + records.len() as i64);
        }
    }

    /// Records that the broker reported `record` at `offset`, and checks this against the ledger.
    pub fn store(&mut self, offset: i64, record: &Record) {
        let Some(sent) = self.sent.get_mut(&record.id) else {
            panic!("offset {offset} holds {record:?}, which was never sent to this partition");
        };
        assert_eq!(*record, sent.record, "the record at offset {offset} has changed");
        let first = *sent.offset.get_or_insert(offset);
        assert_eq!(first, offset, "record {} is duplicated or has moved", record.id);
        let owner = *self.stored.entry(offset).or_insert(record.id);
        assert_eq!(owner, record.id, "offset {offset} was reused for another record");
        let is_possible = self.end_max.is_none_or(|end| offset < end);
        assert!(is_possible, "offset {offset} is beyond the {:?} records sent", self.end_max);
    }

    /// The outcome of records that were acknowledged with acks=1 becomes unknown.
    pub fn forget_unsynced(&mut self) {
        for id in self.stored.split_off(&self.durable_end).into_values() {
            self.sent.get_mut(&id).unwrap().offset = None;
        }
    }

    /// Without `fsync` durability, so does that of all records since the last clean shutdown.
    pub fn forget_since_shutdown(&mut self) {
        self.durable_end = self.durable_end.min(self.synced_end);
        self.forget_unsynced();
        self.share.held = Default::default();
        self.positions.iter_mut().for_each(|position| position.may_be_truncated = true);
    }

    /// A startup may lower the committed offsets to the log end offset.
    pub fn allow_lowered_commits(&mut self) {
        for commit in self.commits.iter_mut().flatten() {
            commit.lowered_min = Some(self.durable_end.min(commit.lowered_min.unwrap_or(i64::MAX)));
        }
    }

    /// The log may have lost its tail from `offset` on, and may assign these offsets again.
    pub fn forget_from(&mut self, offset: i64) {
        self.stored.split_off(&offset);
        self.positions.clear();
        self.durable_end = self.durable_end.min(offset);
    }
}
