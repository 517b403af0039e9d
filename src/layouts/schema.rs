//! A table-driven decoder for the subset of Kafka's message definitions that records use.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_coordinator::transactions::TransactionState;
use highwater_types::wire::{StructReader, TagUse, WireError};
use serde_json::{Map, Number, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Secrets {
    Shown,
    Hidden,
}

pub struct RecordType {
    pub type_id: i16,
    pub key: &'static [Field],
    pub value: &'static [Field],
    /// The highest value version in the table.
    pub version_max: i16,
    pub first_flexible: i16,
}

/// A field: its name in Kafka's definition, its type, and the versions that have it.
#[derive(Debug)]
pub struct Field {
    name: &'static str,
    kind: Kind,
    since: i16,
    until: i16,
    tag: Option<u32>,
}

#[derive(Debug)]
pub enum Kind {
    Bool,
    I8,
    I16,
    U16,
    I32,
    I64,
    F64,
    Text,
    NullableText,
    Bytes,
    NullableBytes,
    /// Credential bytes, hidden by default.
    Secret,
    Uuid,
    Array(&'static Kind),
    NullableArray(&'static Kind),
    Struct(&'static [Field]),
    /// A struct preceded by a presence marker (a byte or a varint).
    NullableStruct(&'static [Field]),
    TransactionState,
    /// Bytes that embed a message: its version, then these fields in the non-flexible encoding.
    Message(&'static [Field]),
}

/// A field that is present in all versions.
pub(super) const fn field(name: &'static str, kind: Kind) -> Field {
    Field { name, kind, since: 0, until: i16::MAX, tag: None }
}

impl Field {
    pub const fn since(self, version: i16) -> Self {
        Self { since: version, ..self }
    }

    /// Sets the last version that has the field.
    pub const fn until(self, version: i16) -> Self {
        Self { until: version, ..self }
    }

    /// Marks a tagged field, which is shown only if present.
    pub const fn tagged(self, tag: u32) -> Self {
        Self { tag: Some(tag), ..self }
    }

    fn is_in(&self, version: i16) -> bool {
        (self.since..=self.until).contains(&version)
    }
}

/// Reads a struct with its tagged fields. Tagged fields that are not in the table are skipped.
pub fn read(
    fields: &'static [Field],
    version: i16,
    r: &mut StructReader<'_>,
    secrets: Secrets,
) -> Result<Value, WireError> {
    let mut shown = Map::new();
    let present = || fields.iter().filter(|field| field.is_in(version));
    for field in present().filter(|field| field.tag.is_none()) {
        shown.insert(field.name.to_owned(), value(&field.kind, version, r, secrets)?);
    }
    r.tags(|tag, r| {
        let Some(field) = present().find(|field| field.tag == Some(tag)) else {
            return Ok(TagUse::Unknown);
        };
        shown.insert(field.name.to_owned(), value(&field.kind, version, r, secrets)?);
        Ok(TagUse::Read)
    })?;
    Ok(Value::Object(shown))
}

fn value(
    kind: &'static Kind,
    version: i16,
    r: &mut StructReader<'_>,
    secrets: Secrets,
) -> Result<Value, WireError> {
    Ok(match kind {
        Kind::Bool => r.bool()?.into(),
        Kind::I8 => r.i8()?.into(),
        Kind::I16 => r.i16()?.into(),
        Kind::U16 => r.u16()?.into(),
        Kind::I32 => r.i32()?.into(),
        Kind::I64 => r.i64()?.into(),
        Kind::F64 => float(f64::from_bits(r.i64()?.cast_unsigned())),
        Kind::Text => r.string()?.into(),
        Kind::NullableText => r.nullable_string()?.into(),
        Kind::Bytes => base64(r.bytes()?).into(),
        Kind::NullableBytes => {
            r.nullable_bytes()?.map_or(Value::Null, |bytes| base64(bytes).into())
        }
        Kind::Secret => {
            let bytes = r.bytes()?;
            if secrets == Secrets::Shown { base64(bytes).into() } else { "hidden".into() }
        }
        Kind::Uuid => r.uuid()?.to_string().into(),
        Kind::Array(of) => Value::Array(r.array_of(|r| value(of, version, r, secrets))?),
        Kind::NullableArray(of) => r
            .nullable_array_of(|r| value(of, version, r, secrets))?
            .map_or(Value::Null, Value::Array),
        Kind::Struct(fields) => read(fields, version, r, secrets)?,
        Kind::NullableStruct(fields) => match r.unsigned_varint()? {
            0 => Value::Null,
            _ => read(fields, version, r, secrets)?,
        },
        Kind::TransactionState => state(r.i8()?),
        Kind::Message(fields) => message(fields, r.bytes()?, secrets),
    })
}

fn base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

/// JSON has no infinity or NaN, so those become strings.
fn float(value: f64) -> Value {
    Number::from_f64(value).map_or_else(|| value.to_string().into(), Value::Number)
}

fn state(id: i8) -> Value {
    let known = usize::try_from(id).ok().and_then(|id| TransactionState::ALL.get(id));
    known.map_or(id.into(), |state| state.name().into())
}

/// The bytes come from a client and may be malformed; in that case they are shown as base64.
fn message(fields: &'static [Field], bytes: &[u8], secrets: Secrets) -> Value {
    let mut r = StructReader::inflexible(bytes);
    let whole = r.i16().and_then(|version| read(fields, version.max(0), &mut r, secrets));
    whole.unwrap_or_else(|_| base64(bytes).into())
}
