//! Writes the cleaned segment for a group: `.cleaned` files with indexes like Kafka's, which are
//! synced and then renamed to `.swap`. Until the swap, deleting these files undoes everything.
//! In a tiered log they stay `.cleaned`, and are deleted after their upload.

use std::io;
use std::sync::Arc;

use highwater_env::File;
use highwater_observe::warn;
use highwater_records::format::aborted_index::AbortedEntry;
use highwater_types::{Offset, Timestamp};

use super::CleanError;
use super::source::CleaningSource;
use crate::segment::active::{ActiveSegment, ActiveState, IncomingBatch};
use crate::segment::index::{EntryCounts, SegmentIndex};
use crate::segment::scan::LocatedBatch;
use crate::segment::txn_index::create_empty_txn_index;
use crate::segment::{FileKind, Segment, SegmentFiles, Suffix};

/// If producers wait for fsync, output is written back in chunks of this size, one at a time. Their
/// syncs queue behind it in the device: with 1 MiB queued, their p99 latency was up to three times
/// as high.
const WRITE_BACK_BYTES: usize = 64 << 10;

/// Writes one segment, or several if the offsets or the size exceed the limits of an index.
pub(super) struct Output<'s> {
    source: &'s CleaningSource,
    /// The last one is being written.
    segments: Vec<ActiveSegment>,
    /// Batches of that segment that are not yet in its file.
    buffer: Vec<u8>,
    write_bytes: usize,
    unsynced: Vec<Arc<dyn File>>,
    /// The segment being written contains a transaction marker.
    has_marker: bool,
}

impl<'s> Output<'s> {
    /// Starts a segment at `base_offset`. Writes are buffered up to about `write_bytes`.
    pub(super) fn begin(
        source: &'s CleaningSource,
        base_offset: Offset,
        write_bytes: usize,
    ) -> Result<Self, CleanError> {
        let mut output = Self {
            source,
            segments: Vec::new(),
            buffer: Vec::new(),
            write_bytes: if source.producers_wait_for_fsync() {
                write_bytes.min(WRITE_BACK_BYTES)
            } else {
                write_bytes
            },
            unsynced: Vec::new(),
            has_marker: false,
        };
        match output.add_segment(base_offset) {
            Ok(()) => Ok(output),
            Err(error) => Err(output.abandon_with(error)),
        }
    }

    /// Appends a batch. Blocks when the buffer is flushed.
    pub(super) fn append(&mut self, batch: &[u8]) -> Result<(), CleanError> {
        let start = LocatedBatch::parse(batch, 0).expect("the filter writes whole batches");
        let incoming = IncomingBatch::from(&start);
        let base_offset = start.base_offset;
        self.append_parsed(batch, &incoming, base_offset)
            .map_err(|error| self.abandon_with(error))?;
        self.has_marker |= start.header.is_some_and(|header| header.is_control());
        Ok(())
    }

    fn append_parsed(
        &mut self,
        batch: &[u8],
        incoming: &IncomingBatch,
        base_offset: Offset,
    ) -> io::Result<()> {
        if !self.fits(incoming) {
            self.finish_segment()?;
            self.add_segment(base_offset)?;
        }
        self.buffer.extend_from_slice(batch);
        self.segments
            .last_mut()
            .expect("the output has a segment")
            .record_append(incoming, &self.source.settings);
        if self.buffer.len() >= self.write_bytes { self.flush() } else { Ok(()) }
    }

    /// Adds an aborted transaction, whose marker was just appended, to the transaction index.
    pub(super) fn append_aborted(&mut self, entry: &AbortedEntry) -> Result<(), CleanError> {
        let segment = self.segments.last_mut().expect("the output has a segment");
        match segment.write_aborted(entry) {
            Ok(()) => {
                segment.commit_aborted(entry);
                Ok(())
            }
            Err(error) => Err(self.abandon_with(error)),
        }
    }

    /// Completes and syncs the files, sets their modification time and renames them to `.swap`, the
    /// last segment first. Blocks.
    pub(super) fn finish(mut self, modified: Timestamp) -> Result<Vec<Arc<Segment>>, CleanError> {
        match self.complete(modified) {
            Ok(segments) => Ok(segments),
            Err(error) => Err(self.abandon_with(error)),
        }
    }

