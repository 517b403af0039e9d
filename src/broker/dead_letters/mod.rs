//! Writes the dead letters of share groups (KIP-1191).
//!
//! A share-partition stores a range as archiving, has its dead letters written here, and then
//! stores it as archived. A crash in between repeats the dead letters. Unlike in Kafka, a failed
//! write is retried for as long as the group has a dead-letter topic; the range stays in the window
//! of its share-partition meanwhile, which bounds the number of waiting writes.
//!
//! `target` finds and checks the topic, `batch` copies the records, and `stats` counts.

mod batch;
mod commits;
mod stats;
mod target;

use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore};

pub(crate) use self::stats::DeadLetterCounts;
use self::stats::Stats;
use self::target::TargetError;
use super::Broker;
use super::context::Context;
use super::partition::{Partition, PartitionAppendError, SyncNeed, SyncWaiter};
use super::registry::{Lookup, OpenPartitionError};
use super::step::{BoxFuture, off_thread};
use crate::broker::record_spans::RecordSpans;
use crate::coordinator::share_state::SharePartitionKey;
use crate::env::{Clock, Pool};
use crate::log::Origin;
use crate::types::Offset;

const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);

/// Ranges further apart than this are read separately.
const GAP_OFFSETS_MAX: i64 = 1_000;

/// Consecutive records that a share group has given up on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Undeliverable {
    pub(crate) offsets: Range<Offset>,
    pub(crate) delivery_count: i16,
    pub(crate) cause: DeadLetterCause,
}

/// Nearby ranges of one share-partition, which are copied in one pass over the log.
#[derive(Clone, Debug)]
pub(crate) struct DeadLetter {
    key: SharePartitionKey,
    /// Sorted, disjoint and not empty.
    ranges: Arc<[Undeliverable]>,
    /// The offsets from the first unwritten record to the end of the last range.
    remaining: Range<Offset>,
}

impl DeadLetter {
    pub(crate) fn group(key: &SharePartitionKey, mut ranges: Vec<Undeliverable>) -> Vec<Self> {
        ranges.sort_unstable_by_key(|range| range.offsets.start);
        let runs = ranges.chunk_by(|a, b| b.offsets.start <= a.offsets.end.plus(GAP_OFFSETS_MAX));
        let letter = |run: &[Undeliverable]| {
            let remaining = run[0].offsets.start..run[run.len() - 1].offsets.end;
            Self { key: key.clone(), ranges: run.into(), remaining }
        };
        runs.map(letter).collect()
    }

    /// The remaining records from `offset` on, each with its range.
    fn records_from(&self, offset: Offset) -> impl Iterator<Item = (Offset, &Undeliverable)> {
        let from = offset.max(self.remaining.start);
        let first = self.ranges.partition_point(|range| range.offsets.end <= from);
        self.ranges[first..].iter().flat_map(move |range| {
            let offsets = range.offsets.start.max(from).get()..range.offsets.end.get();
            offsets.map(move |offset| (Offset::new(offset), range))
        })
    }

    fn remaining_records(&self) -> u64 {
        let from = self.remaining.start;
        let length = |it: &Undeliverable| it.offsets.end.get() - it.offsets.start.max(from).get();
        self.ranges.iter().map(|range| length(range).max(0).unsigned_abs()).sum()
    }

