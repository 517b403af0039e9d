//! Turns the keys and values of `produce` into bytes by their formats.

use std::collections::HashMap;

use clap::Args;
use highwater_cli_base::connect::Connection;
use highwater_cli_base::output::progress::note;
use highwater_cli_base::output::table::printable;
use highwater_gateway_schema::payload::{Encoding, Payload, PayloadFormat};
use highwater_records::schema_id::{RecordPart, Route, SchemaId};
use serde_json::value::RawValue;

use super::FormatArguments;
use super::client::RegistryArguments;
use super::schemas::{Purpose, Schemas, Wanted};
use crate::record::Header;
use crate::record::json::JsonRecord;

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct EncodeArguments {
    /// Read keys and values in the JSON encoding of Avro or Protobuf, as `consume --decode` prints
    /// them, and encode them by the latest schema of their subject
    #[arg(long, conflicts_with_all = ["readable", "key_format", "value_format"])]
    encode: bool,
    #[command(flatten)]
    formats: FormatArguments,
    #[command(flatten)]
    registry: RegistryArguments,
}

pub(crate) struct RecordEncoder {
    topic: String,
    arguments: EncodeArguments,
    /// Those of `--header`.
    headers: Vec<Header>,
    schemas: Schemas,
    /// The id of each subject's latest version when it was first needed, if it has one.
    latest: HashMap<RecordPart, Option<SchemaId>>,
}

impl EncodeArguments {
    pub(crate) fn is_given(&self) -> bool {
        self.encode || self.formats.is_given()
    }

    /// True if values are written as JSON or as numbers.
    pub(crate) fn has_no_blank_values(&self) -> bool {
        let format = self.format_of(RecordPart::Value);
        !matches!(format, None | Some(PayloadFormat::Text | PayloadFormat::Base64))
    }

    fn format_of(&self, part: RecordPart) -> Option<PayloadFormat> {
        self.formats.of(part).or(self.encode.then_some(PayloadFormat::Auto))
    }

    pub(crate) fn encoder(
        &self,
        connection: &Connection,
        topic: &str,
        headers: &[Header],
    ) -> RecordEncoder {
        RecordEncoder {
            topic: topic.to_owned(),
            arguments: self.clone(),
            headers: headers.to_vec(),
            schemas: Schemas::new(self.registry.client(connection)),
            latest: HashMap::new(),
        }
    }
}

impl RecordEncoder {
    /// A payload says its own encoding. Text has the format of the options.
    pub(crate) async fn encode(&mut self, record: &mut JsonRecord) -> Result<(), String> {
        let [key_payload, value_payload] = std::mem::take(&mut record.payloads);
        for (part, json, bytes) in [
            (RecordPart::Key, key_payload, &mut record.key),
            (RecordPart::Value, value_payload, &mut record.value),
        ] {
            let invalid = |cause: String| format!("invalid {}: {}", part.name(), printable(&cause));
            let payload = match (json, bytes.as_deref()) {
                (Some(json), _) => {
                    Some(serde_json::from_str(&json).map_err(|error| invalid(error.to_string()))?)
                }
                (None, Some(text)) => self.payload_of(part, text).await.map_err(invalid)?,
                (None, None) => None,
            };
            if let Some(payload) = payload {
                let headers = [record.headers.as_slice(), &self.headers].concat();
                *bytes = Some(self.bytes_of(part, &payload, &headers).await.map_err(invalid)?);
            }
        }
        Ok(())
    }

    /// Returns `None` if the text is produced unchanged.
    async fn payload_of(
        &mut self,
        part: RecordPart,
        text: &[u8],
    ) -> Result<Option<Payload>, String> {
        let encoding = match self.arguments.format_of(part) {
            Some(PayloadFormat::Auto) => self.latest(part).await?.map(|_| Encoding::Schema),
            Some(PayloadFormat::Readable) => self.latest(part).await?.map(|_| Encoding::Readable),
            Some(PayloadFormat::Base64) => Some(Encoding::Base64),
            format => format.and_then(PayloadFormat::serializer),
        };
        let Some(encoding) = encoding else { return Ok(None) };
        let text = str::from_utf8(text).map_err(|_| "it is not UTF-8")?.trim();
        Ok(Some(match (encoding, RawValue::from_string(text.to_owned())) {
            (Encoding::Readable | Encoding::Schema, Err(error)) => {
                return Err(format!("it is not JSON: {error}"));
            }
            (Encoding::Base64, _) | (_, Err(_)) => Payload::string(encoding, text),
            (_, Ok(json)) => Payload::new(encoding, json),
        }))
    }

    async fn bytes_of(
        &mut self,
        part: RecordPart,
        payload: &Payload,
        headers: &[Header],
    ) -> Result<Vec<u8>, String> {
        let is_standard = payload.encoding == Encoding::Schema && self.arguments.encode;
        if payload.encoding != Encoding::Readable && !is_standard {
            return payload.to_bytes(None).map_err(|error| error.to_string());
        }
        let subject = part.subject_of(&self.topic);
        let id = match payload.wanted_schema(part, headers) {
            Some(id) => id,
            None => self.latest(part).await?.ok_or_else(|| format!("{subject} has no schema"))?,
        };
        let Route { origin, target } = Route::of_owned(headers);
        let wanted = Wanted { id, subject, origin, purpose: Purpose::Produce { target } };
        let found = self.schemas.get(&wanted).await.map_err(|error| error.to_string())?;
        let schema = found.as_ref().map_err(String::clone)?.registered(part, headers);
        if !is_standard {
            return payload.to_bytes(Some(schema)).map_err(|error| error.to_string());
        }
        if part.unframe_owned(headers, &[]).is_some() {
            return Err("its schema id is in a header, which only --readable supports".to_owned());
        }
        let body = schema.schema.encode(payload.data.get(), None);
        Ok(SchemaId::Number(schema.id).frame(&body.map_err(|error| error.to_string())?))
    }

    async fn latest(&mut self, part: RecordPart) -> Result<Option<SchemaId>, String> {
        if let Some(known) = self.latest.get(&part) {
            return Ok(*known);
        }
        let subject = part.subject_of(&self.topic);
        let id = self.schemas.latest(&subject).await.map_err(|error| error.to_string())?;
        if id.is_none() {
            note(&format!(
                "the subject {subject} does not exist, so {}s are not encoded",
                part.name()
            ));
        }
        self.latest.insert(part, id);
        Ok(id)
    }
}
