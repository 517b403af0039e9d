//! Decodes the records of the metadata log and its snapshots, and the control records of any log.

use highwater_config::{ListenerKey, Setting, table};
use highwater_layouts::generated::{self, METADATA_TYPES};
use highwater_layouts::schema::{self, Field, Secrets};
use highwater_metadata::records::Versioned;
use highwater_types::wire::{StructReader, WireError};
use serde_json::{Value, json};

use super::Decoded;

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

pub(super) fn decode(value: Option<&[u8]>, secrets: Secrets) -> Decoded {
    let Some(value) = value else {
        return Decoded::damaged("the record has no value".to_owned());
    };
    let damage = Versioned::decode(value).err().map(|error| error.to_string());
    match read(value, secrets) {
        Ok(shown) => Decoded { key: None, value: shown, damage },
        Err(error) => Decoded::damaged(damage.unwrap_or(error.to_string())),
    }
}

fn read(value: &[u8], secrets: Secrets) -> Result<Option<Value>, WireError> {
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
pub(in crate::dump) fn control(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> Option<(&'static str, Value)> {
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
