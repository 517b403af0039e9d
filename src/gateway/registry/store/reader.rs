//! Reads `_schemas` and applies its records. Like Confluent's registry, it reads only partition 0.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_broker::{OffsetQuery, off_thread};
use highwater_env::BytePermit;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::read::{
    OFFSET_OUT_OF_RANGE, PartitionRecords, Position, ReadOptions, find_offset, read,
};
use highwater_log::{Isolation, OwnedRecord};
use highwater_observe::warn;
use highwater_types::{Offset, PartitionIndex, TopicId};
use tokio::sync::OwnedMutexGuard;

use super::likeness::Spelling;
use super::model::{Digest, SchemaVersion, digest_of};
use super::record::{Record, UnreadableRecord, salvage_id};
use super::{Registry, TOPIC, TextError};

const PARTITION: PartitionIndex = PartitionIndex::new(0);
pub(super) const READ_BYTES_MAX: usize = 1 << 20;

/// After this many warnings, they are logged only when their count has doubled.
const WARNINGS_MAX: u64 = 128;

/// The most skipped records whose causes are kept.
const SKIPPED_MAX: usize = 100;

/// How much of the topic has been applied.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    topic_id: Option<TopicId>,
    pub(super) next_offset: Offset,
    /// The end of this topic has been reached at least once.
    is_loaded: bool,
}

/// Whoever holds it may change the state.
#[derive(Debug)]
pub(super) struct Reader {
    memory: BytePermit,
    warnings: u64,
    /// The offset and the cause of each skipped record, by its key, until another record replaces
    /// it.
    skipped: BTreeMap<Digest, (Offset, String)>,
}

