//! From the files of a partition to the state of its log.
//!
//! After a clean stop only the end of the last segment is looked at. Otherwise all that lies above the recovery point is scanned,
//! from the snapshot in front of it on (`resume`): the log is cut at the first bad batch, indexes, epochs, producer state and the transaction
//! index are built again. Where Kafka would lose data or mislead readers this is stricter: see `tail_check`; and what is cut
//! off is first saved (`cut`).

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::active::{ActiveSegment, ActiveState, Incoming};
use super::batch_reader::BatchReader;
use super::cut::{self, Cut};
use super::epochs::Epochs;
use super::format::aborted_index::AbortedEntry;
use super::found::{FoundSegment, find_segments};
use super::index::EntryCounts;
use super::interim::Interim;
use super::log::Unsynced;
use super::lost::Stored;
use super::marker::read_marker;
use super::open::{OpenLog, StartMode, unborn_segment};
use super::producers::Producers;
use super::progress::RecoveryProgress;
use super::scan::StoredBatch;
use super::segment::{FileKind, Segment};
use super::snapshots::SnapshotFiles;
use super::tail_check::{TailCheck, check_tail};
use crate::env::{Env, is_no_room};
use crate::types::Offset;

/// Rebuilt files that are kept open for the sync at the end; with more they are synced on the way.
const UNSYNCED_FILES_MAX: usize = 16;

/// A sync on the way has failed, which says more than that this log cannot be opened: the disk is not to be trusted again.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(super) struct SyncFailed(pub(super) io::Error);

impl SyncFailed {
    fn wrap(error: io::Error) -> io::Error {
        io::Error::other(Self(error))
    }
}

/// The state of a log that was opened.
#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) sealed: Vec<Arc<Segment>>,
    pub(super) active: ActiveSegment,
    pub(super) log_start: Offset,
    pub(super) log_end: Offset,
    pub(super) producers: Producers,
    /// There is a producer snapshot at this offset.
    pub(super) snapshot_at: Option<Offset>,
    pub(super) interim: Interim,
}

/// One opening of one log.
#[derive(Debug)]
pub(super) struct Recovery<'a> {
    pub(super) args: &'a OpenLog,
    pub(super) env: &'a Env,
    pub(super) directory: Arc<Path>,
    pub(super) names: BTreeSet<String>,
    pub(super) epochs: Epochs,
    pub(super) snapshots: SnapshotFiles,
    /// The state at an offset, kept from one recovered segment to the next.
    pub(super) carried: Option<(Offset, Producers)>,
    pub(super) unsynced: Unsynced,
    pub(super) progress: &'a dyn RecoveryProgress,
}

/// A segment and what lies beside it, as far as it has been gone through.
pub(super) struct Rebuilt {
    pub(super) active: ActiveSegment,
    pub(super) log_end: Offset,
    pub(super) producers: Producers,
    pub(super) aborted: Vec<AbortedEntry>,
}

/// The last segment as it was found or made, and where it ends.
pub(super) struct Ended {
    pub(super) active: ActiveSegment,
    pub(super) log_end: Offset,
    /// Something was cut off: what follows in the log is not its continuation.
    pub(super) was_cut: bool,
}

impl<'a> Recovery<'a> {
    pub(super) fn new(
        args: &'a OpenLog,
        (directory, names): (Arc<Path>, BTreeSet<String>),
        epochs: &Epochs,
        progress: &'a dyn RecoveryProgress,
    ) -> Self {
        let snapshots = SnapshotFiles::among(&names, args);
        Self {
            args,
            env: &args.env,
            directory,
            names,
            epochs: epochs.clone(),
            snapshots,
            carried: None,
            unsynced: Unsynced::default(),
            progress,
        }
    }

