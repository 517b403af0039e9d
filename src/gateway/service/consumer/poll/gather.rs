//! Reads partitions until a poll has its minimum of bytes. It changes no state of the consumer.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::Session;
use highwater_env::BytePermit;
use highwater_log::OwnedRecord;
use highwater_types::TopicId;

use super::PollOptions;
use crate::consumer::positions::{Cursor, Version};
use crate::consumer::{Partition, Shared};
use crate::error::ApiError;
use crate::read::{
    NextOffset, PartitionRecords, Position, RECORDS_MAX, ReadOptions, bytes_max, read,
};

/// One partition of a poll.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) partition: Partition,
    pub(super) topic_id: TopicId,
    pub(super) version: Version,
    /// The offset behind `records`.
    pub(super) next: NextOffset,
    pub(super) records: Vec<OwnedRecord>,
    /// Why not even one record could be read.
    pub(super) error: Option<ApiError>,
}

#[derive(Debug)]
pub(super) struct Gathered {
    pub(super) sources: Vec<Source>,
    pub(super) memory: Vec<BytePermit>,
}

impl Shared {
    pub(super) async fn gather(
        &self,
        session: &Session,
        mut sources: Vec<Source>,
        options: PollOptions,
        deadline: Duration,
    ) -> Result<Gathered, ApiError> {
        let records_max = options.records_max.clamp(1, RECORDS_MAX);
        let bytes_max = options.bytes_max.clamp(1, bytes_max(session));
        let mut records = 0;
        let mut bytes = 0;
        let mut memory = Vec::new();
        loop {
            let positions: Vec<_> = sources.iter().map(Source::position).collect();
            let remaining = ReadOptions {
                records_max: records_max - records,
                bytes_max: bytes_max - bytes,
                wait: deadline.saturating_sub(session.clock().monotonic()),
                isolation: self.options.isolation,
                filter: None,
            };
            let is_last = remaining.wait.is_zero();
            let read = match read(session, &positions, remaining, &self.stopping).await {
                Ok(read) => read,
                Err(_) if records > 0 => break,
                Err(error) => return Err(error),
            };
            let new = || read.partitions.iter().flatten().flat_map(|partition| &partition.records);
            let new_records = new().count();
            let new_bytes = new().map(content_bytes).sum::<usize>();
            if records > 0 && bytes + new_bytes > bytes_max {
                break;
            }
            let has_failed = read.partitions.iter().any(Result::is_err);
            records += new_records;
            bytes += new_bytes;
            sources.iter_mut().zip(read.partitions).for_each(|(source, read)| source.add(read));
            memory.push(read.memory);
            let is_enough = bytes >= options.bytes_min.min(bytes_max) || records >= records_max;
            if is_enough || is_last || has_failed || new_records == 0 {
                break;
            }
        }
        Ok(Gathered { sources, memory })
    }
}

impl Source {
    /// `None` if the cursor has no position yet.
    pub(super) fn of(partition: &Partition, cursor: &Cursor) -> Option<Self> {
        Some(Self {
            partition: partition.clone(),
            topic_id: cursor.topic_id,
            version: cursor.version,
            next: cursor.position?,
            records: Vec::new(),
            error: None,
        })
    }

    fn position(&self) -> Position {
        Position::new(Arc::clone(&self.partition.topic), self.partition.index, self.next)
    }

    fn add(&mut self, read: Result<PartitionRecords, ApiError>) {
        match read {
            Ok(read) if self.records.is_empty() => {
                self.next = read.next();
                self.records = read.records;
            }
            Ok(read) if read.next_offset >= self.next.offset => {
                self.next = read.next();
                self.records.extend(read.records);
            }
            Err(error) if self.records.is_empty() => self.error = Some(error),
            // The next poll meets the truncation or the error again.
            Ok(_) | Err(_) => {}
        }
    }
}

fn content_bytes(record: &OwnedRecord) -> usize {
    let len = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
    let headers = record.headers.iter().map(|(name, value)| name.len() + len(value));
    len(&record.key) + len(&record.value) + headers.sum::<usize>()
}
