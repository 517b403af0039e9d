//! Finds the text of a definition: in the cache, or else in a record of `_schemas`.
//!
//! Each version knows the offset of its last record. Compaction never moves a record, and removes
//! one only if a later record has its key. So the text is at the offset of a version, or in the
//! part of the log that has not been applied yet. An offset is only a hint: a record counts if it
//! has the digest of the definition.
//!
//! Callers must not hold the state. They may hold the reader, so nothing here catches up.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_env::IoRuntime;
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::read::OFFSET_OUT_OF_RANGE;
use highwater_log::OwnedRecord;
use highwater_types::Offset;

use super::model::{Definition, Digest, Text};
use super::reader::READ_BYTES_MAX;
use super::record::Record;
use super::{Registry, TOPIC};
use crate::errors;

/// Why the text of a stored schema is not available.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum TextError {
    #[error("the schema has been deleted")]
    Deleted,
    /// Its records were deleted, damaged, or replaced with ones that the registry cannot use.
    #[error("{TOPIC} no longer has a readable record of the schema with the id {0}")]
    Lost(i32),
    #[error(
        "{TOPIC} has the schema with the id {0} in a form that is not supported, such as that of \
         another schema type; `highwater check` names the cause"
    )]
    Unusable(i32),
    #[error("cannot read a schema from {TOPIC}: {0}")]
    Read(ApiError),
}

/// Where the text of a definition may be.
struct Location {
    id: i32,
    offsets: Vec<Offset>,
    /// The start of what the state lacks.
    unapplied: Offset,
}

/// How much of the log is searched, from an offset on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    Record,
    Rest,
}

impl From<TextError> for ApiError {
    fn from(error: TextError) -> Self {
        match error {
            TextError::Deleted => errors::schema_not_found(),
            TextError::Unusable(_) => errors::not_permitted(error),
            TextError::Lost(_) | TextError::Read(_) => ApiError::new(503, error),
        }
    }
}

impl Registry {
    pub(crate) async fn text(&self, definition: &Definition) -> Result<Arc<str>, TextError> {
        if let Some(text) = self.resident_text(definition) {
            return Ok(text);
        }
        let text = Box::pin(self.read_back(definition)).await?;
        self.texts.lock().insert(definition.digest, Arc::clone(&text));
        Ok(text)
    }

    /// Leaves the cache as it is, so that a list does not evict the texts that are in use.
    pub(crate) async fn listed_text(&self, definition: &Definition) -> Result<Arc<str>, TextError> {
        let cached = self.texts.lock().peek(&definition.digest);
        match cached {
            Some(text) => Ok(text),
            None => Box::pin(self.read_back(definition)).await,
        }
    }

    /// [`Self::text`] for the blocking pool. A read needs that pool too, whose threads may all be
    /// waiting here, so it runs on a runtime of its own.
    pub(crate) fn blocking_text(&self, definition: &Definition) -> Result<Arc<str>, TextError> {
        if let Some(text) = self.resident_text(definition) {
            return Ok(text);
        }
        let failure = |error: io::Error| TextError::Read(ApiError::new(503, error));
        let mut slot = self.read_back_runtime.lock();
        let runtime = match &mut *slot {
            Some(runtime) => runtime,
            none => none.insert(IoRuntime::start("schema-texts", 1).map_err(failure)?),
        };
        runtime.block_on(self.text(definition))
    }

    fn resident_text(&self, definition: &Definition) -> Option<Arc<str>> {
        match &definition.text {
            Text::Held(text) => Some(Arc::clone(text)),
            Text::InLog { .. } => self.texts.lock().get(&definition.digest),
        }
    }

    async fn read_back(&self, definition: &Definition) -> Result<Arc<str>, TextError> {
        let Location { id, offsets, unapplied } = {
            // Read before the state, so that no record falls between the two.
            let unapplied = self.progress.lock().next_offset;
            let state = self.state();
            let ids = state.ids(&definition.context);
            if let Some(text) = ids.of(definition).find_map(|id| ids.pinned_text(id)) {
                return Ok(text);
            }
            let versions =
                ids.of(definition).flat_map(|id| state.versions_with_id(&definition.context, id));
            Location {
                id: ids.of(definition).next().ok_or(TextError::Deleted)?,
                offsets: versions.map(|version| version.offset).collect(),
                unapplied,
            }
        };
        if definition.is_unusable {
            return Err(TextError::Unusable(id));
        }
        for offset in offsets {
            if let Some(text) = self.search(definition.digest, offset, Extent::Record).await? {
                return Ok(text);
            }
        }
        let text = self.search(definition.digest, unapplied, Extent::Rest).await?;
        if text.is_none() {
            self.report_lost(&definition.context, id, unapplied);
        }
        text.ok_or(TextError::Lost(id))
    }

    async fn search(
        &self,
        digest: Digest,
        mut offset: Offset,
        extent: Extent,
    ) -> Result<Option<Arc<str>>, TextError> {
        let bytes_max = if extent == Extent::Record { 1 } else { READ_BYTES_MAX };
        // Fixed by the first read, so that a busy topic cannot keep the caller here.
        let mut end = None;
        loop {
            let (read, _memory) = match self.read_from(offset, bytes_max, Duration::ZERO).await {
                Ok(read) => read,
                Err(error) if error.error_code == OFFSET_OUT_OF_RANGE => return Ok(None),
                // A damaged batch.
                Err(ApiError { next_offset: Some(next), .. }) => {
                    if next <= offset.get() {
                        return Ok(None);
                    }
                    // The reader has passed this offset, so only a later load would notice.
                    if extent == Extent::Record {
                        self.state.write().losses.add_damage(offset..Offset::new(next));
                        self.report_losses();
                        return Ok(None);
                    }
                    offset = Offset::new(next);
                    continue;
                }
                Err(error) => return Err(TextError::Read(error)),
            };
            let records = read.records;
            let bytes = records.iter().flat_map(|record| &record.value).map(Vec::len).sum();
            let find = move || records.iter().find_map(|record| text_in(record, digest));
            let found = compute(bytes, find).await;
            let is_at_end = read.next_offset >= *end.get_or_insert(read.end_offset);
            if found.is_some()
                || extent == Extent::Record
                || is_at_end
                || read.next_offset == offset
            {
                return Ok(found);
            }
            offset = read.next_offset;
        }
    }
}

fn text_in(stored: &OwnedRecord, digest: Digest) -> Option<Arc<str>> {
    match Record::decode(stored.key.as_deref()?, stored.value.as_deref()) {
        Ok(Record::Schema(version)) if version.definition.digest == digest => {
            Some(Arc::clone(version.definition.held_text()))
        }
        _ => None,
    }
}
