//! Prints records as Kafka's `DefaultMessageFormatter` does, with keys and values as Java shows
//! them after one of Kafka's deserializers. The committed offsets in `__consumer_offsets` can be
//! printed as by `OffsetsMessageFormatter`, with the decoder of `highwater dump`.

use std::borrow::Cow;
use std::fmt::{Display, UpperExp};
use std::io::Write;

use highwater_cli_base::kafka_tools::{Exception, Failure, Properties};
use highwater_layouts::InternalTopic;
use highwater_types::PartitionIndex;
use serde_json::Value;

use crate::record::Record;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field {
    Timestamp,
    Partition,
    Offset,
    Delivery,
    Epoch,
    Headers,
    Key,
    Value,
}

/// The fields in the order in which they are printed, with the property that enables each.
const FIELDS: [(&str, Field); 8] = [
    ("print.timestamp", Field::Timestamp),
    ("print.partition", Field::Partition),
    ("print.offset", Field::Offset),
    ("print.delivery", Field::Delivery),
    ("print.epoch", Field::Epoch),
    ("print.headers", Field::Headers),
    ("print.key", Field::Key),
    ("print.value", Field::Value),
];

#[derive(Debug)]
pub(super) struct Formatter {
    fields: Vec<Field>,
    key: Deserializer,
    value: Deserializer,
    headers: Deserializer,
    field_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
    /// The label of timestamps: `CreateTime` or `LogAppendTime`.
    pub(super) timestamp_type: String,
}

impl Formatter {
    pub(super) fn new(mut properties: Properties) -> Result<Self, Failure> {
        let mut deserializer = |key| Deserializer::named(key, properties.take(key).as_deref());
        let key = deserializer("key.deserializer")?;
        let value = deserializer("value.deserializer")?;
        let headers = deserializer("headers.deserializer")?;
        let mut fields = FIELDS.to_vec();
        fields.retain(|(key, field)| properties.take_bool(key).unwrap_or(*field == Field::Value));
        let mut text =
            |key, default: &str| properties.take(key).unwrap_or_else(|| default.to_owned());
        let formatter = Self {
            fields: fields.into_iter().map(|(_, field)| field).collect(),
            key,
            value,
            headers,
            field_separator: text("key.separator", "\t"),
            line_separator: text("line.separator", "\n"),
            headers_separator: text("headers.separator", ","),
            null_literal: text("null.literal", "null"),
            timestamp_type: "CreateTime".to_owned(),
        };
        properties.finish()?;
        Ok(formatter)
    }

    pub(super) fn prints_timestamps(&self) -> bool {
        self.fields.contains(&Field::Timestamp)
    }

    pub(super) fn write(
        &self,
        partition: PartitionIndex,
        record: &Record,
        out: &mut dyn Write,
    ) -> Result<(), Failure> {
        for (index, field) in self.fields.iter().enumerate() {
            match field {
                Field::Timestamp => {
                    write!(out, "{}:{}", self.timestamp_type, record.timestamp.get())?
                }
                Field::Partition => write!(out, "Partition:{partition}")?,
                Field::Offset => write!(out, "Offset:{}", record.offset)?,
                // Kafka's console consumer passes neither to its formatter.
                Field::Delivery => write!(out, "Delivery:NOT_PRESENT")?,
                Field::Epoch => write!(out, "Epoch:NOT_PRESENT")?,
                Field::Headers => self.write_headers(record, out)?,
                Field::Key => self.write_bytes(self.key, record.key.as_deref(), out)?,
                Field::Value => self.write_bytes(self.value, record.value.as_deref(), out)?,
            }
            let is_last = index + 1 == self.fields.len();
            let separator = if is_last { &self.line_separator } else { &self.field_separator };
            out.write_all(separator.as_bytes())?;
        }
        Ok(())
    }

    fn write_headers(&self, record: &Record, out: &mut dyn Write) -> Result<(), Failure> {
        if record.headers.is_empty() {
            return Ok(write!(out, "NO_HEADERS")?);
        }
        for (index, (name, value)) in record.headers.iter().enumerate() {
            write!(out, "{}{name}:", if index == 0 { "" } else { &self.headers_separator })?;
            self.write_bytes(self.headers, value.as_deref(), out)?;
        }
        Ok(())
    }

    fn write_bytes(
        &self,
        deserializer: Deserializer,
        bytes: Option<&[u8]>,
        out: &mut dyn Write,
    ) -> Result<(), Failure> {
        let text = bytes.map(|bytes| deserializer.text(bytes)).transpose()?;
        Ok(out.write_all(text.as_deref().unwrap_or(self.null_literal.as_bytes()))?)
    }
}

const PACKAGE: &str = "org.apache.kafka.common.serialization.";

#[derive(Clone, Copy, Debug)]
enum Deserializer {
    String,
    Short,
    Integer,
    Long,
    Float,
    Double,
}

