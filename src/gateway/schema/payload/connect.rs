//! The envelope of Kafka Connect's `JsonConverter`: `{"schema": ..., "payload": ...}`. Its schema
//! tells which numbers are dates, and which strings are decimals in base64.

use std::collections::{HashMap, HashSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Encoding, Rendered};
use crate::document::{InvalidJson, Json, Member};
use crate::error::InvalidRecord;
use crate::limits::TreeSize;
use crate::logical::{
    Bounds, CONNECT_DECIMAL, DEBEZIUM_UUID, Temporal, VARIABLE_SCALE_DECIMAL, ZONED_TIMESTAMP,
    check_zoned_timestamp, parse_decimal, show_decimal, uuid,
};
use crate::scalar::{base64, float, integer};

/// The tree is outside the memory budget.
const TREE_BYTES_MAX: usize = 4 << 20;

/// A decimal of a few characters can become a thousand. All of them may take this many bytes more
/// than twice the input.
const DECIMAL_BYTES_MAX: usize = 64 << 10;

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

/// A schema of Kafka Connect, as `JsonConverter` writes it.
struct Shape<'a> {
    kind: Kind<'a>,
    /// It is not optional, and has no default.
    is_required: bool,
}

enum Kind<'a> {
    Struct {
        fields: HashMap<&'a str, Shape<'a>>,
        required: Vec<&'a str>,
    },
    Array(Box<Shape<'a>>),
    /// The shapes of its keys and values. With keys that are no strings, it is an array of pairs.
    Map(Box<[Shape<'a>; 2]>),
    Integer {
        bits: u32,
    },
    Float,
    Boolean,
    String,
    Uuid,
    ZonedTimestamp,
    Bytes,
    Temporal(Temporal),
    Decimal(Bounds),
    VariableScaleDecimal,
}

impl<'a> Shape<'a> {
    /// Returns `None` if `schema` is malformed.
    fn of(schema: &'a Json<'a>) -> Option<Self> {
        let is_optional = schema.get("optional") == Some(&Json::Bool(true));
        let is_required = !is_optional && schema.get("default").is_none();
        Some(Self { kind: logical(schema).or_else(|| plain(schema))?, is_required })
    }
}

impl Kind<'_> {
    fn is_string(&self) -> bool {
        matches!(self, Self::String | Self::Uuid | Self::ZonedTimestamp)
    }
}

fn logical<'a>(schema: &Json<'_>) -> Option<Kind<'a>> {
    match schema.get("name")?.as_str()? {
        CONNECT_DECIMAL => Bounds::of_connect(schema.get("parameters")?).map(Kind::Decimal),
        DEBEZIUM_UUID => Some(Kind::Uuid),
        ZONED_TIMESTAMP => Some(Kind::ZonedTimestamp),
        VARIABLE_SCALE_DECIMAL => Some(Kind::VariableScaleDecimal),
        name => Temporal::of_connect(name).map(Kind::Temporal),
    }
}

fn plain<'a>(schema: &'a Json<'a>) -> Option<Kind<'a>> {
    let inner = |key| Shape::of(schema.get(key)?);
    Some(match schema.get("type")?.as_str()? {
        "struct" => structure(schema.get("fields")?.as_array()?)?,
        "array" => Kind::Array(inner("items")?.into()),
        "map" => Kind::Map([inner("keys")?, inner("values")?].into()),
        "int8" => Kind::Integer { bits: 8 },
        "int16" => Kind::Integer { bits: 16 },
        "int32" => Kind::Integer { bits: 32 },
        "int64" => Kind::Integer { bits: 64 },
        "float" | "double" => Kind::Float,
        "boolean" => Kind::Boolean,
        "string" => Kind::String,
        "bytes" => Kind::Bytes,
        _ => return None,
    })
}