    /// Does it all. Blocks.
    pub(super) fn run(&mut self) -> io::Result<Loaded> {
        let found = find_segments(&self.env.files, &self.directory, &self.names)?;
        let lacks_epochs = self.epochs.entries().is_empty();
        let resumed = self.resume(&found)?;
        let resumed_at = resumed.as_ref().map(|resumed| resumed.log_end);
        let (mut sealed, ended) = self.load(found, resumed)?;
        let mut ended = ended.unwrap_or_else(|| self.empty_at(self.args.log_start));
        if ended.log_end < self.args.log_start {
            self.drop_all(&sealed, &ended.active)?;
            sealed.clear();
            // What is known of producers ends where the lost records began: their next batches would seem to leave a gap.
            self.snapshots.remove_all()?;
            self.carried = None;
            ended = self.empty_at(self.args.log_start);
            ended.active.log()?;
            self.unsynced.directories.push(self.directory.to_path_buf());
        }
        let first_base = sealed.first().map_or(ended.active.segment.base, |first| first.base);
        let stored = Stored::of(&sealed, &ended.active);
        if lacks_epochs {
            self.epochs = stored.epochs()?;
        }
        let log_start =
            self.log_start(&stored, self.args.log_start.max(first_base), ended.log_end)?;
        let producers = self.producers_at(ended.log_end, &sealed, &ended.active)?;
        let bases = sealed.iter().map(|segment| segment.base).chain([ended.active.segment.base]);
        let (snapshot_at, interim) = self.sort_snapshots(bases.collect(), &ended, resumed_at)?;
        ended.active.rest()?;
        let Ended { active, log_end, .. } = ended;
        Ok(Loaded { sealed, active, log_start, log_end, producers, snapshot_at, interim })
    }

    /// Removes the snapshots that nobody needs. Of the others: the one at the end of the log, and those that the stop removes.
    fn sort_snapshots(
        &mut self,
        mut needed: BTreeSet<Offset>,
        Ended { active, log_end, .. }: &Ended,
        resumed_at: Option<Offset>,
    ) -> io::Result<(Option<Offset>, Interim)> {
        let base = active.segment.base;
        // Until the recovery point has moved on, the next recovery begins there too.
        let resumed_at = resumed_at.filter(|at| (base..*log_end).contains(at));
        needed.extend(resumed_at);
        self.snapshots.remove_stray(&needed, *log_end)?;
        let newest = self.snapshots.newest();
        let (at_end, interim_at) = match active.is_dirty() {
            // Left unfinished: nothing says that its snapshot was synced.
            true => (None, newest.filter(|at| *at > base)),
            false => (newest.filter(|at| at == log_end), resumed_at),
        };
        let covered_bytes = if self.args.start == StartMode::Clean { active.position } else { 0 };
        Ok((at_end, Interim { offsets: Vec::from_iter(interim_at), covered_bytes }))
    }

    /// What must be synced because recovery wrote it.
    pub(super) fn take_unsynced(&mut self) -> Unsynced {
        std::mem::take(&mut self.unsynced)
    }

    /// The epochs of the checkpoint and those found in batches.
    pub(super) fn into_epochs(self) -> Epochs {
        self.epochs
    }

    /// Goes through the segments in order, up to the end of the log: the last one, or the first that had to be cut.
    fn load(
        &mut self,
        found: Vec<FoundSegment>,
        mut resumed: Option<Rebuilt>,
    ) -> io::Result<(Vec<Arc<Segment>>, Option<Ended>)> {
        self.tell_what_is_to_be_scanned(&found, resumed.as_ref().map_or(0, |r| r.active.position));
        let mut sealed = Vec::new();
        let mut rest = found.into_iter().peekable();
        while let Some(segment) = rest.next() {
            let next_base = rest.peek().map(|next| next.segment.base);
            let is_here =
                |resumed: &mut Rebuilt| resumed.active.segment.base == segment.segment.base;
            let ended = if let Some(resumed) = resumed.take_if(is_here) {
                self.go_on(resumed, &segment, &sealed)?
            } else if segment.must_be_rebuilt || self.is_dirty(next_base) {
                if !self.is_dirty(next_base) {
                    segment.report_unusable_indexes()?;
                }
                let rebuilt = self.scan_whole(&segment, &sealed)?;
                match next_base.is_none() && self.may_stay_unfinished(&segment, &rebuilt)? {
                    true => self.leave_unfinished(rebuilt)?,
                    false => self.write_anew(rebuilt, segment.len)?,
                }
            } else if let Some(next_base) = next_base {
                segment.trust_up_to(next_base);
                sealed.push(segment.segment);
                continue;
            } else {
                self.look_at_end(&segment, &sealed)?
            };
            if ended.was_cut || self.has_lost_its_end(&ended, next_base) {
                let dropped: Vec<_> = rest.map(|dropped| dropped.segment).collect();
                self.drop_segments(dropped.iter())?;
                return Ok((sealed, Some(ended)));
            }
            if next_base.is_none() {
                return Ok((sealed, Some(ended)));
            }
            sealed.push(Arc::new(ended.active.sealed()));
            ended.active.segment.files.close();
            self.sync_if_many_are_open()?;
        }
        Ok((sealed, None))
    }

