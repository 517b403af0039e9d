//! Converts between the payloads of records and JSON.

use highwater_log::Framed;

use super::error::InvalidRecord;
use super::example::Example;
use super::limits::TreeSize;
use super::payload::{Encoding, Rendered};
use super::{Model, Notation, Schema, Style, avro, contain_panic, json, protobuf};

/// Why [`Schema::render`] failed.
#[derive(Debug)]
pub struct NotRendered {
    pub cause: InvalidRecord,
    /// It may succeed with a higher limit.
    pub needs_memory: bool,
}

impl Schema {
    /// Converts standard JSON to the payload that follows the schema id. `message` is the full name
    /// of a Protobuf message, by default the first of the schema; the other formats ignore it.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, InvalidRecord> {
        contain_panic(InvalidRecord::new, || match &self.model {
            Model::Avro(model) => avro::encode(model, json, Notation::Standard),
            Model::Protobuf(model) => protobuf::encode(model, json, message),
            Model::Json(model) => model.encode(json),
        })
    }

    /// Like [`Self::encode`], for readable JSON. Returns Protobuf's message indexes, and the rest.
    pub(crate) fn compose(&self, json: &str) -> Result<[Vec<u8>; 2], InvalidRecord> {
        contain_panic(InvalidRecord::new, || match &self.model {
            Model::Avro(model) => Ok([Vec::new(), avro::encode(model, json, Notation::Readable)?]),
            Model::Protobuf(model) => protobuf::compose(model, json),
            Model::Json(model) => Ok([Vec::new(), model.encode(json)?]),
        })
    }

    /// Converts the payload that follows the schema id to standard JSON.
    pub fn decode(&self, payload: &[u8]) -> Result<String, InvalidRecord> {
        let rendered =
            self.render_payload(payload, Notation::Standard.into(), &mut TreeSize::default());
        rendered.map(|rendered| rendered.json)
    }

    /// Fails if the tree from which the JSON is written would exceed `tree_bytes_max`.
    pub fn render(
        &self,
        framed: Framed<'_>,
        style: impl Into<Style>,
        tree_bytes_max: usize,
    ) -> Result<Rendered, NotRendered> {
        let payload = match self.model {
            Model::Protobuf(_) => framed.protobuf_payload(),
            Model::Avro(_) | Model::Json(_) => framed.payload().into(),
        };
        let mut size = TreeSize::within(tree_bytes_max);
        let rendered = self.render_payload(&payload, style.into(), &mut size);
        rendered.map_err(|cause| NotRendered { cause, needs_memory: size.exceeds_memory() })
    }

    pub(crate) fn render_payload(
        &self,
        payload: &[u8],
        style: Style,
        size: &mut TreeSize,
    ) -> Result<Rendered, InvalidRecord> {
        let encoding = match style.notation {
            Notation::Standard => Encoding::Schema,
            Notation::Readable => Encoding::Readable,
        };
        contain_panic(InvalidRecord::new, || {
            let json = match &self.model {
                Model::Protobuf(model) if style.notation == Notation::Readable => {
                    protobuf::render(model, payload, size)?
                }
                Model::Protobuf(model) => protobuf::decode(model, payload, size)?,
                Model::Avro(model) => avro::decode(model, payload, style)?,
                Model::Json(_) => json::decode(payload)?,
            };
            Ok(Rendered::new(encoding, json))
        })
    }

    /// Returns the readable JSON of a made-up record, whose dates and times are those of `now_ms`.
    pub fn example(&self, now_ms: i64) -> Result<String, InvalidRecord> {
        let payload = contain_panic(InvalidRecord::new, || match &self.model {
            Model::Avro(model) => avro::example(model, Example::new(now_ms)),
            Model::Protobuf(model) => protobuf::example(model, Example::new(now_ms)),
            Model::Json(model) => model.example(now_ms).map(String::into_bytes),
        })?;
        let rendered =
            self.render_payload(&payload, Notation::Readable.into(), &mut TreeSize::default());
        rendered.map(|rendered| rendered.json)
    }
}