    fn skip_to(&mut self, offset: Offset) {
        let next = self.records_from(offset).next().map(|(offset, _)| offset);
        self.remaining.start = next.unwrap_or(self.remaining.end);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeadLetterCause {
    Rejected,
    DeliveryLimit,
}

/// The writer of all dead letters of a broker.
#[derive(Debug)]
pub(crate) struct DeadLetters {
    broker: Weak<Broker>,
    clock: Arc<dyn Clock>,
    /// One batch is copied at a time, which bounds memory and keeps the order of the requests.
    copying: Arc<Semaphore>,
    /// Ends the retry delays, because a new topic or config may have removed their cause.
    metadata_changed: Arc<Notify>,
    stats: Arc<Stats>,
}

#[derive(Debug, thiserror::Error)]
enum WriteError {
    #[error(transparent)]
    Target(#[from] TargetError),
    #[error("a log cannot be opened: {0}")]
    Open(#[from] OpenPartitionError),
    #[error("the records cannot be copied: {0}")]
    Copy(#[from] std::io::Error),
    #[error("the dead-letter topic cannot be written: {0}")]
    Append(#[from] PartitionAppendError),
    #[error("the broker is shutting down")]
    Closed,
}

/// A batch of dead letters that may not be durable yet.
struct Appended {
    partition: Arc<Partition>,
    /// The offset up to which `partition` must be synced.
    sync_to: Offset,
    letters: u64,
}

impl DeadLetters {
    pub(super) fn new(broker: &Weak<Broker>, context: &Context) -> Arc<Self> {
        let metadata_changed = Arc::new(Notify::new());
        let notify = Arc::clone(&metadata_changed);
        context.metadata.subscribe(Box::new(move |before, after| {
            if !Arc::ptr_eq(&before.topics, &after.topics)
                || !Arc::ptr_eq(&before.configs, &after.configs)
            {
                notify.notify_waiters();
            }
        }));
        Arc::new(Self {
            broker: Weak::clone(broker),
            clock: Arc::clone(&context.env.clock),
            copying: Arc::new(Semaphore::new(1)),
            metadata_changed,
            stats: Stats::new(Arc::clone(&context.health)),
        })
    }

    /// Returns the ranges when their dead letters are durable, or are no longer wanted because the
    /// group has no dead-letter topic or the source topic is gone. Dropping the future
    /// ends the retries.
    pub(in crate::broker) fn write(
        self: &Arc<Self>,
        mut letter: DeadLetter,
    ) -> BoxFuture<Arc<[Undeliverable]>> {
        let (this, mut waiting) = (Arc::clone(self), self.stats.begin(&letter));
        Box::pin(async move {
            let mut delay = RETRY_DELAY_MIN;
            while !letter.remaining.is_empty() {
                let changed = this.metadata_changed.notified();
                match this.write_batch(letter.clone()).await {
                    Ok((next, letters)) => {
                        letter.skip_to(next);
                        waiting.advance(letter.remaining_records(), letters);
                    }
                    // The range must stay archiving, so that the next start writes it.
                    Err(WriteError::Closed) => std::future::pending().await,
                    Err(error) => {
                        waiting.fail(&error);
                        let _ = this.clock.timeout(delay, changed).await;
                        delay = (delay * 2).min(RETRY_DELAY_MAX);
                    }
                }
            }
            letter.ranges
        })
    }

    /// The counts of each group that has had dead letters since the start.
    pub(in crate::broker) fn counts(&self) -> Vec<(Arc<str>, DeadLetterCounts)> {
        self.stats.counts()
    }

    /// Makes the dead letters for a prefix of the range durable. Returns the first offset after the
    /// prefix, and the number of dead letters.
    async fn write_batch(&self, letter: DeadLetter) -> Result<(Offset, u64), WriteError> {
        let permit = Arc::clone(&self.copying).acquire_owned().await;
        let broker = Weak::clone(&self.broker);
        let (next, appended) = off_thread(move || {
            let _permit = permit;
            let broker = broker.upgrade().ok_or(WriteError::Closed)?;
            let appended = append_batch(&broker, &letter);
            if broker.shutdown.is_requested() { Err(WriteError::Closed) } else { appended }
        })
        .await?;
        let Some(Appended { partition, sync_to, letters }) = appended else { return Ok((next, 0)) };
        let sync = SyncWaiter::new();
        partition.add_sync_waiter(sync_to, &sync);
        sync.completed().await;
        if partition.synced_offset() < sync_to {
            return Err(PartitionAppendError::Offline.into());
        }
        Ok((next, letters))
    }
}

/// Appends the dead letters for a prefix of the range, and returns the offset after it. Blocks.
fn append_batch(
    broker: &Broker,
    letter: &DeadLetter,
) -> Result<(Offset, Option<Appended>), WriteError> {
    let (key, end) = (&letter.key, letter.remaining.end);
    let Some(settings) = broker.coordinators.share_settings(&key.group).dead_letters else {
        return Ok((end, None));
    };
    let Some(source) = open(broker.partitions.find_by_id(key.topic_id, key.partition))? else {
        return Ok((end, None));
    };
    let target = target::find(broker, &settings.topic, key.partition)?;
    let partition = open(target)?.ok_or(PartitionAppendError::Retired)?;
    let now = broker.env.clock.wall();
    let copy =
        batch::Copy { letter, source: &source, target: &partition, now, settings: &settings };
    let (next, batch) = copy.build(&broker.budget.pool(Pool::Decompression))?;
    let Some(bytes) = batch else { return Ok((next, None)) };
    let spans = RecordSpans::start(&bytes);
    let (appended, need) = partition.append_internal(bytes, Origin::Coordinator, now)?;
    spans.finish("dead-letter", &partition.name(), appended.base_offset);
    if need > SyncNeed::None {
        partition.queue_sync();
    }
    let letters = (appended.end_offset.get() - appended.base_offset.get()).unsigned_abs();
    let sync_to = if need >= SyncNeed::AcksAll { appended.end_offset } else { Offset::ZERO };
    Ok((next, Some(Appended { partition, sync_to, letters })))
}

/// Returns `None` for a partition that does not exist. Blocks.
fn open(partition: Lookup) -> Result<Option<Arc<Partition>>, OpenPartitionError> {
    match partition {
        Lookup::Open(partition) => Ok(Some(partition)),
        Lookup::Closed(closed) => closed.open().map(Some),
        Lookup::Unknown => Ok(None),
    }
}
