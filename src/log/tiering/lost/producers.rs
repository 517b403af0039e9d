//! Rebuilds producer state from the segments in the store.

use std::io;
use std::sync::Arc;

use highwater_records::format::tier_manifest::{ObjectPart, RemoteSegment};
use highwater_records::marker::read_marker;
use highwater_records::scan::{Framing, frame, scan};
use highwater_storage::remote::{BLOCK_BYTES, Store, StoreError};
use highwater_types::ProducerIdAndEpoch;

use crate::producer_state::{ProducerState, snapshots};
use crate::segment::remote::RemoteFolder;

/// Longer than the default limits for a retry and for a transaction. Replaying all segments would
/// keep a large partition without a leader for hours.
const REPLAYED_MS: i64 = 60 * 60 * 1_000;

pub(super) struct ProducerReplay<'a> {
    store: &'a Store,
    folder: &'a RemoteFolder,
    producers: ProducerState,
}

impl<'a> ProducerReplay<'a> {
    pub(super) fn new(store: &'a Store, folder: &'a RemoteFolder) -> Self {
        Self { store, folder, producers: ProducerState::default() }
    }

    /// Applies those of the `segments` that were written shortly before the last one. Blocks.
    pub(super) fn add_newest(&mut self, segments: &[Arc<RemoteSegment>]) -> io::Result<()> {
        let end_ms = segments.last().map_or(0, |last| last.modified.get());
        let start_ms = end_ms.saturating_sub(REPLAYED_MS);
        for segment in segments.iter().skip_while(|old| old.modified.get() < start_ms) {
            let object = self.folder.name_of(segment);
            match replay(self.store, &object, segment.len(ObjectPart::Log), &mut self.producers) {
                // It stands for a gap, or a running broker has deleted it since the listing.
                Err(StoreError::NotFound(_)) => {}
                replayed => replayed?,
            }
        }
        Ok(())
    }

    pub(super) fn add_batches(&mut self, bytes: &[u8]) {
        apply(bytes, &mut self.producers);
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

/// Applies the valid batches among the first `len` bytes of an object.
fn replay(
    store: &Store,
    object: &str,
    len: u64,
    producers: &mut ProducerState,
) -> Result<(), StoreError> {
    let mut position = 0;
    let mut read_bytes = BLOCK_BYTES;
    while position < len {
        let bytes = store.get(object, position..len.min(position + read_bytes))?;
        let consumed = apply(&bytes, producers);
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

/// Applies the valid ones of the whole batches in `bytes`, and returns the size of all of those.
fn apply(bytes: &[u8], producers: &mut ProducerState) -> usize {
    let mut consumed = 0;
    for (_, batch) in scan(bytes) {
        consumed += batch.bytes().len();
        if let Some(header) = batch.header().filter(|_| batch.verify().is_ok()) {
            producers.apply(&header, read_marker(&header, batch.bytes()));
        }
    }
    consumed
}
