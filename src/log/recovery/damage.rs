//! Distinguishes a torn tail, which recovery truncates, from corruption, which it must not
//! (`docs/internals/decisions/14-damaged-logs.md`). Recovery and `highwater repair` share these
//! rules.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use highwater_config::{Durability, TopicSettings};
use highwater_env::{File, FileSystem};
use highwater_records::batch::BatchHeader;
use highwater_records::scan::StoredBatch;
use highwater_records::scan::resync::{BadRange, examine};
use highwater_storage::{Checkpoint, ListedSegment};
use highwater_types::{LeaderEpoch, Offset};

use super::complete_swaps::end_offset_of;
use super::open::{LogStartCheckpoint, StartMode};
use crate::read::view::gaps_below;
use crate::segment::{FileKind, base_offset_of, file_name};

/// What the log directory's checkpoints and manifest record about the previous run of a log.
#[derive(Clone, Debug)]
pub struct Evidence {
    /// The checkpointed recovery point, even after a clean shutdown. The log must reach it.
    pub synced_offset: Offset,
    /// The machine has not rebooted and no fsync has failed, so no write can have been lost.
    pub cache_survived: bool,
    /// Although it has crashed, the run has unlinked no segment above the checkpointed log start
    /// offset.
    pub deletions_recorded: bool,
    /// The segments that the manifest lists. Retention may have deleted the first ones.
    pub segments: Vec<ListedSegment>,
}

impl Evidence {
    /// Nothing is known.
    pub const NONE: Self = Self {
        synced_offset: Offset::ZERO,
        cache_survived: false,
        deletions_recorded: false,
        segments: Vec::new(),
    };

    /// True if the previous run was Highwater's and not Kafka's.
    pub(super) fn is_of_own_run(&self) -> bool {
        self.cache_survived || self.deletions_recorded
    }

    /// True if the checkpointed log start offset reflects every deletion of segments.
    fn has_all_deletions(&self, start: StartMode, checkpoint: LogStartCheckpoint) -> bool {
        match start {
            StartMode::Clean => checkpoint == LogStartCheckpoint::Read,
            StartMode::Unclean { .. } => self.deletions_recorded,
        }
    }
}

/// Corruption that prevents a log from being opened. Nothing was removed from the log.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub(crate) struct Corruption {
    pub(crate) file: PathBuf,
    pub(crate) reason: String,
}

impl Corruption {
    pub(crate) fn error(file: PathBuf, cause: &str) -> io::Error {
        let reason = format!(
            "{cause}; no record was removed. Restore the files, or stop the broker and run \
             `highwater repair`"
        );
        io::Error::other(Self { file, reason })
    }
}

/// The inputs that decide how an invalid batch in one log is treated.
#[derive(Clone, Debug)]
pub struct DamageRules {
    start_mode: StartMode,
    synced_offset: Offset,
    pub(super) log_start_offset: Offset,
    /// Compaction may have removed offsets below this one.
    gaps_below: Offset,
    /// Unsynced writes may be missing, or the topic does not promise to keep them.
    holes_expected: bool,
    cache_survived: bool,
    /// The previous run checkpointed each leader epoch before its first append.
    is_of_own_run: bool,
    /// The partition's leader epoch, above which no intact batch has one.
    leader_epoch: Option<LeaderEpoch>,
    /// The log start offset reflects every deletion of segments.
    pub(super) has_all_deletions: bool,
    pub(super) listed: Vec<ListedSegment>,
}

impl DamageRules {
    /// For a segment whose end offset is known, and which may have been compacted.
    pub(crate) const SEALED: Self = Self {
        start_mode: StartMode::Clean,
        synced_offset: Offset::ZERO,
        log_start_offset: Offset::ZERO,
        gaps_below: Offset::new(i64::MAX),
        holes_expected: false,
        cache_survived: false,
        is_of_own_run: false,
        has_all_deletions: false,
        listed: Vec::new(),
        leader_epoch: None,
    };

