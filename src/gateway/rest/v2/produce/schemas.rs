//! Encodes the keys and values of a request with schemas from the registry.

use std::collections::BTreeSet;
use std::ops::Range;

use highwater_broker::off_thread;
use highwater_broker::session::TopicRef;
use highwater_env::{BytePermit, Pool};
use highwater_gateway_registry::{Encoder, RecordsFor, SchemaSelector};
use highwater_gateway_schema::Format;
use highwater_gateway_service::error::ApiError;
use highwater_log::{RecordPart, Route, SchemaId};
use highwater_security::acl::Operation;

use super::request::{Entry, GivenSchema, Parsed, RecordList, in_record};
use super::{SchemaIds, Target};

/// Confluent's codes.
const KEY_SCHEMA_MISSING: u32 = 42201;
const VALUE_SCHEMA_MISSING: u32 = 42202;
const INVALID_SCHEMA: u32 = 42205;
const NOT_IN_SUBJECT: u32 = 42207;

/// Records in the wire format of the registry.
#[derive(Debug)]
pub(super) struct Encoded {
    pub(super) records: RecordList,
    pub(super) schema_ids: SchemaIds,
    /// What the records need beyond their JSON, since default values can make them larger.
    pub(super) memory: BytePermit,
    memory_bytes_max: usize,
}

impl Target<'_> {
    pub(super) async fn encode(self, format: Format, parsed: Parsed) -> Result<Encoded, ApiError> {
        let Parsed { records, key_schema, value_schema } = parsed;
        // A request that cannot be written must not register its schemas.
        self.session.authorize_topic(Operation::Write, TopicRef::Name(self.topic))?;
        if key_schema.is_none() && records.entries.iter().any(|entry| entry.key.is_some()) {
            return Err(missing(KEY_SCHEMA_MISSING, "key"));
        }
        if value_schema.is_none() && records.entries.iter().any(|entry| entry.value.is_some()) {
            return Err(missing(VALUE_SCHEMA_MISSING, "value"));
        }
        let mut routes = BTreeSet::new();
        routes.extend(records.entries.iter().map(|entry| Route::of_owned(&entry.headers)));
        let routes = &Vec::from_iter(routes);
        let of = |part| RecordsFor { topic: self.topic, part, routes };
        let key = self.encoder(format, of(RecordPart::Key), key_schema).await?;
        let value = self.encoder(format, of(RecordPart::Value), value_schema).await?;
        let id = |encoder: &Option<Encoder>| encoder.as_ref().map(|encoder| encoder.id);
        let pool = self.session.memory_pool(Pool::DecodedRequests);
        let mut encoded = Encoded {
            records: RecordList::with_capacity(records.entries.len(), records.buffer.len()),
            schema_ids: SchemaIds { key: id(&key), value: id(&value) },
            memory: pool.empty_permit(),
            memory_bytes_max: pool.limit_bytes() / 2,
        };
        off_thread(move || encoded.extend(records, key.as_ref(), value.as_ref()).map(|()| encoded))
            .await
    }

    async fn encoder(
        self,
        format: Format,
        records: RecordsFor<'_>,
        schema: Option<GivenSchema>,
    ) -> Result<Option<Encoder>, ApiError> {
        let encoder = match schema {
            None => return Ok(None),
            Some(GivenSchema::Id(id)) => self.encoder_by_id(records, id).await?,
            Some(GivenSchema::Text(text)) => {
                let subject = records.part.subject_of(self.topic);
                self.select(records, SchemaSelector::Text { subject, format, text }).await?
            }
        };
        if encoder.format != format {
            let id = encoder.id;
            let actual = encoder.format;
            let message =
                format!("schema {id} has the type {actual}, but Content-Type says {format}");
            return Err(ApiError::new(INVALID_SCHEMA, message));
        }
        Ok(Some(encoder))
    }

    /// The id of another subject would evade the compatibility check.
    async fn encoder_by_id(self, records: RecordsFor<'_>, id: i32) -> Result<Encoder, ApiError> {
        let subject = records.part.subject_of(self.topic);
        match self.select(records, SchemaSelector::IdIn { subject: subject.clone(), id }).await {
            Err(error) if error.error_code == INVALID_SCHEMA => {}
            found => return found,
        }
        let message = format!("schema {id} is not a version of the subject {subject}");
        self.select(records, SchemaSelector::Id(SchemaId::Number(id))).await?;
        Err(ApiError::new(NOT_IN_SUBJECT, message))
    }

    async fn select(
        self,
        records: RecordsFor<'_>,
        selector: SchemaSelector,
    ) -> Result<Encoder, ApiError> {
        self.registry.encoder(self.session, records, selector).await.map_err(|error| {
            // The registry's codes for these have other meanings in this API.
            match error.status().as_u16() {
                404 | 422 => ApiError::new(INVALID_SCHEMA, error),
                _ => error,
            }
        })
    }
}

impl Encoded {
    /// There is an encoder for each part that a record has.
    fn extend(
        &mut self,
        json: RecordList,
        key: Option<&Encoder>,
        value: Option<&Encoder>,
    ) -> Result<(), ApiError> {
        for (index, entry) in json.entries.into_iter().enumerate() {
            let mut encode = |range: Option<Range<usize>>, encoder: Option<&Encoder>| {
                let stored = range.map(|range| {
                    let encoder = encoder.expect("a missing schema has been refused");
                    self.store(encoder, &json.buffer[range])
                });
                stored.transpose().map_err(|error| in_record(index, &error))
            };
            let key = encode(entry.key, key)?;
            let value = encode(entry.value, value)?;
            self.records.entries.push(Entry { key, value, ..entry });
        }
        Ok(())
    }

    fn store(&mut self, encoder: &Encoder, json: &[u8]) -> Result<Range<usize>, ApiError> {
        let bytes = encoder.encode(str::from_utf8(json).expect("the body is UTF-8"))?;
        // Once in the buffer, and once in a batch.
        let needed = self.memory.bytes() + 2 * bytes.len().saturating_sub(json.len());
        if needed > self.memory_bytes_max {
            let message = "the encoded records are too large for highwater.memory.bytes";
            return Err(ApiError::new(413, message));
        }
        if !self.memory.try_grow(needed) {
            return Err(ApiError::no_memory());
        }
        self.records.store(|buffer| {
            buffer.extend_from_slice(&bytes);
            Ok(())
        })
    }
}

fn missing(code: u32, part: &str) -> ApiError {
    let message =
        format!("the request has {part}s, but neither {part}_schema nor {part}_schema_id");
    ApiError::new(code, message)
}
