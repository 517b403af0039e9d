//! Decodes the records of the internal topics and the metadata log, using the field names of
//! Kafka's message definitions.
//!
//! The broker's decoders keep only what the broker needs. `dump` shows every field, even of records
//! that the broker stores opaquely or skips (delegation tokens, quotas), so each record type has a
//! table of its fields, which `compat/run layouts` generates. Each record is also passed to the
//! broker's decoder, and a failure there is reported as a problem.

#[rustfmt::skip] // One field per line.
mod generated;
mod metadata;
mod plain;
mod schema;

use clap::ValueEnum;
use highwater_coordinator::group_shard::GroupShard;
use highwater_coordinator::machine::Machine;
use highwater_coordinator::share_state::ShareStates;
use highwater_coordinator::transactions;
use highwater_storage::DirectoryName;
use highwater_types::wire::{StructReader, WireError};
use serde_json::{Value, json};

use self::generated::{GROUP_TYPES, SHARE_STATE_TYPES, TRANSACTION_TYPES};
pub(super) use self::plain::PayloadType;
use self::schema::{RecordType, Secrets};

/// How to decode the records of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Decoding {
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
            (Self::Auto, DirectoryName::Partition(partition)) => match partition.topic.as_str() {
                "__consumer_offsets" => Self::Offsets,
                "__transaction_state" => Self::Transactions,
                "__share_group_state" => Self::ShareGroups,
                _ => Self::None,
            },
            (Self::Auto, _) => Self::None,
            (chosen, _) => chosen,
        }
    }
}

/// A decoded record. The key or value is `None` if it could not be decoded.
pub(crate) struct Decoded {
    pub key: Option<Value>,
    pub value: Option<Value>,
    /// The decoding error, if any.
    pub damage: Option<String>,
}

/// Decodes a record; `None` if `decoding` leaves keys and values as they are.
pub(crate) fn record(
    decoding: Decoding,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    secrets: bool,
) -> Option<Decoded> {
    let secrets = if secrets { Secrets::Shown } else { Secrets::Hidden };
    Some(match decoding {
        Decoding::Auto | Decoding::None => return None,
        Decoding::Offsets => decode_and_check(GROUP_TYPES, key, value, |key, value| {
            GroupShard::decode(key, value).map(drop)
        }),
        Decoding::ShareGroups => decode_and_check(SHARE_STATE_TYPES, key, value, |key, value| {
            ShareStates::decode(key, value).map(drop)
        }),
        Decoding::Transactions => decode_and_check(TRANSACTION_TYPES, key, value, |key, value| {
            transactions::decode(key, value).map(drop)
        }),
        Decoding::Metadata => metadata::decode(value, secrets),
    })
}

/// Decodes a control record into its type name and fields.
pub(super) fn control(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<(&'static str, Value)> {
    metadata::decode_control(key?, value?)
}

/// Decodes the key and value of a coordinator record; `None` if the table lacks its type or
/// version.
fn coordinator_record(
    types: &'static [RecordType],
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<Option<(Value, Value)>, WireError> {
    let mut reader = StructReader::inflexible(key);
    let number = reader.i16()?;
    let Some(kind) = types.iter().find(|kind| kind.type_id == number) else { return Ok(None) };
    let fields = schema::read(kind.key, 0, &mut reader, Secrets::Hidden)?;
    let key = json!({ "type": number.to_string(), "data": fields });
    let Some(value) = value else { return Ok(Some((key, Value::Null))) };
    let version = StructReader::new(value).i16()?;
    if !(0..=kind.version_max).contains(&version) {
        return Ok(None);
    }
    // Skip the version, which was read above.
    let body = &value[size_of::<i16>()..];
    let is_flexible = version >= kind.first_flexible;
    let mut reader =
        if is_flexible { StructReader::new(body) } else { StructReader::inflexible(body) };
    let fields = schema::read(kind.value, version, &mut reader, Secrets::Hidden)?;
    Ok(Some((key, json!({ "version": version.to_string(), "data": fields }))))
}

/// Like [`coordinator_record`], and also checks the record with the broker's decoder.
fn decode_and_check<E: ToString>(
    types: &'static [RecordType],
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    broker_decoder: impl FnOnce(&[u8], Option<&[u8]>) -> Result<(), E>,
) -> Decoded {
    let Some(key) = key else {
        let damage = Some("the record has no key".to_owned());
        return Decoded { key: None, value: None, damage };
    };
    let shown = coordinator_record(types, key, value);
    let damage = broker_decoder(key, value).err().map(|error| error.to_string());
    match shown {
        Ok(Some((key, value))) => Decoded { key: Some(key), value: Some(value), damage },
        Ok(None) => Decoded { key: None, value: None, damage },
        Err(error) => {
            Decoded { key: None, value: None, damage: damage.or(Some(error.to_string())) }
        }
    }
}