    pub fn new(
        settings: &TopicSettings,
        start: StartMode,
        evidence: &Evidence,
        log_start_offset: Offset,
        checkpoint: LogStartCheckpoint,
        cleaned_to: Offset,
    ) -> Self {
        Self {
            start_mode: start,
            synced_offset: evidence.synced_offset,
            log_start_offset,
            gaps_below: gaps_below(settings, cleaned_to),
            holes_expected: !evidence.cache_survived || settings.durability != Durability::Fsync,
            cache_survived: evidence.cache_survived,
            is_of_own_run: evidence.is_of_own_run(),
            has_all_deletions: evidence.has_all_deletions(start, checkpoint),
            listed: evidence.segments.clone(),
            leader_epoch: None,
        }
    }

    /// Returns rules by which the log must also reach `offset`.
    pub fn reaching(&self, offset: Offset) -> Self {
        Self { synced_offset: self.synced_offset.max(offset), ..self.clone() }
    }

    /// Returns rules by which a higher leader epoch in a batch is damage.
    pub fn in_leader_epoch(self, epoch: LeaderEpoch) -> Self {
        Self { leader_epoch: Some(epoch), ..self }
    }

    pub(crate) fn leader_epoch(&self) -> Option<LeaderEpoch> {
        self.leader_epoch
    }

    /// True if a crash of Kafka may have left batches whose leader epoch is not checkpointed.
    pub(crate) fn may_lack_epochs(&self) -> bool {
        !self.was_closed() && !self.is_of_own_run
    }

    /// Returns rules by which compaction may also have removed offsets below `offset`.
    pub(crate) fn compacted_to(&self, offset: Offset) -> Self {
        Self { gaps_below: self.gaps_below.max(offset), ..self.clone() }
    }

    /// The offset that the log must reach.
    pub(crate) fn synced_offset(&self) -> Offset {
        self.synced_offset
    }

    /// True if a log that ends at `log_end` has lost synced records.
    pub(crate) fn ends_early(&self, log_end_offset: Offset) -> bool {
        log_end_offset.max(self.log_start_offset) < self.synced_offset
    }

    /// Fails if the log start offset is beyond the end of a log that was shut down cleanly. Only
    /// lost writes explain that, so the checkpoint, which has no checksum, must be corrupt.
    pub(crate) fn check_log_start_offset(
        &self,
        directory: &Path,
        log_end_offset: Offset,
    ) -> io::Result<()> {
        let ended_there = self.synced_offset > Offset::ZERO && self.synced_offset == log_end_offset;
        let start = self.log_start_offset;
        if !matches!(self.start_mode, StartMode::Clean) || !ended_there || start <= log_end_offset {
            return Ok(());
        }
        Err(io::Error::other(Corruption {
            file: directory.with_file_name(Checkpoint::LogStart.file_name()),
            reason: format!(
                "the log start offset {start} is beyond the log end offset {log_end_offset}; no \
                 record was removed. Stop the broker and correct this partition's line"
            ),
        }))
    }

    /// True if a crash may have lost the write of the batch at `offset` and kept later ones.
    pub(crate) fn may_be_unwritten(&self, offset: Offset) -> bool {
        let is_unsynced = match self.start_mode {
            StartMode::Clean => false,
            StartMode::Unclean { recovery_point } => offset >= recovery_point,
        };
        is_unsynced && !self.is_listed(offset) && self.holes_expected
    }

    /// True if neither compaction nor deletion explains a gap that ends at `next_base`.
    pub(crate) fn is_unexplained_gap(&self, next_base: Offset) -> bool {
        next_base > self.gaps_below.max(self.log_start_offset)
    }

    /// True if the `gap` after a segment has one of the offsets that its indexes name. Compaction
    /// leaves gaps too, but never such an entry.
    pub(crate) fn is_indexed_loss(&self, gap: Range<Offset>, indexed: &[Offset]) -> bool {
        let is_explained = self.is_deleted_below(gap.end) || self.may_be_unwritten(gap.start);
        !is_explained && indexed.iter().any(|offset| gap.contains(offset))
    }

