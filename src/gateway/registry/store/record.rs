//! The records of `_schemas`, as Confluent's `SchemaRegistrySerializer` writes them: JSON keys with
//! a `keytype`, and JSON values. Compaction compares the bytes of keys, so their fields are in
//! Confluent's order.
//!
//! Three kinds of record are ours, and Confluent's registry skips them like any other NOOP. The
//! first keeps a deleted schema's id from being reused once compaction has removed the schema. The
//! second says that no earlier record, not even a lost one, has a higher id. The third says which
//! schema the referrers of a version mean, while the lost offsets have that count and end:
//!
//! ```text
//! {"keytype":"NOOP","reservedId":7,"magic":0}    {"version":1,"sha256":"<Definition::digest>"}
//! {"keytype":"NOOP","skippedIds":true,"magic":0} {"version":1,"lastId":9}
//! {"keytype":"NOOP","subject":"s","confirmedVersion":1,"magic":0}
//!                           {"version":1,"id":7,"lostOffsets":2,"lostEnd":5,"imported":true}
//! ```
//!
//! The key of an id in a context has that context as its `subject`. Ids that every context skips
//! have `:.__GLOBAL:`, and may have a `gap` in their value. A confirmation of the version 0 is that
//! of a scope's compatibility level.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_gateway_schema::Format;
use highwater_log::Guid;
use highwater_types::Offset;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{from_slice, json};

use super::contract::StoredContract;
use super::doubts::Confirmation;
use super::model::{Definition, Digest, SchemaReference, SchemaVersion};
use super::names;
use super::settings::{Config, Mode};

const RESERVATION_VERSION: u32 = 1;
const SKIP_VERSION: u32 = 1;
const CONFIRMATION_VERSION: u32 = 1;

/// Other tenants exist only in Confluent's cloud service.
const TENANT: &str = "default";

/// A `None` is a tombstone. The subject of a config, a mode or `ClearSubject` may be any scope.
#[derive(Clone, Debug)]
pub enum Record {
    /// To be encoded, its definition must hold its text.
    Schema(SchemaVersion),
    RemoveSchema {
        subject: String,
        version: i32,
    },
    Config {
        subject: String,
        config: Option<Config>,
    },
    Mode {
        subject: String,
        mode: Option<Mode>,
    },
    /// Soft-deletes the versions up to and including `version`.
    DeleteSubject {
        subject: String,
        version: Option<i32>,
    },
    /// Removes the soft-deleted versions.
    ClearSubject {
        subject: String,
    },
    ReserveId {
        context: String,
        id: i32,
        digest: Option<Digest>,
    },
    /// Accounts for the ids of the lost records before it.
    SkipIds {
        context: String,
        last_id: i32,
        /// The value of `highwater.schema.id.gap` that has been skipped; 0 for none.
        gap: i32,
        /// [`Offset::NONE`] until it is read from the topic.
        offset: Offset,
    },
    ConfirmVersion {
        subject: String,
        version: i32,
        confirmation: Option<Confirmation>,
    },
    /// Lists a context, also while it has no subjects.
    Context {
        context: String,
        exists: bool,
    },
    Noop,
}