    /// Without a recovery point a log may have more files to rebuild than the process may open.
    fn sync_if_many_are_open(&mut self) -> io::Result<()> {
        if self.unsynced.files.len() < UNSYNCED_FILES_MAX {
            return Ok(());
        }
        self.sync_files()
    }

    fn sync_files(&mut self) -> io::Result<()> {
        self.unsynced.files.drain(..).try_for_each(|file| file.sync()).map_err(SyncFailed::wrap)
    }

    fn tell_what_is_to_be_scanned(&self, found: &[FoundSegment], spared_bytes: u64) {
        let next_bases = found.iter().skip(1).map(|next| Some(next.segment.base)).chain([None]);
        let is_scanned = |(segment, next_base): &(&FoundSegment, Option<Offset>)| {
            segment.must_be_rebuilt || self.is_dirty(*next_base)
        };
        let scanned = found.iter().zip(next_bases).filter(is_scanned);
        let (mut segments, mut bytes) = (0, 0);
        for (segment, _) in scanned {
            segments += 1;
            bytes += segment.len;
        }
        if segments > 0 {
            self.progress.begins(segments, bytes - spared_bytes);
        }
    }

    /// Was the segment before `next_base` (the last one, if there is none) perhaps not whole on disk? One that ends right at the
    /// recovery point may have been the active one at that time: then what sealed it was written later.
    fn is_dirty(&self, next_base: Option<Offset>) -> bool {
        match self.args.start {
            StartMode::Clean => false,
            StartMode::Unclean { recovery_point } => {
                next_base.is_none_or(|next| next >= recovery_point)
            }
        }
    }

    /// The last writes to a segment can be lost while those to the next one are not: what follows is then no continuation.
    /// Compaction leaves such gaps on purpose, and nothing is lost below the recovery point, nor below the end of the last cleaning,
    /// whose output is on disk before it takes the place of anything.
    fn has_lost_its_end(&self, ended: &Ended, next_base: Option<Offset>) -> bool {
        let StartMode::Unclean { recovery_point } = self.args.start else { return false };
        let may_have_gaps = self.args.settings.cleanup_policy.compact;
        let safe_to = recovery_point.max(self.args.cleaned_to);
        let ends_early = next_base.is_some_and(|next| ended.log_end < next && next > safe_to);
        ends_early && !may_have_gaps
    }

    fn empty_at(&self, base: Offset) -> Ended {
        let active = unborn_segment(self.args, &self.directory, base);
        Ended { active, log_end: base, was_cut: false }
    }

    /// The last segment after a clean stop.
    fn look_at_end(&mut self, found: &FoundSegment, sealed: &[Arc<Segment>]) -> io::Result<Ended> {
        let TailCheck { end, log_end, largest, last_time_entry } = match check_tail(found)? {
            Ok(check) => check,
            Err(reason) => {
                let base = found.segment.base;
                tracing::warn!(directory = %self.directory.display(), %base, reason, "the segment is rebuilt");
                return self.rebuild(found, sealed);
            }
        };
        let was_cut = end < found.len;
        if was_cut {
            self.cut(&found.segment, end, found.len, "it does not end with a whole batch")?;
        }
        found.trust_up_to(log_end);
        let state = ActiveState {
            position: end,
            largest,
            last_time_entry,
            saved: found.segment.index.counts(),
            created: true,
            begun: self.env.clock.wall(),
        };
        Ok(Ended { active: self.activate(Arc::clone(&found.segment), state), log_end, was_cut })
    }

    pub(super) fn activate(&self, segment: Arc<Segment>, state: ActiveState) -> ActiveSegment {
        ActiveSegment::new(segment, state, &self.args.settings, self.env.random.next_u64())
    }

    /// Scans a segment from its start and makes everything beside it anew.
    fn rebuild(&mut self, found: &FoundSegment, before: &[Arc<Segment>]) -> io::Result<Ended> {
        let rebuilt = self.scan_whole(found, before)?;
        self.write_anew(rebuilt, found.len)
    }

    fn scan_whole(&mut self, found: &FoundSegment, before: &[Arc<Segment>]) -> io::Result<Rebuilt> {
        let base = found.segment.base;
        let producers = self.producers_at_base(base, before)?;
        let segment = Arc::new(found.segment.with_entries(EntryCounts::default()));
        let state =
            ActiveState { created: true, ..ActiveState::empty(base, self.env.clock.wall()) };
        let active = self.activate(segment, state);
        let mut rebuilt = Rebuilt { active, log_end: base, producers, aborted: Vec::new() };
        self.scan_rest(&mut rebuilt, found.len)?;
        Ok(rebuilt)
    }

