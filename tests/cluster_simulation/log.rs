//! Logs, and the objects that hold them. A record stands for a batch.

use std::collections::BTreeMap;
use std::rc::Rc;

use crate::metadata::PartitionId;

pub type Offset = usize;
pub type Producer = usize;

/// The producer of markers, and of the records that complete transactions.
pub const COORDINATOR: Producer = 0;
pub const CLIENT: Producer = 1;
pub const IN_FLIGHT_MAX: usize = 5;
pub const KEYS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Record {
    pub offset: Offset,
    pub producer: Producer,
    /// In a marker, the transaction that it was sent for. Only the oracle reads that.
    pub sequence: usize,
    pub value: Value,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value {
    Data { key: usize },
    Tombstone { key: usize },
    Marker { coordinator_epoch: usize },
}

/// A log in a broker's cache, or its row in a summary. A section of a WAL object is one that has
/// only `start`, `base` and `untiered`.
#[derive(Clone, Debug, Default)]
pub struct Log {
    pub start: Offset,
    pub manifest: Vec<Segment>,
    /// The producer snapshot at `base`: the recent records of each producer.
    pub producers: Vec<Record>,
    /// The offset of the first untiered record.
    pub base: Offset,
    pub untiered: Vec<Record>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Segment {
    pub id: usize,
    pub end: Offset,
}

/// A summary or a WAL object.
#[derive(Debug, Default)]
pub struct WalObject {
    /// The number of the WAL object that a replay reads next.
    pub next: usize,
    pub logs: BTreeMap<PartitionId, Log>,
}

impl Record {
    pub fn new(producer: Producer, sequence: usize, value: Value) -> Self {
        Self { offset: 0, producer, sequence, value }
    }

    pub fn key(&self) -> usize {
        match self.value {
            Value::Data { key } | Value::Tombstone { key } => key,
            Value::Marker { .. } => 0,
        }
    }

    pub fn is_tombstone(&self) -> bool {
        matches!(self.value, Value::Tombstone { .. })
    }
}

impl Log {
    pub fn end(&self) -> Offset {
        self.base + self.untiered.len()
    }

    pub fn between(&self, from: Offset, to: Offset) -> &[Record] {
        &self.untiered[from.saturating_sub(self.base)..to.saturating_sub(self.base)]
    }

    /// Newest first.
    pub fn records_of(&self, producer: Producer) -> impl Iterator<Item = Record> {
        let all = self.producers.iter().chain(&self.untiered);
        all.rev().filter(move |it| it.producer == producer).copied()
    }

    /// Returns the record with its offset, also for a retry, or `None` if it is out of order.
    pub fn append(&mut self, record: Record) -> Option<Record> {
        let recent: Vec<_> = self.records_of(record.producer).take(IN_FLIGHT_MAX).collect();
        if !matches!(record.value, Value::Marker { .. })
            && record.sequence != recent.first().map_or(0, |last| last.sequence + 1)
        {
            return recent.into_iter().find(|it| it.sequence == record.sequence);
        }
        self.untiered.push(Record { offset: self.end(), ..record });
        self.untiered.last().copied()
    }

    /// Replaces the untiered records up to the end of `segment`.
    pub fn add_segment(&mut self, segment: Segment) {
        self.producers.extend(self.untiered.drain(..segment.end - self.base));
        self.trim_producers(IN_FLIGHT_MAX);
        self.base = segment.end;
        self.manifest.push(segment);
    }

    pub fn trim_producers(&mut self, records_max: usize) {
        let mut counts = [0; 2];
        self.producers.reverse();
        self.producers.retain(|it| {
            counts[it.producer] += 1;
            counts[it.producer] <= records_max
        });
        self.producers.reverse();
    }
}

/// Joins a summary's row and the sections after it by offset. A missing row is an empty log.
/// Returns `None` at a gap.
pub fn replay(partition: PartitionId, objects: &[Rc<WalObject>]) -> Option<Log> {
    let mut parts = objects.iter().map(|it| it.logs.get(&partition));
    let mut log = parts.next().flatten().cloned().unwrap_or_default();
    for section in parts.flatten() {
        let known = log.end().checked_sub(section.base)?;
        log.untiered.extend(section.untiered.iter().skip(known));
        log.start = log.start.max(section.start);
    }
    Some(log)
}
