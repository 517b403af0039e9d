//! Builds a batch of dead letters from the records of the source partition.
//!
//! A dead letter has the record's own headers followed by KIP-1191's, the topic id and any reason,
//! and in copy mode its key and value. One whose record is deleted, corrupt, or too large for the
//! topic or the memory budget has only the added headers. The copy of a record that is not
//! committed has one more, which keeps a redrive from publishing it unchecked.

use std::io;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use highwater_broker_partitions::partition::Partition;
use highwater_config::share::DeadLetterSettings;
use highwater_config::{Codec, TargetCodec};
use highwater_env::{ByteBudget, BytePermit};
use highwater_log::{
    BatchQuery, BatchSpan, Isolation, LogView, ReadError, ReadLimit, StoredRecord,
};
use highwater_observe::warn;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::compress::Compression;
use highwater_storage::remote::is_store_error;
use highwater_types::{Offset, Timestamp};

use super::target::Target;
use super::{DeadLetter, DeadLetterCause, Undeliverable};

const HEADER_PREFIX: &[u8] = b"__dlq.errors.";
const UNCOMMITTED: (&[u8], Option<&[u8]>) = (b"__dlq.errors.uncommitted", Some(b"true"));

/// A batch takes no further record beyond this size before compression.
const BATCH_BYTES_TARGET: usize = 256 << 10;

/// While a batch is built, it exists as a record, as a batch and in compressed form.
const COPIES: usize = 3;

/// A record is not copied if it exceeds this fraction (1/n) of the memory pool, which must also
/// hold the decompressed original.
const POOL_SHARE: usize = COPIES + 2;

/// An upper bound on the added headers without the group id and the reason.
const HEADERS_BYTES_MAX: usize = 736;

/// The dead letters to build.
pub(super) struct Copy<'a> {
    pub(super) letter: &'a DeadLetter,
    pub(super) settings: &'a DeadLetterSettings,
    pub(super) source: &'a Partition,
    pub(super) target: &'a Target,
    pub(super) now: Timestamp,
}

/// The record of a dead letter.
#[derive(Clone, Copy)]
struct Original<'a> {
    record: &'a StoredRecord<'a>,
    is_uncommitted_copy: bool,
}

/// The offset after the records that were handled, and their dead letters if there are any.
type Built = (Offset, Option<Vec<u8>>);

struct Progress<'a> {
    batch: Option<BatchBuilder>,
    commits: Commits<'a>,
    budget: &'a ByteBudget,
    memory: &'a mut BytePermit,
    /// The offset after the last record in the batch.
    copied_end: Offset,
}

/// Why a record is not added to a batch.
enum Stop {
    Full,
    TooLarge,
    Failed(io::Error),
}

