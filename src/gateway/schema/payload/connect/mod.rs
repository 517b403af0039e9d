//! The envelope of Kafka Connect's `JsonConverter`: `{"schema": ..., "payload": ...}`. Its schema
//! tells which numbers are dates, and which strings are decimals in base64.

mod convert;
mod shape;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use self::convert::{Converter, Direction};
use self::shape::Shape;
use super::{Encoding, Rendered};
use crate::document::{InvalidJson, Json};
use crate::error::InvalidRecord;
use crate::limits::TreeSize;

/// The tree is outside the memory budget.
const TREE_BYTES_MAX: usize = 4 << 20;

/// What the envelope has besides its payload.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ConnectEnvelope)]
pub struct Envelope {
    /// JSON text.
    schema: String,
    /// Decimals are stored as numbers, as with `decimal.format=NUMERIC`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    numeric_decimals: bool,
}

/// Whether the first member has the name of one of the envelope's.
pub(super) fn may_be_envelope(bytes: &[u8]) -> bool {
    let members =
        bytes.trim_ascii_start().strip_prefix(b"{").unwrap_or_default().trim_ascii_start();
    members.starts_with(br#""schema""#) || members.starts_with(br#""payload""#)
}

/// Returns `None` unless `bytes` are an envelope.
pub(super) fn render(bytes: &[u8]) -> Option<Result<Rendered, InvalidRecord>> {
    let text = may_be_envelope(bytes).then(|| str::from_utf8(bytes))?.ok()?;
    let mut members = match Json::parse(text, &mut TreeSize::within(TREE_BYTES_MAX)) {
        Ok(Json::Object(members)) => members,
        Err(InvalidJson::Limit(_)) if text.starts_with(r#"{"schema":{"type":"#) => {
            return Some(Err(InvalidRecord::new("the Connect envelope is too large to decode")));
        }
        _ => return None,
    };
    members.sort_by(|a, b| a.0.cmp(&b.0));
    let [(first, mut payload), (second, schema)] = members.try_into().ok()?;
    if first != "payload" || second != "schema" {
        return None;
    }
    let shape = Shape::of(&schema)?;
    let mut converter = Converter::new(Direction::Show, text);
    Some(converter.convert(&shape, &mut payload).map(|()| {
        let numeric_decimals = converter.numeric_decimals;
        let envelope = Some(Envelope { schema: schema.to_string(), numeric_decimals });
        Rendered { envelope, ..Rendered::new(Encoding::Connect, payload.to_string()) }
    }))
}

pub(super) fn encode(envelope: &Envelope, json: &str) -> Result<Vec<u8>, InvalidRecord> {
    let schema = Json::parse(&envelope.schema, &mut TreeSize::within(TREE_BYTES_MAX))?;
    let shape = Shape::of(&schema).ok_or_else(|| InvalidRecord::new("invalid Connect schema"))?;
    let mut payload = Json::parse(json, &mut TreeSize::default())?;
    let mut converter = Converter::new(Direction::Store, json);
    converter.numeric_decimals = envelope.numeric_decimals;
    converter.convert(&shape, &mut payload)?;
    Ok(format!(r#"{{"schema":{schema},"payload":{payload}}}"#).into())
}
