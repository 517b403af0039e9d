//! The envelope of Kafka Connect's `JsonConverter`: `{"schema": ..., "payload": ...}`. Its schema
//! tells which numbers are dates, and which strings are decimals in base64.

use std::collections::HashMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{Encoding, Rendered};
use crate::document::Json;
use crate::error::InvalidRecord;
use crate::limits::TreeSize;
use crate::logical::scaled::{self, Bounds};
use crate::logical::{Temporal, VARIABLE_SCALE_DECIMAL};
use crate::scalar::{base64, integer};

pub(super) const PREFIX: &str = r#"{"schema":{"#;
const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";

/// The tree is outside the memory budget. A larger envelope is shown as it is.
const TREE_BYTES_MAX: usize = 1 << 20;

/// Returns `None` unless `bytes` are an envelope whose payload fits its schema.
pub(super) fn render(bytes: &[u8]) -> Option<Rendered> {
    let text = bytes.starts_with(PREFIX.as_bytes()).then(|| str::from_utf8(bytes))?.ok()?;
    let Json::Object(members) = Json::parse(text, &mut TreeSize::within(TREE_BYTES_MAX)).ok()?
    else {
        return None;
    };
    let [(_, schema), (name, mut payload)] = members.try_into().ok()?;
    (name == "payload").then_some(())?;
    Shape::of(&schema)?.convert(&mut payload, Leaf::show).ok()?;
    let schema = Some(schema.to_string());
    Some(Rendered { schema, ..Rendered::new(Encoding::Connect, payload.to_string()) })
}