impl Deserializer {
    /// `key` is the property that has named the class.
    fn named(key: &str, class: Option<&str>) -> Result<Self, Failure> {
        let Some(class) = class else { return Ok(Self::String) };
        match class.strip_prefix(PACKAGE) {
            // A UUID is stored as text.
            Some("StringDeserializer" | "UUIDDeserializer") => Ok(Self::String),
            Some("ShortDeserializer") => Ok(Self::Short),
            Some("IntegerDeserializer") => Ok(Self::Integer),
            Some("LongDeserializer") => Ok(Self::Long),
            Some("FloatDeserializer") => Ok(Self::Float),
            Some("DoubleDeserializer") => Ok(Self::Double),
            _ => Err(Failure::unsupported(&format!("{key}={class}"))),
        }
    }

    fn text(self, bytes: &[u8]) -> Result<Cow<'_, [u8]>, Failure> {
        let text = match self {
            Self::String => return Ok(bytes.into()),
            Self::Short => i16::from_be_bytes(self.exactly(bytes)?).to_string(),
            Self::Integer => i32::from_be_bytes(self.exactly(bytes)?).to_string(),
            Self::Long => i64::from_be_bytes(self.exactly(bytes)?).to_string(),
            Self::Float => as_in_java(f32::from_be_bytes(self.exactly(bytes)?)),
            Self::Double => as_in_java(f64::from_be_bytes(self.exactly(bytes)?)),
        };
        Ok(text.into_bytes().into())
    }

    fn exactly<const N: usize>(self, bytes: &[u8]) -> Result<[u8; N], Failure> {
        bytes.try_into().map_err(|_| {
            let message = format!("Size of data received by {self:?}Deserializer is not {N}");
            Failure::Thrown(Exception::kafka("Serialization", &message))
        })
    }
}

/// `Double.toString`: a fraction is always shown, and an exponent outside 0.001 to 10,000,000.
fn as_in_java<T: Copy + Display + UpperExp + Into<f64>>(number: T) -> String {
    let magnitude = number.into().abs();
    if !magnitude.is_finite() {
        return number.to_string().replace("inf", "Infinity");
    }
    let is_plain = magnitude == 0.0 || (1e-3..1e7).contains(&magnitude);
    let mut text = if is_plain { number.to_string() } else { format!("{number:E}") };
    if !text.contains('.') {
        text.insert_str(text.find('E').unwrap_or(text.len()), ".0");
    }
    text
}

/// The first two bytes of a key.
const OFFSET_COMMIT_TYPES: [[u8; 2]; 2] = [[0, 0], [0, 1]];
const KEY_FIELDS: [&str; 3] = ["group", "topic", "partition"];
const VALUE_FIELDS: [&str; 6] =
    ["offset", "leaderEpoch", "metadata", "commitTimestamp", "expireTimestamp", "topicId"];

/// Prints nothing for the other records of the topic.
pub(super) fn write_offset_commit(record: &Record, out: &mut dyn Write) -> Result<(), Failure> {
    let is_commit = |key: &&[u8]| OFFSET_COMMIT_TYPES.iter().any(|kind| key.starts_with(kind));
    let Some(key) = record.key.as_deref().filter(is_commit) else { return Ok(()) };
    let Ok(Some((key, value))) = InternalTopic::Offsets.decode(key, record.value.as_deref()) else {
        let message = format!("Could not read record at offset {}", record.offset);
        return Err(Failure::Thrown(Exception::new("java.lang.RuntimeException", &message)));
    };
    let key = part(&key, "type", &KEY_FIELDS);
    let value = part(&value, "version", &VALUE_FIELDS);
    Ok(write!(out, r#"{{"key":{key},"value":{value}}}"#)?)
}

/// Unlike `dump`, the formatter leaves the number in `tag` unquoted, and does not sort the fields.
fn part(decoded: &Value, tag: &str, order: &[&str]) -> String {
    let Some(number) = decoded[tag].as_str() else { return "null".to_owned() };
    let field = |name: &&str| Some(format!(r#""{name}":{}"#, decoded["data"].get(name)?));
    let fields = Vec::from_iter(order.iter().filter_map(field)).join(",");
    format!(r#"{{"{tag}":{number},"data":{{{fields}}}}}"#)
}

/// The expected texts follow the documentation of `Double.toString`.
#[test]
fn floating_point_numbers_are_printed_as_in_java() {
    let numbers = [1.0, -0.0, 0.001, 9.9e-4, 1e7, 9_999_999.5, -1.25e300, f64::NAN, -f64::INFINITY];
    assert_eq!(
        numbers.map(as_in_java),
        ["1.0", "-0.0", "0.001", "9.9E-4", "1.0E7", "9999999.5", "-1.25E300", "NaN", "-Infinity"]
    );
    assert_eq!(as_in_java(0.1_f32), "0.1");
}
