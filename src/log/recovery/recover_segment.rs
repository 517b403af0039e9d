//! Scans one segment during recovery (Kafka's `LogSegment.recover`). Rereads from disk what may be
//! unsynced and applies every valid batch. At an invalid one, `damage` decides whether to truncate,
//! continue or fail.

use std::io;
use std::sync::Arc;

use super::damage::Corruption;
use super::loader::{Rebuilt, Recovery, SyncFailed};
use super::open::StartMode;
use crate::env::File;
use crate::log::codec::batch::BatchHeader;
use crate::log::codec::marker::read_marker;
use crate::log::codec::scan::StoredBatch;
use crate::log::codec::scan::resync::examine;
use crate::log::segment::active::Incoming;
use crate::log::segment::batch_reader::BatchReader;
use crate::log::segment::{FileKind, Segment};
use crate::log::write::unsynced::sync_or_drop_cache;
use crate::storage::quarantine;
use crate::types::{Offset, Timestamp};

/// A valid batch whose offset is too far from the segment's base offset to be indexed. Kafka's
/// cleaner wrote such segments before 2.0 (KAFKA-6264).
#[derive(Debug, thiserror::Error)]
#[error(
    "offset overflow: segment {base} contains offset {last}, which is too far from its base offset to be indexed; Kafka's cleaner wrote such \
     segments before 2.0. Start Apache Kafka once on this directory: it splits such segments when it recovers them"
)]
struct OffsetOverflow {
    base: Offset,
    last: Offset,
}

/// Makes the next reads of `file` come from the disk. After a failed fsync Linux keeps the pages
/// that it could not write, marks them clean, and reports no error on a later descriptor.
pub(in crate::log) fn bypass_cache(file: &dyn File) -> io::Result<()> {
    sync_or_drop_cache(file).map_err(SyncFailed::wrap)?;
    file.drop_cache()
}

impl Recovery<'_> {
    /// Scans the rest of a segment of `len` bytes, and truncates a torn tail.
    pub(in crate::log) fn scan_rest(&mut self, so_far: &mut Rebuilt, len: u64) -> io::Result<()> {
        let segment = Arc::clone(&so_far.active.segment);
        let log = segment.files.open(FileKind::Log)?;
        while let Some(defect) = self.scan_valid(so_far, &log, len)? {
            let (position, log_end) = (so_far.active.position, so_far.log_end);
            let bad = examine(log.as_ref(), position..len, log_end)?;
            if self.rules.is_torn(&bad, log_end, self.next_base) {
                return self.truncate(&segment, position, len, &defect);
            }
            let file = segment.files.path(FileKind::Log);
            let Some(header) = self.rules.servable(&bad, log_end, self.next_base) else {
                let cause = format!(
                    "invalid batch at byte {position}, offset {log_end} ({defect}), which is not a \
                     torn tail"
                );
                return Err(Corruption::error(file, &cause));
            };
            let last = header.last_offset();
            tracing::error!(
                file = %file.display(), position, first_offset = %log_end, last_offset = %last, defect,
                "damaged batch is kept and served as stored, and so are the batches after it; \
                 `highwater repair` removes it"
            );
            self.keep_damaged(so_far, &header)?;
        }
        Ok(())
    }

    /// Applies batches up to the end of the file or the first invalid batch, and returns that
    /// batch's defect.
    fn scan_valid(
        &mut self,
        so_far: &mut Rebuilt,
        log: &Arc<dyn File>,
        len: u64,
    ) -> io::Result<Option<String>> {
        let mut reader = BatchReader::new(Arc::clone(log), so_far.active.position, len);
        while so_far.active.position < len {
            if self.reaches_unsynced(so_far) {
                bypass_cache(log.as_ref())?;
                self.read_from_disk = Some(so_far.active.segment.base);
                reader = BatchReader::new(Arc::clone(log), so_far.active.position, len);
            }
            let Some((position, batch)) = reader.next()? else {
                return Ok(Some("no whole batch begins here".to_owned()));
            };
            let place = (log.as_ref(), position);
            if let Some(defect) =
                self.rules.defect(place, &batch, so_far.log_end, self.next_base)?
            {
                return Ok(Some(defect));
            }
            self.apply(so_far, &batch)?;
        }
        Ok(None)
    }

    fn reaches_unsynced(&self, so_far: &Rebuilt) -> bool {
        let StartMode::Unclean { recovery_point } = self.args.start else { return false };
        so_far.log_end >= recovery_point && self.read_from_disk != Some(so_far.active.segment.base)
    }

    /// Updates the indexes, leader epoch cache and producer state for one valid batch.
    fn apply(&mut self, so_far: &mut Rebuilt, batch: &StoredBatch<'_>) -> io::Result<()> {
        let size = batch.bytes().len() as u64;
        let (last_offset, max_timestamp) = (batch.last_offset(), batch.max_timestamp());
        self.advance(so_far, &Incoming { size, last_offset, max_timestamp })?;
        let Some(header) = batch.header() else { return Ok(()) };
        if self.epochs.is_newer(header.partition_leader_epoch) {
            self.epochs = self.epochs.with(header.partition_leader_epoch, header.base_offset);
        }
        let ended = so_far.producers.apply(&header, read_marker(&header, batch.bytes()));
        so_far.aborted.extend(ended.and_then(|ended| ended.aborted()));
        Ok(())
    }

    /// Keeps a damaged batch. Its producer's sequence advances, as it would had recovery not read
    /// the batch. Its timestamp is ignored, since a wrong one could block retention forever.
    fn keep_damaged(&mut self, so_far: &mut Rebuilt, header: &BatchHeader) -> io::Result<()> {
        let (size, last_offset) = (header.size() as u64, header.last_offset());
        self.advance(so_far, &Incoming { size, last_offset, max_timestamp: Timestamp::NONE })?;
        so_far.producers.apply(header, None);
        self.first_damaged.get_or_insert(header.base_offset);
        Ok(())
    }

    fn advance(&self, so_far: &mut Rebuilt, batch: &Incoming) -> io::Result<()> {
        if !so_far.active.can_index(batch) {
            let overflow =
                OffsetOverflow { base: so_far.active.segment.base, last: batch.last_offset };
            return Err(io::Error::new(io::ErrorKind::InvalidData, overflow));
        }
        so_far.log_end = batch.last_offset.plus(1);
        so_far.active.written(batch, &self.args.settings);
        self.progress.scanned(batch.size);
        Ok(())
    }

    fn truncate(&mut self, segment: &Segment, at: u64, len: u64, reason: &str) -> io::Result<()> {
        tracing::warn!(
            directory = %self.directory.display(), base = %segment.base, position = at, bytes = len - at, reason,
            "truncating the torn tail of the log"
        );
        let path = segment.files.path(FileKind::Log);
        quarantine::save_torn_tail(self.env.files.as_ref(), &path, at..len);
        let log = segment.files.open(FileKind::Log)?;
        log.set_len(at)?;
        self.unsynced.files.push(log);
        Ok(())
    }
}