impl Copy<'_> {
    /// Builds one batch for a non-empty prefix of the range. `memory` must be of `budget`, and be
    /// kept as long as the batch. Blocks.
    pub(super) fn build(
        &self,
        budget: &Arc<ByteBudget>,
        memory: &mut BytePermit,
    ) -> io::Result<Built> {
        let Range { start: first, end } = self.letter.remaining;
        let offsets = self.source.offsets();
        let view = &offsets.view;
        if first < view.log_start {
            return self.pointers(first, view.log_start);
        }
        let commits = Commits::new(view, offsets.last_stable_offset);
        let mut progress = Progress { batch: None, commits, budget, memory, copied_end: first };
        let mut stop = None;
        let read = view.read_records(first..end, budget, &mut |record| {
            stop = self.add(&mut progress, &record).err().map(|stop| (record.offset, stop));
            if stop.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        self.source.count_read_descriptors();
        let Progress { batch, copied_end, .. } = progress;
        let stop = read.err().map(|error| (first, Stop::Failed(error))).or(stop);
        match (stop, batch) {
            (None, None) => Ok((end, None)),
            (None, Some(batch)) => self.finish(batch, end, copied_end),
            (Some(_), Some(batch)) => self.finish(batch, copied_end, copied_end),
            (Some((offset, Stop::Failed(error))), None) => match error.kind() {
                io::ErrorKind::InvalidData => self.pointer_instead(offset, &error.to_string()),
                _ => Err(error),
            },
            (Some((offset, Stop::Full | Stop::TooLarge)), None) => {
                self.pointer_instead(offset, "it is too large for highwater.memory.bytes")
            }
        }
    }

    /// Adds the dead letter of `record`, if it needs one.
    fn add(&self, progress: &mut Progress<'_>, record: &StoredRecord<'_>) -> Result<(), Stop> {
        let wanted = self.letter.records_from(record.offset).next();
        let Some((offset, range)) = wanted.filter(|(offset, _)| *offset == record.offset) else {
            return Ok(());
        };
        let bytes = self.letter_bytes(record);
        let total = bytes + progress.batch.as_ref().map_or(0, BatchBuilder::len);
        if progress.batch.is_some() && total > self.batch_bytes_target() {
            return Err(Stop::Full);
        }
        if bytes > progress.budget.limit_bytes() / POOL_SHARE {
            return Err(Stop::TooLarge);
        }
        if !progress.memory.try_grow(COPIES * total) {
            return Err(Stop::Failed(io::ErrorKind::OutOfMemory.into()));
        }
        let is_uncommitted_copy = self.settings.copy_record
            && !progress.commits.is_committed(record).map_err(Stop::Failed)?;
        let batch = progress.batch.get_or_insert_with(|| self.builder(record.codec));
        self.append(batch, offset, range, Some(Original { record, is_uncommitted_copy }));
        progress.copied_end = offset.plus(1);
        Ok(())
    }

    /// Only a batch with a single record can be too large. The added headers are not counted, so
    /// that any record that the source accepted fits a topic with the same limit.
    fn finish(&self, batch: BatchBuilder, next: Offset, copied_end: Offset) -> io::Result<Built> {
        let is_single = batch.count() == 1;
        let bytes = batch.build()?;
        if is_single && bytes.len() > self.record_bytes_max() + self.added_bytes() {
            let reason = "it exceeds max.message.bytes of the dead-letter topic";
            return self.pointer_instead(copied_end.plus(-1), reason);
        }
        Ok((next, Some(bytes)))
    }

    /// Builds dead letters without their records for a prefix of `from..end`.
    fn pointers(&self, from: Offset, end: Offset) -> io::Result<Built> {
        let mut batch = self.builder(Codec::None);
        let mut next = end;
        for (offset, range) in
            self.letter.records_from(from).take_while(|(offset, _)| *offset < end)
        {
            if !batch.is_empty() && batch.len() + self.added_bytes() > self.batch_bytes_target() {
                next = offset;
                break;
            }
            self.append(&mut batch, offset, range, None);
        }
        if batch.is_empty() {
            return Ok((next, None));
        }
        Ok((next, Some(batch.build()?)))
    }

    fn append(
        &self,
        batch: &mut BatchBuilder,
        offset: Offset,
        range: &Undeliverable,
        original: Option<Original<'_>>,
    ) {
        let record = original.map(|original| original.record);
        let key = &self.letter.key;
        let Undeliverable { delivery_count, cause, reason, .. } = range;
        let message = match cause {
            DeadLetterCause::Rejected => "Offset rejected by client.",
            DeadLetterCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        let numbers = [key.partition.to_string(), offset.to_string(), delivery_count.to_string()];
        let topic_id = key.topic_id.to_string();
        let added = [
            ("__dlq.errors.topic", self.source.topic().name.as_str()),
            ("__dlq.errors.partition", &numbers[0]),
            ("__dlq.errors.offset", &numbers[1]),
            ("__dlq.errors.group", &key.group),
            ("__dlq.errors.delivery.count", &numbers[2]),
            ("__dlq.errors.message", message),
            ("__dlq.errors.topic.id", &topic_id),
        ];
        // A record that was a dead letter before must not carry two sets of these headers.
        let own = record.into_iter().flat_map(StoredRecord::headers);
        let own = own.filter(|(key, _)| !key.starts_with(HEADER_PREFIX));
        let reason = reason.as_deref().map(|reason| ("__dlq.errors.reason", reason));
        let added = added.into_iter().chain(reason);
        let added = added.map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())));
        let uncommitted = original.filter(|original| original.is_uncommitted_copy);
        let headers = own.chain(added).chain(uncommitted.map(|_| UNCOMMITTED));
        let (key, value) = match record {
            Some(record) if self.settings.copy_record => (record.key, record.value),
            _ => (None, None),
        };
        batch.append_with_headers(self.now, key, value, headers);
    }

    fn builder(&self, source_codec: Codec) -> BatchBuilder {
        let codec = match self.target.settings.compression_type {
            TargetCodec::Fixed(codec) => codec,
            TargetCodec::Producer => source_codec,
        };
        let compression = Compression::default_of(codec);
        BatchBuilder::new(BatchTemplate { compression, ..BatchTemplate::default() })
    }

    /// An upper bound on the size of a record's dead letter.
    fn letter_bytes(&self, record: &StoredRecord<'_>) -> usize {
        let headers: usize = record.headers().map(|(key, value)| pair_bytes(key, value)).sum();
        let copied = pair_bytes(record.key.unwrap_or_default(), record.value);
        self.added_bytes() + headers + if self.settings.copy_record { copied } else { 0 }
    }

    fn added_bytes(&self) -> usize {
        HEADERS_BYTES_MAX + self.letter.key.group.len() + self.letter.reason_bytes_max
    }

    fn batch_bytes_target(&self) -> usize {
        let message_bytes_max =
            usize::try_from(self.target.settings.max_message_bytes).unwrap_or(0);
        BATCH_BYTES_TARGET.min(message_bytes_max).min(self.record_bytes_max())
    }

    fn record_bytes_max(&self) -> usize {
        let Target { settings, has_own_size_limit, .. } = self.target;
        let limit = if *has_own_size_limit { settings.max_message_bytes } else { i32::MAX };
        usize::try_from(limit.min(settings.segment_bytes)).unwrap_or(0)
    }

    fn pointer_instead(&self, offset: Offset, reason: &str) -> io::Result<Built> {
        let group = &self.letter.key.group;
        let partition = self.source.name();
        warn!(?group, %partition, %offset, reason, "cannot copy a record; its dead letter only points to it");
        self.pointers(offset, offset.plus(1))
    }
}

