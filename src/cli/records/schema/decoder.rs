//! Shows the keys and values of `consume` by their schemas and formats.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, ValueEnum};
use highwater_cli_base::connect::Connection;
use highwater_cli_base::output::progress::note;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, usage};
use highwater_gateway_schema::payload::{Encoding, Payload, PayloadFormat, Registered, Rendered};
use highwater_layouts::InternalTopic;
use highwater_records::schema_id::RecordPart;

use super::FormatArguments;
use super::client::RegistryArguments;
use super::schemas::{Purpose, Schemas, Wanted};
use crate::record::Record;

const NOTES_MAX: usize = 10;

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct DecodeArguments {
    /// Print keys and values that have a schema id in the JSON encoding of Avro or Protobuf, using
    /// the schema registry; --decode=value leaves the keys alone
    #[arg(
        long,
        value_name = "FIELD,...",
        value_enum,
        value_delimiter = ',',
        num_args = 0..=1,
        require_equals = true,
        default_missing_values = ["key", "value"],
        conflicts_with_all = ["readable", "key_format", "value_format"]
    )]
    decode: Vec<Field>,
    #[command(flatten)]
    formats: FormatArguments,
    #[command(flatten)]
    registry: RegistryArguments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Field {
    Key,
    Value,
}

/// Data that cannot be decoded is left as it is, with a note. A registry that cannot be reached is
/// an error.
pub(crate) struct RecordDecoder {
    arguments: DecodeArguments,
    schemas: Schemas,
    notes: usize,
}

type Rendering<'a> = Result<(Rendered, Option<Registered<'a>>), String>;

impl DecodeArguments {
    pub(crate) fn decoder(
        &self,
        connection: &Connection,
    ) -> Result<Option<RecordDecoder>, CommandError> {
        if self.decode.is_empty() && !self.formats.is_given() {
            let message = "--registry needs --decode, --readable or a format";
            let unused = |_| Err(usage(message));
            return self.registry.registry.as_ref().map_or(Ok(None), unused);
        }
        let schemas = Schemas::new(Ok(self.registry.client(connection)?));
        Ok(Some(RecordDecoder { arguments: self.clone(), schemas, notes: 0 }))
    }

    fn format_of(&self, part: RecordPart) -> Option<PayloadFormat> {
        let field = if part == RecordPart::Key { Field::Key } else { Field::Value };
        self.formats.of(part).or(self.decode.contains(&field).then_some(PayloadFormat::Auto))
    }
}

impl RecordDecoder {
    /// Whether `--json` prints payloads. With `--decode` it prints their JSON as strings.
    pub(crate) fn has_payloads(&self) -> bool {
        self.arguments.formats.is_given()
    }

    /// Replaces the key and the value with their text.
    pub(crate) async fn decode(
        &mut self,
        topic: &str,
        record: &Record,
    ) -> Result<Record, CommandError> {
        let mut decoded = record.clone();
        for (part, bytes) in
            [(RecordPart::Key, &mut decoded.key), (RecordPart::Value, &mut decoded.value)]
        {
            let Some((stored, format)) = bytes.as_mut().zip(self.arguments.format_of(part)) else {
                continue;
            };
            match render(&mut self.schemas, topic, record, part, format).await? {
                Some(Ok((rendered, _))) if format.serializer().is_some() => {
                    *stored = rendered.json.trim_matches('"').into();
                }
                // `produce` reads one record from each line.
                Some(Ok((rendered, _))) if format == PayloadFormat::Readable => {
                    *stored = rendered.json.replace(['\n', '\r'], " ").into();
                }
                Some(Ok((rendered, _))) => *stored = rendered.json.into(),
                Some(Err(cause)) => self.note_failure(part, record, &cause),
                None if format == PayloadFormat::Base64 => {
                    *stored = STANDARD.encode(&stored).into()
                }
                None => {}
            }
        }
        Ok(decoded)
    }

    /// Returns the JSON of the payloads of the key and the value, where they have a format.
    pub(crate) async fn payloads(
        &mut self,
        topic: &str,
        record: &Record,
    ) -> Result<[Option<String>; 2], CommandError> {
        let mut payloads = [None, None];
        for (part, json) in [RecordPart::Key, RecordPart::Value].into_iter().zip(&mut payloads) {
            let Some((bytes, format)) = bytes_of(record, part).zip(self.arguments.format_of(part))
            else {
                continue;
            };
            let payload = match render(&mut self.schemas, topic, record, part, format).await? {
                Some(Ok((rendered, schema))) => {
                    Payload::rendered(bytes, rendered, usize::MAX).reproducing(bytes, schema)
                }
                Some(Err(cause)) => Payload::plain(bytes, format, usize::MAX).with_error(cause),
                None => Payload::plain(bytes, format, usize::MAX),
            };
            if let Some(cause) = &payload.error {
                self.note_failure(part, record, cause);
            }
            *json = Some(serde_json::to_string(&payload).expect("it has only string keys"));
        }
        Ok(payloads)
    }

    fn note_failure(&mut self, part: RecordPart, record: &Record, cause: &str) {
        if self.notes < NOTES_MAX {
            self.notes += 1;
            let end = if self.notes == NOTES_MAX { "; omitting further notes" } else { "" };
            let cause = printable(cause);
            note(&format!(
                "cannot decode the {} at offset {}: {cause}{end}",
                part.name(),
                record.offset
            ));
        }
    }
}

/// Returns `None` if the bytes stand for themselves.
async fn render<'a>(
    schemas: &'a mut Schemas,
    topic: &str,
    record: &'a Record,
    part: RecordPart,
    format: PayloadFormat,
) -> Result<Option<Rendering<'a>>, CommandError> {
    let bytes = bytes_of(record, part).unwrap_or_default();
    if let Some(topic) = InternalTopic::named(topic)
        && format == PayloadFormat::Readable
    {
        let json = topic.show(record.key.as_deref(), (part == RecordPart::Value).then_some(bytes));
        return Ok(Some(json.map(|json| (Rendered::new(Encoding::Internal, json), None))));
    }
    let Some((framed, notation)) =
        part.unframe_owned(&record.headers, bytes).zip(format.notation())
    else {
        let Some(rendered) = Rendered::of(bytes, format) else { return Ok(None) };
        return Ok(Some(rendered.map(|shown| (shown, None)).map_err(|error| error.to_string())));
    };
    let origin = framed.origin.map(String::from);
    let subject = part.subject_of(topic);
    let wanted = Wanted { id: framed.id, subject, origin, purpose: Purpose::Read };
    let known = match schemas.get(&wanted).await? {
        Err(_) if framed.may_be_accidental() => return Ok(None),
        Err(cause) => return Ok(Some(Err(cause.clone()))),
        Ok(known) => known,
    };
    if part == RecordPart::Key
        && let Err(cause) = framed.check_key(topic, &known.subject)
    {
        return Ok(Some(Err(cause)));
    }
    Ok(Some(match known.schema.render(framed, notation, usize::MAX) {
        Ok(mut rendered) => {
            rendered.schema_id = Some(known.id);
            rendered.schema_context.clone_from(&known.context);
            Ok((rendered, Some(known.registered(part, &record.headers))))
        }
        Err(error) => Err(error.cause.to_string()),
    }))
}

fn bytes_of(record: &Record, part: RecordPart) -> Option<&[u8]> {
    match part {
        RecordPart::Key => record.key.as_deref(),
        RecordPart::Value => record.value.as_deref(),
    }
}