    /// The offset that the first segment must not begin above. Where compaction may have removed
    /// records, only the manifest knows it.
    pub(super) fn expected_start(&self) -> Option<Offset> {
        if self.gaps_below <= Offset::ZERO {
            return Some(self.log_start_offset);
        }
        Some(self.listed.first()?.base_offset.max(self.log_start_offset))
    }

    pub(super) fn was_closed(&self) -> bool {
        self.start_mode == StartMode::Clean
    }

    /// True if a crash cannot have undone the creation of the segment that contains `offset`.
    pub(super) fn has_kept_segment_of(&self, offset: Offset) -> bool {
        self.was_closed()
            || self.cache_survived
            || offset < self.synced_offset
            || self.is_listed(offset)
    }

    /// True if the manifest shows that the segment which contains `offset` was sealed and synced.
    fn is_listed(&self, offset: Offset) -> bool {
        self.listed.last().is_some_and(|last| offset < last.base_offset)
    }

    /// True if all records below `offset` were deleted.
    pub(crate) fn is_deleted_below(&self, offset: Offset) -> bool {
        offset <= self.log_start_offset
    }

    /// True if the log may be truncated at `bad`, where it has reached `log_end_offset`, without an
    /// operator's decision. `next_base` is the base offset of the next segment.
    pub(crate) fn is_torn(
        &self,
        bad: &BadRange,
        log_end_offset: Offset,
        next_base: Option<Offset>,
    ) -> bool {
        if bad.hides_valid_data() || next_base.is_some_and(|next| next != log_end_offset) {
            return bad.looks_unwritten && self.may_be_unwritten(log_end_offset);
        }
        // A killed process can leave a part of a batch, but not a whole one with other bytes.
        let was_changed = !self.holes_expected && bad.framed().is_some() && !bad.looks_unwritten;
        next_base.is_some() || !(was_changed || self.ends_early(log_end_offset))
    }

    /// Returns the header of a damaged batch that can stay in a log that is served: its
    /// neighbours confirm its length and offsets, and no transaction depends on it.
    pub(crate) fn keepable_header(
        &self,
        bad: &BadRange,
        log_end_offset: Offset,
        next_base: Option<Offset>,
    ) -> Option<BatchHeader> {
        let following = bad.resumes_at.or(next_base).unwrap_or(self.synced_offset);
        bad.framed().filter(|header| {
            let fits = header.base_offset == log_end_offset
                && header.last_offset_delta >= 0
                && header.last_offset().plus(1) == following;
            fits && !header.is_transactional() && !header.is_control()
        })
    }

    /// Returns the reason why the batch at `position` cannot follow `log_end_offset`, if there is
    /// one. Reads from the file only after a gap.
    pub(crate) fn defect(
        &self,
        file: &dyn File,
        position: u64,
        batch: &StoredBatch<'_>,
        log_end_offset: Offset,
        next_base: Option<Offset>,
    ) -> io::Result<Option<String>> {
        if let Err(damage) = batch.verify() {
            return Ok(Some(damage.to_string()));
        }
        let first = batch.offset_field();
        let last = batch.last_offset();
        let end = position + batch.bytes().len() as u64;
        if end > i32::MAX as u64 {
            return Ok(Some(
                "the batch ends beyond the maximum segment size of 2^31 bytes".to_owned(),
            ));
        }
        let is_misplaced = match batch.header() {
            Some(header) if first > log_end_offset => self.has_corrupt_base_offset(
                &header,
                log_end_offset,
                offset_at(file, end)?.or(next_base),
            ),
            _ => first < log_end_offset,
        };
        Ok(is_misplaced.then(|| format!("offsets {first}..={last} do not follow {log_end_offset}")))
    }

