//! Scans one segment during recovery (Kafka's `LogSegment.recover`). Rereads from disk what may be
//! unsynced and applies every valid batch. At an invalid one, `damage` decides whether to truncate,
//! continue or fail.

use std::io;
use std::sync::Arc;

use highwater_env::File;
use highwater_observe::{error, warn};
use highwater_records::batch::BatchHeader;
use highwater_records::marker::read_marker;
use highwater_records::scan::StoredBatch;
use highwater_records::scan::resync::examine;
use highwater_storage::quarantine;
use highwater_types::{Offset, Timestamp};

use super::damage::Corruption;
use super::loader::{RebuiltSegment, Recovery, SyncFailed};
use super::open::StartMode;
use crate::segment::active::IncomingBatch;
use crate::segment::scan::BatchReader;
use crate::segment::{FileKind, Segment};
use crate::write::directory_sync::sync_or_drop_cache;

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
pub(crate) fn bypass_cache(file: &dyn File) -> io::Result<()> {
    sync_or_drop_cache(file).map_err(SyncFailed::wrap)?;
    file.drop_cache()
}

impl Recovery<'_> {
    /// Scans the rest of a segment of `len` bytes, and truncates a torn tail.
    pub(crate) fn scan_rest(&mut self, rebuilt: &mut RebuiltSegment, len: u64) -> io::Result<()> {
        let segment = Arc::clone(&rebuilt.active.segment);
        let log = segment.files.open(FileKind::Log)?;
        rebuilt.producer_state.note_replay(segment.files.modified()?);
        while let Some(defect) = self.scan_valid(rebuilt, &log, len)? {
            let position = rebuilt.active.position;
            let log_end_offset = rebuilt.log_end_offset;
            let bad = examine(log.as_ref(), position..len, log_end_offset)?;
            if self.rules.is_torn(&bad, log_end_offset, self.next_base) {
                return self.truncate(&segment, position, len, &defect);
            }
            let file = segment.files.path(FileKind::Log);
            let Some(header) = self.rules.keepable_header(&bad, log_end_offset, self.next_base)
            else {
                let cause = format!(
                    "invalid batch at byte {position}, offset {log_end_offset} ({defect}), which is not a \
                     torn tail"
                );
                return Err(Corruption::error(file, &cause));
            };
            let last = header.last_offset();
            error!(
                file = %file.display(), position, first_offset = %log_end_offset, last_offset = %last, defect,
                "damaged batch is kept: reads of its offsets fail, and later batches are served; \
                 `highwater repair` removes it"
            );
            self.keep_damaged(rebuilt, &header)?;
        }
        Ok(())
    }

    /// Applies batches up to the end of the file or the first invalid batch, and returns that
    /// batch's defect.
    fn scan_valid(
        &mut self,
        rebuilt: &mut RebuiltSegment,
        log: &Arc<dyn File>,
        len: u64,
    ) -> io::Result<Option<String>> {
        let mut reader = BatchReader::new(Arc::clone(log), rebuilt.active.position, len);
        while rebuilt.active.position < len {
            if self.reaches_unsynced(rebuilt) {
                bypass_cache(log.as_ref())?;
                self.read_from_disk = Some(rebuilt.active.segment.base_offset);
                reader = BatchReader::new(Arc::clone(log), rebuilt.active.position, len);
            }
            let Some((position, batch)) = reader.next()? else {
                return Ok(Some("no whole batch begins here".to_owned()));
            };
            if let Some(defect) = self.rules.defect(
                log.as_ref(),
                position,
                &batch,
                rebuilt.log_end_offset,
                self.next_base,
            )? {
                return Ok(Some(defect));
            }
            self.apply(rebuilt, &batch)?;
        }
        Ok(None)
    }

    fn reaches_unsynced(&self, rebuilt: &RebuiltSegment) -> bool {
        let StartMode::Unclean { recovery_point } = self.args.start else { return false };
        rebuilt.log_end_offset >= recovery_point
            && self.read_from_disk != Some(rebuilt.active.segment.base_offset)
    }

    /// Updates the indexes, leader epoch cache and producer state for one valid batch.
    fn apply(&mut self, rebuilt: &mut RebuiltSegment, batch: &StoredBatch<'_>) -> io::Result<()> {
        let size = batch.bytes().len() as u64;
        self.advance(
            rebuilt,
            &IncomingBatch {
                size,
                last_offset: batch.last_offset(),
                max_timestamp: batch.max_timestamp(),
            },
        )?;
        let Some(header) = batch.header() else { return Ok(()) };
        let highest = self.leader_epoch_max;
        self.leader_epoch_cache.observe(header.partition_leader_epoch, header.base_offset, highest);
        let completed = rebuilt.producer_state.apply(&header, read_marker(&header, batch.bytes()));
        rebuilt.aborted.extend(completed.and_then(|completed| completed.aborted()));
        Ok(())
    }

    /// Keeps a damaged batch. Its producer's sequence advances, as it would had recovery not read
    /// the batch. Its timestamp is ignored, since a wrong one could block retention forever.
    fn keep_damaged(
        &mut self,
        rebuilt: &mut RebuiltSegment,
        header: &BatchHeader,
    ) -> io::Result<()> {
        self.advance(
            rebuilt,
            &IncomingBatch {
                size: header.size() as u64,
                last_offset: header.last_offset(),
                max_timestamp: Timestamp::NONE,
            },
        )?;
        rebuilt.producer_state.apply(header, None);
        self.first_damaged.get_or_insert(header.base_offset);
        Ok(())
    }

    fn advance(&self, rebuilt: &mut RebuiltSegment, batch: &IncomingBatch) -> io::Result<()> {
        if !rebuilt.active.can_index(batch) {
            let overflow = OffsetOverflow {
                base: rebuilt.active.segment.base_offset,
                last: batch.last_offset,
            };
            return Err(io::Error::new(io::ErrorKind::InvalidData, overflow));
        }
        rebuilt.log_end_offset = batch.last_offset.plus(1);
        rebuilt.active.record_append(batch, &self.args.settings);
        self.progress.scanned(batch.size);
        Ok(())
    }

    fn truncate(&mut self, segment: &Segment, at: u64, len: u64, reason: &str) -> io::Result<()> {
        warn!(
            directory = %self.directory.display(), base = %segment.base_offset, position = at, bytes = len - at, reason,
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
