//! The records of `__share_group_state` (Kafka's
//! `share-coordinator/src/main/resources/common/message`).
//!
//! A key is `type i16, group string, topic id, partition i32`; type 0 is a snapshot and type 1 an
//! update. A value is `version i16` (0) followed by flexible fields:
//!
//! - snapshot: `snapshot epoch, state epoch, leader epoch i32; start offset, created, written i64;
//!   batches`
//! - update: `snapshot epoch, leader epoch i32; start offset i64; batches`
//!
//! A batch is `first i64, last i64, state i8, delivery count i16`. Tag 0 of both values is the
//! delivery complete count. -1 stands for an absent number.
//!
//! The tag `0x4857` of a batch is Highwater's own, and Kafka skips it: `version i8` (1),
//! `not before i64, reason nullable string`. One of a later version is skipped too.

use std::sync::Arc;

use highwater_types::wire::{StructReader, StructWriter, TagUse, Tags, WireError};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp};

use super::types::{Annotation, DeliveryState, SharePartitionKey, ShareState, StateBatch};
use crate::machine::{InvalidRecord, KeyValue};

const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
const VERSION: i16 = 0;

/// "HW", far above the tags that Kafka assigns.
const ANNOTATION_TAG: u32 = 0x4857;
const ANNOTATION_VERSION: i8 = 1;

/// One record of `__share_group_state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareRecord {
    /// Replaces the state.
    Snapshot(SharePartitionKey, Snapshot),
    /// Is merged into the state.
    Update(SharePartitionKey, Update),
    /// Removes the state.
    Tombstone(SharePartitionKey),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    pub(super) snapshot_epoch: i32,
    pub created: Timestamp,
    pub(super) written: Timestamp,
    pub state: ShareState,
}

/// The fields mean what they do in a [`ShareState`] that describes a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    pub(super) snapshot_epoch: i32,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) start_offset: Option<Offset>,
    pub(super) delivery_complete_count: Option<i32>,
    pub(super) batches: Vec<StateBatch>,
}

impl ShareRecord {
    pub fn key(&self) -> &SharePartitionKey {
        match self {
            Self::Snapshot(key, _) | Self::Update(key, _) | Self::Tombstone(key) => key,
        }
    }
}

/// Serializes a record exactly as Kafka 4.4 does.
pub(super) fn encode(record: &ShareRecord) -> KeyValue {
    let (kind, value) = match record {
        ShareRecord::Snapshot(_, snapshot) => (SNAPSHOT, Some(encode_snapshot(snapshot))),
        ShareRecord::Update(_, update) => (UPDATE, Some(encode_update(update))),
        ShareRecord::Tombstone(_) => (SNAPSHOT, None),
    };
    let SharePartitionKey { group, topic_id, partition } = record.key();
    let mut key = StructWriter::inflexible();
    key.i16(kind);
    key.string(group);
    key.uuid(*topic_id);
    key.i32(partition.get());
    KeyValue { key: key.into_bytes(), value }
}

fn encode_snapshot(snapshot: &Snapshot) -> Vec<u8> {
    let mut w = StructWriter::default();
    let state = &snapshot.state;
    w.i16(VERSION);
    w.i32(snapshot.snapshot_epoch);
    w.i32(state.state_epoch);
    w.i32(state.leader_epoch.get());
    w.i64(state.start_offset.unwrap_or(Offset::NONE).get());
    w.i64(snapshot.created.get());
    w.i64(snapshot.written.get());
    encode_batches(w, &state.batches, state.delivery_complete_count)
}

fn encode_update(update: &Update) -> Vec<u8> {
    let mut w = StructWriter::default();
    w.i16(VERSION);
    w.i32(update.snapshot_epoch);
    w.i32(update.leader_epoch.get());
    w.i64(update.start_offset.unwrap_or(Offset::NONE).get());
    encode_batches(w, &update.batches, update.delivery_complete_count)
}

/// Writes the fields with which both values end.
fn encode_batches(mut w: StructWriter, batches: &[StateBatch], complete: Option<i32>) -> Vec<u8> {
    w.array_of(batches, |w, batch| {
        w.i64(batch.first.get());
        w.i64(batch.last.get());
        w.i8(match batch.state {
            DeliveryState::Available => 0,
            DeliveryState::Acknowledged => 2,
            DeliveryState::Archiving => 3,
            DeliveryState::Archived => 4,
        });
        w.i16(batch.delivery_count);
        let mut tags = Tags::default();
        tags.put_some(ANNOTATION_TAG, batch.annotation.as_deref(), encode_annotation);
        w.tags(tags);
    });
    let mut tags = Tags::default();
    tags.put_some(0, complete, StructWriter::i32);
    w.tags(tags);
    w.into_bytes()
}

fn encode_annotation(w: &mut StructWriter, annotation: &Annotation) {
    w.i8(ANNOTATION_VERSION);
    w.i64(annotation.not_before.unwrap_or(Timestamp::NONE).get());
    w.nullable_string(annotation.reason.as_deref());
}

