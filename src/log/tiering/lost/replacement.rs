//! Builds the object that takes the place of a lost segment.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;

use highwater_records::format::leader_epochs;
use highwater_records::format::tier_manifest::{ObjectPart, RemoteSegment};
use highwater_records::format::time_index::TimeEntry;
use highwater_storage::checksum::crc32c;
use highwater_storage::remote::wal::LogState;
use highwater_types::{LeaderEpoch, Offset, ProducerIdAndEpoch, Timestamp, TransactionResult};

use crate::leader_epochs::LeaderEpochCache;
use crate::repair::{Placeholders, SEGMENT_OFFSETS_MAX, marker};
use crate::segment::remote::RemoteFolder;

/// It must be in the store before a manifest names it.
#[derive(Clone, Debug)]
pub struct ReplacementSegment {
    pub name: String,
    pub object: Vec<u8>,
    pub(super) entry: RemoteSegment,
    pub(super) marker_count: usize,
}

impl ReplacementSegment {
    /// Has a marker for as many of the `committed` transactions as `lost` has offsets. Retention
    /// deletes it when it would delete `lost`.
    pub(super) fn of(
        lost: &RemoteSegment,
        folder: &RemoteFolder,
        state: &LogState<'_>,
        committed: &[ProducerIdAndEpoch],
    ) -> io::Result<Self> {
        let base = lost.base_offset;
        let end = lost.end_offset.min(base.plus(SEGMENT_OFFSETS_MAX));
        let commit = |producer: &ProducerIdAndEpoch| {
            marker(producer.id, producer.epoch, TransactionResult::Commit)
        };
        let offsets = (base.get()..end.get()).map(Offset::new);
        let markers = Vec::from_iter(offsets.zip(committed.iter().map(commit)));
        let epochs = leader_epochs::decode(state.leader_epochs).unwrap_or_default();
        let placeholders =
            Placeholders { epochs: LeaderEpochCache::new(epochs), now: lost.newest() };
        let mut object = placeholders.cover(base..end, &markers, LeaderEpoch::new(-1))?;
        let log_len = object.len();
        let mut timestamp = Timestamp::NONE;
        if !markers.is_empty() {
            timestamp = lost.newest();
            object.extend(TimeEntry { timestamp, offset: base }.encode(base));
        }
        let len = |len: usize| u32::try_from(len).map_err(io::Error::other);
        // A name has one content, also if the command is repeated.
        let mut id = DefaultHasher::new();
        (folder.name_of(lost), &object).hash(&mut id);
        let entry = RemoteSegment {
            id: id.finish(),
            lens: [len(log_len)?, 0, len(object.len() - log_len)?, 0],
            checksum: crc32c(&object),
            txn_index_checksum: crc32c(&[]),
            first_timestamp: timestamp,
            largest_timestamp: timestamp,
            modified: lost.newest(),
            offset_of_largest: base,
            last_abort_marker: Offset::NONE,
            ..*lost
        };
        object.extend(entry.trailer());
        Ok(Self { name: folder.name_of(&entry), object, entry, marker_count: markers.len() })
    }

    pub(super) fn batches(&self) -> &[u8] {
        &self.object[..self.entry.len(ObjectPart::Log) as usize]
    }
}
