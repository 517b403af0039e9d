//! Decodes the records of the internal topics and the metadata log, using the field names of
//! Kafka's message definitions.
//!
//! The broker's decoders keep only what the broker needs. `dump` shows every field, even of records
//! that the broker stores opaquely or skips (delegation tokens, quotas), so it uses the tables of
//! [`highwater_layouts`]. Each record is also passed to the broker's decoder, and a failure there
//! is reported as a problem.

mod metadata;
mod plain;

use clap::ValueEnum;
use highwater_coordinator::groups::GroupShard;
use highwater_coordinator::machine::Machine;
use highwater_coordinator::share_state::ShareStates;
use highwater_coordinator::transactions;
use highwater_layouts::InternalTopic;
use highwater_layouts::schema::Secrets;
use highwater_storage::DirectoryName;
use serde_json::Value;

pub(super) use self::metadata::control;
pub(super) use self::plain::PayloadType;

/// How to decode the records of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Decoding {
    /// Choose by the name of the partition directory
    Auto,
    /// Do not decode keys and values
    None,
    /// __consumer_offsets
    Offsets,
    /// __transaction_state
    Transactions,
    /// __share_group_state
    ShareGroups,
    /// __cluster_metadata
    Metadata,
}

impl Decoding {
    pub fn of(self, directory: &DirectoryName) -> Self {
        match (self, directory) {
            (Self::Auto, DirectoryName::Metadata) => Self::Metadata,
            (Self::Auto, DirectoryName::Partition(partition)) => {
                match InternalTopic::named(partition.topic.as_str()) {
                    Some(InternalTopic::Offsets) => Self::Offsets,
                    Some(InternalTopic::Transactions) => Self::Transactions,
                    Some(InternalTopic::ShareGroups) => Self::ShareGroups,
                    None => Self::None,
                }
            }
            (Self::Auto, _) => Self::None,
            (chosen, _) => chosen,
        }
    }
}

/// A decoded record. The key or value is `None` if it could not be decoded.
#[derive(Default)]
pub(super) struct Decoded {
    pub key: Option<Value>,
    pub value: Option<Value>,
    pub damage: Option<String>,
}

impl Decoded {
    fn damaged(damage: String) -> Self {
        Self { damage: Some(damage), ..Self::default() }
    }
}

/// Decodes a record; `None` if `decoding` leaves keys and values as they are.
pub(super) fn record(
    decoding: Decoding,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    secrets: bool,
) -> Option<Decoded> {
    let secrets = if secrets { Secrets::Shown } else { Secrets::Hidden };
    Some(match decoding {
        Decoding::Auto | Decoding::None => return None,
        Decoding::Offsets => decode_and_check(InternalTopic::Offsets, key, value, |key, value| {
            GroupShard::decode(key, value).map(drop)
        }),
        Decoding::ShareGroups => {
            decode_and_check(InternalTopic::ShareGroups, key, value, |key, value| {
                ShareStates::decode(key, value).map(drop)
            })
        }
        Decoding::Transactions => {
            decode_and_check(InternalTopic::Transactions, key, value, |key, value| {
                transactions::decode(key, value).map(drop)
            })
        }
        Decoding::Metadata => metadata::decode(value, secrets),
    })
}

/// Like [`InternalTopic::decode`], and also checks the record with the broker's decoder.
fn decode_and_check<E: ToString>(
    topic: InternalTopic,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    broker_decoder: impl FnOnce(&[u8], Option<&[u8]>) -> Result<(), E>,
) -> Decoded {
    let Some(key) = key else {
        return Decoded::damaged("the record has no key".to_owned());
    };
    let shown = topic.decode(key, value);
    let damage = broker_decoder(key, value).err().map(|error| error.to_string());
    match shown {
        Ok(Some((key, value))) => Decoded { key: Some(key), value: Some(value), damage },
        Ok(None) => Decoded { damage, ..Decoded::default() },
        Err(error) => Decoded::damaged(damage.unwrap_or(error.to_string())),
    }
}
