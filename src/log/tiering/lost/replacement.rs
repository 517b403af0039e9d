//! Builds the objects that take the place of a damaged segment.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_env::ByteBudget;
use highwater_records::format::aborted_index::AbortedEntry;
use highwater_records::format::tier_manifest::{ObjectPart, RemoteSegment};
use highwater_records::scan::{StoredBatch, scan};
use highwater_storage::checksum::{crc32c, crc32c_append};
use highwater_storage::remote::{AddedObject, ObjectWriter, Store};
use highwater_types::{Offset, Timestamp};

use super::defect::blocks;
use super::holes::Hole;
use super::runs::Run;
use crate::segment::index_rebuild::ScannedIndex;
use crate::segment::remote::RemoteFolder;
use crate::tiering::upload::{INDEX_INTERVAL_BYTES, encode_indexes};

/// It must be in the store before a manifest names it.
#[derive(Clone, Debug)]
pub struct ReplacementSegment {
    name: String,
    object: AddedObject,
    pub(super) entry: RemoteSegment,
}

/// Returns a store in which the `replacements` can be read.
pub fn with_replacements<'a>(
    store: &Arc<Store>,
    replacements: impl Iterator<Item = &'a ReplacementSegment>,
) -> io::Result<Arc<Store>> {
    let added = replacements.map(|segment| (segment.name.clone(), segment.object.clone()));
    let added: HashMap<_, _> = added.collect();
    Ok(if added.is_empty() { Arc::clone(store) } else { store.with_objects(added)? })
}

impl ReplacementSegment {
    /// Writes it to a `store` [`with_replacements`]. Blocks.
    pub fn upload(&self, store: &Arc<Store>, memory: &Arc<ByteBudget>) -> io::Result<()> {
        let mut writer =
            ObjectWriter::new(Arc::clone(store), self.name.clone(), memory.empty_permit());
        let mut checksum = 0;
        for block in blocks(0..self.entry.range(ObjectPart::TransactionIndex).end) {
            let bytes = store.get(&self.name, block)?;
            checksum = crc32c_append(checksum, &bytes);
            writer.write(&bytes)?;
        }
        if checksum != self.entry.checksum {
            let text = format!("the batches for {} have changed since they were read", self.name);
            return Err(io::Error::other(text));
        }
        writer.write(&self.entry.trailer())?;
        Ok(writer.finish()?)
    }

    /// Unchanged batches stay in the object of `damaged` until it is uploaded.
    pub(super) fn of_run(
        damaged: &RemoteSegment,
        folder: &RemoteFolder,
        run: &Run,
        aborted: &[AbortedEntry],
    ) -> io::Result<Self> {
        let aborted = ended_in(&run.offsets, aborted);
        let (entry, indexes) = describe(damaged, &run.offsets, &run.batches, &aborted)?;
        let len = run.batches.len() as u64;
        let head = run.position.map(|start| (folder.name_of(damaged), start..start + len));
        let restored = if head.is_none() { &run.batches[..] } else { &[] };
        let object =
            AddedObject { head, rest: [restored, &indexes, &entry.trailer()].concat().into() };
        Ok(Self { name: folder.name_of(&entry), object, entry })
    }

    /// Retention deletes it no later than it would delete the damaged segment.
    pub(super) fn of_hole(
        hole: &Hole,
        folder: &RemoteFolder,
        batches: &[u8],
        aborted: &[AbortedEntry],
    ) -> io::Result<Self> {
        let (entry, indexes) = describe(&hole.segment, &hole.offsets, batches, aborted)?;
        let entry = RemoteSegment { modified: entry.modified.min(hole.segment.newest()), ..entry };
        let rest = [batches, &indexes, &entry.trailer()].concat().into();
        Ok(Self { name: folder.name_of(&entry), object: AddedObject { head: None, rest }, entry })
    }
}

/// Those of the `aborted` transactions whose marker is among `offsets`.
pub(super) fn ended_in(offsets: &Range<Offset>, aborted: &[AbortedEntry]) -> Vec<AbortedEntry> {
    aborted.iter().filter(|entry| offsets.contains(&entry.last_offset)).copied().collect()
}

/// Returns the entry and the indexes of a segment that has `offsets` of the `damaged` one.
fn describe(
    damaged: &RemoteSegment,
    offsets: &Range<Offset>,
    batches: &[u8],
    aborted: &[AbortedEntry],
) -> io::Result<(RemoteSegment, Vec<u8>)> {
    let len = |len: usize| u32::try_from(len).map_err(io::Error::other);
    let mut index = ScannedIndex::new(offsets.start, batches.len() as u64);
    for (position, batch) in scan(batches) {
        index.add(len(position)?, batch.last_offset(), batch.max_timestamp(), INDEX_INTERVAL_BYTES);
    }
    index.push_time();
    let parts = encode_indexes(offsets.start, &index, aborted);
    let indexes = parts.concat();
    // A name has one content, also if the command is repeated.
    let mut id = DefaultHasher::new();
    (damaged.id, batches, &indexes).hash(&mut id);
    let first = StoredBatch::first(batches);
    let [offset_index, time_index, txn_index] = parts.each_ref().map(|part| len(part.len()));
    let entry = RemoteSegment {
        id: id.finish(),
        base_offset: offsets.start,
        end_offset: offsets.end,
        lens: [len(batches.len())?, offset_index?, time_index?, txn_index?],
        checksum: crc32c_append(crc32c(batches), &indexes),
        txn_index_checksum: crc32c(&parts[2]),
        first_timestamp: first.map_or(Timestamp::NONE, |first| first.max_timestamp()),
        largest_timestamp: index.largest.timestamp,
        offset_of_largest: index.largest.offset,
        last_abort_marker: aborted.last().map_or(Offset::NONE, |last| last.last_offset),
        ..*damaged
    };
    Ok((entry, indexes))
}
