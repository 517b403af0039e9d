//! From a payload to the bytes that are stored.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_log::{Framed, Guid, RecordPart, SchemaId};

use super::{Encoding, Payload, connect, parse_serialized, show_serialized};
use crate::document::{Json, check_unique_names, is_same};
use crate::error::InvalidRecord;
use crate::limits::TreeSize;
use crate::scalar::base64;
use crate::{Notation, Schema};

/// Stored bytes with a larger tree are not those of the data, whose size the caller has charged.
const TREE_BYTES_PER_DATA_BYTE: usize = 64;

/// The schema of a key or value, and the record's headers, which may hold its id.
#[derive(Clone, Copy, Debug)]
pub struct Registered<'a> {
    pub id: i32,
    /// Older registries have none.
    pub guid: Option<Guid>,
    pub schema: &'a Schema,
    pub part: RecordPart,
    pub headers: &'a [(String, Option<Vec<u8>>)],
}

impl Payload {
    /// The id of the schema that [`Self::to_bytes`] needs, unless it is the latest of the subject.
    pub fn wanted_schema(
        &self,
        part: RecordPart,
        headers: &[(String, Option<Vec<u8>>)],
    ) -> Option<SchemaId> {
        let in_header = part.unframe_owned(headers, &[]).map(|framed| framed.id);
        in_header.or(self.schema_id.map(SchemaId::Number))
    }

    /// [`Encoding::Readable`] needs `schema`.
    pub fn to_bytes(&self, schema: Option<Registered<'_>>) -> Result<Vec<u8>, InvalidRecord> {
        if self.truncated {
            return Err(InvalidRecord::new("the data is truncated"));
        }
        if self.schema_id.is_some() && self.encoding != Encoding::Readable {
            return Err(InvalidRecord::new("only the encoding readable takes a schema_id"));
        }
        if self.envelope.is_some() && self.encoding != Encoding::Connect {
            return Err(InvalidRecord::new("only the encoding connect takes an envelope"));
        }
        if let Some(registered) = schema.filter(|registered| !self.means(*registered)) {
            return Err(InvalidRecord::new(format_args!(
                "the {} was read with another schema than the one with the id {} in this topic's \
                 context; without schema_id and schema_guid, the latest of the subject is used",
                registered.part.name(),
                registered.id
            )));
        }
        let stored = self.stored.as_ref().map(|text| STANDARD.decode(text)).transpose();
        match stored.map_err(|_| InvalidRecord::new("stored is not base64"))? {
            Some(stored) if self.is_rendering_of(&stored, schema) => Ok(stored),
            _ => self.encode(schema),
        }
    }

    /// Each context and each registry has its own ids.
    fn means(&self, registered: Registered<'_>) -> bool {
        match self.schema_guid.as_deref().zip(registered.guid) {
            Some((wanted, found)) => Guid::parse(wanted) == Some(found),
            None => self.schema_id.is_none_or(|wanted| wanted == registered.id),
        }
    }

    fn is_rendering_of(&self, stored: &[u8], schema: Option<Registered<'_>>) -> bool {
        let json = match self.encoding {
            Encoding::Schema | Encoding::Internal | Encoding::Text | Encoding::Base64 => None,
            Encoding::Readable => schema.and_then(|schema| self.render_by(schema, stored)),
            Encoding::Connect => connect::render(stored)
                .and_then(Result::ok)
                .filter(|rendered| rendered.envelope == self.envelope)
                .map(|rendered| rendered.json),
            Encoding::Json => super::embed(str::from_utf8(stored).unwrap_or_default())
                .map(|json| json.get().to_owned()),
            serializer => show_serialized(serializer, stored).ok(),
        };
        json.is_some_and(|json| is_same(&json, self.data.get()))
    }

    fn render_by(&self, registered: Registered<'_>, stored: &[u8]) -> Option<String> {
        let framed = registered.part.unframe_owned(registered.headers, stored)?;
        let is_other = matches!(framed.id, SchemaId::Number(id) if id != registered.id);
        let tree_bytes_max = TREE_BYTES_PER_DATA_BYTE * self.data.get().len().max(1024);
        let rendered = registered.schema.render(framed, Notation::Readable, tree_bytes_max).ok()?;
        (!is_other).then_some(rendered.json)
    }

    fn encode(&self, schema: Option<Registered<'_>>) -> Result<Vec<u8>, InvalidRecord> {
        let data = self.data.get();
        let json = || Json::parse(data, &mut TreeSize::default());
        let missing = |what| InvalidRecord::new(format_args!("the encoding needs {what}"));
        if matches!(self.encoding, Encoding::Readable | Encoding::Connect) {
            check_unique_names(data)?;
        }
        match self.encoding {
            Encoding::Readable => self.encode_by(schema.ok_or_else(|| missing("a registry"))?),
            Encoding::Connect => {
                connect::encode(self.envelope.as_ref().ok_or_else(|| missing("an envelope"))?, data)
            }
            Encoding::Schema => Err(InvalidRecord::new(
                "the encoding schema cannot be produced; read the record with format=readable",
            )),
            Encoding::Internal => {
                Err(InvalidRecord::new("only the broker writes internal records"))
            }
            Encoding::Json => Ok(data.into()),
            Encoding::Text => match json()? {
                Json::String(text) => Ok(text.into_owned().into()),
                other => Err(InvalidRecord::expected("a string", other.kind())),
            },
            Encoding::Base64 => base64(&json()?),
            serializer => parse_serialized(serializer, &json()?),
        }
    }

    fn encode_by(&self, registered: Registered<'_>) -> Result<Vec<u8>, InvalidRecord> {
        let Registered { id, schema, part, headers, .. } = registered;
        let [indexes, body] = schema.compose(self.data.get())?;
        let names_these =
            |header: Framed<'_>| indexes.is_empty() || *header.protobuf_payload() == indexes;
        match part.unframe_owned(headers, &[]) {
            None => Ok(SchemaId::Number(id).frame(&[indexes, body].concat())),
            Some(header) if names_these(header) => Ok(body),
            Some(_) => Err(InvalidRecord::new(format_args!(
                "the header {} names another message",
                part.header_name()
            ))),
        }
    }
}
