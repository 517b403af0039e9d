//! Deletes a group's dead letters from the start of each partition.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use highwater_broker_operations::admin::Mode;
use highwater_log::OwnedRecord;
use highwater_types::{Offset, PartitionIndex};

use super::positions::{Positions, Remaining};
use super::scan::{Scan, examine};
use super::{Access, DeadLetterTopic};

#[derive(Clone, Debug)]
pub struct PurgeOptions {
    /// Stops at the first dead letter that has not been redriven.
    pub only_redriven: bool,
    pub mode: Mode,
    /// From the previous request of the same run.
    pub cursor: Option<String>,
}

#[derive(Debug)]
pub struct Purged<E> {
    pub deleted: u64,
    pub kept: Vec<Kept>,
    /// As the cursor of another run, it limits that to the dead letters that this request has seen.
    pub extent: Option<String>,
    /// `None` if the run is complete.
    pub cursor: Option<String>,
    /// What has stopped the purge after it had deleted some records. The next one fails with it.
    pub error: Option<E>,
}

/// The record at which a purge has stopped in a partition.
#[derive(Clone, Copy, Debug)]
pub struct Kept {
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub reason: &'static str,
}

struct Purge<'a, A> {
    scan: Scan<'a, A>,
    /// Present if only redriven dead letters are deleted.
    positions: Option<Arc<Positions>>,
    remaining: Remaining,
    /// The new log start offsets.
    ends: BTreeMap<PartitionIndex, Offset>,
    deleted: u64,
    kept: Vec<Kept>,
}

/// A run ends at the dead letters that existed at its first request.
pub async fn purge<A: Access>(
    access: &mut A,
    of: &DeadLetterTopic,
    PurgeOptions { only_redriven, mode, cursor }: PurgeOptions,
) -> Result<Purged<A::Error>, A::Error> {
    let mut scan = Scan::new(access, of);
    let positions = if only_redriven { Some(Arc::new(scan.positions().await?)) } else { None };
    let mut remaining = scan.offsets().await?;
    if let Some(cursor) = cursor.as_deref().map(Remaining::parse).transpose()? {
        remaining.end_with(&cursor);
        // A real run starts at the log start offset, so that it never deletes unchecked records.
        if mode != Mode::Apply {
            remaining.start_with(&cursor);
        }
    }
    let extent = remaining.to_cursor();
    let mut purge =
        Purge { scan, positions, remaining, ends: BTreeMap::new(), deleted: 0, kept: Vec::new() };
    let error = match purge.run().await {
        Err(error) if purge.deleted == 0 => return Err(error),
        result => result.err(),
    };
    if mode == Mode::Apply && !purge.ends.is_empty() {
        purge.scan.access.delete_records(&of.topic, &purge.ends).await?;
    }
    let cursor = purge.remaining.to_cursor();
    Ok(Purged { deleted: purge.deleted, kept: purge.kept, extent, cursor, error })
}

impl<A: Access> Purge<'_, A> {
    async fn run(&mut self) -> Result<(), A::Error> {
        while let Some((partition, range)) = self.remaining.first() {
            self.read(partition, range).await?;
            if self.scan.access.is_out_of_time() {
                break;
            }
        }
        Ok(())
    }

    /// Checks a prefix of `range`, and removes it from the remaining offsets.
    async fn read(
        &mut self,
        partition: PartitionIndex,
        range: Range<Offset>,
    ) -> Result<(), A::Error> {
        let read = match self.scan.records(partition, range.clone()).await {
            Err(error) if A::offset_after(&error).is_some() => {
                self.keep(partition, range.start, "unreadable");
                return Ok(());
            }
            read => read?,
        };
        for record in read.records {
            let offset = record.offset;
            if let Some(reason) = self.obstacle(partition, record).await? {
                self.keep(partition, offset, reason);
                return Ok(());
            }
            self.deleted += 1;
            self.ends.insert(partition, offset.plus(1));
            self.remaining.advance(partition, offset.plus(1));
            if self.scan.access.is_out_of_time() {
                return Ok(());
            }
        }
        self.remaining.advance(partition, read.next_offset);
        Ok(())
    }

    /// Why `record` must stay.
    async fn obstacle(
        &mut self,
        partition: PartitionIndex,
        record: OwnedRecord,
    ) -> Result<Option<&'static str>, A::Error> {
        let Some(mut letter) = self.scan.letter(record) else {
            return Ok(Some("no dead letter of this group"));
        };
        let Some(positions) = &self.positions else { return Ok(None) };
        if positions.read_content() {
            self.scan.resolve(&mut letter).await?;
        }
        let is_redriven = examine(positions, letter, move |positions, letter| {
            positions.is_redriven(partition, letter)
        });
        Ok((!is_redriven.await.0).then_some("not redriven"))
    }

    fn keep(&mut self, partition: PartitionIndex, offset: Offset, reason: &'static str) {
        self.kept.push(Kept { partition, offset, reason });
        self.remaining.0.remove(&partition);
    }
}