    /// Writes all that lies beside a segment that was found with `len` bytes and scanned from its start.
    fn write_anew(&mut self, mut rebuilt: Rebuilt, len: u64) -> io::Result<Ended> {
        // Below the recovery point all indexes are trusted; of the segment that holds it, the transaction index (`resume`).
        if !self.is_dirty(Some(rebuilt.log_end)) || !rebuilt.aborted.is_empty() {
            self.write_beside_in_order(&mut rebuilt)?;
        } else {
            self.write_aborted(&rebuilt)?;
        }
        self.finish(rebuilt, len)
    }

    /// Scans a segment from where `resume` has left it.
    fn go_on(
        &mut self,
        mut rebuilt: Rebuilt,
        found: &FoundSegment,
        before: &[Arc<Segment>],
    ) -> io::Result<Ended> {
        let resumed_at = rebuilt.log_end;
        self.scan_rest(&mut rebuilt, found.len)?;
        if found.has_transaction_index {
            self.write_aborted(&rebuilt)?;
            rebuilt.active.segment.set_unverified(resumed_at);
        } else if rebuilt.aborted.is_empty() {
            rebuilt.active.segment.set_unindexed(resumed_at);
        } else {
            // The index is lost indeed, and may have had entries for what was not scanned.
            let len = rebuilt.active.position;
            let whole = self.rebuild(&FoundSegment { len, ..found.clone() }, before)?;
            return Ok(Ended { was_cut: whole.was_cut || len < found.len, ..whole });
        }
        self.finish(rebuilt, found.len)
    }

    /// Scans what is left of a segment of `len` bytes, and cuts it at the first bad batch.
    fn scan_rest(&mut self, so_far: &mut Rebuilt, len: u64) -> io::Result<()> {
        let Rebuilt { active, log_end, producers, aborted } = so_far;
        let segment = Arc::clone(&active.segment);
        let mut reader = BatchReader::new(segment.files.open(FileKind::Log)?, active.position, len);
        let mut reason = "it does not end with a whole batch".to_owned();
        while let Some((position, batch)) = reader.next()? {
            match check_batch(&batch, position, segment.base, *log_end) {
                Ok(()) => {}
                Err(Misfit::Bad(bad)) => {
                    reason = bad;
                    break;
                }
                Err(Misfit::OffsetOverflow(overflow)) => {
                    return Err(io::Error::new(io::ErrorKind::InvalidData, overflow));
                }
            }
            *log_end = batch.last_offset().plus(1);
            aborted.extend(self.take_in(&batch, producers));
            active.written(&to_incoming(&batch), &self.args.settings);
            self.progress.scanned(batch.bytes().len() as u64);
        }
        if active.position < len {
            self.cut(&segment, active.position, len, &reason)?;
        }
        Ok(())
    }

    /// Writes what else lies beside a scanned segment, which was found with `len` bytes.
    fn finish(&mut self, rebuilt: Rebuilt, len: u64) -> io::Result<Ended> {
        let Rebuilt { mut active, log_end, producers, .. } = rebuilt;
        let was_cut = active.position < len;
        self.unsynced.files.extend(active.finish()?);
        self.unsynced.directories.push(self.directory.to_path_buf());
        self.snapshots.write(log_end, &producers, &mut self.unsynced)?;
        self.carried = Some((log_end, producers));
        self.progress.segment_done();
        Ok(Ended { active, log_end, was_cut })
    }

    /// Leader epoch and producer state of one good batch.
    fn take_in(
        &mut self,
        batch: &StoredBatch<'_>,
        producers: &mut Producers,
    ) -> Option<AbortedEntry> {
        let header = batch.header()?;
        if self.epochs.is_newer(header.partition_leader_epoch) {
            self.epochs = self.epochs.with(header.partition_leader_epoch, header.base_offset);
        }
        producers.apply(&header, read_marker(&header, batch.bytes()))?.aborted()
    }

    /// Time and transaction index of a segment that the next recovery may trust. Until both are on disk it has no offset index, which
    /// has it rebuilt, by Kafka too; an offset index that is half made only slows readers down.
    fn write_beside_in_order(&mut self, rebuilt: &mut Rebuilt) -> io::Result<()> {
        self.env
            .files
            .remove_if_there(&rebuilt.active.segment.files.path(FileKind::OffsetIndex))?;
        self.env.files.sync_dir(&self.directory).map_err(SyncFailed::wrap)?;
        self.write_aborted(rebuilt)?;
        self.unsynced.files.push(rebuilt.active.finish_times()?);
        self.sync_files()
    }