pub(super) fn encode(schema: &str, json: &str) -> Result<Vec<u8>, InvalidRecord> {
    let mut size = TreeSize::default();
    let schema = Json::parse(schema, &mut size)?;
    let shape = Shape::of(&schema).ok_or_else(|| InvalidRecord::new("invalid Connect schema"))?;
    let mut payload = Json::parse(json, &mut size)?;
    shape.convert(&mut payload, Leaf::store)?;
    Ok(format!(r#"{{"schema":{schema},"payload":{payload}}}"#).into())
}

enum Shape<'a> {
    Struct(HashMap<&'a str, Shape<'a>>),
    Array(Box<Shape<'a>>),
    /// The shapes of its keys and values. With keys that are no strings, it is an array of pairs.
    Map(Box<[Shape<'a>; 2]>),
    Logical(Leaf),
    /// A [`Json::kind`].
    Scalar(&'static str),
    /// Its special values are strings.
    Float,
}

#[derive(Clone, Copy)]
enum Leaf {
    Temporal(Temporal),
    Decimal { scale: i32 },
    VariableScaleDecimal,
}

type Conversion = fn(Leaf, &Json<'_>) -> Result<Json<'static>, InvalidRecord>;

impl<'a> Shape<'a> {
    fn of(schema: &'a Json<'a>) -> Option<Self> {
        if let Some(leaf) = Leaf::of(schema) {
            return Some(Self::Logical(leaf));
        }
        let inner = |key| Self::of(schema.get(key)?);
        let field = |field: &'a Json<'a>| Some((field.get("field")?.as_str()?, Self::of(field)?));
        Some(match schema.get("type")?.as_str()? {
            "struct" => Self::Struct(
                schema.get("fields")?.as_array()?.iter().map(field).collect::<Option<_>>()?,
            ),
            "array" => Self::Array(inner("items")?.into()),
            "map" => Self::Map([inner("keys")?, inner("values")?].into()),
            "int8" | "int16" | "int32" | "int64" => Self::Scalar(Json::Number("".into()).kind()),
            "string" | "bytes" => Self::Scalar(Json::String("".into()).kind()),
            "boolean" => Self::Scalar(Json::Bool(true).kind()),
            "float" | "double" => Self::Float,
            _ => return None,
        })
    }

    fn convert(&self, json: &mut Json<'_>, conversion: Conversion) -> Result<(), InvalidRecord> {
        match (self, json) {
            (_, Json::Null) | (Self::Float, Json::Number(_) | Json::String(_)) => {}
            (Self::Scalar(kind), json) if json.kind() == *kind => {}
            (Self::Logical(leaf), json) => *json = conversion(*leaf, json)?,
            (Self::Struct(fields), Json::Object(members)) => {
                for (name, value) in members {
                    let unknown = || InvalidRecord::new(format_args!("unknown field '{name}'"));
                    let field = fields.get(name.as_ref()).ok_or_else(unknown)?;
                    field.convert(value, conversion).map_err(|error| error.within(name))?;
                }
            }
            (Self::Array(of), Json::Array(items)) => {
                for (index, item) in items.iter_mut().enumerate() {
                    of.convert(item, conversion).map_err(|error| error.within(index))?;
                }
            }
            (Self::Map(of), Json::Object(entries)) => {
                for (key, value) in entries {
                    of[1].convert(value, conversion).map_err(|error| error.within(key))?;
                }
            }
            (Self::Map(of), Json::Array(pairs)) => {
                for pair in pairs {
                    let Json::Array(pair) = pair else { return Err(self.mismatch(pair)) };
                    of.iter().zip(pair).try_for_each(|(of, part)| of.convert(part, conversion))?;
                }
            }
            (_, json) => return Err(self.mismatch(json)),
        }
        Ok(())
    }

    fn mismatch(&self, json: &Json<'_>) -> InvalidRecord {
        let expected = match self {
            Self::Struct(_) | Self::Map(_) => "an object",
            Self::Array(_) => "an array",
            Self::Scalar(kind) => kind,
            Self::Logical(_) | Self::Float => "a number",
        };
        InvalidRecord::expected(expected, json.kind())
    }
}

impl Leaf {
    fn of(schema: &Json<'_>) -> Option<Self> {
        match schema.get("name")?.as_str()? {
            DECIMAL => {
                let scale = schema.get("parameters")?.get("scale")?.as_str()?.parse().ok()?;
                Some(Self::Decimal { scale })
            }
            VARIABLE_SCALE_DECIMAL => Some(Self::VariableScaleDecimal),
            name => Temporal::of_connect(name).map(Self::Temporal),
        }
    }

    fn show(self, json: &Json<'_>) -> Result<Json<'static>, InvalidRecord> {
        let digits = match (self, json) {
            (Self::Temporal(temporal), _) => {
                let count = integer(json.as_number_or_str().unwrap_or_default(), "an integer")?;
                return Ok(Json::String(temporal.show(count).into()));
            }
            // The converter has `decimal.format=NUMERIC`. It reads base64 in either case.
            (Self::Decimal { .. }, Json::Number(digits)) => digits.to_string(),
            (Self::Decimal { scale }, _) => scaled::show(&base64(json)?, scale)?,
            (Self::VariableScaleDecimal, _) => {
                let scale = json.get("scale").and_then(Json::as_number_or_str).unwrap_or_default();
                let unscaled = base64(json.get("value").unwrap_or(&Json::Null))?;
                scaled::show(&unscaled, integer(scale, "a scale")?)?
            }
        };
        Ok(Json::Number(digits.into()))
    }

    fn store(self, json: &Json<'_>) -> Result<Json<'static>, InvalidRecord> {
        let number = |number: i64| Json::Number(number.to_string().into());
        let bytes = |bytes: &[u8]| Json::String(STANDARD.encode(bytes).into());
        Ok(match self {
            Self::Temporal(temporal) => number(temporal.parse(json)?),
            Self::Decimal { scale } => bytes(
                &scaled::parse(json, Bounds { scale: Some(scale), precision: None })?.unscaled,
            ),
            Self::VariableScaleDecimal => {
                let decimal = scaled::parse(json, Bounds::default())?;
                let scale = ("scale".into(), number(decimal.scale.into()));
                Json::Object(vec![scale, ("value".into(), bytes(&decimal.unscaled))])
            }
        })
    }
}
