//! Groups the dead letters of a redrive into chunks. Each is one transaction.

use std::collections::{HashMap, HashSet};

use highwater_log::OwnedRecord;
use highwater_log::schedule::headers::{DELIVER_AFTER, DELIVER_AT, SCHEDULE_ID};
use highwater_types::{Offset, PartitionIndex};

use super::{Letter, Location};

/// The most records that a redrive produces in one transaction.
const RECORDS_MAX: usize = 500;

/// A chunk ends with the record that reaches this size.
const BYTES_MAX: usize = 512 << 10;

/// A record of any further shape goes alone.
const SHAPES_MAX: usize = 1_024;

/// Collects the dead letters of one run, in the order of each dead-letter partition.
#[derive(Debug)]
pub(super) struct Chunks {
    to: Option<String>,
    records_max: usize,
    letters: Vec<Letter>,
    bytes: usize,
    /// By target topic.
    tried: HashMap<String, Tried>,
}

/// What a topic has accepted in this run, since a run ends at its first failure.
#[derive(Debug, Default)]
struct Tried {
    record_bytes_max: Option<usize>,
    shapes: HashSet<Shape>,
    /// A schedule topic judges the headers of each record, and the first one must have some.
    may_be_schedule: bool,
}

/// What a topic that is compacted, or validates schemas, judges a record by.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Shape {
    key: Content,
    value: Content,
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Content {
    Null,
    WithSchemaId([u8; 4]),
    Other,
}

#[derive(Debug)]
pub struct Chunk {
    pub topic: String,
    /// Their headers already count this redrive. Empty if only the position moves.
    pub letters: Vec<Letter>,
    /// The memory of the records.
    pub bytes: usize,
    /// The position to commit with the records.
    pub(super) end: Offset,
    /// Of the topic.
    pub(super) partitions: usize,
}

impl Chunks {
    /// `to` takes the place of each record's own topic.
    pub(super) fn new(to: Option<String>, records_max: Option<usize>) -> Self {
        let records_max = records_max.unwrap_or(RECORDS_MAX).clamp(1, RECORDS_MAX);
        Self { to, records_max, letters: Vec::new(), bytes: 0, tried: HashMap::new() }
    }

    /// Returns the chunks that are complete with this dead letter.
    pub(super) fn add(&mut self, mut letter: Letter) -> Vec<Chunk> {
        let offset = letter.record.offset;
        letter.count_redrive();
        // A rejected record aborts its chunk, whose other records a `read_uncommitted` consumer
        // then gets with every attempt. So one that the topic may reject goes alone.
        let target = self.target(&letter).to_owned();
        let changes_topic = self.letters.first().is_some_and(|first| self.target(first) != target);
        let goes_alone = self.tried.entry(target).or_default().add(&letter.record);
        let mut complete = Vec::new();
        if changes_topic || (goes_alone && !self.letters.is_empty()) {
            complete.push(self.take(offset));
        }
        self.bytes += letter.memory_bytes();
        self.letters.push(letter);
        if goes_alone || self.letters.len() >= self.records_max || self.bytes >= BYTES_MAX {
            complete.push(self.take(offset.plus(1)));
        }
        complete
    }

    /// Ends the current chunk. Every dead letter below `end` must have been added or passed over.
    pub(super) fn take(&mut self, end: Offset) -> Chunk {
        let topic = self.letters.first().map_or("", |first| self.target(first)).to_owned();
        let letters = std::mem::take(&mut self.letters);
        Chunk { topic, letters, bytes: std::mem::take(&mut self.bytes), end, partitions: 0 }
    }

    pub(super) fn target<'a>(&'a self, letter: &'a Letter) -> &'a str {
        self.to.as_ref().unwrap_or(&letter.source.topic)
    }
}

impl Chunk {
    /// The partition for one of its records, or `None` if the producer chooses.
    pub fn partition_for(&self, letter: &Letter) -> Option<PartitionIndex> {
        let Location { topic, partition, .. } = &letter.source;
        let exists = usize::try_from(partition.get()).is_ok_and(|index| index < self.partitions);
        (*topic == self.topic && exists).then_some(*partition)
    }
}

impl Tried {
    /// Returns true if the topic may reject the record although it has accepted the earlier ones.
    fn add(&mut self, record: &OwnedRecord) -> bool {
        let len = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers = record.headers.iter().map(|(name, value)| name.len() + len(value));
        let bytes = Some(len(&record.key) + len(&record.value) + headers.sum::<usize>());
        let is_largest = bytes > self.record_bytes_max;
        if self.record_bytes_max.is_none() {
            let names = [DELIVER_AT, DELIVER_AFTER, SCHEDULE_ID];
            self.may_be_schedule = record.headers.iter().any(|(name, _)| names.contains(&&**name));
        }
        self.record_bytes_max = self.record_bytes_max.max(bytes);
        let shape = Shape { key: Content::of(&record.key), value: Content::of(&record.value) };
        let is_new_shape = !self.shapes.contains(&shape);
        if self.shapes.len() < SHAPES_MAX {
            self.shapes.insert(shape);
        }
        is_largest || is_new_shape || self.may_be_schedule
    }
}

impl Content {
    fn of(bytes: &Option<Vec<u8>>) -> Self {
        match bytes.as_deref() {
            None => Self::Null,
            Some([0, a, b, c, d, ..]) => Self::WithSchemaId([*a, *b, *c, *d]),
            Some(_) => Self::Other,
        }
    }
}
