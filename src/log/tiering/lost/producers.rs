//! Rebuilds a lost producer snapshot from the newest segments in the store.

use std::io;

use highwater_records::format::tier_manifest::{ObjectPart, TierManifest};
use highwater_records::marker::read_marker;
use highwater_records::scan::{Framing, frame, scan};
use highwater_storage::remote::{BLOCK_BYTES, Store};

use crate::producer_state::{ProducerState, snapshots};
use crate::segment::remote::RemoteFolder;

/// Longer than the default limits for a retry and for a transaction. Replaying all segments would
/// keep a large partition without a leader for hours.
const REPLAYED_MS: i64 = 60 * 60 * 1_000;

/// Blocks.
pub(super) fn rebuild_producer_snapshot(
    store: &Store,
    manifest: &TierManifest,
) -> io::Result<Vec<u8>> {
    let folder = RemoteFolder::of(manifest, None);
    let end_ms = manifest.segments.last().map_or(0, |last| last.modified.get());
    let start_ms = end_ms.saturating_sub(REPLAYED_MS);
    let mut producers = ProducerState::default();
    for segment in manifest.segments.iter().skip_while(|old| old.modified.get() < start_ms) {
        replay(store, &folder.name_of(segment), segment.len(ObjectPart::Log), &mut producers)?;
    }
    Ok(snapshots::encode(&producers))
}

/// Applies the valid batches among the first `len` bytes of an object.
fn replay(store: &Store, object: &str, len: u64, producers: &mut ProducerState) -> io::Result<()> {
    let mut position = 0;
    let mut read_bytes = BLOCK_BYTES;
    while position < len {
        let bytes = store.get(object, position..len.min(position + read_bytes))?;
        let mut consumed = 0;
        for (_, batch) in scan(&bytes) {
            consumed += batch.bytes().len();
            if let Some(header) = batch.header().filter(|_| batch.verify().is_ok()) {
                producers.apply(&header, read_marker(&header, batch.bytes()));
            }
        }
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
