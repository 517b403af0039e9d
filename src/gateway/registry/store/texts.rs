//! Finds the text of a definition: in the cache, or else in a record of `_schemas`.
//!
//! Each version knows the offset of its last record. Compaction never moves a record, and removes
//! one only if a later record has its key. So the text is at the offset of a version, or in the
//! part of the log that has not been applied yet. An offset is only a hint: a record counts if it
//! has the digest of the definition.
//!
//! Callers must not hold the state. They may hold the reader, so nothing here catches up.
//!
//! The records of a lost schema are written again from the text of a registration. The state still
//! has its id, its versions and the digest of its text, so nothing changes its meaning.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_env::{BytePermit, IoRuntime};
use highwater_gateway_schema::Schema;
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::read::OFFSET_OUT_OF_RANGE;
use highwater_log::OwnedRecord;
use highwater_types::Offset;

use super::likeness::Spelling;
use super::model::{Definition, Digest, SchemaVersion, Text};
use super::reader::READ_BYTES_MAX;
use super::record::Record;
use super::{Registry, TOPIC};
use crate::errors;

/// The memory of an entry besides its text.
const ENTRY_BYTES: usize = 256;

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

    /// True if the version would be gone after a restart, although its text may still be cached.
    pub(crate) fn is_record_lost(&self, version: &SchemaVersion) -> bool {
        self.state().losses.contains(version.offset)
    }

    /// Returns the records of the lost versions whose text `sent` has, in `subject` or under the id
    /// that it would get. Blocks.
    pub(crate) fn plan_repair(
        &self,
        subject: &str,
        sent: &Definition,
        parsed: &Schema,
    ) -> Result<Vec<Record>, TextError> {
        let texts = [&**sent.held_text(), parsed.canonical(), parsed.normalized()];
        let mut records = Vec::new();
        for (id, stored) in self.possible_matches(subject, sent, parsed) {
            let is_own = |text: &&str| text.len() == stored.text_bytes() && stored.has_text(text);
            let Some(text) = texts.into_iter().find(is_own) else { continue };
            let is_text_lost = match self.blocking_text(&stored) {
                Ok(_) | Err(TextError::Deleted | TextError::Unusable(_)) => false,
                Err(TextError::Lost(_)) => true,
                Err(error @ TextError::Read(_)) => return Err(error),
            };
            let definition = Arc::new(stored.with(Text::Held(text.into())));
            let state = self.state();
            let versions = state.versions_with_id(&stored.context, id);
            let lost = versions
                .filter(|version| is_text_lost || state.losses.contains(version.offset))
                .filter(|version| state.check_movable(version).is_ok());
            records.extend(lost.map(|version| {
                Record::Schema(SchemaVersion {
                    definition: Arc::clone(&definition),
                    ..version.clone()
                })
            }));
        }
        Ok(records)
    }

    /// By id. A version of the subject may have a contract that it inherited and `sent` lacks.
    fn possible_matches(
        &self,
        subject: &str,
        sent: &Definition,
        parsed: &Schema,
    ) -> BTreeMap<i32, Arc<Definition>> {
        let respelled = [Spelling::Canonical, Spelling::Normalized]
            .map(|spelling| sent.respelled(parsed, spelling, sent.contract.clone()));
        let state = self.state();
        let ids = state.ids(&sent.context);
        let same = respelled.iter().chain([sent]).flat_map(|definition| ids.of(definition));
        let candidates = state.versions(subject).map(|version| version.id).chain(same);
        candidates.filter_map(|id| Some((id, Arc::clone(ids.definition(id)?)))).collect()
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

/// The texts of the schemas that are in use.
///
/// Evicts with the CLOCK algorithm. A key covers its text, so an entry is never stale.
#[derive(Debug)]
pub struct TextCache {
    entries: HashMap<Digest, Entry>,
    /// The keys, starting with the next candidate for eviction.
    order: VecDeque<Digest>,
    bytes: usize,
    bytes_max: usize,
    memory: BytePermit,
}

#[derive(Debug)]
struct Entry {
    text: Arc<str>,
    /// Since it was last a candidate for eviction.
    is_used: bool,
}

impl TextCache {
    pub fn new(memory: BytePermit) -> Self {
        Self { entries: HashMap::new(), order: VecDeque::new(), bytes: 0, bytes_max: 0, memory }
    }

    pub fn get(&mut self, key: &Digest) -> Option<Arc<str>> {
        let entry = self.entries.get_mut(key)?;
        entry.is_used = true;
        Some(Arc::clone(&entry.text))
    }

    /// Like [`Self::get`], but does not count as a use.
    pub fn peek(&self, key: &Digest) -> Option<Arc<str>> {
        self.entries.get(key).map(|entry| Arc::clone(&entry.text))
    }

    pub fn insert(&mut self, key: Digest, text: Arc<str>) {
        let bytes = ENTRY_BYTES + text.len();
        if bytes > self.bytes_max || self.entries.contains_key(&key) {
            return;
        }
        self.bytes += bytes;
        self.evict();
        self.entries.insert(key, Entry { text, is_used: false });
        self.order.push_back(key);
    }

    pub fn set_limit(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
        self.evict();
        if self.order.len() < self.order.capacity() / 4 {
            self.order.shrink_to_fit();
            self.entries.shrink_to_fit();
        }
    }

    fn evict(&mut self) {
        while self.bytes > self.bytes_max
            && let Some(key) = self.order.pop_front()
        {
            let entry = self.entries.get_mut(&key).expect("every key in the order has an entry");
            if std::mem::take(&mut entry.is_used) {
                self.order.push_back(key);
            } else {
                self.bytes -= ENTRY_BYTES + entry.text.len();
                self.entries.remove(&key);
            }
        }
        self.memory.resize(self.bytes);
    }
}
