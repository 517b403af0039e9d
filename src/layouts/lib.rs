//! Shows the records of the internal topics and of the metadata log as JSON, with the field names
//! of Kafka's message definitions. `compat/run layouts` generates the tables of those fields.

#![deny(unsafe_code)]

#[rustfmt::skip] // One field per line.
pub mod generated;
pub mod schema;

use highwater_types::wire::{StructReader, WireError};
use serde_json::{Value, json};

use self::schema::Secrets;

/// A record can hold a client's bytes, whose tree takes up to a hundred times their size.
const SHOWN_BYTES_MAX: usize = 64 << 10;

/// A topic in which a coordinator keeps its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InternalTopic {
    Offsets,
    Transactions,
    ShareGroups,
}

impl InternalTopic {
    pub fn named(topic: &str) -> Option<Self> {
        match topic {
            "__consumer_offsets" => Some(Self::Offsets),
            "__transaction_state" => Some(Self::Transactions),
            "__share_group_state" => Some(Self::ShareGroups),
            _ => None,
        }
    }

    /// Returns the JSON of `value` if it is given, and else that of the key. The error is a message
    /// for the user.
    pub fn show(self, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<String, String> {
        if value.is_some_and(|value| value.len() > SHOWN_BYTES_MAX) {
            return Err(format!("only `highwater dump` decodes more than {SHOWN_BYTES_MAX} bytes"));
        }
        let decoded =
            self.decode(key.unwrap_or_default(), value).map_err(|error| error.to_string())?;
        let (shown_key, shown_value) =
            decoded.ok_or("the type or version of the record is unknown")?;
        Ok(if value.is_some() { shown_value } else { shown_key }.to_string())
    }

    /// Decodes the key and value of a coordinator record; `None` if the table lacks its type or
    /// version.
    pub fn decode(
        self,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<(Value, Value)>, WireError> {
        let types = match self {
            Self::Offsets => generated::GROUP_TYPES,
            Self::Transactions => generated::TRANSACTION_TYPES,
            Self::ShareGroups => generated::SHARE_STATE_TYPES,
        };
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
}