/// Why a record is skipped.
#[derive(Debug, thiserror::Error)]
pub enum UnreadableRecord {
    #[error("invalid key: {0}")]
    Key(serde_json::Error),
    #[error("invalid value: {0}")]
    Value(#[from] serde_json::Error),
    #[error("{0}")]
    Field(&'static str),
    #[error("associations are not supported")]
    Association,
    #[error("the id {0} belongs to another schema")]
    IdInUse(i32),
}

#[derive(Debug, Serialize, Deserialize)]
struct Key {
    keytype: KeyType,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    context: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(default, rename = "reservedId", skip_serializing_if = "Option::is_none")]
    reserved_id: Option<i32>,
    #[serde(default, rename = "skippedIds", skip_serializing_if = "Option::is_none")]
    skipped_ids: Option<bool>,
    #[serde(default, rename = "confirmedVersion", skip_serializing_if = "Option::is_none")]
    confirmed_version: Option<i32>,
    #[serde(default)]
    magic: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum KeyType {
    Schema,
    Config,
    Mode,
    DeleteSubject,
    ClearSubject,
    Noop,
    Context,
    Assoc,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaValue {
    #[serde(skip_deserializing)]
    subject: String,
    #[serde(skip_deserializing)]
    version: i32,
    id: i32,
    /// The GUID in base64, if it cannot be derived from the rest.
    #[serde(skip_serializing_if = "Option::is_none")]
    md5: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_type: Option<Format>,
    #[serde(skip_serializing_if = "Option::is_none")]
    references: Option<Vec<SchemaReference>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<Box<RawValue>>,
    schema: String,
    #[serde(default)]
    deleted: bool,
}

/// A value that repeats the subject of its key.
#[derive(Debug, Serialize)]
struct SubjectValue<T> {
    #[serde(skip_serializing_if = "String::is_empty")]
    subject: String,
    #[serde(flatten)]
    fields: T,
}

#[derive(Debug, Serialize)]
struct ContextValue<'a> {
    tenant: &'a str,
    context: &'a str,
}

#[derive(Debug, Serialize, Deserialize)]
struct ModeValue {
    mode: Mode,
}

#[derive(Debug, Serialize, Deserialize)]
struct DeleteSubjectValue {
    version: i32,
}

#[derive(Debug, Serialize, Deserialize)]
struct Reservation {
    version: u32,
    sha256: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Skip {
    version: u32,
    last_id: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    gap: Option<i32>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ConfirmationValue {
    version: u32,
    id: i32,
    lost_offsets: i64,
    lost_end: i64,
    imported: bool,
}

impl SchemaVersion {
    /// The record that keeps its id from being assigned to another schema.
    pub(crate) fn reservation(&self) -> Record {
        let context = self.definition.context.to_string();
        Record::ReserveId { context, id: self.id, digest: Some(self.definition.digest) }
    }

    pub(crate) fn tombstone(&self) -> Record {
        Record::RemoveSchema { subject: self.subject.to_string(), version: self.version }
    }
}

impl Record {
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, UnreadableRecord> {
        let key: Key = from_slice(key).map_err(UnreadableRecord::Key)?;
        let subject = names::normalize(&key.subject.unwrap_or_default());
        if key.magic > 1 {
            return Err(UnreadableRecord::Field("the magic number of the key is unknown"));
        }
        Ok(match key.keytype {
            KeyType::Assoc => return Err(UnreadableRecord::Association),
            KeyType::Context => {
                let context = key.context.as_deref().and_then(names::parse_context);
                let context = context.ok_or(UnreadableRecord::Field("the key lacks a context"))?;
                Self::Context { context, exists: value.is_some() }
            }
            KeyType::Schema => decode_schema(subject, key.version, value)?,
            KeyType::Config => {
                Self::Config { subject, config: value.map(Config::decode).transpose()? }
            }
            KeyType::Mode => {
                let value = value.map(from_slice::<ModeValue>).transpose()?;
                Self::Mode { subject, mode: value.map(|value| value.mode) }
            }
            KeyType::DeleteSubject => {
                let value = value.map(from_slice::<DeleteSubjectValue>).transpose()?;
                Self::DeleteSubject { subject, version: value.map(|value| value.version) }
            }
            KeyType::ClearSubject if value.is_some() => Self::ClearSubject { subject },
            KeyType::ClearSubject => Self::Noop,
            KeyType::Noop if key.skipped_ids.is_some() => decode_skip(&subject, value)?,
            KeyType::Noop => match (key.reserved_id, key.confirmed_version) {
                (Some(id), _) => Self::ReserveId {
                    context: names::context_of(&subject).to_owned(),
                    id,
                    digest: value.map(reserved_digest).transpose()?,
                },
                (None, Some(version)) => {
                    let confirmation = value.map(decode_confirmation).transpose()?;
                    Self::ConfirmVersion { subject, version, confirmation }
                }
                (None, None) => Self::Noop,
            },
        })
    }

    pub fn key(&self) -> Vec<u8> {
        let of = |keytype, subject: &str| {
            let subject = (!subject.is_empty()).then(|| subject.to_owned());
            Key {
                keytype,
                tenant: None,
                context: None,
                subject,
                version: None,
                reserved_id: None,
                skipped_ids: None,
                confirmed_version: None,
                magic: 0,
            }
        };
        let of_schema = |subject, version| Key {
            version: Some(version),
            magic: 1,
            ..of(KeyType::Schema, subject)
        };
        to_json(&match self {
            Self::Schema(schema) => of_schema(&schema.subject, schema.version),
            Self::RemoveSchema { subject, version } => of_schema(subject, *version),
            Self::Config { subject, .. } => of(KeyType::Config, subject),
            Self::Mode { subject, .. } => of(KeyType::Mode, subject),
            Self::DeleteSubject { subject, .. } => of(KeyType::DeleteSubject, subject),
            Self::ClearSubject { subject } => of(KeyType::ClearSubject, subject),
            Self::ReserveId { context, id, .. } => {
                Key { reserved_id: Some(*id), ..of(KeyType::Noop, context) }
            }
            Self::SkipIds { context, .. } => {
                Key { skipped_ids: Some(true), ..of(KeyType::Noop, context) }
            }
            Self::ConfirmVersion { subject, version, .. } => {
                Key { confirmed_version: Some(*version), ..of(KeyType::Noop, subject) }
            }
            Self::Context { context, .. } => Key {
                tenant: Some(TENANT.to_owned()),
                context: Some(names::context_name(context).to_owned()),
                ..of(KeyType::Context, "")
            },
            Self::Noop => of(KeyType::Noop, ""),
        })
    }

    pub fn value(&self) -> Option<Vec<u8>> {
        fn of(subject: &str, fields: impl Serialize) -> Vec<u8> {
            to_json(&SubjectValue { subject: subject.to_owned(), fields })
        }
        Some(match self {
            Self::Schema(version) => to_json(&SchemaValue::of(version)),
            Self::Config { subject, config } => of(subject, config.as_ref()?),
            Self::Mode { subject, mode } => of(subject, ModeValue { mode: (*mode)? }),
            Self::DeleteSubject { subject, version } => {
                of(subject, DeleteSubjectValue { version: (*version)? })
            }
            Self::ClearSubject { subject } => of(subject, json!({})),
            Self::ReserveId { digest, .. } => {
                let sha256 = STANDARD.encode((*digest)?);
                to_json(&Reservation { version: RESERVATION_VERSION, sha256 })
            }
            Self::SkipIds { last_id, gap, .. } => {
                let gap = (*gap != 0).then_some(*gap);
                to_json(&Skip { version: SKIP_VERSION, last_id: *last_id, gap })
            }
            Self::ConfirmVersion { confirmation, .. } => {
                let Confirmation { id, lost_offsets, lost_end, is_imported } = (*confirmation)?;
                let version = CONFIRMATION_VERSION;
                to_json(&ConfirmationValue {
                    version,
                    id,
                    lost_offsets,
                    lost_end,
                    imported: is_imported,
                })
            }
            Self::Context { context, exists: true } => {
                to_json(&ContextValue { tenant: TENANT, context: names::context_name(context) })
            }
            Self::Context { exists: false, .. } | Self::RemoveSchema { .. } | Self::Noop => {
                return None;
            }
        })
    }
}

impl SchemaValue {
    fn of(version: &SchemaVersion) -> Self {
        let Definition { format, references, contract, guid, has_stored_guid, .. } =
            &*version.definition;
        Self {
            subject: version.subject.to_string(),
            version: version.version,
            id: version.id,
            md5: has_stored_guid.then(|| STANDARD.encode(guid.0)),
            schema_type: Some(*format).filter(|format| *format != Format::Avro),
            references: Some(references.clone()).filter(|references| !references.is_empty()),
            metadata: contract.metadata.clone(),
            rule_set: contract.rule_set.clone(),
            schema: version.definition.held_text().to_string(),
            deleted: version.is_deleted,
        }
    }
}

fn decode_schema(
    subject: String,
    version: Option<i32>,
    value: Option<&[u8]>,
) -> Result<Record, UnreadableRecord> {
    let version = version.filter(|version| *version > 0 && !names::is_context(&subject));
    let version = version.ok_or(UnreadableRecord::Field("the key lacks a subject or version"))?;
    let Some(value) = value else { return Ok(Record::RemoveSchema { subject, version }) };
    let SchemaValue {
        id, md5, schema_type, references, metadata, rule_set, schema, deleted, ..
    } = from_slice(value)?;
    if id < 0 {
        return Err(UnreadableRecord::Field("the id is negative"));
    }
    let format = schema_type.unwrap_or_default();
    let references = references.unwrap_or_default();
    let contract = StoredContract { metadata, rule_set };
    let mut definition =
        Definition::new(names::context_of(&subject), format, &schema, references, contract);
    if let Some(guid) = md5.and_then(|md5| STANDARD.decode(md5).ok()?.try_into().ok()) {
        definition.guid = Guid(guid);
        definition.has_stored_guid = true;
    }
    Ok(Record::Schema(SchemaVersion {
        subject: subject.into(),
        version,
        id,
        definition: Arc::new(definition),
        written_at: None,
        offset: Offset::NONE,
        is_deleted: deleted,
    }))
}

fn decode_skip(context: &str, value: Option<&[u8]>) -> Result<Record, UnreadableRecord> {
    let Some(value) = value else { return Ok(Record::Noop) };
    let Skip { version, last_id, gap } = from_slice(value)?;
    if version != SKIP_VERSION {
        return Err(UnreadableRecord::Field("the record of skipped ids has an unknown version"));
    }
    let context = names::context_of(context).to_owned();
    Ok(Record::SkipIds { context, last_id, gap: gap.unwrap_or(0), offset: Offset::NONE })
}

fn decode_confirmation(value: &[u8]) -> Result<Confirmation, UnreadableRecord> {
    let ConfirmationValue { version, id, lost_offsets, lost_end, imported } = from_slice(value)?;
    if version != CONFIRMATION_VERSION {
        return Err(UnreadableRecord::Field("the confirmation has an unknown version"));
    }
    Ok(Confirmation { id, lost_offsets, lost_end, is_imported: imported })
}

fn reserved_digest(value: &[u8]) -> Result<Digest, UnreadableRecord> {
    let Reservation { version, sha256 } = from_slice(value)?;
    let digest = STANDARD.decode(sha256).ok().and_then(|digest| digest.try_into().ok());
    match digest {
        Some(digest) if version == RESERVATION_VERSION => Ok(digest),
        _ => Err(UnreadableRecord::Field("the reservation has an unknown version or no digest")),
    }
}

fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("all keys of objects are strings")
}