#[derive(Debug, thiserror::Error)]
enum NotApplied {
    /// The record is skipped.
    #[error(transparent)]
    Unreadable(#[from] UnreadableRecord),
    /// The next read starts with the record.
    #[error(transparent)]
    Text(#[from] TextError),
}

impl Progress {
    pub(super) fn at_start_of(topic_id: Option<TopicId>) -> Self {
        Self { topic_id, next_offset: Offset::ZERO, is_loaded: false }
    }
}

impl Reader {
    pub(super) fn new(memory: BytePermit) -> Self {
        Self { memory, warnings: 0, skipped: BTreeMap::new() }
    }

    /// In the order of the log.
    pub(super) fn skipped(&self) -> Vec<(Offset, String)> {
        let mut skipped = Vec::from_iter(self.skipped.values().cloned());
        skipped.sort();
        skipped
    }

    fn skip(&mut self, key: &[u8], offset: Offset, cause: &dyn Display, consequence: &str) {
        self.warn(offset, cause, consequence);
        if self.skipped.len() < SKIPPED_MAX {
            self.skipped.insert(digest_of([key]), (offset, ApiError::new(422, cause).message));
        }
    }

    fn warn(&mut self, offset: Offset, cause: &dyn Display, consequence: &str) {
        self.warnings += 1;
        if self.warnings <= WARNINGS_MAX || self.warnings.is_power_of_two() {
            let cause = ApiError::new(422, cause).message;
            let count = self.warnings;
            warn!(topic = TOPIC, %offset, ?cause, count, "{consequence}");
        }
    }
}

impl Registry {
    /// Applies every record that was committed before the call. Cancel safe.
    pub(crate) async fn catch_up(self: &Arc<Self>) -> Result<(), ApiError> {
        if self.is_current() {
            return Ok(());
        }
        let begun_earlier = self.begun_reads.load(Ordering::SeqCst);
        let reader = Arc::clone(&self.reader).lock_owned().await;
        if self.is_current() || self.completed_reads.load(Ordering::SeqCst) > begun_earlier {
            return Ok(());
        }
        let number = self.begun_reads.fetch_add(1, Ordering::SeqCst) + 1;
        // The next holder of the lock must find the number.
        let _reader = Box::pin(self.read_to_end(reader)).await?;
        self.completed_reads.store(number, Ordering::SeqCst);
        Ok(())
    }

    /// On its leader, a log that is not open has not been written to.
    pub(super) fn is_current(&self) -> bool {
        let is_leader = self.sessions.is_controller();
        let end = self.session.log_end(TOPIC);
        let progress = *self.progress.lock();
        let Some(end) = end else { return progress.topic_id.is_none() };
        is_leader
            && progress.topic_id == Some(end.topic_id)
            && progress.is_loaded
            && end.offsets.is_none_or(|(last_stable, _)| last_stable <= progress.next_offset)
    }

    /// False again once the topic has been deleted or replaced.
    pub(super) fn is_loaded(&self) -> bool {
        let topic_id = self.session.log_end(TOPIC).map(|end| end.topic_id);
        let progress = self.progress.lock();
        progress.is_loaded && progress.topic_id == topic_id
    }

    pub(super) async fn read_to_end(
        self: &Arc<Self>,
        mut reader: OwnedMutexGuard<Reader>,
    ) -> Result<OwnedMutexGuard<Reader>, ApiError> {
        let topic_id = self.session.log_end(TOPIC).map(|end| end.topic_id);
        if topic_id != self.progress.lock().topic_id {
            self.reset(&mut reader, topic_id);
        }
        // Fixed by the first read, so that a busy topic cannot keep the caller here.
        let mut target = None;
        while topic_id.is_some() {
            let offset = self.progress.lock().next_offset;
            let (read, memory) = match self.read_from(offset, READ_BYTES_MAX, Duration::ZERO).await
            {
                Ok(read) => read,
                Err(error) => {
                    self.recover(&mut reader, offset, error).await?;
                    continue;
                }
            };
            let next_offset = read.next_offset;
            let target = *target.get_or_insert(read.end_offset);
            let this = Arc::clone(self);
            // The closure owns the lock, because it runs on if the caller is cancelled.
            reader = off_thread(move || {
                let _memory = memory;
                this.apply_all(&mut reader, read).map(|()| reader)
            })
            .await?;
            if next_offset >= target {
                self.progress.lock().is_loaded = true;
                break;
            }
            if next_offset == offset {
                return Err(unavailable(format_args!("offset {offset} cannot be read yet")));
            }
        }
        Ok(reader)
    }

    pub(super) async fn read_from(
        &self,
        offset: Offset,
        bytes_max: usize,
        wait: Duration,
    ) -> Result<(PartitionRecords, BytePermit), ApiError> {
        let position = [Position { topic: TOPIC.into(), partition: PARTITION, offset }];
        let options = ReadOptions {
            records_max: usize::MAX,
            bytes_max,
            wait,
            isolation: Isolation::ReadCommitted,
            filter: None,
        };
        let mut read = read(&self.session, &position, options, &self.stopping).await?;
        Ok((read.partitions.pop().expect("there is one position")?, read.memory))
    }

    /// Moves past records that are gone or unreadable, and fails for anything else.
    async fn recover(
        &self,
        reader: &mut Reader,
        offset: Offset,
        error: ApiError,
    ) -> Result<(), ApiError> {
        let next_offset = if let Some(next_offset) = error.next_offset {
            reader.skip(
                &offset.get().to_be_bytes(),
                offset,
                &error,
                "skipping an unreadable batch",
            );
            Offset::new(next_offset)
        } else if error.error_code == OFFSET_OUT_OF_RANGE {
            let query = OffsetQuery::Earliest;
            let isolation = Isolation::ReadCommitted;
            let start = find_offset(&self.session, TOPIC, PARTITION, query, isolation).await;
            start.map_err(unavailable)?
        } else {
            offset
        };
        if next_offset <= offset {
            return Err(unavailable(error));
        }
        self.progress.lock().next_offset = next_offset;
        Ok(())
    }

    fn reset(&self, reader: &mut Reader, topic_id: Option<TopicId>) {
        // The state goes first, so that it never counts as that of another topic.
        let old_state = std::mem::take(&mut *self.state.write());
        let old = std::mem::replace(&mut *self.progress.lock(), Progress::at_start_of(topic_id));
        if old.topic_id.is_some() {
            warn!("{TOPIC} was deleted; the schema registry has lost its schemas and ids");
        }
        drop(old_state);
        self.texts.lock().set_limit(0);
        reader.memory.resize(0);
        reader.skipped.clear();
        self.report_usage();
    }

    fn apply_all(&self, reader: &mut Reader, read: PartitionRecords) -> Result<(), ApiError> {
        for record in read.records {
            if reader.memory.bytes() > self.pool_bytes / 4 * 3 {
                let cause = "its schemas do not fit; raise highwater.memory.bytes";
                self.report_offline(cause);
                return Err(unavailable(cause));
            }
            let room = (self.pool_bytes / 8 * 5).saturating_sub(reader.memory.bytes());
            self.texts.lock().set_limit(room);
            let key = record.key.as_deref().unwrap_or_default();
            if !reader.skipped.is_empty() {
                reader.skipped.remove(&digest_of([key]));
            }
            match self.apply(reader, &record) {
                Err(NotApplied::Text(error)) => return Err(unavailable(error)),
                // The tombstone of a record that was skipped needs nothing more.
                Err(NotApplied::Unreadable(cause)) if record.value.is_some() => {
                    let consequence = "skipping a record that the schema registry cannot use";
                    reader.skip(key, record.offset, &cause, consequence);
                }
                _ => {}
            }
            reader.memory.resize(self.state().bytes());
            self.progress.lock().next_offset = record.offset.plus(1);
        }
        self.progress.lock().next_offset = read.next_offset;
        self.report_usage();
        Ok(())
    }

    fn apply(&self, reader: &mut Reader, stored: &OwnedRecord) -> Result<(), NotApplied> {
        let key = stored.key.as_deref().unwrap_or_default();
        let value = stored.value.as_deref();
        let mut record = Record::decode(key, value).inspect_err(|_| {
            if let Some((context, id)) = value.and_then(|value| salvage_id(key, value)) {
                self.state.write().note_id(&context, id);
            }
        })?;
        match &mut record {
            Record::Schema(version) => {
                version.written_at = Some(stored.timestamp);
                version.offset = stored.offset;
                self.check_id(version)?;
                let definition = &version.definition;
                self.texts.lock().insert(definition.digest, Arc::clone(definition.held_text()));
            }
            Record::Config { config: Some(config), .. } => {
                if let Some(name) = config.unsupported.keys().next() {
                    let cause = format_args!("{name} is not supported");
                    reader.warn(stored.offset, &cause, "a registry config has no effect");
                }
            }
            _ => {}
        }
        let ours = record.key();
        let mut state = self.state.write();
        if ours != key && !matches!(record, Record::Noop) {
            state.note_spelling(ours, key.to_vec(), value);
        }
        state.apply(record);
        Ok(())
    }

    /// The first schema keeps an id. Releases of Confluent's registry spell one schema differently.
    fn check_id(&self, new: &SchemaVersion) -> Result<(), NotApplied> {
        let context = &new.definition.context;
        let old = self.state().ids(context).definition(new.id).cloned();
        let Some(old) = old.filter(|old| old.digest != new.definition.digest) else {
            return Ok(());
        };
        match self.blocking_text(&old) {
            Ok(text) => self.state.write().pin_text(context, new.id, text),
            // Compaction has overtaken us. Whoever loads the topic now finds the id free.
            Err(TextError::Deleted | TextError::Lost(_)) => {
                self.state.write().remove_id(context, new.id);
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        }
        if !self.are_same(&old, &new.definition, Spelling::Canonical)? {
            return Err(UnreadableRecord::IdInUse(new.id).into());
        }
        Ok(())
    }
}

fn unavailable(cause: impl Display) -> ApiError {
    ApiError::new(503, format_args!("the schema registry cannot load {TOPIC}: {cause}"))
}
