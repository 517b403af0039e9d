//! Decodes the records of the internal topics and the metadata log, and control records, using the
//! field names of Kafka's message definitions. Only their producers know the format of other
//! topics.
//!
//! The broker's decoders keep only what the broker needs. `dump` shows every field, even of records
//! that the broker stores opaquely or skips (delegation tokens, quotas), so it uses the tables of
//! [`highwater_layouts`]. Each record is also passed to the broker's decoder, and a failure there
//! is reported as a problem.

use clap::ValueEnum;
use highwater_config::{ListenerKey, Setting, table};
use highwater_coordinator::groups::GroupShard;
use highwater_coordinator::machine::Machine;
use highwater_coordinator::share_state::ShareStates;
use highwater_coordinator::transactions;
use highwater_layouts::InternalTopic;
use highwater_layouts::generated::{self, METADATA_TYPES};
use highwater_layouts::schema::{self, Field, Secrets};
use highwater_metadata::records::Versioned;
use highwater_storage::DirectoryName;
use highwater_types::wire::{StructReader, WireError};
use serde_json::{Value, json};

use super::output::Entry;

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
        Decoding::Metadata => decode_metadata(value, secrets),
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

/// The type id, name and fields of each control record. Its value starts with a version.
const CONTROL_TYPES: &[(i16, &str, &[Field])] = &[
    (0, "ABORT", generated::END_TXN_MARKER),
    (1, "COMMIT", generated::END_TXN_MARKER),
    (2, "LEADER_CHANGE", generated::LEADER_CHANGE_MESSAGE),
    (3, "SNAPSHOT_HEADER", generated::SNAPSHOT_HEADER_RECORD),
    (4, "SNAPSHOT_FOOTER", generated::SNAPSHOT_FOOTER_RECORD),
    (5, "KRAFT_VERSION", generated::KRAFT_VERSION_RECORD),
    (6, "KRAFT_VOTERS", generated::VOTERS_RECORD),
];

/// The highest control record type that is a transaction marker. Markers have no tagged fields.
const LAST_MARKER: i16 = 1;

fn decode_metadata(value: Option<&[u8]>, secrets: Secrets) -> Decoded {
    let Some(value) = value else {
        return Decoded::damaged("the record has no value".to_owned());
    };
    let damage = Versioned::decode(value).err().map(|error| error.to_string());
    match read_metadata(value, secrets) {
        Ok(shown) => Decoded { key: None, value: shown, damage },
        Err(error) => Decoded::damaged(damage.unwrap_or(error.to_string())),
    }
}

fn read_metadata(value: &[u8], secrets: Secrets) -> Result<Option<Value>, WireError> {
    let mut r = StructReader::new(value);
    let _frame = r.unsigned_varint()?;
    let number = r.unsigned_varint()?;
    let version = r.unsigned_varint()?;
    let Some((_, name, fields)) = METADATA_TYPES.iter().find(|(known, ..)| *known == number) else {
        return Ok(None);
    };
    let version = i16::try_from(version).unwrap_or(i16::MAX);
    let mut data = schema::read(fields, version, &mut r, secrets)?;
    if *name == "CONFIG_RECORD" && secrets == Secrets::Hidden && has_secret_value(&data) {
        data["value"] = "hidden".into();
    }
    Ok(Some(json!({ "type": name, "version": version, "data": data })))
}

/// True for a broker config that is a password, or that may be one because its key is unknown.
fn has_secret_value(config: &Value) -> bool {
    const BROKER_RESOURCE: i8 = 4;
    let key = config["name"].as_str().unwrap_or_default();
    let row = table::broker(key).or_else(|| Some(ListenerKey::parse(key)?.row));
    config["resourceType"] == BROKER_RESOURCE
        && !config["value"].is_null()
        && row.is_none_or(Setting::is_sensitive)
}

/// Decodes a control record into its type name and fields.
pub(super) fn control(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<(&'static str, Value)> {
    let value = value?;
    let mut key = StructReader::inflexible(key?);
    key.i16().ok()?;
    let number = key.i16().ok()?;
    let (_, name, fields) = CONTROL_TYPES.iter().find(|(known, ..)| *known == number)?;
    let is_marker = number <= LAST_MARKER;
    let mut r = if is_marker { StructReader::inflexible(value) } else { StructReader::new(value) };
    let version = r.i16().ok()?;
    let mut shown = schema::read(fields, version, &mut r, Secrets::Hidden).ok()?;
    if let Value::Object(shown) = &mut shown {
        shown.insert("version".to_owned(), version.into());
    }
    Some((name, shown))
}

/// How to display keys or values that are not decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum PayloadType {
    /// Text if valid UTF-8, otherwise escaped bytes
    Text,
    /// 32-bit integer, as written by Kafka's `IntegerSerializer`
    Int,
    /// 64-bit integer, as written by Kafka's `LongSerializer`
    Long,
}

impl PayloadType {
    /// Adds a key or value to an entry. One with the wrong length for an integer is shown as text
    /// or bytes.
    pub fn show(self, entry: Entry, name: &'static str, bytes: Option<&[u8]>) -> Entry {
        match bytes.and_then(|bytes| self.number(bytes)) {
            Some(number) => entry.with(name, number),
            None => entry.bytes(name, bytes),
        }
    }

    fn number(self, bytes: &[u8]) -> Option<i64> {
        match self {
            Self::Text => None,
            Self::Int => bytes.try_into().ok().map(i32::from_be_bytes).map(i64::from),
            Self::Long => bytes.try_into().ok().map(i64::from_be_bytes),
        }
    }
}
