//! The firing log: the events of each firing, among the records of the schedule partition.
//!
//! Each event is a control batch without a producer id, so clients cannot write one, and consumers
//! and Kafka skip it. Its one record has this layout (big-endian):
//!
//! ```text
//! key     version i16 (0) · control type i16 (0x4857)
//! value   version i16 (0) · kind i16 · body
//! target  topic id uuid · topic name (i16 length) · partition i32
//! kind 0, intent    target · target log end offset i64 · count i32 · offset i64 ...
//! kind 1, outcome   target · count i32 · (offset i64, target offset i64) ...
//! kind 2, expired   count i32 · offset i64 ...
//! ```

use std::io;

use highwater_config::TimestampType;
use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::marker::read_marker;
use highwater_records::record::Records;
use highwater_records::scan::StoredBatch;
use highwater_types::wire::{Reader, Writer};
use highwater_types::{Offset, PartitionIndex, Timestamp, TopicId, TopicName, TransactionResult};

use crate::error::invalid_data;

const KEY: [u8; 4] = *b"\0\0HW";
const VERSION: i16 = 0;
const INTENT: i16 = 0;
const OUTCOME: i16 = 1;
const EXPIRED: i16 = 2;

/// The most records that one round fires, and that one intent or outcome names.
pub const ROUND_RECORDS_MAX: usize = 4096;

/// A partition that records are fired into.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub topic_id: TopicId,
    pub topic: TopicName,
    pub partition: PartitionIndex,
}

/// These records are about to be appended to the target. It is durable before they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Intent {
    pub target: Target,
    /// No copy of them has a lower offset in the target.
    pub search_from: Offset,
    pub offsets: Vec<Offset>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Intent(Intent),
    /// Closes the target's intent: these records are durable there, each at the second offset. The
    /// others of the intent were not appended, and stay pending.
    Outcome {
        target: Target,
        fired: Vec<(Offset, Offset)>,
    },
    /// These records were dropped because their `x-expires-at` had passed.
    Expired(Vec<Offset>),
}

/// The content of a control batch in a schedule partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Control {
    Event(Event),
    Marker(TransactionResult),
    Other,
}

/// False for a batch in a target that is certainly not a fired one. Those have LogAppendTime in any
/// topic, with a time after their intent was appended.
pub fn may_be_fired(header: &BatchHeader) -> bool {
    header.timestamp_type() == TimestampType::LogAppendTime && !header.has_producer_id()
}

/// Removes the intent that an outcome closes. An earlier one for the same target has lost its
/// outcome in a repair, and stays in doubt. Returns false if there is no such intent.
pub(crate) fn settle_intent(
    intents: &mut Vec<Intent>,
    target: &Target,
    fired: &[(Offset, Offset)],
) -> bool {
    let is_its_intent = |intent: &Intent| {
        intent.target == *target
            && fired.first().is_none_or(|(offset, _)| intent.offsets.contains(offset))
    };
    intents.iter().rposition(is_its_intent).map(|at| intents.remove(at)).is_some()
}

impl Event {
    /// Returns `None` if `batch` is not an event.
    pub fn of(batch: &StoredBatch<'_>) -> io::Result<Option<Self>> {
        let Some(header) = batch.header().filter(BatchHeader::is_control) else { return Ok(None) };
        Ok(match Control::of(&header, batch.bytes())? {
            Control::Event(event) => Some(event),
            Control::Marker(_) | Control::Other => None,
        })
    }

    pub fn to_batch(&self, now: Timestamp) -> io::Result<Vec<u8>> {
        let mut value = Writer::new(64, false);
        value.int16(VERSION);
        match self {
            Self::Intent(intent) => {
                value.int16(INTENT);
                intent.write(&mut value);
            }
            Self::Outcome { target, fired } => {
                value.int16(OUTCOME);
                target.write(&mut value);
                value.len(Some(fired.len()));
                for (offset, target_offset) in fired {
                    value.int64(offset.get());
                    value.int64(target_offset.get());
                }
            }
            Self::Expired(offsets) => {
                value.int16(EXPIRED);
                write_offsets(&mut value, offsets);
            }
        }
        let mut batch =
            BatchBuilder::new(BatchTemplate { control: true, ..BatchTemplate::default() });
        batch.append(now, Some(&KEY), Some(&value.into_inner()));
        batch.build()
    }

    pub(super) fn decode(value: &[u8]) -> Option<Self> {
        let from = &mut Reader::new(value, false);
        let event = match (from.int16().ok()?, from.int16().ok()?) {
            (VERSION, INTENT) => Self::Intent(Intent::read(from)?),
            (VERSION, OUTCOME) => Self::Outcome {
                target: Target::read(from)?,
                fired: read_list(from, |from| Some((read_offset(from)?, read_offset(from)?)))?,
            },
            (VERSION, EXPIRED) => Self::Expired(read_list(from, read_offset)?),
            _ => return None,
        };
        (from.remaining() == 0).then_some(event)
    }
}

impl Control {
    /// Parses a whole control batch. An event that cannot be read is an error, because skipping it
    /// could fire a record again.
    pub(crate) fn of(header: &BatchHeader, batch: &[u8]) -> io::Result<Self> {
        if let Some(marker) = read_marker(header, batch) {
            return Ok(Self::Marker(marker.outcome));
        }
        let mut records = Records::new(batch.get(HEADER_LEN..).unwrap_or_default(), 1);
        let Some(Ok(record)) = records.next() else { return Ok(Self::Other) };
        if record.key != Some(&KEY) {
            return Ok(Self::Other);
        }
        record.value.and_then(Event::decode).map(Self::Event).ok_or_else(|| {
            let offset = header.base_offset;
            let reason =
                format!("the firing log at offset {offset} is malformed or from a newer version");
            invalid_data(reason)
        })
    }
}

impl Intent {
    pub(super) fn write(&self, to: &mut Writer) {
        self.target.write(to);
        to.int64(self.search_from.get());
        write_offsets(to, &self.offsets);
    }

    pub(super) fn read(from: &mut Reader<'_>) -> Option<Self> {
        Some(Self {
            target: Target::read(from)?,
            search_from: read_offset(from)?,
            offsets: read_list(from, read_offset)?,
        })
    }
}

impl Target {
    fn write(&self, to: &mut Writer) {
        to.uuid(self.topic_id);
        to.text(Some(self.topic.as_str()));
        to.int32(self.partition.get());
    }

    fn read(from: &mut Reader<'_>) -> Option<Self> {
        Some(Self {
            topic_id: from.uuid().ok()?,
            topic: TopicName::new(from.text().ok()?).ok()?,
            partition: PartitionIndex::new(from.int32().ok()?),
        })
    }
}

fn write_offsets(to: &mut Writer, offsets: &[Offset]) {
    to.len(Some(offsets.len()));
    offsets.iter().for_each(|offset| to.int64(offset.get()));
}

pub(super) fn read_offset(from: &mut Reader<'_>) -> Option<Offset> {
    from.int64().ok().filter(|offset| *offset >= 0).map(Offset::new)
}

/// Reads a count and that many elements. The list grows only as elements are read.
pub(super) fn read_list<'a, T>(
    from: &mut Reader<'a>,
    mut read: impl FnMut(&mut Reader<'a>) -> Option<T>,
) -> Option<Vec<T>> {
    (0..from.len().ok()??).map(|_| read(from)).collect()
}
