//! Basic types: offsets, epochs, ids, names and timestamps.
//!
//! Every quantity that Kafka sends as a plain integer has its own type, so that an offset cannot be
//! passed where an epoch is expected. This crate does no I/O and reads no clock.

#![deny(unsafe_code)]

pub mod error_code;
mod ids;
pub mod lag;
mod names;
mod numbers;
mod spaced_json;
mod transactions;
pub mod wire;

pub use ids::{DirectoryId, InvalidUuid, TopicId, Uuid};
pub use names::{InvalidTopicName, TopicName, TopicPartition};
pub use numbers::{
    BrokerId, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Timestamp, WrongUnit,
};
pub use spaced_json::spaced_json;
pub use transactions::{
    ProducerIdAndEpoch, TransactionMarker, TransactionResult, TransactionVersion,
};
