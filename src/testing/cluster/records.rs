//! Writes and reads records without a client.

use std::collections::BTreeMap;
use std::io;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::{ProduceOptions, Session, SessionFactory, TopicRef};
use highwater_broker::{Acks, Broker, OffsetSnapshot};
use highwater_log::{BatchBuilder, BatchQuery, BatchSpan, BatchTemplate, Isolation, ReadLimit};
use highwater_log::{StoredRecord, partition_of};
use highwater_metadata::Topic;
use highwater_types::{Offset, PartitionIndex, Timestamp};

use super::{CONTROL_TIMEOUT, TestCluster, wait_for};
use crate::error::ControlError;
use crate::history::Partition;

/// The most that [`TestCluster::records`] returns.
const RECORDS_BYTES_MAX: usize = 64 << 20;

const READ_BYTES: usize = 1 << 20;

/// More than the lengths and deltas of a record, or of one of its headers.
const FRAMING_BYTES_MAX: usize = 32;

/// The name and the value of a header.
pub type Header = (String, Option<Vec<u8>>);

/// A record for [`TestCluster::produce`]. A string converts into one with that value.
#[derive(Clone, Debug, Default)]
pub struct NewRecord {
    /// `None` is null.
    pub key: Option<Vec<u8>>,
    /// `None` is null.
    pub value: Option<Vec<u8>>,
    /// In their order.
    pub headers: Vec<Header>,
    /// By default the one that Java's client chooses for the key, and 0 without a key.
    pub partition: Option<i32>,
    /// In milliseconds since the epoch; by default the time on the broker's clock.
    pub timestamp: Option<i64>,
}

/// A record in a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// The index of its partition.
    pub partition: i32,
    /// Its offset there.
    pub offset: i64,
    /// In milliseconds since the epoch.
    pub timestamp: i64,
    /// `None` is null.
    pub key: Option<Vec<u8>>,
    /// `None` is null.
    pub value: Option<Vec<u8>>,
    /// In their order.
    pub headers: Vec<Header>,
}

impl From<&str> for NewRecord {
    fn from(value: &str) -> Self {
        Self { value: Some(value.into()), ..Self::default() }
    }
}

impl NewRecord {
    /// A record with a key and a value.
    pub fn keyed(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Self {
        Self { key: Some(key.into()), value: Some(value.into()), ..Self::default() }
    }

    fn choose_partition(&self, topic: &Topic) -> Result<i32, ControlError> {
        let of_key = self.key.as_ref().map_or(0, |key| partition_of(key, topic.partitions.len()));
        let index = self.partition.unwrap_or(of_key as i32);
        match topic.partition(PartitionIndex::new(index)) {
            Some(_) => Ok(index),
            None => Err(ControlError::UnknownPartition(topic.name.to_string(), index)),
        }
    }
}

impl TestCluster {
    /// Writes records, and returns the partition and the offset of each. No fault disturbs this.
    ///
    /// # Errors
    ///
    /// Fails if there is no such topic or partition, or the topic rejects a record. In the last
    /// case others may have been written.
    pub fn produce(
        &self,
        topic: &str,
        records: impl IntoIterator<Item: Into<NewRecord>>,
    ) -> Result<Vec<(i32, i64)>, ControlError> {
        let _changes = self.changes.lock();
        self.settle()?;
        let topic = self.topic(topic)?;
        let mut places = Vec::new();
        let mut by_partition = BTreeMap::<i32, (Vec<usize>, Vec<NewRecord>)>::new();
        for record in records.into_iter().map(Into::into) {
            let index = record.choose_partition(&topic)?;
            let (numbers, records) = by_partition.entry(index).or_default();
            numbers.push(places.len());
            records.push(record);
            places.push((index, 0));
        }
        for (index, (numbers, records)) in by_partition {
            let partition = Partition::of(&topic, index);
            let write = |broker| append(broker, partition.clone(), records);
            let batches = self.with_any_run(|run| run.call(write))??;
            for offsets in &batches {
                self.history
                    .iter()
                    .for_each(|all| all.acknowledge(partition.clone(), offsets.clone()));
            }
            for (number, offset) in numbers.into_iter().zip(batches.into_iter().flatten()) {
                places[number].1 = offset;
            }
        }
        Ok(places)
    }

