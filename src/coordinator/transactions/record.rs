//! The records of `__transaction_state` (Kafka's `TransactionLogKey` and `TransactionLogValue`).
//!
//! A key is `type i16 (0), transactional id string`. A value is `version i16` followed by the
//! fields, in the flexible encoding since version 1. A null value is a tombstone.
//!
//! Kafka writes partitions in hash map order; here they are sorted.

use highwater_metadata::Image;
use highwater_types::wire::{StructReader, StructWriter, Wire, WireError, wire_structs};
use highwater_types::{
    PartitionIndex, ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TopicName,
    TopicPartition, TransactionVersion,
};

use super::{Transaction, TransactionState};
use crate::TransactionalId;
use crate::machine::{InvalidRecord, KeyValue};

/// The feature that selects the value format, and the transaction version of aborts that the
/// coordinator initiates.
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// The only record type.
const TRANSACTION: i16 = 0;

/// One record; `value` is `None` in a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionRecord {
    pub id: TransactionalId,
    /// The new metadata, and the format in which it is encoded.
    pub value: Option<(Transaction, ValueFormat)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueFormat {
    V0,
    V1,
}

impl ValueFormat {
    /// `V1` if the cluster's `transaction.version` is at least 1, or if the transaction uses
    /// version 2, which `V0` cannot represent.
    pub fn of(image: &Image, version: TransactionVersion) -> Self {
        let level = image.features.get(TRANSACTION_VERSION).copied().unwrap_or(0);
        if level >= 1 || version == TransactionVersion::V2 { Self::V1 } else { Self::V0 }
    }
}

wire_structs! {
    struct TransactionLogValue {
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        timeout_ms: i32,
        state: i8,
        /// Each topic with its partitions. Null in the state Empty.
        topics: Option<Vec<(String, Vec<PartitionIndex>)>>,
        last_update: Timestamp,
        start: Timestamp,
    } tagged {
        0 => previous_id: ProducerId [1..] = ProducerId::NONE,
        1 => next_id: ProducerId [1..] = ProducerId::NONE,
        2 => client_transaction_version: i16 [1..],
        3 => next_epoch: ProducerEpoch [1..] = ProducerEpoch::NONE,
    }
}

pub fn encode(record: &TransactionRecord) -> KeyValue {
    let mut key = StructWriter::inflexible();
    key.i16(TRANSACTION);
    key.string(record.id.as_str());
    let value = record.value.as_ref().map(|(transaction, format)| match format {
        ValueFormat::V0 => encode_value(StructWriter::inflexible(), 0, transaction),
        ValueFormat::V1 => encode_value(StructWriter::default(), 1, transaction),
    });
    KeyValue { key: key.into_bytes(), value }
}

fn encode_value(mut w: StructWriter, version: i16, transaction: &Transaction) -> Vec<u8> {
    w.i16(version);
    let is_empty = transaction.state == TransactionState::Empty;
    let topics = transaction.partitions.chunk_by(|a, b| a.topic == b.topic).map(|partitions| {
        (partitions[0].topic.to_string(), partitions.iter().map(|at| at.partition).collect())
    });
    let value = TransactionLogValue {
        producer_id: transaction.producer.id,
        producer_epoch: transaction.producer.epoch,
        timeout_ms: transaction.timeout_ms,
        state: transaction.state.id(),
        topics: (!is_empty).then(|| topics.collect()),
        last_update: transaction.last_update,
        start: transaction.start,
        previous_id: transaction.previous_id,
        next_id: transaction.next_id,
        client_transaction_version: match transaction.version {
            TransactionVersion::V1 => 0,
            TransactionVersion::V2 => 2,
        },
        next_epoch: transaction.next_epoch,
    };
    value.write(&mut w, version);
    w.into_bytes()
}

