//! Logical types in the readable notation. As the specification demands, one that is unknown or
//! invalid is ignored.

use std::fmt;

use super::model::Type;
use crate::document::Json;
use crate::error::InvalidRecord;
use crate::logical::{
    self, Bounds, Temporal, UNSCALED_BYTES_MAX, Unit, parse_decimal, show_decimal,
};
use crate::scalar::quote;
use crate::varint::{read_bytes, read_int, read_slice, read_zigzag, write_bytes, write_zigzag};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Logical {
    Temporal(Temporal),
    /// In bytes, or in a fixed of this size.
    Decimal {
        scale: i32,
        precision: usize,
        size: Option<usize>,
    },
    /// Bytes that hold the unscaled bytes and the scale.
    BigDecimal,
    /// Debezium's record of the scale and the unscaled bytes.
    VariableScaleDecimal,
    /// Debezium's timestamp in text, which may also be `infinity`.
    ZonedTimestamp,
    TextUuid,
    BinaryUuid,
}

impl Logical {
    /// `json` is the definition of `underlying`.
    pub(super) fn of(json: &Json<'_>, underlying: &Type, types: &[Type]) -> Option<Self> {
        let name = json.get("logicalType").or_else(|| json.get("connect.name"));
        match (name.and_then(Json::as_str).unwrap_or_default(), underlying) {
            ("decimal" | logical::CONNECT_DECIMAL, Type::Bytes) => {
                decimal(json, None).or_else(|| connect_decimal(json))
            }
            ("decimal", Type::Fixed(_, size @ 1..=UNSCALED_BYTES_MAX)) => {
                decimal(json, Some(*size))
            }
            ("big-decimal", Type::Bytes) => Some(Self::BigDecimal),
            ("uuid" | logical::DEBEZIUM_UUID, Type::String) => Some(Self::TextUuid),
            (logical::ZONED_TIMESTAMP, Type::String) => Some(Self::ZonedTimestamp),
            ("uuid", Type::Fixed(_, 16)) => Some(Self::BinaryUuid),
            (name, Type::Int | Type::Long) => temporal(name)
                .filter(|temporal| temporal.is_narrow() == matches!(underlying, Type::Int))
                .map(Self::Temporal),
            (_, Type::Record(name, fields)) if name.full == logical::VARIABLE_SCALE_DECIMAL => {
                let labels = fields.entries.iter().map(|(_, field)| types[field.type_id].label());
                labels.eq(["int", "bytes"]).then_some(Self::VariableScaleDecimal)
            }
            _ => None,
        }
    }

    /// True if a reader takes each value for what the writer has meant. A reader without a logical
    /// type sees the same count or text, but not the same decimal.
    pub(super) fn can_read(reader: Option<Self>, writer: Option<Self>) -> bool {
        match (reader, writer) {
            (
                Some(Self::Decimal { scale, precision, .. }),
                Some(Self::Decimal { scale: written_scale, precision: written_precision, .. }),
            ) => scale == written_scale && precision >= written_precision,
            (None, Some(Self::Decimal { .. } | Self::BigDecimal)) => false,
            (None, _) => true,
            (Some(_), _) => reader == writer,
        }
    }

    /// Returns the JSON of the value at the start of `input`.
    pub(super) fn read(self, input: &mut &[u8]) -> Result<String, InvalidRecord> {
        match self {
            Self::Temporal(temporal) if temporal.is_narrow() => {
                Ok(quote(&temporal.show(read_int(input)?.into())))
            }
            Self::Temporal(temporal) => Ok(quote(&temporal.show(read_zigzag(input)?))),
            Self::Decimal { scale, size: Some(size), .. } => {
                show_decimal(read_slice(input, size)?, scale)
            }
            Self::Decimal { scale, .. } => show_decimal(read_bytes(input)?, scale),
            Self::BigDecimal => {
                let mut inner = read_bytes(input)?;
                let unscaled = read_bytes(&mut inner)?;
                show_decimal(unscaled, read_int(&mut inner)?)
            }
            Self::VariableScaleDecimal => {
                let scale = read_int(input)?;
                show_decimal(read_bytes(input)?, scale)
            }
            Self::TextUuid | Self::ZonedTimestamp => {
                Ok(quote(&String::from_utf8_lossy(read_bytes(input)?)))
            }
            Self::BinaryUuid => {
                Ok(logical::show_uuid(read_slice(input, 16)?.try_into().expect("16 bytes")))
            }
        }
    }

