//! Records as JSON. Keys, values and the values of headers are text, or base64 on request.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use highwater_monitoring::ControlError;
use highwater_testing::{Header, NewRecord, Record};
use serde_json::{Value, json};

use super::fields::{Fields, required};
use super::{Control, Response, refusal};

#[derive(Clone, Copy)]
pub(super) enum Encoding {
    Text,
    Base64,
}

pub(super) fn produce(control: &Control) -> Response {
    let fields = control.fields(&["topic", "records", "encoding"])?;
    let topic = required("topic", fields.text("topic"))?;
    let encoding = Encoding::of(&fields)?;
    let records = required("records", fields.array("records"))?;
    let records: Vec<_> =
        records.iter().map(|record| encoding.parse(record)).collect::<Result<_, _>>()?;
    let places = control.cluster.produce(&topic, records).map_err(refusal)?.into_iter();
    Ok(places
        .map(|(partition, offset)| json!({ "partition": partition, "offset": offset }))
        .collect())
}

impl Encoding {
    pub(super) fn of(fields: &Fields) -> Result<Self, ControlError> {
        let given = fields.get("encoding", "text or base64", |value| match value.as_str()? {
            "text" => Some(Self::Text),
            "base64" => Some(Self::Base64),
            _ => None,
        });
        Ok(given?.unwrap_or(Self::Text))
    }

    fn parse(self, record: &Value) -> Result<NewRecord, ControlError> {
        let known = ["key", "value", "headers", "partition", "timestamp"];
        let fields = Fields::of("a record", record, &known)?;
        let headers = fields.array("headers")?.unwrap_or_default().iter();
        Ok(NewRecord {
            key: self.decode(&fields, "key")?,
            value: self.decode(&fields, "value")?,
            headers: headers.map(|header| self.parse_header(header)).collect::<Result<_, _>>()?,
            partition: fields.number("partition")?,
            timestamp: fields.number("timestamp")?,
        })
    }

    fn parse_header(self, header: &Value) -> Result<Header, ControlError> {
        let fields = Fields::of("a header", header, &["name", "value"])?;
        Ok((required("name", fields.text("name"))?, self.decode(&fields, "value")?))
    }

    fn decode(self, fields: &Fields, key: &str) -> Result<Option<Vec<u8>>, ControlError> {
        match self {
            Self::Text => Ok(fields.text(key)?.map(String::into_bytes)),
            Self::Base64 => {
                fields.get(key, "base64", |value| BASE64_STANDARD.decode(value.as_str()?).ok())
            }
        }
    }

    pub(super) fn describe(self, record: &Record) -> Response {
        let mut headers = Vec::new();
        for (name, value) in &record.headers {
            headers.push(json!({ "name": name, "value": self.encode(value, record)? }));
        }
        Ok(json!({
            "partition": record.partition,
            "offset": record.offset,
            "timestamp": record.timestamp,
            "key": self.encode(&record.key, record)?,
            "value": self.encode(&record.value, record)?,
            "headers": headers,
        }))
    }

    fn encode(self, bytes: &Option<Vec<u8>>, record: &Record) -> Response {
        let Some(bytes) = bytes else { return Ok(Value::Null) };
        match self {
            Self::Base64 => Ok(BASE64_STANDARD.encode(bytes).into()),
            Self::Text => str::from_utf8(bytes).map(Value::from).map_err(|_| {
                ControlError::Conflict(format!(
                    "the record at offset {} of partition {} is not UTF-8; set encoding to base64",
                    record.offset, record.partition
                ))
            }),
        }
    }
}