    /// Waits until a topic has at least `count` records, and returns all, by partition and offset.
    /// Those of open and aborted transactions are left out.
    ///
    /// # Errors
    ///
    /// Fails after `timeout`, if there is no such topic, or if it has over 64 MiB of records.
    pub fn records(
        &self,
        topic: &str,
        count: usize,
        timeout: Duration,
    ) -> Result<Vec<Record>, ControlError> {
        wait_for(timeout, || {
            let _changes = self.changes.lock();
            self.settle()?;
            let mut collected = Collected::default();
            for (index, state) in (0..).zip(&self.topic(topic)?.partitions) {
                let name = topic.to_owned();
                let read = move |broker: Arc<Broker>| collected.extend(&broker, &name, index);
                let result = self.with_run(state.leader.get(), |run| run.call_blocking(read))?;
                collected = result.map_err(|error| unreadable(topic, index, &error))?;
                if collected.bytes > RECORDS_BYTES_MAX {
                    return Err(ControlError::TooManyRecords(topic.to_owned()));
                }
            }
            Ok(match collected.records.len() {
                found if found < count => Err(format!("{topic:?} has {found} of {count} records")),
                _ => Ok(collected.records),
            })
        })
    }

    /// Counts the records that have been written to a partition, without those of aborted
    /// transactions. Each offset that has been deleted counts as a record.
    pub(super) fn count_records(&self, topic: &Topic, index: i32) -> Result<u64, ControlError> {
        self.inspect(topic, index, |_, offsets| {
            let mut count = offsets.view.log_end.get();
            let _ = for_each_batch(offsets, Offset::ZERO..offsets.view.log_end, |batch| {
                if batch.is_skipped {
                    count -= batch.offsets.end.get() - batch.offsets.start.get();
                }
                ControlFlow::Continue(())
            })?;
            Ok(count.unsigned_abs())
        })
    }

    /// True if a partition has a record from `from` on, other than those of aborted transactions.
    pub(super) fn has_records(
        &self,
        topic: &Topic,
        index: i32,
        from: Offset,
    ) -> Result<bool, ControlError> {
        self.inspect(topic, index, move |broker, offsets| {
            let mut is_found = false;
            let mut read = Ok(());
            let _ = for_each_batch(offsets, from..offsets.view.log_end, |batch| {
                if !batch.is_skipped {
                    // Compaction keeps the offsets of a batch, also without its last records.
                    let rest = from.max(batch.offsets.start)..batch.offsets.end;
                    read = offsets.view.read_records(rest, &broker.budget, &mut |_| {
                        is_found = true;
                        ControlFlow::Break(())
                    });
                }
                if is_found || read.is_err() {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            })?;
            read.map(|()| is_found)
        })
    }

    /// Runs `read` on the partition's leader. Returns the default for a partition without a log.
    fn inspect<T: Default + Send + 'static>(
        &self,
        topic: &Topic,
        index: i32,
        read: impl FnOnce(&Broker, &OffsetSnapshot) -> io::Result<T> + Send + 'static,
    ) -> Result<T, ControlError> {
        let name = topic.name.clone();
        let work = move |broker: Arc<Broker>| {
            let offsets = offsets_of(&broker, name.as_str(), index)?;
            offsets.map(|offsets| read(&broker, &offsets)).transpose()
        };
        let leader = topic.partitions[index as usize].leader.get();
        let result = self.with_run(leader, |run| run.call_blocking(work))?;
        Ok(result
            .map_err(|error| unreadable(topic.name.as_str(), index, &error))?
            .unwrap_or_default())
    }
}

/// Returns the offsets of each batch.
async fn append(
    broker: Arc<Broker>,
    partition: Partition,
    records: Vec<NewRecord>,
) -> Result<Vec<Range<i64>>, ControlError> {
    let session = SessionFactory::new(broker).open_internal();
    let topic = TopicRef::Name(partition.topic.as_str());
    let bytes_max = session.batch_bytes_max(topic).unwrap_or(READ_BYTES);
    let mut batches = vec![BatchBuilder::new(BatchTemplate::default())];
    for NewRecord { key, value, headers, timestamp, .. } in &records {
        let bytes = size(key, value, headers);
        if batches.last().is_some_and(|last| !last.is_empty() && last.len() + bytes > bytes_max) {
            batches.push(BatchBuilder::new(BatchTemplate::default()));
        }
        let timestamp = timestamp.map_or_else(|| session.clock().wall(), Timestamp::new);
        let headers = headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
        let batch = batches.last_mut().expect("there is a first batch");
        batch.append_with_headers(timestamp, key.as_deref(), value.as_deref(), headers);
    }
    let mut written = Vec::new();
    for batch in batches {
        let appended = append_batch(&session, &partition, batch).await;
        written
            .push(appended.map_err(|cause| ControlError::Rejected(partition.to_string(), cause))?);
    }
    Ok(written)
}

async fn append_batch(
    session: &Session,
    partition: &Partition,
    batch: BatchBuilder,
) -> Result<Range<i64>, String> {
    let options = ProduceOptions {
        client_id: "",
        acks: Acks::All,
        timeout: CONTROL_TIMEOUT,
        zstd_allowed: true,
        transaction: None,
        partition_count: 1,
    };
    let bytes = batch.build().map_err(|error| error.to_string())?;
    let batches = [(PartitionIndex::new(partition.index), bytes.into())].into_iter();
    let topics = [(TopicRef::Name(partition.topic.as_str()), batches)].into_iter();
    let step = session.produce(options, topics).map_err(|error| format!("{error:?}"))?;
    let appended = step.finish().await.remove(0).map_err(|error| error.to_string())?;
    Ok(appended.base_offset.get()..appended.end_offset.get())
}

fn size(key: &Option<Vec<u8>>, value: &Option<Vec<u8>>, headers: &[Header]) -> usize {
    let headers = headers.iter().map(|(name, value)| name.len() + len(value) + FRAMING_BYTES_MAX);
    len(key) + len(value) + FRAMING_BYTES_MAX + headers.sum::<usize>()
}

fn len(bytes: &Option<Vec<u8>>) -> usize {
    bytes.as_ref().map_or(0, Vec::len)
}

#[derive(Default)]
struct Collected {
    records: Vec<Record>,
    bytes: usize,
}

impl Collected {
    /// Blocks.
    fn extend(mut self, broker: &Broker, topic: &str, index: i32) -> io::Result<Self> {
        let Some(offsets) = offsets_of(broker, topic, index)? else { return Ok(self) };
        let mut committed: Vec<Range<Offset>> = Vec::new();
        let _ = for_each_batch(&offsets, Offset::ZERO..offsets.last_stable_offset, |batch| {
            match committed.last_mut() {
                _ if batch.is_skipped => {}
                Some(last) if last.end == batch.offsets.start => last.end = batch.offsets.end,
                _ => committed.push(batch.offsets.clone()),
            }
            ControlFlow::Continue(())
        })?;
        for range in committed {
            offsets
                .view
                .read_records(range, &broker.budget, &mut |record| self.push(index, record))?;
            if self.bytes > RECORDS_BYTES_MAX {
                break;
            }
        }
        Ok(self)
    }

