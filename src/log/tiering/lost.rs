//! What an operator's command does about lost segments and a lost manifest.
//!
//! A segment that is given up is replaced by one without records. That has a commit marker for each
//! transaction which must have ended in it, because readers that replay the batches would otherwise
//! give such a transaction the outcome of its producer's next one.

mod later;
mod manifest;
mod outdated_copy;
mod producers;
mod replacement;

use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_records::format::tier_manifest::{
    ObjectPart, RemoteSegment, TRAILER_LEN, TierManifest,
};
use highwater_storage::checksum::crc32c_append;
use highwater_storage::remote::wal::LogState;
use highwater_storage::remote::{Store, StoreError};
use highwater_types::{Offset, ProducerId};

use self::later::Later;
use self::manifest::UNKNOWN_SEGMENT;
pub use self::manifest::{RebuiltManifest, rebuild_manifest};
pub use self::outdated_copy::update_outdated_copy;
use self::producers::ProducerReplay;
pub use self::replacement::ReplacementSegment;
use crate::segment::remote::RemoteFolder;

const READ_BYTES: u64 = 8 << 20;

/// What is compared with the manifest to tell that a segment is intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentCheck {
    Size,
    /// Downloads the segment.
    Checksum,
}

#[derive(Clone, Debug)]
pub struct MissingSegment {
    pub offsets: Range<Offset>,
    pub cause: String,
    /// Its object is damaged, so no deletion explains the loss.
    pub exists: bool,
    /// Without its markers, aborted records of earlier segments are taken for committed ones.
    pub has_aborts: bool,
    /// The producers whose transaction was open before it, if there are more of them than it has
    /// offsets for their markers.
    pub undecided: Vec<ProducerId>,
    pub replacement: ReplacementSegment,
}

/// Returns the segments of a log that the store lacks, or has with other contents. Blocks.
pub fn missing_segments(
    store: &Store,
    state: &LogState<'_>,
    check: SegmentCheck,
) -> io::Result<Vec<MissingSegment>> {
    if state.tier_manifest.is_empty() {
        return Ok(Vec::new());
    }
    let manifest = TierManifest::decode(state.tier_manifest).map_err(io::Error::other)?;
    let folder = RemoteFolder::of(&manifest, None);
    let listing = store.list(folder.path())?;
    let sizes: HashMap<String, u64> = listing.objects.into_iter().zip(listing.sizes).collect();
    let mut intact = Vec::new();
    // Each with the number of intact segments before it.
    let mut lost = Vec::new();
    for segment in &manifest.segments {
        let object = folder.name_of(segment);
        let size = sizes.get(&object).copied();
        match defect(store, &object, segment, size, check, !lost.is_empty())? {
            Some(defect) => lost.push((intact.len(), segment, defect)),
            None => intact.push(Arc::clone(segment)),
        }
    }
    let mut missing = Vec::new();
    let mut replay = ProducerReplay::new(store, &folder);
    let mut replayed_to = 0;
    for (at, segment, defect) in lost {
        replay.add_newest(&intact[std::mem::replace(&mut replayed_to, at)..at])?;
        let later = Later { store, folder: &folder, segments: &intact[at..], state };
        let ended = later.committed_in(segment, replay.open_transactions())?;
        let replacement = ReplacementSegment::of(segment, &folder, state, &ended)?;
        replay.add_batches(replacement.batches());
        let undecided = ended.iter().filter(|_| replacement.marker_count < ended.len());
        missing.push(MissingSegment {
            offsets: segment.base_offset..segment.end_offset,
            cause: defect.describe(&folder.name_of(segment)),
            exists: matches!(defect, Defect::Size | Defect::Checksum),
            has_aborts: segment.last_abort_marker > Offset::NONE,
            undecided: undecided.map(|producer| producer.id).collect(),
            replacement,
        });
    }
    Ok(missing)
}

/// Returns an encoded manifest that has the replacements of the `missing` segments.
pub fn give_up(manifest: &[u8], missing: &[MissingSegment]) -> io::Result<Vec<u8>> {
    let mut manifest = TierManifest::decode(manifest).map_err(io::Error::other)?;
    let entries = missing.iter().map(|segment| (segment.offsets.start, segment.replacement.entry));
    let entries: HashMap<_, _> = entries.collect();
    for segment in &mut manifest.segments {
        if let Some(entry) = entries.get(&segment.base_offset) {
            *segment = Arc::new(*entry);
        }
    }
    Ok(manifest.encode())
}

#[derive(Clone, Copy, Debug)]
enum Defect {
    /// In a rebuilt manifest.
    Gap,
    Absent,
    Size,
    Checksum,
}

impl Defect {
    fn describe(self, object: &str) -> String {
        match self {
            Self::Gap => "no object has them".to_owned(),
            Self::Absent => format!("the object {object} does not exist"),
            Self::Size => format!("the object {object} has the wrong size"),
            Self::Checksum => format!("the object {object} has a wrong checksum"),
        }
    }
}

/// Says what is wrong with the object of a segment, which is listed with `size`. The
/// transaction index of one that `follows_loss` decides outcomes, so it is always verified.
fn defect(
    store: &Store,
    object: &str,
    segment: &RemoteSegment,
    size: Option<u64>,
    check: SegmentCheck,
    follows_loss: bool,
) -> Result<Option<Defect>, StoreError> {
    let index = segment.range(ObjectPart::TransactionIndex);
    let len = index.end;
    let (verified, expected) = match check {
        SegmentCheck::Checksum => (0..len, segment.checksum),
        SegmentCheck::Size if follows_loss => (index, segment.txn_index_checksum),
        SegmentCheck::Size => (0..0, 0),
    };
    Ok(match size {
        _ if segment.len(ObjectPart::Log) == 0 => None,
        None if segment.id == UNKNOWN_SEGMENT => Some(Defect::Gap),
        None => Some(Defect::Absent),
        Some(size) if size != len + TRAILER_LEN as u64 => Some(Defect::Size),
        Some(_) => match checksum_of(store, object, verified) {
            Err(StoreError::NotFound(_)) => Some(Defect::Absent),
            checksum => (checksum? != expected).then_some(Defect::Checksum),
        },
    })
}

fn checksum_of(store: &Store, object: &str, bytes: Range<u64>) -> Result<u32, StoreError> {
    let end = bytes.end;
    bytes.step_by(READ_BYTES as usize).try_fold(0, |checksum, position| {
        Ok(crc32c_append(checksum, &store.get(object, position..end.min(position + READ_BYTES))?))
    })
}