    fn write_aborted(&mut self, rebuilt: &Rebuilt) -> io::Result<()> {
        let Rebuilt { active: ActiveSegment { segment, .. }, producers, aborted, .. } = rebuilt;
        let files = &segment.files;
        if aborted.is_empty() && !producers.have_seen_markers() {
            self.env.files.remove_if_there(&files.path(FileKind::TransactionIndex))?;
        } else {
            // Never emptied first: after a crash right here, the entries below the recovery point are trusted.
            let file = files.open_or_create(FileKind::TransactionIndex)?;
            let entries: Vec<u8> = aborted.iter().flat_map(AbortedEntry::encode).collect();
            file.write_all_at(&entries, 0)?;
            file.set_len(entries.len() as u64)?;
            self.unsynced.files.push(file);
            segment.set_aborted(aborted);
        }
        Ok(())
    }

    fn cut(&mut self, segment: &Segment, at: u64, len: u64, reason: &str) -> io::Result<()> {
        let cut = Cut { directory: &self.directory, base: segment.base, at, len };
        tracing::warn!(
            directory = %self.directory.display(), base = %segment.base, position = at, bytes = len - at, reason,
            "the log is cut"
        );
        let log = segment.files.open(FileKind::Log)?;
        match cut::save(self.env.files.as_ref(), log.as_ref(), &cut) {
            // Without room for a copy the log is cut all the same: nobody can read what goes.
            Err(error) if is_no_room(&error) => {
                tracing::warn!(%error, "no room to save what is cut off");
            }
            other => other?,
        }
        log.set_len(at)?;
        self.unsynced.files.push(log);
        Ok(())
    }

    fn drop_all(&mut self, sealed: &[Arc<Segment>], active: &ActiveSegment) -> io::Result<()> {
        self.drop_segments(sealed.iter().chain([&active.segment]))
    }

    /// Segments behind a cut: their batches are moved out of Kafka's sight, everything else of them is removed.
    fn drop_segments<'s>(
        &mut self,
        dropped: impl Iterator<Item = &'s Arc<Segment>>,
    ) -> io::Result<()> {
        for segment in dropped {
            tracing::warn!(directory = %self.directory.display(), base = %segment.base, "the segment is dropped");
            cut::move_away(self.env.files.as_ref(), segment, &self.directory)?;
            for kind in [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TransactionIndex] {
                self.env.files.remove_if_there(&segment.files.path(kind))?;
            }
            segment.files.close();
            self.unsynced.directories.push(self.directory.to_path_buf());
        }
        Ok(())
    }
}

fn to_incoming(batch: &StoredBatch<'_>) -> Incoming {
    Incoming {
        size: batch.bytes().len() as u64,
        last_offset: batch.last_offset(),
        max_timestamp: batch.max_timestamp(),
    }
}

/// Why a batch cannot be part of the segment.
enum Misfit {
    /// The log ends here: what follows was never written whole.
    Bad(String),
    /// The data is good, and the segment must not be cut for it.
    OffsetOverflow(OffsetOverflow),
}

/// A whole batch whose offsets no index of its segment can name. The cleaner of Kafka before 2.0 made such segments (KAFKA-6264).
#[derive(Debug, thiserror::Error)]
#[error(
    "the segment {base} holds the offset {last}, which its indexes cannot name: a cleaner before Kafka 2.0 put too much into one \
     segment. Start Apache Kafka once on this directory: it splits such segments when it recovers them"
)]
struct OffsetOverflow {
    base: Offset,
    last: Offset,
}

/// Checksum, that offsets rise, and that offsets and positions fit index entries.
fn check_batch(
    batch: &StoredBatch<'_>,
    position: u64,
    base: Offset,
    log_end: Offset,
) -> Result<(), Misfit> {
    batch.verify().map_err(|damage| Misfit::Bad(damage.to_string()))?;
    let first = batch.header().map_or_else(|| batch.last_offset(), |header| header.base_offset);
    let last = batch.last_offset();
    if first < log_end {
        return Err(Misfit::Bad(format!("offsets {first}..={last} do not follow {log_end}")));
    }
    if last.get().saturating_sub(base.get()) > i64::from(i32::MAX) {
        return Err(Misfit::OffsetOverflow(OffsetOverflow { base, last }));
    }
    if position + batch.bytes().len() as u64 > i32::MAX as u64 {
        return Err(Misfit::Bad("a segment is shorter than 2^31 bytes".to_owned()));
    }
    Ok(())
}