/// Deserializes a record. Returns `None` for an unknown type, and for the tombstone of an update,
/// which Kafka ignores. Never panics, and allocates at most a small multiple of the input.
pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<ShareRecord>, InvalidRecord> {
    decode_record(key, value)
        .map_err(|error| InvalidRecord(format!("invalid share state record: {error}")))
}

#[derive(Debug, thiserror::Error)]
enum DecodeError {
    #[error(transparent)]
    Malformed(#[from] WireError),
    #[error("unknown value version {0}; it was probably written by a newer Kafka")]
    Version(i16),
    #[error("unknown delivery state {0}")]
    State(i8),
}

fn decode_record(key: &[u8], value: Option<&[u8]>) -> Result<Option<ShareRecord>, DecodeError> {
    let mut r = StructReader::inflexible(key);
    let kind = r.i16()?;
    if kind != SNAPSHOT && kind != UPDATE {
        return Ok(None);
    }
    let key = SharePartitionKey {
        group: r.text()?.into(),
        topic_id: r.uuid()?,
        partition: PartitionIndex::new(r.i32()?),
    };
    let Some(value) = value else {
        return Ok((kind == SNAPSHOT).then_some(ShareRecord::Tombstone(key)));
    };
    let mut r = StructReader::new(value);
    match r.i16()? {
        VERSION if kind == SNAPSHOT => Ok(Some(ShareRecord::Snapshot(key, snapshot(&mut r)?))),
        VERSION => Ok(Some(ShareRecord::Update(key, update(&mut r)?))),
        other => Err(DecodeError::Version(other)),
    }
}

fn snapshot(r: &mut StructReader<'_>) -> Result<Snapshot, DecodeError> {
    let snapshot_epoch = r.i32()?;
    let state_epoch = r.i32()?;
    let leader_epoch = LeaderEpoch::new(r.i32()?);
    let start_offset = start_offset(r)?;
    let created = Timestamp::new(r.i64()?);
    let written = Timestamp::new(r.i64()?);
    let batches = batches(r)?;
    let state = ShareState {
        state_epoch,
        leader_epoch,
        start_offset,
        delivery_complete_count: complete_count(r)?,
        batches,
    };
    Ok(Snapshot { snapshot_epoch, created, written, state })
}

fn update(r: &mut StructReader<'_>) -> Result<Update, DecodeError> {
    Ok(Update {
        snapshot_epoch: r.i32()?,
        leader_epoch: LeaderEpoch::new(r.i32()?),
        start_offset: start_offset(r)?,
        batches: batches(r)?,
        delivery_complete_count: complete_count(r)?,
    })
}

fn start_offset(r: &mut StructReader<'_>) -> Result<Option<Offset>, WireError> {
    Ok(Some(Offset::new(r.i64()?)).filter(|offset| *offset >= Offset::ZERO))
}

fn batches(r: &mut StructReader<'_>) -> Result<Vec<StateBatch>, DecodeError> {
    r.array_of(|r| {
        let first = Offset::new(r.i64()?);
        let last = Offset::new(r.i64()?);
        let state = delivery_state(r.i8()?);
        let delivery_count = r.i16()?;
        let annotation = annotation(r)?;
        Ok(state.map(|state| StateBatch { first, last, state, delivery_count, annotation }))
    })?
    .into_iter()
    .collect()
}

fn delivery_state(code: i8) -> Result<DeliveryState, DecodeError> {
    match code {
        // 1 is "acquired". A lock does not survive a restart.
        0 | 1 => Ok(DeliveryState::Available),
        2 => Ok(DeliveryState::Acknowledged),
        3 => Ok(DeliveryState::Archiving),
        4 => Ok(DeliveryState::Archived),
        other => Err(DecodeError::State(other)),
    }
}

fn annotation(r: &mut StructReader<'_>) -> Result<Option<Arc<Annotation>>, WireError> {
    let mut annotation = None;
    r.tags(|tag, r| {
        if tag != ANNOTATION_TAG || r.i8()? != ANNOTATION_VERSION {
            return Ok(TagUse::Unknown);
        }
        let not_before = Some(Timestamp::new(r.i64()?)).filter(|time| *time != Timestamp::NONE);
        let reason = r.nullable_text()?.map(Arc::from);
        annotation = Some(Arc::new(Annotation { not_before, reason }));
        Ok(TagUse::Read)
    })?;
    Ok(annotation)
}

fn complete_count(r: &mut StructReader<'_>) -> Result<Option<i32>, WireError> {
    let mut count = None;
    r.tags(|tag, r| {
        if tag != 0 {
            return Ok(TagUse::Unknown);
        }
        count = Some(r.i32()?).filter(|count| *count >= 0);
        Ok(TagUse::Read)
    })?;
    Ok(count)
}
