//! The durable state of a share-partition, and the merging of its batches.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use highwater_types::wire::{
    Encoding, NoneAs, StructReader, StructWriter, Wire, WireError, wire_structs,
};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, Uuid};

/// Identifies a share-partition: one partition as one share group sees it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SharePartitionKey {
    pub group: Arc<str>,
    pub topic_id: Uuid,
    pub partition: PartitionIndex,
}

/// Kafka's coordinator key, whose hash selects the shard.
impl fmt::Display for SharePartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic_id, self.partition)
    }
}

impl SharePartitionKey {
    /// The inverse of `to_string`. The group id may contain colons.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut fields = text.rsplitn(3, ':');
        let partition = PartitionIndex::new(fields.next()?.parse().ok()?);
        let topic_id = fields.next()?.parse().ok()?;
        Some(Self { group: fields.next()?.into(), topic_id, partition })
    }
}

/// The stored state of a record. "Acquired" is never stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DeliveryState {
    Available,
    Acknowledged,
    /// Its dead letter is being written.
    Archiving,
    Archived,
}

impl Wire for DeliveryState {
    fn read(r: &mut StructReader<'_>, _: i16) -> Result<Self, WireError> {
        match r.i8()? {
            // 1 is "acquired". A lock does not survive a restart.
            0 | 1 => Ok(Self::Available),
            2 => Ok(Self::Acknowledged),
            3 => Ok(Self::Archiving),
            4 => Ok(Self::Archived),
            other => Err(WireError::DeliveryState(other)),
        }
    }

    fn write(&self, w: &mut StructWriter, _: i16) {
        w.i8(match self {
            Self::Available => 0,
            Self::Acknowledged => 2,
            Self::Archiving => 3,
            Self::Archived => 4,
        });
    }
}

wire_structs! {
    /// Consecutive offsets with the same state, delivery count and annotation.
    struct StateBatch {
        first: Offset,
        /// Inclusive.
        last: Offset,
        state: DeliveryState = DeliveryState::Available,
        delivery_count: i16,
    } tagged {
        /// Our own field, which Kafka skips. The tag is "HW", far above those that Kafka assigns.
        0x4857 => annotation: Option<Arc<Annotation>> as VersionedAnnotation,
    }
}

impl StateBatch {
    pub fn new(offsets: Range<Offset>, state: DeliveryState, delivery_count: i16) -> Self {
        let last = offsets.end.plus(-1);
        Self { first: offsets.start, last, state, delivery_count, annotation: None }
    }

    pub fn offsets(&self) -> Range<Offset> {
        self.first..self.last.plus(1)
    }

    /// True if `next` follows directly, and differs only in its offsets.
    pub fn is_continued_by(&self, next: &Self) -> bool {
        self.last.plus(1) == next.first
            && self.state == next.state
            && self.delivery_count == next.delivery_count
            && self.annotation == next.annotation
    }
}

/// What is known about a failed delivery. Kafka has no such thing.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Annotation {
    /// For available records, the end of a worker's delay. For archiving ones, the earliest
    /// timestamp of their dead letters.
    pub not_before: Option<Timestamp>,
    /// For the dead letters of archiving records.
    pub reason: Option<Arc<str>>,
}

/// `version i8, not before i64, reason nullable string`. Another version is skipped.
struct VersionedAnnotation;

const ANNOTATION_VERSION: i8 = 1;

impl Encoding<Option<Arc<Annotation>>> for VersionedAnnotation {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Option<Arc<Annotation>>, WireError> {
        if r.i8()? != ANNOTATION_VERSION {
            r.skip_rest();
            return Ok(None);
        }
        let not_before = NoneAs::<-1>::read(r, version)?;
        let reason = r.nullable_text()?.map(Arc::from);
        Ok(Some(Arc::new(Annotation { not_before, reason })))
    }

    fn write(annotation: &Option<Arc<Annotation>>, w: &mut StructWriter, version: i16) {
        let annotation = annotation.as_ref().expect("a tagged field is omitted at its default");
        w.i8(ANNOTATION_VERSION);
        NoneAs::<-1>::write(&annotation.not_before, w, version);
        w.nullable_string(annotation.reason.as_deref());
    }
}

/// The state of a share-partition, or a change to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareState {
    /// Rises when the state is initialized again, which fences writers of the previous state.
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    /// Every record below it is finished. `None` until the first fetch has chosen it; in a change,
    /// `None` leaves it unchanged.
    pub start_offset: Option<Offset>,
    /// The number of finished records at or above the start offset, if known.
    pub delivery_complete_count: Option<i32>,
    /// Sorted and disjoint in a state, in any order in a change. An offset that no batch covers is
    /// available and has never been delivered.
    pub batches: Vec<StateBatch>,
}

impl ShareState {
    /// The offset below which the group has been given records, if it has a start offset.
    pub fn end_offset(&self) -> Option<Offset> {
        self.batches.last().map(|batch| batch.last.plus(1)).max(self.start_offset)
    }

    pub(super) fn summary(&self) -> Self {
        Self { batches: Vec::new(), ..*self }
    }
}

/// Merges `new` into sorted, disjoint `batches`. Where they overlap, the higher delivery count
/// wins, then the higher state, and then `new`. Equal neighbours are joined.
pub(super) fn merge(batches: &mut Vec<StateBatch>, new: &StateBatch) {
    if new.first > new.last {
        return;
    }
    // Adjacent batches are included, so that they can be joined.
    let from = batches.partition_point(|batch| batch.last.plus(1) < new.first);
    let to = batches.partition_point(|batch| batch.first <= new.last.plus(1));
    let mut merged = Vec::with_capacity(to - from + 2);
    let mut rest = Some(new.clone());
    for old in &batches[from..to] {
        let Some(new) = rest.take_if(|new| new.first <= old.last) else {
            push(&mut merged, Some(old.clone()));
            continue;
        };
        let rank = |batch: &StateBatch| (batch.delivery_count, batch.state);
        let winner = if rank(old) > rank(&new) { old } else { &new };
        push(&mut merged, below(old, new.first).or(below(&new, old.first)));
        push(&mut merged, part(winner, old.first.max(new.first), old.last.min(new.last)));
        push(&mut merged, above(old, new.last));
        rest = above(&new, old.last);
    }
    push(&mut merged, rest);
    batches.splice(from..to, merged);
}

/// Removes everything below `start` from sorted, disjoint `batches`.
pub(super) fn trim(batches: &mut Vec<StateBatch>, start: Offset) {
    batches.drain(..batches.partition_point(|batch| batch.last < start));
    if let Some(first) = batches.first_mut() {
        first.first = first.first.max(start);
    }
}

fn part(batch: &StateBatch, first: Offset, last: Offset) -> Option<StateBatch> {
    (first <= last).then(|| StateBatch { first, last, ..batch.clone() })
}

fn below(batch: &StateBatch, offset: Offset) -> Option<StateBatch> {
    let last = batch.last.min(offset.plus(-1));
    (batch.first < offset).then(|| StateBatch { last, ..batch.clone() })
}

fn above(batch: &StateBatch, offset: Offset) -> Option<StateBatch> {
    let first = batch.first.max(offset.plus(1));
    (batch.last > offset).then(|| StateBatch { first, ..batch.clone() })
}

fn push(batches: &mut Vec<StateBatch>, batch: Option<StateBatch>) {
    let Some(batch) = batch else { return };
    match batches.last_mut() {
        Some(last) if last.is_continued_by(&batch) => last.last = batch.last,
        _ => batches.push(batch),
    }
}