    fn push(&mut self, partition: i32, stored: StoredRecord<'_>) -> ControlFlow<()> {
        let headers = stored.headers().map(|(name, value)| {
            (String::from_utf8_lossy(name).into_owned(), value.map(<[u8]>::to_vec))
        });
        let record = Record {
            partition,
            offset: stored.offset.get(),
            timestamp: stored.timestamp.get(),
            key: stored.key.map(<[u8]>::to_vec),
            value: stored.value.map(<[u8]>::to_vec),
            headers: headers.collect(),
        };
        self.bytes += size(&record.key, &record.value, &record.headers);
        self.records.push(record);
        if self.bytes > RECORDS_BYTES_MAX {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

/// Returns `None` for a partition without a log. Blocks.
fn offsets_of(broker: &Broker, topic: &str, index: i32) -> io::Result<Option<OffsetSnapshot>> {
    let lookup = broker.partitions.find_by_name(topic, PartitionIndex::new(index));
    Ok(lookup.open_existing().map_err(io::Error::other)?.map(|partition| partition.offsets()))
}

/// Blocks.
fn for_each_batch(
    offsets: &OffsetSnapshot,
    Range { start, end }: Range<Offset>,
    mut visit: impl FnMut(&BatchSpan) -> ControlFlow<()>,
) -> io::Result<ControlFlow<()>> {
    let limit = ReadLimit { end, bytes_max: READ_BYTES, first_batch_whole: true };
    let isolation = Isolation::ReadCommitted;
    let mut from = start.max(offsets.view.log_start);
    while from < end {
        let query = BatchQuery { from, offsets_max: i64::from(i32::MAX), limit, isolation };
        let read = offsets.view.read_batches(query).map_err(io::Error::other)?;
        if read.batches.iter().try_for_each(&mut visit).is_break() {
            return Ok(ControlFlow::Break(()));
        }
        from = read.offsets.end.max(from.plus(1));
    }
    Ok(ControlFlow::Continue(()))
}

fn unreadable(topic: &str, index: i32, error: &io::Error) -> ControlError {
    ControlError::Unreadable(format!("{topic}-{index}"), error.to_string())
}
