//! Compares the object of a segment with its entry in the manifest.

use std::ops::Range;

use highwater_records::format::tier_manifest::{ObjectPart, RemoteSegment, TRAILER_LEN};
use highwater_storage::checksum::crc32c_append;
use highwater_storage::remote::{Store, StoreError};

use super::manifest::{UNKNOWN_SEGMENT, is_estimate};

const READ_BYTES: u64 = 8 << 20;

/// What is compared with the manifest to tell that a segment is intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentCheck {
    Size,
    /// Downloads the segment.
    Checksum,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Defect {
    /// In a rebuilt manifest.
    Gap,
    Absent,
    /// Each has the size of the object.
    Size(u64),
    Checksum(u64),
    Trailer(u64),
    InvalidBatch(u64),
}

impl Defect {
    /// Returns `None` if there is no object.
    pub(super) fn size(self) -> Option<u64> {
        match self {
            Self::Gap | Self::Absent => None,
            Self::Size(size)
            | Self::Checksum(size)
            | Self::Trailer(size)
            | Self::InvalidBatch(size) => Some(size),
        }
    }

    pub(super) fn describe(self, object: &str) -> String {
        match self {
            Self::Gap => "no object has them".to_owned(),
            Self::Absent => format!("the object {object} does not exist"),
            Self::Size(_) => format!("the object {object} has the wrong size"),
            Self::Checksum(_) => format!("the object {object} has a wrong checksum"),
            Self::Trailer(_) => format!("the object {object} has no valid trailer"),
            Self::InvalidBatch(_) => format!("the object {object} has an invalid batch"),
        }
    }
}

/// Says what is wrong with the object of a segment, which is listed with `size`. The
/// transaction index of one that `follows_loss` decides outcomes, so it is always verified.
pub(super) fn defect(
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
    let is_intact = |size| {
        Ok(checksum_of(store, object, verified)? == expected
            && (check == SegmentCheck::Size || trailer_of(store, object, size)?.is_some()))
    };
    Ok(match size {
        _ if segment.len(ObjectPart::Log) == 0 => None,
        None if segment.id == UNKNOWN_SEGMENT => Some(Defect::Gap),
        None => Some(confirm_absent(store, object)?),
        Some(size) if is_estimate(segment) => Some(Defect::Trailer(size)),
        Some(size) if size != len + TRAILER_LEN as u64 => Some(Defect::Size(size)),
        Some(size) => match is_intact(size) {
            Err(StoreError::NotFound(_)) => Some(Defect::Absent),
            is_intact => (!is_intact?).then_some(Defect::Checksum(size)),
        },
    })
}

/// A listing that lacks an object does not prove its loss.
fn confirm_absent(store: &Store, object: &str) -> Result<Defect, StoreError> {
    match store.get(object, 0..1) {
        Err(StoreError::NotFound(_)) => Ok(Defect::Absent),
        Err(error) => Err(error),
        Ok(_) => Err(StoreError::Unavailable(format!("{object} exists, but was not listed"))),
    }
}

/// Returns `None` if the object, which has `size` bytes, has no valid trailer.
pub(super) fn trailer_of(
    store: &Store,
    object: &str,
    size: u64,
) -> Result<Option<RemoteSegment>, StoreError> {
    let Some(start) = size.checked_sub(TRAILER_LEN as u64) else { return Ok(None) };
    Ok(RemoteSegment::from_trailer(&store.get(object, start..size)?))
}

fn checksum_of(store: &Store, object: &str, bytes: Range<u64>) -> Result<u32, StoreError> {
    blocks(bytes)
        .try_fold(0, |checksum, block| Ok(crc32c_append(checksum, &store.get(object, block)?)))
}

/// Divides a range of an object into requests.
pub(super) fn blocks(bytes: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let end = bytes.end;
    bytes.step_by(READ_BYTES as usize).map(move |start| start..end.min(start + READ_BYTES))
}
