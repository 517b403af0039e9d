//! Avro, Protobuf and JSON Schema as a schema registry needs them: parsing, canonical and
//! normalized text, compatibility, and conversion between JSON and record payloads.
//!
//! The crate does no I/O. Schemas and records are untrusted: `limits` bounds the stack, time and
//! memory of every operation. docs/gateway/schema-formats.md has the rules.

#![deny(unsafe_code)]

mod avro;
mod compatibility;
mod document;
mod error;
mod example;
mod json;
mod limits;
mod logical;
pub mod payload;
mod protobuf;
mod records;
mod scalar;
#[cfg(test)]
mod tests;
mod varint;

use std::borrow::Cow;
use std::collections::HashSet;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

pub(crate) use self::compatibility::Incompatibility;
pub use self::compatibility::Strictness;
pub use self::document::comparable_json;
pub use self::error::{InvalidRecord, InvalidSchema};
use self::limits::check_name;
pub use self::limits::{REFERENCES_MAX, SCHEMA_BYTES_MAX, TOTAL_BYTES_MAX};
pub use self::logical::parse_instant;
pub use self::records::NotRendered;
pub use self::scalar::Decimal;

/// Precedes the label of an Avro union with [`Labels::Marked`].
pub const LABEL_MARK: char = '\0';

/// A schema language: Confluent's `schemaType`.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "UPPERCASE")]
pub enum Format {
    #[default]
    Avro,
    Protobuf,
    Json,
}

impl Format {
    pub(crate) const ALL: [Format; 3] = [Format::Avro, Format::Protobuf, Format::Json];

    pub fn name(self) -> &'static str {
        match self {
            Format::Avro => "AVRO",
            Format::Protobuf => "PROTOBUF",
            Format::Json => "JSON",
        }
    }

    pub fn from_name(name: &str) -> Option<Format> {
        Format::ALL.into_iter().find(|format| format.name() == name)
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The two forms of JSON for the records of Avro and Protobuf.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notation {
    /// Avro's JSON encoding, and Protobuf's JSON mapping.
    Standard,
    /// Decimals, dates and unions as people write them.
    Readable,
}

/// How the names of the branches of Avro's unions are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Labels {
    Plain,
    /// For a filter, which must tell a label from the name of a field.
    Marked,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Style {
    pub notation: Notation,
    pub labels: Labels,
}

impl From<Notation> for Style {
    fn from(notation: Notation) -> Self {
        Self { notation, labels: Labels::Plain }
    }
}

/// A valid schema, with everything that it references.
pub struct Schema {
    texts: Texts,
    model: Model,
    source_bytes: usize,
}

enum Model {
    Avro(avro::Model),
    Protobuf(protobuf::Model),
    Json(json::Model),
}

impl Schema {
    /// `references` is the transitive closure, with each schema after those that it references.
    /// A Protobuf schema is .proto text or a base64 `FileDescriptorProto`.
    ///
    /// The largest schemas take seconds: do not call this on an async thread.
    pub fn parse(
        format: Format,
        text: &str,
        references: &[Reference],
    ) -> Result<Schema, InvalidSchema> {
        let source_bytes = check_sizes(text, references)?;
        let (model, texts) = contain_panic(InvalidSchema::new, || match format {
            Format::Avro => avro::parse(text, references).map(|(m, t)| (Model::Avro(m), t)),
            Format::Json => json::parse(text, references).map(|(m, t)| (Model::Json(m), t)),
            Format::Protobuf => {
                protobuf::parse(text, references).map(|(m, t)| (Model::Protobuf(m), t))
            }
        })?;
        // Either text may be stored, and must then parse again.
        check_sizes(&texts.canonical, references)?;
        check_sizes(&texts.normalized, references)?;
        Ok(Schema { texts, model, source_bytes })
    }

    /// Estimates the peak memory that [`Self::parse`] takes for a schema or for a reference.
    pub fn parsing_bytes(format: Format, text: &str) -> usize {
        // Measured with the densest schemas of each format, under the longest namespace.
        let weight = |byte| match (format, byte) {
            (Format::Protobuf, b'{' | b';') => 3072,
            (Format::Avro | Format::Json, b'{') => 1024,
            (_, b',' | b'[') => 256,
            _ => 16,
        };
        text.bytes().map(weight).sum()
    }

    /// The checks that only a newly registered schema must pass: Avro's rules for names and default
    /// values. Older registries did not apply them, so `parse` does not either.
    pub fn check_new(&self) -> Result<(), InvalidSchema> {
        match &self.model {
            Model::Avro(model) => model.strict.clone(),
            Model::Protobuf(_) | Model::Json(_) => Ok(()),
        }
    }

    pub fn format(&self) -> Format {
        match self.model {
            Model::Avro(_) => Format::Avro,
            Model::Protobuf(_) => Format::Protobuf,
            Model::Json(_) => Format::Json,
        }
    }

    /// What `RecordNameStrategy` makes a subject from: the full name of Avro's top-level type or of
    /// Protobuf's first message, or the `title` of a JSON Schema.
    pub fn record_name(&self) -> Option<String> {
        match &self.model {
            Model::Avro(model) => model.record_name().map(str::to_owned),
            Model::Protobuf(model) => model.record_name(),
            Model::Json(model) => model.title.clone(),
        }
    }

    /// The text that a registry stores, returns and compares.
    pub fn canonical(&self) -> &str {
        &self.texts.canonical
    }

    /// What replaces the canonical text under `normalize=true`.
    pub fn normalized(&self) -> &str {
        &self.texts.normalized
    }

    /// The canonical text without what other registries print differently: the notation of numbers
    /// in a JSON Schema, and the layout of the values of Protobuf's options. It is not for storing.
    pub fn comparable(&self) -> Cow<'_, str> {
        match &self.model {
            Model::Avro(_) => self.canonical().into(),
            Model::Protobuf(model) => {
                model.comparable.as_deref().unwrap_or(self.canonical()).into()
            }
            Model::Json(_) => document::with_plain_numbers(self.canonical()).into(),
        }
    }

    /// Like [`Self::comparable`], for the normalized text.
    pub fn comparable_normalized(&self) -> Cow<'_, str> {
        match &self.model {
            Model::Avro(_) | Model::Protobuf(_) => self.normalized().into(),
            Model::Json(_) => document::with_plain_numbers(self.normalized()).into(),
        }
    }

    /// For a Protobuf descriptor, the normalized text without the options that Confluent's registry
    /// drops from it.
    pub fn without_custom_options(&self) -> Option<&str> {
        match &self.model {
            Model::Protobuf(model) => model.without_custom_options.as_deref(),
            Model::Avro(_) | Model::Json(_) => None,
        }
    }

    /// The fields of Avro's top-level record or of Protobuf's top-level messages, or the properties
    /// of a JSON Schema's root.
    pub fn top_level_fields(&self) -> HashSet<String> {
        match &self.model {
            Model::Avro(model) => model.top_level_fields(),
            Model::Protobuf(model) => model.top_level_fields(),
            Model::Json(model) => model.top_level_fields(),
        }
    }

    /// For an Avro schema with references, the normalized text of the same schema without any.
    pub fn inlined(&self) -> Option<&str> {
        match &self.model {
            Model::Avro(model) => model.inlined.as_deref(),
            Model::Protobuf(_) | Model::Json(_) => None,
        }
    }

    /// The base64 `FileDescriptorProto` of a Protobuf schema.
    pub fn serialized(&self) -> Option<String> {
        match &self.model {
            Model::Protobuf(model) => Some(model.serialized()),
            Model::Avro(_) | Model::Json(_) => None,
        }
    }

    /// Why this schema, the reader, cannot read all that `writer` can write. Empty if it can.
    ///
    /// The largest schemas take seconds: do not call this on an async thread.
    pub fn incompatibilities(
        &self,
        writer: &Schema,
        strictness: Strictness,
    ) -> Vec<Incompatibility> {
        match (&self.model, &writer.model) {
            (Model::Avro(reader), Model::Avro(writer)) => avro::compare(reader, writer, strictness),
            (Model::Protobuf(reader), Model::Protobuf(writer)) => {
                protobuf::compare(reader, writer, strictness)
            }
            (Model::Json(reader), Model::Json(writer)) => json::compare(reader, writer, strictness),
            _ => {
                let reader = self.format();
                let writer = writer.format();
                let problem = format!("is {reader} in the reader and {writer} in the writer");
                vec![Incompatibility::new("SCHEMA_TYPE_CHANGED", "/", "", &problem)]
            }
        }
    }

    /// An estimate of the heap memory that this value holds.
    pub fn memory_bytes(&self) -> usize {
        let structure = match &self.model {
            Model::Avro(model) => model.memory_bytes(),
            Model::Protobuf(model) => model.memory_bytes(),
            Model::Json(model) => model.memory_bytes(),
        };
        structure + 2 * self.source_bytes + self.canonical().len() + self.normalized().len()
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Schema").field(&self.format()).field(&self.canonical()).finish()
    }
}