    /// Finds what a repair must remove from the invalid batch at the start of `bytes` on. If two
    /// batches of a compacted log overlap, the first may have been raised or the second lowered.
    /// Both go then, because keeping the wrong one would serve records at the offsets of others.
    pub(crate) fn examine(
        &self,
        file: &dyn File,
        bytes: Range<u64>,
        log_end_offset: Offset,
        next_base: Option<Offset>,
    ) -> io::Result<BadRange> {
        let bad = examine(file, bytes.clone(), log_end_offset)?;
        let (Some(first), Some(next)) = (bad.intact, bad.resumes_at) else { return Ok(bad) };
        let end_without_gap = log_end_offset.plus(i64::from(first.last_offset_delta) + 1);
        let overlaps = (end_without_gap..=first.last_offset()).contains(&next);
        if !overlaps || self.is_unexplained_gap(first.base_offset) {
            return Ok(bad);
        }
        let second = examine(file, bad.bytes.end..bytes.end, log_end_offset)?;
        let synced_offset = Some(self.synced_offset).filter(|synced| *synced > next);
        let end = second.resumes_at.or(next_base).or(synced_offset);
        let fits_after_first = |header: BatchHeader| {
            let last = first.last_offset().plus(i64::from(header.last_offset_delta) + 1);
            // The cleaner leaves no gap among the last batches of a log, so there a first batch
            // that exactly fills the gap before it has been raised.
            end.map_or(end_without_gap < next, |end| last < end)
        };
        Ok(match second.intact.is_some_and(fits_after_first) {
            true => BadRange {
                bytes: bad.bytes.start..second.bytes.end,
                resumes_at: second.resumes_at,
                intact: None,
                ..bad
            },
            false => bad,
        })
    }

    /// No checksum covers the base offset. Corruption that raises it shows as a gap that the
    /// following batch does not share or, in the last batch of a log, as a gap that nothing
    /// explains.
    fn has_corrupt_base_offset(
        &self,
        header: &BatchHeader,
        log_end_offset: Offset,
        next: Option<Offset>,
    ) -> bool {
        let end_without_gap = log_end_offset.plus(i64::from(header.last_offset_delta) + 1);
        if let Some(next) = next {
            return (end_without_gap..=header.last_offset()).contains(&next);
        }
        let is_confirmed = header.last_offset().plus(1) == self.synced_offset;
        // Compaction explains a gap, but not one that is too large for a segment's indexes.
        let is_too_far = header.base_offset.get() - log_end_offset.get() > i64::from(i32::MAX);
        let is_unexplained = is_too_far || self.is_unexplained_gap(header.base_offset);
        end_without_gap == self.synced_offset || (!is_confirmed && is_unexplained)
    }

    /// Finds an offset index beyond the last segment. It is created after its `.log` and deleted
    /// before it, so only a power failure can leave it behind.
    pub(crate) fn missing_last_segment(&self, names: &BTreeSet<String>) -> Option<Offset> {
        let last_of = |kind| base_offsets_of(names, kind).last().copied();
        let last_log = last_of(FileKind::Log).filter(|_| self.cache_survived)?;
        last_of(FileKind::OffsetIndex).filter(|base| *base > last_log)
    }

    /// Finds a segment in the middle of the log whose `.log` is missing while its index exists.
    /// Compaction leaves gaps, but never such an index. Reads files only if there is one.
    pub(crate) fn missing_segment(
        &self,
        files: &dyn FileSystem,
        directory: &Path,
        names: &BTreeSet<String>,
    ) -> io::Result<Option<Offset>> {
        let logs = base_offsets_of(names, FileKind::Log);
        for base in base_offsets_of(names, FileKind::OffsetIndex).difference(&logs) {
            let (Some(before), Some(next)) = (logs.range(..base).last(), logs.range(base..).next())
            else {
                continue;
            };
            let path = directory.join(file_name(*before, FileKind::Log));
            if !self.is_deleted_below(*next) && end_offset_of(files, &path, *before)? <= *base {
                return Ok(Some(*base));
            }
        }
        Ok(None)
    }
}

pub(crate) fn base_offsets_of(names: &BTreeSet<String>, kind: FileKind) -> BTreeSet<Offset> {
    let of_kind = names.iter().filter(|name| name.get(21..) == Some(kind.extension()));
    of_kind.filter_map(base_offset_of).collect()
}

fn offset_at(file: &dyn File, position: u64) -> io::Result<Option<Offset>> {
    let mut field = [0; 8];
    let is_whole = file.read_at(&mut field, position)? == field.len();
    Ok(is_whole.then(|| Offset::new(i64::from_be_bytes(field))))
}