fn structure<'a>(definitions: &'a [Json<'a>]) -> Option<Kind<'a>> {
    let mut fields = HashMap::new();
    let mut required = Vec::new();
    for definition in definitions {
        let name = definition.get("field")?.as_str()?;
        let shape = Shape::of(definition)?;
        required.extend(shape.is_required.then_some(name));
        if fields.insert(name, shape).is_some() {
            return None;
        }
    }
    Some(Kind::Struct { fields, required })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Show,
    Store,
}

/// Checks a payload against its schema, and converts its decimals, dates and times in place.
struct Converter {
    direction: Direction,
    /// Showing sets it, and storing follows it.
    numeric_decimals: bool,
    decimal_bytes_left: usize,
}

impl Converter {
    fn new(direction: Direction, input: &str) -> Self {
        let decimal_bytes_left = DECIMAL_BYTES_MAX + 2 * input.len();
        Self { direction, numeric_decimals: false, decimal_bytes_left }
    }

    fn convert(&mut self, of: &Shape<'_>, json: &mut Json<'_>) -> Result<(), InvalidRecord> {
        match (&of.kind, json) {
            (_, Json::Null) if !of.is_required => {}
            (Kind::Struct { fields, required }, Json::Object(members)) => {
                for (name, value) in members.iter_mut() {
                    let unknown = || InvalidRecord::new(format_args!("unknown field '{name}'"));
                    let field = fields.get(name.as_ref()).ok_or_else(unknown)?;
                    self.convert(field, value).map_err(|error| error.within(name))?;
                }
                check_required(required, members)?;
            }
            (Kind::Array(of), Json::Array(items)) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.convert(of, item).map_err(|error| error.within(index))?;
                }
            }
            (Kind::Map(of), Json::Object(entries)) if of[0].kind.is_string() => {
                for (key, value) in entries {
                    self.convert(&of[1], value).map_err(|error| error.within(key))?;
                }
            }
            (Kind::Map(of), Json::Array(pairs)) if !of[0].kind.is_string() => {
                for (index, pair) in pairs.iter_mut().enumerate() {
                    self.pair(of, pair).map_err(|error| error.within(index))?;
                }
            }
            (kind, json) => self.scalar(kind, json)?,
        }
        Ok(())
    }

    fn pair(&mut self, of: &[Shape<'_>; 2], json: &mut Json<'_>) -> Result<(), InvalidRecord> {
        match json {
            Json::Array(pair) if pair.len() == 2 => {
                of.iter().zip(pair).try_for_each(|(of, part)| self.convert(of, part))
            }
            _ => Err(InvalidRecord::expected("a key and a value in an array", json.kind())),
        }
    }

    fn scalar(&mut self, kind: &Kind<'_>, json: &mut Json<'_>) -> Result<(), InvalidRecord> {
        let digits = if let Json::Number(digits) = &*json { digits } else { json.kind() };
        match kind {
            Kind::Integer { bits } => {
                let name = format_args!("int{bits}");
                if !matches!(integer::<i64>(digits, name)? >> (bits - 1), 0 | -1) {
                    return Err(InvalidRecord::expected(name, digits));
                }
            }
            Kind::Float => _ = float::<f64>(json, "a number")?,
            Kind::Bytes => _ = base64(json)?,
            Kind::Boolean if matches!(json, Json::Bool(_)) => {}
            Kind::Uuid if self.direction == Direction::Store => _ = uuid(json)?,
            Kind::ZonedTimestamp if self.direction == Direction::Store => {
                check_zoned_timestamp(json)?;
            }
            Kind::String | Kind::Uuid | Kind::ZonedTimestamp => {
                json.as_str().ok_or_else(|| InvalidRecord::expected("a string", json.kind()))?;
            }
            Kind::Temporal(temporal) if self.direction == Direction::Show => {
                *json = Json::String(temporal.show(integer(digits, "an integer")?).into());
            }
            Kind::Temporal(temporal) => *json = number(temporal.parse(json)?),
            Kind::Decimal(bounds) => *json = self.decimal(*bounds, json)?,
            Kind::VariableScaleDecimal => *json = self.decimal(Bounds::default(), json)?,
            Kind::Boolean => return Err(InvalidRecord::expected("a boolean", json.kind())),
            Kind::Struct { .. } => return Err(InvalidRecord::expected("an object", json.kind())),
            Kind::Array(_) => return Err(InvalidRecord::expected("an array", json.kind())),
            Kind::Map(_) => return Err(InvalidRecord::expected("a map", json.kind())),
        }
        Ok(())
    }

    /// Without a scale in `bounds`, it is stored as an object of its scale and its value.
    fn decimal(&mut self, bounds: Bounds, json: &Json<'_>) -> Result<Json<'static>, InvalidRecord> {
        let converted = match (self.direction, bounds.scale, json) {
            (Direction::Show, Some(_), Json::Number(digits)) => {
                self.numeric_decimals = true;
                number(digits)
            }
            (Direction::Show, Some(scale), _) => number(show_decimal(&base64(json)?, scale)?),
            (Direction::Show, None, _) => {
                let scale = json.get("scale").and_then(Json::as_number_or_str).unwrap_or_default();
                let unscaled = base64(json.get("value").unwrap_or(&Json::Null))?;
                number(show_decimal(&unscaled, integer(scale, "a scale")?)?)
            }
            (Direction::Store, ..) => self.stored_decimal(bounds, json)?,
        };
        let left =
            self.decimal_bytes_left.checked_sub(converted.to_string().len().saturating_sub(32));
        self.decimal_bytes_left =
            left.ok_or_else(|| InvalidRecord::new("the decimals are too long"))?;
        Ok(converted)
    }

    fn stored_decimal(
        &self,
        bounds: Bounds,
        json: &Json<'_>,
    ) -> Result<Json<'static>, InvalidRecord> {
        let decimal = parse_decimal(json, bounds)?;
        let bytes = Json::String(STANDARD.encode(&decimal.unscaled).into());
        Ok(match bounds.scale {
            Some(scale) if self.numeric_decimals => number(show_decimal(&decimal.unscaled, scale)?),
            Some(_) => bytes,
            None => {
                Json::Object(vec![("scale".into(), number(decimal.scale)), ("value".into(), bytes)])
            }
        })
    }
}

fn check_required(required: &[&str], members: &[Member<'_>]) -> Result<(), InvalidRecord> {
    let given: HashSet<&str> = members.iter().map(|(name, _)| name.as_ref()).collect();
    match required.iter().find(|name| !given.contains(*name)) {
        Some(name) => Err(InvalidRecord::new(format_args!("missing field '{name}'"))),
        None => Ok(()),
    }
}

fn number(digits: impl ToString) -> Json<'static> {
    Json::Number(digits.to_string().into())
}
