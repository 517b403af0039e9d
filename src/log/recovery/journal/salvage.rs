//! Restores what is left of a damaged journal, for `highwater repair`.

use std::io;

use highwater_records::batch::BatchHeader;
use highwater_storage::{Checkpoint, OffsetCheckpoint};
use highwater_types::{Offset, TopicPartition};

use super::StoredJournal;
use super::segment::Gaps;

impl StoredJournal<'_> {
    /// Writes every intact batch to its place, and saves the journal as `highwater-cut.*`. Lost
    /// batches leave holes below the recovery point, so their logs are offline until they are
    /// repaired. May be repeated after a crash.
    pub fn salvage(&self) -> io::Result<()> {
        self.for_each_source(|source, pass, is_stale| {
            if is_stale {
                return self.discard(source, &pass);
            }
            let mut ends = OffsetCheckpoint::new();
            let mut batch = Vec::new();
            let replayed = self.restore(source, &pass, Gaps::Leave, |segment, batches| {
                let Some((_, last)) = batches.last() else { return Ok(()) };
                pass.reader.read(*last, &mut batch)?;
                let header = BatchHeader::parse(&batch).ok_or(io::ErrorKind::InvalidData)?;
                raise(&mut ends, segment.partition.clone(), header.last_offset().plus(1));
                Ok(())
            })?;
            if replayed.is_disk_full {
                return Err(io::ErrorKind::StorageFull.into());
            }
            self.raise_recovery_points(ends)?;
            let is_intact = replayed.damage.is_none() && self.lost_file(source, &pass).is_none();
            if is_intact && !replayed.waiting.is_empty() { Ok(()) } else { self.save(source) }
        })?;
        self.update_guard()
    }

    fn raise_recovery_points(&self, ends: OffsetCheckpoint) -> io::Result<()> {
        let files = self.files.as_ref();
        let mut points = Checkpoint::RecoveryPoint.read_in(files, self.directory)?;
        ends.into_iter().for_each(|(partition, end)| raise(&mut points, partition, end));
        Checkpoint::RecoveryPoint.write_in(files, self.directory, &points)
    }
}

fn raise(offsets: &mut OffsetCheckpoint, partition: TopicPartition, to: Offset) {
    let offset = offsets.entry(partition).or_insert(to);
    *offset = to.max(*offset);
}
