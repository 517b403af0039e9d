//! Reads what another broker needs to continue a log: its untiered batches, and its state before
//! them. `import` is the reverse.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_env::{File, OpenMode};
use highwater_records::format::tier_manifest::TierManifest;
use highwater_records::format::{leader_epochs, producer_snapshot};
use highwater_storage::remote::wal::{LogId, LogState, Section};
use highwater_types::{Offset, Timestamp};

use crate::error::invalid_data;
use crate::producer_state::snapshots::SnapshotBatches;
use crate::read::view::LogView;
use crate::segment::scan::BatchReader;
use crate::write::directory_sync::Unsynced;
use crate::write::log::{Log, SyncWork};

/// A section of batches ends with the first batch that brings it to this size.
const SECTION_BYTES: usize = 256 << 10;

type Visit<'a> = &'a mut dyn FnMut(&Section<'_>) -> io::Result<()>;

/// A consistent snapshot of a log.
#[derive(Debug)]
pub struct LogExport {
    view: Arc<LogView>,
    untiered_start: Offset,
    manifest: Option<Arc<TierManifest>>,
    /// The producer snapshot at `untiered_start`, unless that is 0.
    producers: Option<Arc<dyn File>>,
}

impl Log {
    /// Makes the producer snapshots of a log that has just been opened hold all recent batches.
    /// Blocks.
    pub fn prepare_for_export(&mut self) -> io::Result<()> {
        self.snapshot_batches = SnapshotBatches::for_export();
        self.snapshot_offset = None;
        // Recovery may have rewritten the snapshot that the next export needs.
        if self.active.position == 0 { self.take_producer_snapshot() } else { Ok(()) }
    }

    /// Seals the active segment, unless it is empty, so that it can be uploaded or compacted.
    /// Blocks.
    pub fn seal_active_segment(&mut self, now: Timestamp) -> io::Result<()> {
        if self.active.position == 0 || self.failure.is_some() { Ok(()) } else { self.roll(now) }
    }

    /// As [`Log::take_sync_work`], for a log that is made durable elsewhere: the work has no files.
    pub fn skip_sync(&mut self) -> SyncWork {
        self.unsynced = Unsynced::default();
        self.active.txn_index.take_unsynced();
        SyncWork {
            files: Vec::new(),
            directories: Vec::new(),
            end: self.log_end_offset,
            sealed_to: self.active_base_offset(),
        }
    }

    /// Blocks to open one file.
    pub fn export(&self) -> io::Result<LogExport> {
        let untiered_start = self.view.untiered_start();
        let path = self.snapshot_path(untiered_start);
        let open = || self.env.files.open(&path, OpenMode::ReadOnly);
        Ok(LogExport {
            view: Arc::clone(&self.view),
            untiered_start,
            manifest: self.remote.as_ref().map(|remote| Arc::clone(&remote.manifest)),
            producers: (untiered_start > Offset::ZERO).then(open).transpose()?,
        })
    }
}

impl LogExport {
    /// Calls `visit` with the state, and then with the untiered batches. Blocks.
    pub fn read(&self, log: LogId, cleaned_to: Option<Offset>, visit: Visit<'_>) -> io::Result<()> {
        let view = &self.view;
        let untiered_start = self.untiered_start;
        let manifest = self.manifest.as_ref().map(|manifest| {
            let segments =
                manifest.segments[manifest.segments_below(view.log_start).len()..].into();
            TierManifest { segments, local_start: untiered_start, ..**manifest }.encode()
        });
        let producers =
            self.producers.as_ref().map(|file| read_snapshot(file.as_ref())).transpose()?;
        visit(&Section::LogState(LogState {
            log,
            untiered_start,
            log_start: view.log_start,
            cleaned_to,
            tier_manifest: &manifest.unwrap_or_default(),
            leader_epochs: &leader_epochs::encode(view.leader_epoch_cache.entries()),
            producers: &producers.unwrap_or_default(),
        }))?;
        view.export_batches(log, untiered_start, visit)
    }
}

/// The successor could not rebuild a damaged snapshot, and would forget open transactions.
fn read_snapshot(file: &dyn File) -> io::Result<Vec<u8>> {
    let bytes = file.read_all()?;
    let verified = producer_snapshot::verify(&bytes);
    verified.map_err(|damage| invalid_data(format!("the producer snapshot: {damage}")))?;
    Ok(bytes)
}

impl LogView {
    /// The base offset of the first segment that is neither uploaded nor deleted.
    fn untiered_start(&self) -> Offset {
        let first = self.segments.number_of(self.log_start.max(self.tiered_end));
        self.segments[first.max(self.segments.remote_count)].base_offset
    }

    /// The size of the batches that an export would read, the active segment included.
    pub fn export_bytes(&self) -> u64 {
        let segments = self.segments.iter_from(self.untiered_start());
        segments.map(|(number, _)| self.segment_len(number)).sum()
    }

    /// The part of [`Self::export_bytes`] that only a roll would let tiering upload.
    pub fn active_bytes(&self) -> u64 {
        self.active_len
    }

    /// Calls `visit` with sections that together cover `from` up to the log end offset. Every
    /// batch is verified, so that local damage cannot replace a good copy. Blocks.
    pub fn export_batches(&self, log: LogId, from: Offset, visit: Visit<'_>) -> io::Result<()> {
        let mut emit = |offsets: Range<Offset>, bytes: &[u8]| {
            visit(&Section::Batches { log, offsets, log_start: self.log_start, bytes })
        };
        let mut offsets = from..from;
        let mut bytes = Vec::new();
        for (number, _) in self.segments.iter_from(from) {
            if from >= self.log_end {
                break;
            }
            let mut reader = self.batches_from(number, from)?;
            while let Some((_, batch)) = reader.next()? {
                batch.verify().map_err(|damage| invalid(offsets.end, damage))?;
                if batch.offset_field() < offsets.end {
                    return Err(invalid(offsets.end, "its offsets are out of order"));
                }
                bytes.extend_from_slice(batch.bytes());
                offsets.end = batch.last_offset().plus(1);
                if bytes.len() >= SECTION_BYTES {
                    emit(offsets.clone(), &bytes)?;
                    offsets.start = offsets.end;
                    bytes.clear();
                }
            }
            if reader.position() < self.segment_len(number) {
                return Err(invalid(offsets.end, "it is incomplete"));
            }
        }
        if offsets.end != self.log_end {
            return Err(invalid(offsets.end, "it is missing"));
        }
        emit(offsets, &bytes)
    }

    /// Leaves no file open, because the broker does not count an export among a log's readers.
    fn batches_from(&self, number: usize, from: Offset) -> io::Result<BatchReader> {
        let segment = &self.segments[number];
        let len = self.segment_len(number);
        let mut scan = segment.scan_once(from, len)?;
        scan.skip_large_batches();
        let file = Arc::clone(scan.file());
        let position = match from > segment.base_offset {
            false => 0,
            true => match self.checked_scan(number, scan)?.find(from)? {
                Some(first) => first?.position,
                None => len,
            },
        };
        Ok(BatchReader::new(file, position, len))
    }
}

fn invalid(offset: Offset, cause: impl std::fmt::Display) -> io::Error {
    invalid_data(format!("the batch at offset {offset}: {cause}"))
}