    fn complete(&mut self, modified: Timestamp) -> io::Result<Vec<Arc<Segment>>> {
        self.finish_segment()?;
        for segment in &mut self.segments {
            if modified > Timestamp::NONE {
                segment.log()?.set_modified(modified)?;
            }
        }
        if self.source.is_tiered() {
            self.segments.iter_mut().try_for_each(ActiveSegment::release_files)?;
        } else {
            self.rename_to_swap()?;
        }
        Ok(self.segments.iter().map(|segment| Arc::new(segment.sealed())).collect())
    }

    fn rename_to_swap(&mut self) -> io::Result<()> {
        self.unsynced.iter().try_for_each(|file| file.sync())?;
        let files = &self.source.env.files;
        // The `.cleaned` names must be durable before any `.swap` name can be.
        files.sync_dir(&self.source.directory)?;
        for segment in self.segments.iter_mut().rev() {
            segment.release_files()?;
            segment.segment.files.rename(&FileKind::SEGMENT_FILES, Suffix::Swap)?;
        }
        files.sync_dir(&self.source.directory)
    }

    /// Removes everything written so far.
    pub(super) fn abandon(&self) {
        remove_all(self.segments.iter().map(|segment| segment.segment.as_ref()));
    }

    fn abandon_with(&self, error: io::Error) -> CleanError {
        self.abandon();
        CleanError::from_write(error)
    }

    fn add_segment(&mut self, base_offset: Offset) -> io::Result<()> {
        let env = &self.source.env;
        let directory = Arc::clone(&self.source.directory);
        let files = SegmentFiles::cleaned(Arc::clone(&env.files), directory, base_offset);
        // Delete the leftovers of an earlier round.
        files.remove()?;
        let index = SegmentIndex::new(base_offset, EntryCounts::default());
        let segment = Arc::new(Segment::new(base_offset, Arc::new(files), Arc::new(index), 0));
        let state = ActiveState::empty(base_offset, env.clock.wall());
        let mut active = ActiveSegment::new(segment, state, &self.source.settings, 0);
        active.log()?;
        self.segments.push(active);
        self.has_marker = false;
        Ok(())
    }

    fn fits(&self, incoming: &IncomingBatch) -> bool {
        self.segments.last().is_some_and(|last| last.position == 0 || last.can_index(incoming))
    }

    fn flush(&mut self) -> io::Result<()> {
        let Some(segment) = self.segments.last_mut() else { return Ok(()) };
        let position = segment.position - self.buffer.len() as u64;
        let log = segment.log()?;
        if self.source.producers_wait_for_fsync() {
            write_in_chunks(log.as_ref(), &self.buffer, position)?;
        } else {
            log.write_all_at(&self.buffer, position)?;
        }
        self.buffer.clear();
        if segment.has_many_unsaved_entries() {
            segment.save_index()?;
        }
        Ok(())
    }

    fn finish_segment(&mut self) -> io::Result<()> {
        self.flush()?;
        let Some(segment) = self.segments.last_mut() else { return Ok(()) };
        self.unsynced.extend(segment.finish()?);
        if self.has_marker {
            create_empty_txn_index(&segment.segment)?;
        }
        Ok(())
    }
}

/// Waits for the write-back of each complete chunk. Chunks are aligned, so that no page is written
/// twice.
fn write_in_chunks(log: &dyn File, mut bytes: &[u8], mut position: u64) -> io::Result<()> {
    let chunk_bytes = WRITE_BACK_BYTES as u64;
    while let Some((part, rest)) =
        bytes.split_at_checked((chunk_bytes - position % chunk_bytes) as usize)
    {
        log.write_all_at(part, position)?;
        bytes = rest;
        position += part.len() as u64;
        log.write_back(position - chunk_bytes, chunk_bytes)?;
    }
    log.write_all_at(bytes, position)
}

/// Deletes the files of segments that are not part of a log.
pub(super) fn remove_all<'s>(segments: impl Iterator<Item = &'s Segment>) {
    for segment in segments {
        if let Err(error) = segment.files.remove() {
            // The next startup deletes them.
            let path = segment.files.path(FileKind::Log);
            warn!(file = %path.display(), %error, "failed to delete an abandoned .cleaned or .swap segment; the next startup will clean it up");
        }
    }
}