    pub(super) fn write(self, json: &Json<'_>, output: &mut Vec<u8>) -> Result<(), InvalidRecord> {
        match self {
            Self::Temporal(temporal) => write_zigzag(temporal.parse(json)?, output),
            Self::Decimal { scale, precision, size } => {
                let bounds = Bounds { scale: Some(scale), precision: Some(precision) };
                let decimal = parse_decimal(json, bounds)?;
                match size {
                    None => write_bytes(&decimal.unscaled, output),
                    Some(size) => output.extend(decimal.padded(size).ok_or_else(|| {
                        InvalidRecord::expected(format_args!("a decimal of {size} bytes"), json)
                    })?),
                }
            }
            Self::BigDecimal => {
                let decimal = parse_decimal(json, Bounds::default())?;
                let mut inner = Vec::new();
                write_bytes(&decimal.unscaled, &mut inner);
                write_zigzag(decimal.scale.into(), &mut inner);
                write_bytes(&inner, output);
            }
            Self::VariableScaleDecimal => {
                let decimal = parse_decimal(json, Bounds::default())?;
                write_zigzag(decimal.scale.into(), output);
                write_bytes(&decimal.unscaled, output);
            }
            Self::ZonedTimestamp => {
                logical::check_zoned_timestamp(json)?;
                write_bytes(json.as_str().unwrap_or_default().as_bytes(), output);
            }
            Self::TextUuid => {
                logical::uuid(json)?;
                write_bytes(json.as_str().unwrap_or_default().as_bytes(), output);
            }
            Self::BinaryUuid => output.extend(logical::uuid(json)?),
        }
        Ok(())
    }
}

/// The name in Avro's specification, where it has one.
impl fmt::Display for Logical {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, unit) = match *self {
            Self::Temporal(Temporal::Time(unit)) => ("time", unit),
            Self::Temporal(Temporal::Instant(unit)) => ("timestamp", unit),
            Self::Temporal(Temporal::Local(unit)) => ("local-timestamp", unit),
            Self::Temporal(Temporal::Date) => return f.write_str("date"),
            Self::Decimal { scale, precision, .. } => {
                return write!(f, "decimal({precision}, {scale})");
            }
            Self::BigDecimal => return f.write_str("big-decimal"),
            Self::VariableScaleDecimal => return f.write_str(logical::VARIABLE_SCALE_DECIMAL),
            Self::ZonedTimestamp => return f.write_str(logical::ZONED_TIMESTAMP),
            Self::TextUuid | Self::BinaryUuid => return f.write_str("uuid"),
        };
        match unit {
            Unit::Milli => write!(f, "{name}-millis"),
            Unit::Micro => write!(f, "{name}-micros"),
            Unit::Nano => write!(f, "{name}-nanos"),
        }
    }
}

fn decimal(json: &Json<'_>, size: Option<usize>) -> Option<Logical> {
    let number = |key| json.get(key).map(|number| number.as_number_or_str()?.parse::<usize>().ok());
    let precision = number("precision")?.filter(|precision| *precision > 0)?;
    let scale = number("scale").unwrap_or(Some(0)).filter(|scale| *scale <= precision)?;
    Some(Logical::Decimal { scale: scale.try_into().ok()?, precision, size })
}

/// Kafka Connect also has scales that Avro does not allow: negative, or above the precision.
fn connect_decimal(json: &Json<'_>) -> Option<Logical> {
    json.get("connect.name").filter(|name| name.as_str() == Some(logical::CONNECT_DECIMAL))?;
    let Bounds { scale, precision } = Bounds::of_connect(json.get("connect.parameters")?)?;
    Some(Logical::Decimal { scale: scale?, precision: precision.unwrap_or(usize::MAX), size: None })
}

fn temporal(name: &str) -> Option<Temporal> {
    let Some((kind, unit)) = name.rsplit_once('-') else {
        return if name == "date" { Some(Temporal::Date) } else { Temporal::of_connect(name) };
    };
    let unit = match unit {
        "millis" => Unit::Milli,
        "micros" => Unit::Micro,
        "nanos" => Unit::Nano,
        _ => return None,
    };
    match kind {
        "time" => Some(Temporal::Time(unit)),
        "timestamp" => Some(Temporal::Instant(unit)),
        "local-timestamp" => Some(Temporal::Local(unit)),
        _ => None,
    }
}
