//! Restores what is left of a damaged journal, for `highwater repair`.

use std::io;

use highwater_env::write_atomically;
use highwater_records::batch::BatchHeader;
use highwater_storage::checkpoint_file::{decode_offsets, encode_offsets};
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
            self.raise_recovery_points(ends)?;
            if replayed.is_needed && replayed.damage.is_none() { Ok(()) } else { self.save(source) }
        })
    }

    fn raise_recovery_points(&self, ends: OffsetCheckpoint) -> io::Result<()> {
        let path = self.directory.join(Checkpoint::RecoveryPoint.file_name());
        // A corrupt checkpoint is ignored, as at startup.
        let mut points =
            decode_offsets(&self.files.read(&path)?.unwrap_or_default()).unwrap_or_default();
        ends.into_iter().for_each(|(partition, end)| raise(&mut points, partition, end));
        write_atomically(self.files.as_ref(), &path, &encode_offsets(&points))
    }
}

fn raise(offsets: &mut OffsetCheckpoint, partition: TopicPartition, to: Offset) {
    let offset = offsets.entry(partition).or_insert(to);
    *offset = to.max(*offset);
}
