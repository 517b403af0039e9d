//! Checks a payload against its schema, and converts its decimals, dates and times in place.

use std::collections::HashSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::shape::{Kind, Shape};
use crate::document::{Json, Member};
use crate::error::InvalidRecord;
use crate::logical::scaled::{self, Bounds};
use crate::logical::{check_zoned_timestamp, uuid};
use crate::scalar::{base64, float, integer};

/// A decimal of a few characters can become a thousand. All of them may take this many bytes more
/// than twice the input.
const DECIMAL_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Show,
    Store,
}

pub(super) struct Converter {
    direction: Direction,
    /// Showing sets it, and storing follows it.
    pub(super) numeric_decimals: bool,
    decimal_bytes_left: usize,
}

impl Converter {
    pub(super) fn new(direction: Direction, input: &str) -> Self {
        let decimal_bytes_left = DECIMAL_BYTES_MAX + 2 * input.len();
        Self { direction, numeric_decimals: false, decimal_bytes_left }
    }

    pub(super) fn convert(
        &mut self,
        of: &Shape<'_>,
        json: &mut Json<'_>,
    ) -> Result<(), InvalidRecord> {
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
            (Direction::Show, Some(scale), _) => number(scaled::show(&base64(json)?, scale)?),
            (Direction::Show, None, _) => {
                let scale = json.get("scale").and_then(Json::as_number_or_str).unwrap_or_default();
                let unscaled = base64(json.get("value").unwrap_or(&Json::Null))?;
                number(scaled::show(&unscaled, integer(scale, "a scale")?)?)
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
        let decimal = scaled::parse(json, bounds)?;
        let bytes = Json::String(STANDARD.encode(&decimal.unscaled).into());
        Ok(match bounds.scale {
            Some(scale) if self.numeric_decimals => number(scaled::show(&decimal.unscaled, scale)?),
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
