//! The records of `__share_group_state` (Kafka's
//! `share-coordinator/src/main/resources/common/message`).
//!
//! A key is `type i16, group string, topic id, partition i32`; type 0 is a snapshot and type 1 an
//! update. A value is `version i16` (0) followed by flexible fields.

use highwater_types::wire::{NoneIfNegative, StructReader, wire_structs};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp};

use super::types::{SharePartitionKey, ShareState, StateBatch};
use crate::machine::{InvalidRecord, KeyValue};
use crate::record_codec::{DecodeError, RecordValue, decode_value, encode_value, key_of};

const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareRecord {
    /// Replaces the state.
    Snapshot(SharePartitionKey, Snapshot),
    /// Is merged into the state.
    Update(SharePartitionKey, Update),
    Tombstone(SharePartitionKey),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    pub(super) snapshot_epoch: i32,
    pub created: Timestamp,
    pub(super) written: Timestamp,
    pub state: ShareState,
}

wire_structs! {
    /// A [`Snapshot`] as it is stored.
    struct SnapshotValue {
        snapshot_epoch: i32,
        state_epoch: i32,
        leader_epoch: LeaderEpoch,
        start_offset: Option<Offset> as NoneIfNegative,
        created: Timestamp,
        written: Timestamp,
        batches: Vec<StateBatch>,
    } tagged {
        0 => delivery_complete_count: Option<i32> as NoneIfNegative,
    }

    /// The fields mean what they do in a [`ShareState`] that describes a change.
    struct Update {
        snapshot_epoch: i32,
        leader_epoch: LeaderEpoch,
        start_offset: Option<Offset> as NoneIfNegative,
        batches: Vec<StateBatch>,
    } tagged {
        0 => delivery_complete_count: Option<i32> as NoneIfNegative,
    }
}

impl RecordValue for SnapshotValue {}
impl RecordValue for Update {}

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
        ShareRecord::Snapshot(_, snapshot) => (SNAPSHOT, encode_value(Some(&snapshot.to_value()))),
        ShareRecord::Update(_, update) => (UPDATE, encode_value(Some(update))),
        ShareRecord::Tombstone(_) => (SNAPSHOT, None),
    };
    let SharePartitionKey { group, topic_id, partition } = record.key();
    let mut key = key_of(kind, group, None);
    key.uuid(*topic_id);
    key.i32(partition.get());
    KeyValue { key: key.into_bytes(), value }
}

/// Deserializes a record. Returns `None` for an unknown type, and for the tombstone of an update,
/// which Kafka ignores. Never panics, and allocates at most a small multiple of the input.
pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<ShareRecord>, InvalidRecord> {
    decode_record(key, value)
        .map_err(|error| InvalidRecord(format!("invalid share state record: {error}")))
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
    if kind == UPDATE {
        return Ok(decode_value(value)?.map(|update| ShareRecord::Update(key, update)));
    }
    Ok(Some(match decode_value(value)? {
        Some(snapshot) => ShareRecord::Snapshot(key, Snapshot::from_value(snapshot)),
        None => ShareRecord::Tombstone(key),
    }))
}

impl Snapshot {
    fn to_value(&self) -> SnapshotValue {
        SnapshotValue {
            snapshot_epoch: self.snapshot_epoch,
            state_epoch: self.state.state_epoch,
            leader_epoch: self.state.leader_epoch,
            start_offset: self.state.start_offset,
            created: self.created,
            written: self.written,
            batches: self.state.batches.clone(),
            delivery_complete_count: self.state.delivery_complete_count,
        }
    }

    fn from_value(value: SnapshotValue) -> Self {
        let SnapshotValue { snapshot_epoch, created, written, .. } = value;
        let state = ShareState {
            state_epoch: value.state_epoch,
            leader_epoch: value.leader_epoch,
            start_offset: value.start_offset,
            delivery_complete_count: value.delivery_complete_count,
            batches: value.batches,
        };
        Self { snapshot_epoch, created, written, state }
    }
}