const PANICKED: &str = "the input caused an internal error, which is in the broker's log";

/// The libraries assert some properties of their input. A stored schema or record that violates one
/// must not stop the task that loads or reads it. `work` changes no shared state.
fn contain_panic<T, E>(
    error: fn(&'static str) -> E,
    work: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err(error(PANICKED)))
}

/// A schema that another one uses.
#[derive(Clone, Debug)]
pub struct Reference {
    /// Avro: the full name of the type. Protobuf: the import path. JSON Schema: the URI in `$ref`.
    pub name: String,
    pub text: Arc<str>,
}

struct Texts {
    canonical: String,
    normalized: String,
}

/// Returns the size of all texts together.
fn check_sizes(text: &str, references: &[Reference]) -> Result<usize, InvalidSchema> {
    let exceeds = |what: &str, limit: usize| {
        Err(InvalidSchema::new(format_args!("{what} exceeds the limit of {limit}")))
    };
    if references.len() > REFERENCES_MAX {
        return exceeds("the number of references", REFERENCES_MAX);
    }
    references.iter().try_for_each(|reference| check_name(&reference.name))?;
    let sizes = || references.iter().map(|reference| reference.text.len()).chain([text.len()]);
    if sizes().any(|size| size > SCHEMA_BYTES_MAX) {
        return exceeds("the schema's size in bytes", SCHEMA_BYTES_MAX);
    }
    match sizes().sum() {
        total @ ..=TOTAL_BYTES_MAX => Ok(total),
        _ => exceeds("the size in bytes of the schema and its references", TOTAL_BYTES_MAX),
    }
}
