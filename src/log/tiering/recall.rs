//! Makes a tiered log local again, while it has no readers or writers.
//!
//! Segments are downloaded newest first, to their final names. Recovery deletes files below the
//! local start offset, so they count only once a commit has lowered it.

use std::io;
use std::sync::Arc;

use highwater_records::format::tier_manifest::{ObjectPart, RemoteSegment, TierManifest};
use highwater_storage::checksum::crc32c_append;
use highwater_storage::remote::{RemoteStorage, StoreError};
use highwater_types::Offset;

use super::plan::BATCH_SEGMENTS_MAX;
use super::{LogOwner, Tier, TierError, TieredLog};
use crate::segment::{FileKind, Segment, SegmentFiles, SegmentList};

const COPY_BYTES: usize = 1 << 20;
const BATCH_BYTES_MIN: u64 = 256 << 20;

impl Tier {
    /// Downloads all remote segments, then deletes their objects and the manifest. Reports the
    /// bytes of each `.log` to `progress`. Returns false if the objects were left in the store.
    /// Requires the cleaning lock. Blocks.
    pub fn recall(
        &self,
        owner: &impl LogOwner,
        storage: &RemoteStorage,
        progress: &mut dyn FnMut(u64),
    ) -> Result<bool, TierError> {
        while self.recall_newest(owner, progress)? {}
        self.lock().remove_all(owner)?;
        self.forget_replaced();
        let is_deleted = match self.delete_unused(owner, storage) {
            Err(_) if storage.is_superseded() => false,
            left => left?.is_none(),
        };
        self.lock().destroy(owner)?;
        Ok(is_deleted)
    }

    /// Returns false if no remote segment was left.
    fn recall_newest(
        &self,
        owner: &impl LogOwner,
        progress: &mut dyn FnMut(u64),
    ) -> Result<bool, TierError> {
        let segments = Arc::clone(&TieredLog::of(owner)?.view.segments);
        self.set_local_start(owner, segments.first_local().base_offset)?;
        let log = TieredLog::of(owner)?;
        let mut local = Vec::new();
        let mut bytes = 0;
        let remote = segments.sealed.iter().rev().filter_map(|segment| segment.files.remote());
        for remote in remote.take(BATCH_SEGMENTS_MAX) {
            local.insert(0, Arc::new(log.download(&remote.entry)?));
            progress(local[0].sealed_len);
            bytes += local[0].sealed_len;
            if bytes >= BATCH_BYTES_MIN {
                break;
            }
        }
        let Some(local_start) = local.first().map(|first| first.base_offset) else {
            return Ok(false);
        };
        log.env.files.sync_dir(&log.directory).map_err(TierError::Disk)?;
        self.set_local_start(owner, local_start)?;
        let spliced = owner.with_log(|log| {
            let SegmentList { sealed, active, .. } = &*log.segments;
            let remote =
                sealed.iter().take_while(|segment| segment.base_offset < local_start).cloned();
            let local = local.into_iter().chain(log.segments.local().iter().cloned());
            log.segments =
                Arc::new(SegmentList::new(remote.chain(local).collect(), Arc::clone(active)));
            log.publish();
        });
        spliced.map(|()| true).ok_or(TierError::Stopped)
    }

    fn set_local_start(&self, owner: &impl LogOwner, local_start: Offset) -> Result<(), TierError> {
        let mut lock = self.lock();
        let log = TieredLog::of(owner)?;
        lock.commit(owner, &log, TierManifest { local_start, ..log.unexpired() }, Vec::new())
    }
}

impl TieredLog {
    fn download(&self, entry: &RemoteSegment) -> Result<Segment, TierError> {
        use ObjectPart::{Log, OffsetIndex, TimeIndex, TransactionIndex};
        let directory = Arc::clone(&self.directory);
        let files = SegmentFiles::new(Arc::clone(&self.env.files), directory, entry.base_offset);
        let mut checksum = 0;
        let mut buffer = vec![0; COPY_BYTES];
        let parts = [Log, OffsetIndex, TimeIndex, TransactionIndex];
        for (part, kind) in parts.into_iter().zip(FileKind::SEGMENT_FILES) {
            let source = self.remote.folder.open(entry, part)?;
            let target = files.create(kind)?;
            for position in (0..entry.len(part)).step_by(COPY_BYTES) {
                let len = source.read_at(&mut buffer, position)?;
                checksum = crc32c_append(checksum, &buffer[..len]);
                target.write_all_at(&buffer[..len], position)?;
            }
            target.set_modified(entry.modified)?;
            target.sync().map_err(TierError::Disk)?;
        }
        files.close();
        if checksum != entry.checksum {
            let text = format!("{} has a wrong checksum", self.remote.folder.name_of(entry));
            return Err(io::Error::from(StoreError::Rejected(text)).into());
        }
        let segment = Segment::described_by(entry, files);
        segment.set_txn_index_missing(entry.end_offset);
        Ok(segment)
    }
}
