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
use super::record::{Record, UnreadableRecord};
use super::reload::{Checkpoint, RecordMark, Stale};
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
    pub(super) topic_id: Option<TopicId>,
    pub(super) next_offset: Offset,
    pub(super) last_record: Option<RecordMark>,
    /// The last record that is no tombstone.
    pub(super) last_value: Option<RecordMark>,
    /// `None` until the end of this topic has been reached.
    pub(super) checkpoint: Option<Checkpoint>,
    pub(super) stale: Option<Stale>,
}

/// Whoever holds it may change the state. Others only add the losses that they find.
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
    pub(super) const START: Self = Self {
        topic_id: None,
        next_offset: Offset::ZERO,
        last_record: None,
        last_value: None,
        checkpoint: None,
        stale: None,
    };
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
        let Some(checkpoint) = progress.checkpoint else { return false };
        is_leader
            && progress.topic_id == Some(end.topic_id)
            && progress.stale.is_none()
            && checkpoint.topic_changes == self.topic_changes.load(Ordering::SeqCst)
            && end.offsets.is_none_or(|(last_stable, log_end)| {
                (last_stable..=log_end).contains(&checkpoint.next_offset)
            })
    }

    /// False again while the topic has to be reloaded.
    pub(super) fn is_loaded(&self) -> bool {
        let topic_id = self.topic_id();
        let progress = self.progress.lock();
        progress.checkpoint.is_some() && progress.stale.is_none() && progress.topic_id == topic_id
    }

    pub(super) async fn read_to_end(
        self: &Arc<Self>,
        reader: OwnedMutexGuard<Reader>,
    ) -> Result<OwnedMutexGuard<Reader>, ApiError> {
        let reader = self.read_on(reader).await?;
        let stale = self.progress.lock().stale;
        match stale {
            Some(cause) => Box::pin(self.reload(reader, cause)).await,
            None => Ok(reader),
        }
    }

    /// Applies records until the end of the log, or until the state turns out to be stale.
    pub(super) async fn read_on(
        self: &Arc<Self>,
        mut reader: OwnedMutexGuard<Reader>,
    ) -> Result<OwnedMutexGuard<Reader>, ApiError> {
        let topic_changes = self.topic_changes.load(Ordering::SeqCst);
        let topic_id = self.topic_id();
        let known_id = self.progress.lock().topic_id;
        match known_id {
            None => self.progress.lock().topic_id = topic_id,
            Some(_) if known_id != topic_id => self.mark_stale(Stale::Replaced),
            Some(_) => {}
        }
        // Fixed by the first read, so that a busy topic cannot keep the caller here.
        let mut target = None;
        while topic_id.is_some() && self.progress.lock().stale.is_none() {
            let offset = self.progress.lock().next_offset;
            let (read, memory) = match self.read_from(offset, READ_BYTES_MAX, Duration::ZERO).await
            {
                Ok(read) => read,
                Err(error) => {
                    self.recover(&mut reader, offset, error).await?;
                    continue;
                }
            };
            if !self.check_continuity(offset, &read) {
                break;
            }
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
                self.advance_checkpoint(topic_changes).await?;
                break;
            }
            if next_offset == offset {
                return Err(self.read_failure(format_args!("offset {offset} cannot be read yet")));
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
        let position = [Position::new(TOPIC.into(), PARTITION, offset)];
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

    /// Moves past records that are gone or unreadable, or marks the state as stale. Fails for
    /// anything else.
    async fn recover(
        &self,
        reader: &mut Reader,
        offset: Offset,
        error: ApiError,
    ) -> Result<(), ApiError> {
        if let Some(next_offset) = error.next_offset.map(Offset::new).filter(|next| *next > offset)
        {
            let key = offset.get().to_be_bytes();
            reader.skip(&key, offset, &error, "skipping an unreadable batch");
            self.state.write().losses.add_damage(offset..next_offset);
            self.state.write().miss(offset..next_offset);
            self.progress.lock().next_offset = next_offset;
            return Ok(());
        }
        if error.error_code != OFFSET_OUT_OF_RANGE {
            return Err(self.read_failure(error));
        }
        let query = OffsetQuery::Earliest;
        let isolation = Isolation::ReadCommitted;
        let start = find_offset(&self.session, TOPIC, PARTITION, query, isolation).await;
        let start = start.map_err(|error| self.read_failure(error))?;
        if start <= offset {
            self.mark_stale(Stale::Truncated);
        } else if offset > Offset::ZERO {
            self.mark_stale(Stale::Overtaken);
        } else {
            self.state.write().losses.note_log_start(start.get());
            self.state.write().missed.note_log_start(start.get());
            self.progress.lock().next_offset = start;
        }
        Ok(())
    }

    fn read_failure(&self, cause: impl Display) -> ApiError {
        let mut progress = self.progress.lock();
        if progress.checkpoint.is_none() {
            progress.stale = Some(Stale::Interrupted);
        }
        unavailable(cause)
    }

    fn apply_all(&self, reader: &mut Reader, read: PartitionRecords) -> Result<(), ApiError> {
        self.state.write().losses.note_log_start(read.gaps.log_start_offset);
        let mut lost = read.gaps.lost.into_iter().peekable();
        for record in &read.records {
            while let Some(offsets) = lost.next_if(|offsets| offsets.start < record.offset) {
                self.state.write().miss(offsets);
            }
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
            match self.apply(reader, record) {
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
        lost.for_each(|offsets| self.state.write().miss(offsets));
        let last_record = read.records.last().map(RecordMark::of);
        let last_value = read.records.iter().rfind(|record| record.value.is_some());
        let last_value = last_value.map(RecordMark::of);
        let mut progress = self.progress.lock();
        progress.next_offset = read.next_offset;
        progress.last_value = last_value.or(progress.last_value);
        progress.last_record = last_record.or(progress.last_record);
        drop(progress);
        self.report_usage();
        Ok(())
    }

    fn apply(&self, reader: &mut Reader, stored: &OwnedRecord) -> Result<(), NotApplied> {
        let key = stored.key.as_deref().unwrap_or_default();
        let value = stored.value.as_deref();
        let mut record =
            Record::decode(key, value).inspect_err(|_| self.state.write().salvage(stored))?;
        match &mut record {
            Record::Schema(version) => {
                version.written_at = Some(stored.timestamp);
                version.offset = stored.offset;
                self.check_id(version)?;
                let definition = &version.definition;
                self.texts.lock().insert(definition.digest, Arc::clone(definition.held_text()));
            }
            Record::SkipIds { offset, .. } => *offset = stored.offset,
            Record::Config { config: Some(config), .. } => {
                config.offset = Some(stored.offset);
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
            // Compaction has overtaken us, or the record was skipped. So the id is free.
            Err(TextError::Deleted | TextError::Lost(_) | TextError::Unusable(_)) => {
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

pub(super) fn unavailable(cause: impl Display) -> ApiError {
    ApiError::new(503, format_args!("the schema registry cannot load {TOPIC}: {cause}"))
}
