//! Visits the batches of a file in chunks, stopping at the first corrupt one, and distinguishes a
//! torn tail of the metadata log from corruption (`docs/internals/decisions/14-damaged-logs.md`).
//!
//! Every append is synced before the next begins, so only the last one can be torn. It may consist
//! of several batches, which share a timestamp and a leader epoch.

use std::io;
use std::path::PathBuf;

use highwater_env::File;
use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_records::scan::resync::{BadRange, examine};
use highwater_records::scan::{ScanEnd, StoredBatch, scan};
use highwater_storage::CleanShutdown;

use crate::image::Image;

const CHUNK_BYTES: u64 = 1024 * 1024;

/// A visitor's result for one batch.
pub enum Verdict<E> {
    Valid,
    /// The batch is corrupt, and the walk ends before it.
    Damaged(String),
    Fatal(E),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalkResult {
    /// The length of the valid batches from the start of the file.
    pub valid_bytes: u64,
    pub file_bytes: u64,
    /// Describes the invalid bytes after them, if there are any.
    pub damage: Option<String>,
}

pub enum WalkError<E> {
    Io(io::Error),
    Fatal(E),
}

/// Calls `visit` for every complete batch of `file`, in order.
pub fn walk<E>(
    file: &dyn File,
    visit: impl FnMut(&StoredBatch<'_>) -> Verdict<E>,
) -> Result<WalkResult, WalkError<E>> {
    walk_from(file, 0, visit)
}

/// Like [`walk`], starting at `position`, which must be a batch boundary.
pub fn walk_from<E>(
    file: &dyn File,
    position: u64,
    mut visit: impl FnMut(&StoredBatch<'_>) -> Verdict<E>,
) -> Result<WalkResult, WalkError<E>> {
    let file_bytes = file.len().map_err(WalkError::Io)?;
    let mut valid_bytes = position;
    let mut wanted = CHUNK_BYTES;
    let mut chunk = Vec::new();
    let ended = |valid_bytes, damage| Ok(WalkResult { valid_bytes, file_bytes, damage });
    while valid_bytes < file_bytes {
        read_chunk(file, valid_bytes, wanted.min(file_bytes - valid_bytes), &mut chunk)
            .map_err(WalkError::Io)?;
        let mut batches = scan(&chunk);
        for (position, batch) in batches.by_ref() {
            match visit(&batch) {
                Verdict::Valid => {}
                Verdict::Damaged(why) => return ended(valid_bytes + position as u64, Some(why)),
                Verdict::Fatal(e) => return Err(WalkError::Fatal(e)),
            }
        }
        valid_bytes += batches.position() as u64;
        wanted = CHUNK_BYTES;
        match batches.ending() {
            Some(ScanEnd::Partial(needed)) if valid_bytes + needed as u64 <= file_bytes => {
                wanted = wanted.max(needed as u64);
            }
            Some(ScanEnd::Partial(_)) => {
                return ended(valid_bytes, Some("the last batch is truncated".to_owned()));
            }
            Some(ScanEnd::Corrupt(e)) => return ended(valid_bytes, Some(e.to_string())),
            Some(ScanEnd::Exhausted) | None => {}
        }
    }
    ended(valid_bytes, None)
}

fn read_chunk(file: &dyn File, at: u64, bytes: u64, chunk: &mut Vec<u8>) -> io::Result<()> {
    let len = usize::try_from(bytes).map_err(|_| io::ErrorKind::FileTooLarge)?;
    chunk.resize(len, 0);
    let read = file.read_at(chunk, at)?;
    if read < len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

/// The first invalid bytes of a segment.
#[derive(Debug)]
pub(super) struct InvalidTail {
    pub(super) path: PathBuf,
    pub(super) bad: BadRange,
    /// Describes why they are invalid.
    pub(super) damage: String,
}

/// True if everything from `bad` onward could be the remains of one interrupted append. Blocks.
pub(super) fn is_last_append(file: &dyn File, bad: &BadRange) -> io::Result<bool> {
    // A header cannot be torn unless it crosses a sector boundary.
    let is_header_whole = bad.bytes.start % 512 + HEADER_LEN as u64 <= 512;
    let time_and_epoch =
        |header: BatchHeader| (header.max_timestamp, header.partition_leader_epoch);
    let mut append = if is_header_whole { bad.header.map(time_and_epoch) } else { None };
    let mut bad = bad.clone();
    while bad.hides_valid_data() {
        let (true, Some(mut next)) = (bad.looks_unwritten, bad.resumes_at) else {
            return Ok(bad.looks_unwritten);
        };
        let walked = walk_from(file, bad.bytes.end, |batch| {
            let (Some(header), Ok(())) = (batch.header(), batch.verify()) else {
                return Verdict::Damaged(String::new());
            };
            next = header.last_offset().plus(1);
            let is_same_append =
                *append.get_or_insert(time_and_epoch(header)) == time_and_epoch(header);
            if is_same_append { Verdict::Valid } else { Verdict::Fatal(()) }
        });
        match walked {
            Ok(walked) if walked.damage.is_none() => break,
            Ok(walked) => bad = examine(file, walked.valid_bytes..walked.file_bytes, next)?,
            Err(WalkError::Fatal(())) => return Ok(false),
            Err(WalkError::Io(error)) => return Err(error),
        }
    }
    Ok(true)
}

/// True if `tail` is not a batch and `image`, which ends before it, contains the shutdown that
/// `marker` records. The bytes were then added later, and dropping them loses nothing.
pub(super) fn follows_clean_shutdown(
    tail: &InvalidTail,
    image: &Image,
    marker: CleanShutdown,
) -> bool {
    let has_stopped = image.brokers.values().any(|broker| {
        Some(broker.broker_epoch) == marker.broker_epoch
            && broker.fenced
            && broker.in_controlled_shutdown
    });
    has_stopped && tail.bad.header.is_none() && !tail.bad.hides_valid_data()
}

/// True if the log has lost its end. Highwater fences its registration before it writes `marker`;
/// Kafka does not always.
pub(super) fn lacks_clean_shutdown(image: &Image, marker: CleanShutdown) -> bool {
    let Some(epoch) = marker.broker_epoch else { return false };
    let mut ours = image.brokers.values().filter(|broker| broker.is_by_highwater());
    ours.any(|broker| {
        broker.broker_epoch < epoch || (broker.broker_epoch == epoch && !broker.fenced)
    })
}
