//! Replays the segments in the store without opening their log: to rebuild producer state, or to
//! visit all batches of a log, including those that only the write-ahead log has.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::Arc;

use highwater_records::batch::BatchHeader;
use highwater_records::format::aborted_index::AbortedEntry;
use highwater_records::format::tier_manifest::{ObjectPart, RemoteSegment, TierManifest};
use highwater_records::marker::read_marker;
use highwater_records::scan::{Framing, StoredBatch, frame, scan};
use highwater_storage::remote::wal::{LogId, Section};
use highwater_storage::remote::{BLOCK_BYTES, Store, StoreError};
use highwater_types::{Offset, ProducerIdAndEpoch, Timestamp};

use crate::producer_state::{ProducerState, snapshots};
use crate::segment::remote::RemoteFolder;

/// Longer than the default limits for a retry and for a transaction. Replaying all segments would
/// keep a large partition without a leader for hours.
const REPLAYED_MS: i64 = 60 * 60 * 1_000;

/// The time from which a replay reads, to find the transactions that are open after `segment`, if
/// they can be open for `ms_min`.
pub(super) fn replay_start(segment: &RemoteSegment, ms_min: i64) -> Timestamp {
    Timestamp::new(segment.modified.get().saturating_sub(REPLAYED_MS.max(ms_min)))
}

/// The base offsets of the segments in which a replay has met an invalid batch.
pub(super) type InvalidSegments = HashSet<Offset>;

type Visit<'a> = &'a mut dyn FnMut(&BatchHeader, &StoredBatch<'_>);

pub(super) struct ProducerReplay<'a> {
    store: &'a Store,
    folder: &'a RemoteFolder,
    producers: ProducerState,
}

impl<'a> ProducerReplay<'a> {
    pub(super) fn new(store: &'a Store, folder: &'a RemoteFolder) -> Self {
        Self { store, folder, producers: ProducerState::default() }
    }

    /// Applies the `segments` from the first that was written at or after `since`. Blocks.
    pub(super) fn add_since(
        &mut self,
        segments: &[Arc<RemoteSegment>],
        since: Timestamp,
        invalid: &mut InvalidSegments,
    ) -> io::Result<()> {
        for segment in segments.iter().skip_while(|old| old.modified < since) {
            let apply = &mut |header: &BatchHeader, batch: &StoredBatch<'_>| {
                _ = self.producers.apply(header, read_marker(header, batch.bytes()));
            };
            match replay(self.store, self.folder, segment, invalid, apply) {
                // It stands for a gap, or a running broker has deleted it since the listing.
                Ok(()) | Err(StoreError::NotFound(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Returns the transactions that are aborted in them.
    pub(super) fn add_batches(&mut self, bytes: &[u8]) -> Vec<AbortedEntry> {
        let mut aborted = Vec::new();
        visit_valid(bytes, &mut |header, batch| {
            let marker = read_marker(header, batch.bytes());
            aborted.extend(self.producers.apply(header, marker).and_then(|ended| ended.aborted()));
        });
        aborted
    }

    pub(super) fn open_transactions(&self) -> Vec<ProducerIdAndEpoch> {
        let all = self.producers.sorted();
        let open = all.filter(|(_, producer)| producer.transaction_first_offset.is_some());
        open.map(|(id, producer)| ProducerIdAndEpoch { id, epoch: producer.epoch }).collect()
    }

    pub(super) fn snapshot(&self) -> Vec<u8> {
        snapshots::encode(&self.producers)
    }
}

/// Visits the valid batches of a segment, and adds it to `invalid` if it has anything else.
pub(super) fn replay(
    store: &Store,
    folder: &RemoteFolder,
    segment: &RemoteSegment,
    invalid: &mut InvalidSegments,
    visit: Visit<'_>,
) -> Result<(), StoreError> {
    let object = folder.name_of(segment);
    let len = segment.len(ObjectPart::Log);
    let mut position = 0;
    let mut valid_bytes = 0;
    let mut read_bytes = BLOCK_BYTES;
    while position < len {
        let bytes = store.get(&object, position..len.min(position + read_bytes))?;
        valid_bytes += visit_valid(&bytes, visit);
        let consumed: usize = scan(&bytes).map(|(_, batch)| batch.bytes().len()).sum();
        position += consumed as u64;
        match frame(&bytes[consumed..]) {
            Framing::Partial(needed) if consumed > 0 || needed as u64 > read_bytes => {
                read_bytes = BLOCK_BYTES.max(needed as u64);
                if position + needed as u64 > len {
                    break;
                }
            }
            Framing::Partial(_) | Framing::Whole(_) | Framing::Corrupt(_) => break,
        }
    }
    if valid_bytes < len {
        invalid.insert(segment.base_offset);
    }
    Ok(())
}

/// Visits the valid ones of the whole batches in `bytes`, and returns their size.
fn visit_valid(bytes: &[u8], visit: Visit<'_>) -> u64 {
    let mut valid_bytes = 0;
    for (_, batch) in scan(bytes).filter(|(_, batch)| batch.verify().is_ok()) {
        valid_bytes += batch.bytes().len() as u64;
        if let Some(header) = batch.header() {
            visit(&header, &batch);
        }
    }
    valid_bytes
}

/// Turns the sections of a salvage into batches.
#[derive(Debug, Default)]
pub struct LogContents {
    /// The offset after the last visited batch of each log. Segments and sections may overlap.
    ends: HashMap<LogId, Offset>,
}

impl LogContents {
    /// Visits the valid batches that `section` adds to its log. Blocks.
    pub fn add(
        &mut self,
        store: &Store,
        section: &Section<'_>,
        visit: &mut dyn FnMut(&BatchHeader, &StoredBatch<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let Some(log) = section.log() else { return Ok(()) };
        let end = self.ends.entry(log).or_insert(Offset::ZERO);
        let mut visited = Ok(());
        let visit = &mut |header: &BatchHeader, batch: &StoredBatch<'_>| {
            if visited.is_ok() && header.base_offset >= *end {
                *end = header.last_offset().plus(1);
                visited = visit(header, batch);
            }
        };
        match section {
            Section::LogState(state) if !state.tier_manifest.is_empty() => {
                let manifest =
                    TierManifest::decode(state.tier_manifest).map_err(io::Error::other)?;
                let folder = RemoteFolder::of(&manifest, None);
                for segment in &manifest.segments {
                    replay(store, &folder, segment, &mut InvalidSegments::new(), visit)?;
                }
            }
            Section::Batches { bytes, .. } => _ = visit_valid(bytes, visit),
            _ => {}
        }
        visited
    }
}
