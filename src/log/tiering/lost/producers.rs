//! Rebuilds producer state from the segments in the store.

use std::io;
use std::sync::Arc;

use highwater_records::batch::BatchHeader;
use highwater_records::format::aborted_index::AbortedEntry;
use highwater_records::format::tier_manifest::{ObjectPart, RemoteSegment};
use highwater_records::marker::{EndMarker, read_marker};
use highwater_records::scan::{Framing, frame, scan};
use highwater_storage::remote::{BLOCK_BYTES, Store, StoreError};
use highwater_types::ProducerIdAndEpoch;

use crate::producer_state::{ProducerState, snapshots};
use crate::segment::remote::RemoteFolder;

/// Longer than the default limits for a retry and for a transaction. Replaying all segments would
/// keep a large partition without a leader for hours.
const REPLAYED_MS: i64 = 60 * 60 * 1_000;

type Visit<'a> = &'a mut dyn FnMut(&BatchHeader, Option<EndMarker>);

pub(super) struct ProducerReplay<'a> {
    store: &'a Store,
    folder: &'a RemoteFolder,
    producers: ProducerState,
}

impl<'a> ProducerReplay<'a> {
    pub(super) fn new(store: &'a Store, folder: &'a RemoteFolder) -> Self {
        Self { store, folder, producers: ProducerState::default() }
    }

    /// Applies those of the `segments` that were written shortly before the last one, and at least
    /// within `ms_min` of it. Blocks.
    pub(super) fn add_newest(
        &mut self,
        segments: &[Arc<RemoteSegment>],
        ms_min: i64,
    ) -> io::Result<()> {
        let end_ms = segments.last().map_or(0, |last| last.modified.get());
        let start_ms = end_ms.saturating_sub(REPLAYED_MS.max(ms_min));
        for segment in segments.iter().skip_while(|old| old.modified.get() < start_ms) {
            let object = self.folder.name_of(segment);
            let apply = &mut |header: &_, marker| _ = self.producers.apply(header, marker);
            match replay(self.store, &object, segment.len(ObjectPart::Log), apply) {
                // It stands for a gap, or a running broker has deleted it since the listing.
                Err(StoreError::NotFound(_)) => {}
                replayed => replayed?,
            }
        }
        Ok(())
    }

    /// Returns the transactions that are aborted in them.
    pub(super) fn add_batches(&mut self, bytes: &[u8]) -> Vec<AbortedEntry> {
        let mut aborted = Vec::new();
        visit_valid(bytes, &mut |header, marker| {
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

/// Visits the valid batches among the first `len` bytes of an object.
pub(super) fn replay(
    store: &Store,
    object: &str,
    len: u64,
    visit: Visit<'_>,
) -> Result<(), StoreError> {
    let mut position = 0;
    let mut read_bytes = BLOCK_BYTES;
    while position < len {
        let bytes = store.get(object, position..len.min(position + read_bytes))?;
        let consumed = visit_valid(&bytes, visit);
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
    Ok(())
}

/// Visits the valid ones of the whole batches in `bytes`, and returns the size of all of those.
fn visit_valid(bytes: &[u8], visit: Visit<'_>) -> usize {
    let mut consumed = 0;
    for (_, batch) in scan(bytes) {
        consumed += batch.bytes().len();
        if let Some(header) = batch.header().filter(|_| batch.verify().is_ok()) {
            visit(&header, read_marker(&header, batch.bytes()));
        }
    }
    consumed
}