fn pair_bytes(key: &[u8], value: Option<&[u8]>) -> usize {
    const LENGTHS_BYTES_MAX: usize = 10;
    LENGTHS_BYTES_MAX + key.len() + value.map_or(0, <[u8]>::len)
}

/// Tells whether the records of a source partition are committed. A group that reads uncommitted
/// records can give up on one that must never become visible through a redrive.
struct Commits<'a> {
    view: &'a LogView,
    last_stable_offset: Offset,
    /// The last batch that was looked up.
    batch: Option<BatchSpan>,
}

impl<'a> Commits<'a> {
    fn new(view: &'a LogView, last_stable_offset: Offset) -> Self {
        Self { view, last_stable_offset, batch: None }
    }

    /// False if the transaction of `record` is aborted, may still be open, or cannot be looked up.
    /// A failure of the object store is an error, because it passes. Blocks.
    fn is_committed(&mut self, record: &StoredRecord<'_>) -> io::Result<bool> {
        Ok(!record.is_transactional
            || (record.offset < self.last_stable_offset && !self.may_be_aborted(record.offset)?))
    }

    fn may_be_aborted(&mut self, from: Offset) -> io::Result<bool> {
        if !self.view.may_have_aborted(from) {
            return Ok(false);
        }
        if !self.batch.as_ref().is_some_and(|batch| batch.offsets.contains(&from)) {
            let limit =
                ReadLimit { end: self.last_stable_offset, bytes_max: 1, first_batch_whole: true };
            let query =
                BatchQuery { from, offsets_max: 1, limit, isolation: Isolation::ReadCommitted };
            let read = match self.view.read_batches(query) {
                Err(ReadError::Io(error)) if is_store_error(&error) => return Err(error),
                read => read.ok(),
            };
            self.batch = read.and_then(|read| read.batches.into_iter().next());
        }
        Ok(self.batch.as_ref().is_none_or(|batch| batch.is_skipped))
    }
}