/// Deserializes a record. Returns `None` for an unknown type.
///
/// Never panics, and allocates at most a small multiple of the input. Trailing bytes are ignored,
/// as in Kafka, so that any log that Kafka loads also loads here.
pub fn decode(
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<Option<TransactionRecord>, InvalidRecord> {
    decode_record(key, value)
        .map_err(|error| InvalidRecord(format!("invalid transaction record: {error}")))
}

fn decode_record(
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<Option<TransactionRecord>, DecodeError> {
    let mut key = StructReader::inflexible(key);
    if key.i16()? != TRANSACTION {
        return Ok(None);
    }
    let id = key.text()?.into();
    Ok(Some(TransactionRecord { id, value: value.map(decode_value).transpose()? }))
}

#[derive(Debug, thiserror::Error)]
enum DecodeError {
    #[error(transparent)]
    Malformed(#[from] WireError),
    #[error("unknown value version {0}; it was probably written by a newer Kafka")]
    Version(i16),
    #[error("invalid transaction state {0}")]
    State(i8),
    #[error("invalid producer id and epoch {0}")]
    Producer(ProducerIdAndEpoch),
    #[error("invalid topic name")]
    Topic,
}

fn decode_value(bytes: &[u8]) -> Result<(Transaction, ValueFormat), DecodeError> {
    let version = StructReader::new(bytes).i16()?;
    // Cannot panic: the version was just read.
    let body = &bytes[size_of::<i16>()..];
    let (mut reader, format) = match version {
        0 => (StructReader::inflexible(body), ValueFormat::V0),
        1 => (StructReader::new(body), ValueFormat::V1),
        _ => return Err(DecodeError::Version(version)),
    };
    Ok((to_transaction(Wire::read(&mut reader, version)?)?, format))
}

fn to_transaction(value: TransactionLogValue) -> Result<Transaction, DecodeError> {
    let producer = ProducerIdAndEpoch { id: value.producer_id, epoch: value.producer_epoch };
    if producer.id.get() < 0 || producer.epoch.get() < 0 {
        return Err(DecodeError::Producer(producer));
    }
    let state = TransactionState::of_id(value.state).filter(|state| state.is_persistent());
    let state = state.ok_or(DecodeError::State(value.state))?;
    let mut partitions = Vec::new();
    for (topic, indexes) in value.topics.unwrap_or_default() {
        let topic = TopicName::new(&topic).map_err(|_| DecodeError::Topic)?;
        for partition in indexes {
            partitions.push(TopicPartition { topic: topic.clone(), partition });
        }
    }
    partitions.sort_unstable();
    partitions.dedup();
    if state == TransactionState::Empty {
        partitions.clear();
    }
    let mut transaction = Transaction {
        producer,
        timeout_ms: value.timeout_ms,
        state,
        partitions: partitions.into(),
        last_update: value.last_update,
        start: value.start,
        previous_id: value.previous_id,
        next_id: value.next_id,
        next_epoch: value.next_epoch,
        version: match value.client_transaction_version {
            2.. => TransactionVersion::V2,
            _ => TransactionVersion::V1,
        },
        ..Transaction::new(producer.id)
    };
    transaction.last_epoch = last_epoch(&transaction);
    Ok(transaction)
}

/// Derives the previous epoch, which is not stored. Ending a version 2 transaction either bumps the
/// epoch by one or, after the last epoch, moves to epoch 0 of a new producer id.
fn last_epoch(transaction: &Transaction) -> ProducerEpoch {
    use TransactionState as S;
    let has_ended = !matches!(transaction.state, S::Empty | S::Ongoing);
    // A kept transaction whose successor has another id has bumped the epoch of that id.
    let bumped = match transaction.next_epoch {
        ProducerEpoch::NONE => transaction.producer.epoch,
        epoch => epoch,
    };
    match bumped.get() {
        _ if !has_ended || transaction.version == TransactionVersion::V1 => ProducerEpoch::NONE,
        0 => ProducerEpoch::new(i16::MAX - 1),
        epoch => ProducerEpoch::new(epoch.saturating_sub(1)),
    }
}
