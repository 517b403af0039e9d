//! Builds the state of a log from the files of its partition (Kafka's `LogLoader`).
//!
//! After a clean shutdown only the end of the last segment is checked (`clean_shutdown`). Otherwise
//! everything above the recovery point is scanned (`recover_segment`), starting at the preceding
//! snapshot (`from_snapshot`), and the indexes, leader epoch cache and producer state are rebuilt.
//! A torn tail is saved and truncated; other corruption never removes anything (`damage`).

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{Env, is_resource_exhausted};
use highwater_observe::warn;
use highwater_records::format::aborted_index::AbortedEntry;
use highwater_storage::quarantine;
use highwater_types::{LeaderEpoch, Offset};

use super::clean_shutdown::{TailCheck, check_tail};
use super::damage::{Corruption, DamageRules, Evidence};
use super::discover::{DiscoveredSegment, discover_segments};
use super::lost_segments::IndexFiles;
use super::open::{OpenLog, RecoveryProgress, StartMode, empty_segment};
use super::rebuild_checkpoints::StoredSegments;
use super::rebuild_producer_state::SnapshotFiles;
use crate::leader_epochs::LeaderEpochCache;
use crate::producer_state::ProducerState;
use crate::segment::active::{ActiveSegment, ActiveState};
use crate::segment::index::EntryCounts;
use crate::segment::{FileKind, Segment, file_name};
use crate::write::directory_sync::{Unsynced, sync_or_drop_cache};
use crate::write::interim_snapshot::InterimSnapshots;

/// The number of rebuilt files that may stay open for the final fsync before they are synced early.
const UNSYNCED_FILES_MAX: usize = 16;

/// An fsync failed during recovery. This affects more than one log: the disk must not be used
/// again.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(crate) struct SyncFailed(pub(crate) io::Error);

impl SyncFailed {
    pub(crate) fn wrap(error: io::Error) -> io::Error {
        io::Error::other(Self(error))
    }
}

#[derive(Debug)]
pub(crate) struct LoadedLog {
    pub(crate) sealed: Vec<Arc<Segment>>,
    pub(crate) active: ActiveSegment,
    pub(crate) log_start_offset: Offset,
    pub(crate) log_end_offset: Offset,
    pub(crate) producer_state: ProducerState,
    /// The offset of the producer snapshot at the end of the log, if there is one.
    pub(crate) snapshot_offset: Option<Offset>,
    /// The previous run ended between a roll on a full disk and its producer snapshot.
    pub(crate) lacks_base_snapshot: bool,
    pub(crate) interim: InterimSnapshots,
    /// The base offset of the first damaged batch that was kept.
    pub(crate) first_damaged: Option<Offset>,
}

#[derive(Debug)]
pub(crate) struct Recovery<'a> {
    pub(crate) args: &'a OpenLog,
    pub(crate) env: &'a Env,
    pub(crate) directory: Arc<Path>,
    pub(crate) names: BTreeSet<String>,
    pub(crate) leader_epoch_cache: LeaderEpochCache,
    /// No stored batch can have a higher leader epoch, unless that field is damaged.
    pub(crate) leader_epoch_max: Option<LeaderEpoch>,
    pub(crate) snapshots: SnapshotFiles,
    /// The producer state at an offset, carried from one recovered segment to the next.
    pub(crate) carried_state: Option<(Offset, ProducerState)>,
    pub(crate) unsynced: Unsynced,
    pub(crate) progress: &'a dyn RecoveryProgress,
    pub(crate) rules: DamageRules,
    /// The base offset of the segment after the one being recovered.
    pub(crate) next_base: Option<Offset>,
    /// The base offset of the last segment whose `.log` was synced and reread from disk.
    pub(crate) read_from_disk: Option<Offset>,
    /// The base offset of the first segment in the object store.
    pub(super) remote_start: Option<Offset>,
    pub(crate) first_damaged: Option<Offset>,
}

/// A segment and its derived state, as far as it has been scanned.
pub(crate) struct RebuiltSegment {
    pub(crate) active: ActiveSegment,
    pub(crate) log_end_offset: Offset,
    pub(crate) producer_state: ProducerState,
    pub(crate) aborted: Vec<AbortedEntry>,
}

pub(crate) struct RecoveredSegment {
    pub(crate) active: ActiveSegment,
    pub(crate) log_end_offset: Offset,
    /// The segment was truncated, so the next one does not continue it.
    pub(crate) was_truncated: bool,
    /// The rebuilt indexes and producer state are in memory only: writing them was deferred, or
    /// failed on a full disk.
    pub(super) is_in_memory: bool,
}

impl<'a> Recovery<'a> {
    pub(crate) fn new(
        args: &'a OpenLog,
        directory: Arc<Path>,
        names: BTreeSet<String>,
        leader_epoch_cache: &LeaderEpochCache,
        evidence: &Evidence,
        progress: &'a dyn RecoveryProgress,
    ) -> Self {
        let snapshots = SnapshotFiles::from_names(&names, args);
        // An epoch is checkpointed before its first append.
        let checkpointed = leader_epoch_cache.latest().filter(|_| evidence.is_of_own_run());
        Self {
            args,
            env: &args.env,
            directory,
            names,
            leader_epoch_cache: leader_epoch_cache.clone(),
            leader_epoch_max: checkpointed.or(args.leader_epoch),
            snapshots,
            carried_state: None,
            unsynced: Unsynced::default(),
            progress,
            rules: args.damage_rules(evidence),
            next_base: None,
            read_from_disk: None,
            remote_start: None,
            first_damaged: None,
        }
    }

    /// Loads the segments, truncates a torn tail and rebuilds all derived state. Blocks.
    pub(crate) fn run(&mut self) -> io::Result<LoadedLog> {
        self.check_no_missing_segment()?;
        let found = discover_segments(&self.env.files, &self.directory, &self.names)?;
        if let Some(first) = found.first() {
            self.snapshots.remove_below(first.segment.base_offset)?;
        }
        let lacks_epochs = self.leader_epoch_cache.entries().is_empty();
        let resumed = self.restore_from_snapshot(&found)?;
        let resumed_at = resumed.as_ref().map(|resumed| resumed.log_end_offset);
        let (mut sealed, recovered) = self.load(found, resumed)?;
        let mut recovered = recovered.unwrap_or_else(|| self.empty_at(self.args.log_start));
        self.check_reaches_synced_offset(recovered.log_end_offset)?;
        self.rules.check_log_start_offset(&self.directory, recovered.log_end_offset)?;
        if recovered.log_end_offset < self.args.log_start {
            recovered =
                self.restart_at_log_start_offset(&std::mem::take(&mut sealed), &recovered.active)?;
        }
        let first_base =
            sealed.first().map_or(recovered.active.segment.base_offset, |first| first.base_offset);
        let stored = StoredSegments::of(&sealed, &recovered.active);
        if lacks_epochs {
            self.leader_epoch_cache = stored.rebuild_leader_epoch_cache(self.args.leader_epoch)?;
        }
        let log_start_offset = self.recover_log_start_offset(
            &stored,
            self.args.log_start.max(
                self.remote_start.map_or(first_base, |remote_start| remote_start.min(first_base)),
            ),
            recovered.log_end_offset,
        )?;
        let producer_state = self.producer_state_at_end(recovered.log_end_offset, &stored)?;
        let bases = sealed
            .iter()
            .map(|segment| segment.base_offset)
            .chain([recovered.active.segment.base_offset]);
        let (snapshot_offset, interim) =
            self.prune_snapshots(bases.collect(), &recovered, resumed_at)?;
        recovered.active.release_files()?;
        let RecoveredSegment { active, log_end_offset, .. } = recovered;
        let lacks_base_snapshot = active.segment.base_offset == log_end_offset
            && self.snapshots.newest() != Some(log_end_offset)
            && producer_state.len() > 0;
        Ok(LoadedLog {
            sealed,
            active,
            log_start_offset,
            log_end_offset,
            producer_state,
            snapshot_offset,
            lacks_base_snapshot,
            interim,
            first_damaged: self.first_damaged,
        })
    }

    fn check_no_missing_segment(&self) -> io::Result<()> {
        let files = self.env.files.as_ref();
        let Some(base) = self.rules.first_lost_segment(files, &self.directory, &self.names)? else {
            return Ok(());
        };
        let name = file_name(base, FileKind::Log);
        let cause = match self.names.contains(&name) {
            true => "this segment has lost its end",
            false => "this segment is missing",
        };
        Err(Corruption::error(self.directory.join(name), cause))
    }

    /// Fails if synced records are missing, since appends would reuse their offsets.
    fn check_reaches_synced_offset(&self, log_end_offset: Offset) -> io::Result<()> {
        if !self.rules.ends_early(log_end_offset) {
            return Ok(());
        }
        let synced_offset = self.rules.synced_offset();
        let cause = format!(
            "records are lost: the log ends at offset {log_end_offset} and was synced up to {synced_offset}"
        );
        Err(Corruption::error(self.directory.to_path_buf(), &cause))
    }

    /// Replaces a log that ends below its log start offset with an empty log at that offset.
    fn restart_at_log_start_offset(
        &mut self,
        sealed: &[Arc<Segment>],
        active: &ActiveSegment,
    ) -> io::Result<RecoveredSegment> {
        // The producer state ends before the lost records, so the next batches would appear to skip
        // sequence numbers.
        self.snapshots.remove_all()?;
        self.carried_state = None;
        // Create the new segment first, so that the directory always has one.
        let mut recovered = self.empty_at(self.args.log_start);
        recovered.active.log()?;
        self.unsynced.directories.push(self.directory.to_path_buf());
        self.quarantine_segments(sealed.iter().chain([&active.segment]))?;
        Ok(recovered)
    }

    /// Takes the files and directories that recovery has written and not yet synced.
    pub(crate) fn take_unsynced(&mut self) -> Unsynced {
        std::mem::take(&mut self.unsynced)
    }

    /// The leader epochs from the checkpoint and from the scanned batches.
    pub(crate) fn into_leader_epoch_cache(self) -> LeaderEpochCache {
        self.leader_epoch_cache
    }

    /// Recovers the segments in order, up to the last one or the first that the next does not
    /// continue. Returns the sealed segments and the active one.
    fn load(
        &mut self,
        found: Vec<DiscoveredSegment>,
        mut resumed: Option<RebuiltSegment>,
    ) -> io::Result<(Vec<Arc<Segment>>, Option<RecoveredSegment>)> {
        self.report_scan_size(&found, resumed.as_ref().map_or(0, |r| r.active.position));
        let mut sealed = Vec::new();
        let mut rest = found.into_iter().peekable();
        while let Some(segment) = rest.next() {
            let next_base = rest.peek().map(|next| next.segment.base_offset);
            self.next_base = next_base;
            let is_same_segment = |resumed: &mut RebuiltSegment| {
                resumed.active.segment.base_offset == segment.segment.base_offset
            };
            let recovered = if let Some(resumed) = resumed.take_if(is_same_segment) {
                self.recover_from_snapshot(resumed, &segment, &sealed)?
            } else if segment.must_be_rebuilt || self.may_be_unsynced(next_base) {
                if !self.may_be_unsynced(next_base) {
                    segment.report_unusable_indexes()?;
                }
                let rebuilt = self.scan_whole(&segment, &sealed)?;
                match next_base.is_none() && self.can_defer_indexes(&segment, &rebuilt)? {
                    true => self.defer_indexes(rebuilt)?,
                    false => self.write_rebuilt_files(rebuilt, segment.len)?,
                }
            } else if let Some(next_base) = next_base {
                segment.trust_up_to(next_base);
                segment.segment.files.mark_sealed();
                sealed.push(segment.segment);
                continue;
            } else {
                self.load_after_clean_shutdown(&segment, &sealed)?
            };
            let Some(next_base) = next_base else {
                self.release_preallocated(&recovered.active);
                return Ok((sealed, Some(recovered)));
            };
            if !self.continues_at(&recovered, next_base)? {
                let dropped: Vec<_> = rest.map(|dropped| dropped.segment).collect();
                self.quarantine_segments(dropped.iter())?;
                return Ok((sealed, Some(recovered)));
            }
            sealed.push(Arc::new(recovered.active.sealed()));
            recovered.active.segment.files.close();
            self.sync_if_many_are_open()?;
        }
        Ok((sealed, None))
    }

    /// Without a recovery point, a log may have more files to rebuild than the process can keep
    /// open.
    fn sync_if_many_are_open(&mut self) -> io::Result<()> {
        if self.unsynced.files.len() < UNSYNCED_FILES_MAX {
            return Ok(());
        }
        self.sync_files()
    }

    fn sync_files(&mut self) -> io::Result<()> {
        let mut files = self.unsynced.files.drain(..);
        files.try_for_each(|file| sync_or_drop_cache(file.as_ref())).map_err(SyncFailed::wrap)
    }

    fn report_scan_size(&self, found: &[DiscoveredSegment], skipped_bytes: u64) {
        let next_bases =
            found.iter().skip(1).map(|next| Some(next.segment.base_offset)).chain([None]);
        let is_scanned = |(segment, next_base): &(&DiscoveredSegment, Option<Offset>)| {
            segment.must_be_rebuilt || self.may_be_unsynced(*next_base)
        };
        let scanned = found.iter().zip(next_bases).filter(is_scanned);
        let mut segments = 0;
        let mut bytes = 0;
        for (segment, _) in scanned {
            segments += 1;
            bytes += segment.len;
        }
        if segments > 0 {
            self.progress.begins(segments, bytes - skipped_bytes);
        }
    }

    /// True if the segment before `next_base` (the last segment if `None`) may have unsynced
    /// writes. A segment that ends exactly at the recovery point may have been active then, and was
    /// sealed later.
    fn may_be_unsynced(&self, next_base: Option<Offset>) -> bool {
        match self.args.start {
            StartMode::Clean => false,
            StartMode::Unclean { recovery_point } => {
                next_base.is_none_or(|next| next >= recovery_point)
            }
        }
    }

    /// False if the next segment does not continue this one, because a crash lost the last writes
    /// to this one but kept later ones.
    fn continues_at(&self, recovered: &RecoveredSegment, next_base: Offset) -> io::Result<bool> {
        let log_end_offset = recovered.log_end_offset;
        if log_end_offset == next_base
            || (log_end_offset < next_base && !self.has_lost_tail(recovered, next_base))
        {
            return Ok(true);
        }
        if log_end_offset < next_base && self.rules.may_be_unwritten(log_end_offset) {
            return Ok(false);
        }
        let cause = format!(
            "it ends at offset {log_end_offset}, but the next segment begins at {next_base}"
        );
        Err(Corruption::error(recovered.active.segment.files.path(FileKind::Log), &cause))
    }

    /// Compaction leaves legitimate gaps between segments. Its output is synced before it replaces
    /// anything, and is below the recovery point or the cleaner checkpoint. A gap below the log
    /// start offset loses nothing.
    fn has_lost_tail(&self, recovered: &RecoveredSegment, next_base: Offset) -> bool {
        let StartMode::Unclean { recovery_point } = self.args.start else { return false };
        recovered.was_truncated
            || (next_base > recovery_point && self.rules.is_unexplained_gap(next_base))
    }

    /// A killed broker leaves its preallocated space after the last batch.
    fn release_preallocated(&self, active: &ActiveSegment) {
        if self.args.start != StartMode::Clean
            && let Err(error) = active.release_previous_preallocation()
        {
            let directory = self.directory.display();
            warn!(%directory, %error, "failed to release the active segment's preallocated disk space; no records are affected");
        }
    }

    fn empty_at(&self, base: Offset) -> RecoveredSegment {
        let active = empty_segment(self.args, &self.directory, base);
        RecoveredSegment { active, log_end_offset: base, was_truncated: false, is_in_memory: false }
    }

    fn load_after_clean_shutdown(
        &mut self,
        found: &DiscoveredSegment,
        sealed: &[Arc<Segment>],
    ) -> io::Result<RecoveredSegment> {
        let checked = check_tail(found)?.and_then(|check| {
            let synced_offset = self.rules.synced_offset();
            if check.len < found.len {
                Err("it does not end with a whole batch")
            } else if synced_offset > Offset::ZERO && check.log_end_offset != synced_offset {
                Err("it does not end at the recovery point")
            } else {
                Ok(check)
            }
        });
        let TailCheck { len: end, log_end_offset, largest, last_time_entry } = match checked {
            Ok(check) => check,
            Err(reason) => {
                let base = found.segment.base_offset;
                warn!(directory = %self.directory.display(), %base, reason, "inconsistent files after a clean shutdown; scanning the last segment and rebuilding its indexes");
                return self.rebuild(found, sealed);
            }
        };
        found.trust_up_to(log_end_offset);
        let state = ActiveState {
            position: end,
            largest,
            last_time_entry,
            saved: found.segment.index.counts(),
            created: true,
            started_at: self.env.clock.wall(),
        };
        let active = self.activate(Arc::clone(&found.segment), state);
        Ok(RecoveredSegment { active, log_end_offset, was_truncated: false, is_in_memory: false })
    }

    pub(crate) fn activate(&self, segment: Arc<Segment>, state: ActiveState) -> ActiveSegment {
        ActiveSegment::new(segment, state, &self.args.settings, self.env.random.next_u64())
    }

    /// Scans a whole segment and rewrites its indexes and snapshot.
    fn rebuild(
        &mut self,
        found: &DiscoveredSegment,
        before: &[Arc<Segment>],
    ) -> io::Result<RecoveredSegment> {
        let rebuilt = self.scan_whole(found, before)?;
        self.write_rebuilt_files(rebuilt, found.len)
    }

    /// Fails if the old indexes show that a closed segment has lost its end, because nothing would
    /// show that once they are rebuilt.
    fn scan_whole(
        &mut self,
        found: &DiscoveredSegment,
        before: &[Arc<Segment>],
    ) -> io::Result<RebuiltSegment> {
        let base = found.segment.base_offset;
        let indexes = IndexFiles { files: self.env.files.as_ref(), directory: &self.directory };
        let indexed = self.next_base.map(|_| indexes.last_offsets(base)).transpose()?;
        let producer_state = self.producer_state_at_base(base, before)?;
        let segment = Arc::new(found.segment.with_entries(EntryCounts::default()));
        let state =
            ActiveState { created: true, ..ActiveState::empty(base, self.env.clock.wall()) };
        let active = self.activate(segment, state);
        let mut rebuilt =
            RebuiltSegment { active, log_end_offset: base, producer_state, aborted: Vec::new() };
        self.scan_rest(&mut rebuilt, found.len)?;
        let end = rebuilt.log_end_offset;
        if let Some((next, indexed)) = self.next_base.zip(indexed)
            && self.rules.is_indexed_loss(end..next, &indexed)
        {
            let cause = format!("it ends at offset {end}, but its indexes name a later one");
            return Err(Corruption::error(found.segment.files.path(FileKind::Log), &cause));
        }
        Ok(rebuilt)
    }

    /// Writes the indexes and snapshot of a fully scanned segment whose original length was `len`.
    fn write_rebuilt_files(
        &mut self,
        mut rebuilt: RebuiltSegment,
        len: u64,
    ) -> io::Result<RecoveredSegment> {
        // Later recoveries trust all indexes below the recovery point, and the transaction index of
        // the segment that contains it (`from_snapshot`).
        let written =
            if !self.may_be_unsynced(Some(rebuilt.log_end_offset)) || !rebuilt.aborted.is_empty() {
                self.write_trusted_indexes(&mut rebuilt)
            } else {
                self.write_txn_index(&rebuilt)
            };
        match written.and_then(|()| self.write_indexes_and_snapshot(&mut rebuilt)) {
            Err(error) if is_resource_exhausted(&error) => {
                self.keep_in_memory(&mut rebuilt, &error)?;
                Ok(RecoveredSegment { is_in_memory: true, ..self.finish(rebuilt, len) })
            }
            written => written.map(|()| self.finish(rebuilt, len)),
        }
    }

    /// Scans the rest of a segment that was restored from a snapshot.
    fn recover_from_snapshot(
        &mut self,
        mut rebuilt: RebuiltSegment,
        found: &DiscoveredSegment,
        before: &[Arc<Segment>],
    ) -> io::Result<RecoveredSegment> {
        let resumed_at = rebuilt.log_end_offset;
        self.scan_rest(&mut rebuilt, found.len)?;
        // A lost transaction index may have had entries for the part that was not scanned.
        if found.has_transaction_index || rebuilt.aborted.is_empty() {
            let written = if found.has_transaction_index {
                self.write_txn_index(&rebuilt)
                    .inspect(|()| rebuilt.active.segment.set_txn_index_unverified(resumed_at))
            } else {
                rebuilt.active.segment.set_txn_index_missing(resumed_at);
                Ok(())
            };
            match written.and_then(|()| self.write_indexes_and_snapshot(&mut rebuilt)) {
                // Only a scan of the whole segment produces indexes that need no files.
                Err(error) if is_resource_exhausted(&error) => {}
                written => return written.map(|()| self.finish(rebuilt, found.len)),
            }
        }
        let len = rebuilt.active.position;
        let whole = self.rebuild(&DiscoveredSegment { len, ..found.clone() }, before)?;
        Ok(RecoveredSegment { was_truncated: whole.was_truncated || len < found.len, ..whole })
    }

    fn write_indexes_and_snapshot(&mut self, rebuilt: &mut RebuiltSegment) -> io::Result<()> {
        self.unsynced.files.extend(rebuilt.active.finish()?);
        self.snapshots.write(rebuilt.log_end_offset, &rebuilt.producer_state, &mut self.unsynced)
    }

    /// Completes the recovery of a scanned segment whose original length was `len`.
    fn finish(&mut self, rebuilt: RebuiltSegment, len: u64) -> RecoveredSegment {
        let RebuiltSegment { active, log_end_offset, producer_state, .. } = rebuilt;
        self.unsynced.directories.push(self.directory.to_path_buf());
        self.carried_state = Some((log_end_offset, producer_state));
        self.progress.segment_done();
        RecoveredSegment {
            was_truncated: active.position < len,
            active,
            log_end_offset,
            is_in_memory: false,
        }
    }

    /// Writes and syncs the time and transaction indexes of a segment that the next recovery may
    /// trust. Until then the segment has no offset index, which makes both Highwater and Kafka
    /// rebuild it. A partial offset index only slows readers down.
    fn write_trusted_indexes(&mut self, rebuilt: &mut RebuiltSegment) -> io::Result<()> {
        self.env
            .files
            .remove_if_there(&rebuilt.active.segment.files.path(FileKind::OffsetIndex))?;
        self.env.files.sync_dir(&self.directory).map_err(SyncFailed::wrap)?;
        self.write_txn_index(rebuilt)?;
        self.unsynced.files.push(rebuilt.active.finish_times()?);
        self.sync_files()
    }

    fn write_txn_index(&mut self, rebuilt: &RebuiltSegment) -> io::Result<()> {
        let RebuiltSegment {
            active: ActiveSegment { segment, .. }, producer_state, aborted, ..
        } = rebuilt;
        let files = &segment.files;
        if aborted.is_empty() && !producer_state.have_seen_transactions() {
            self.env.files.remove_if_there(&files.path(FileKind::TransactionIndex))?;
        } else {
            // Never truncate first: after a crash here, the entries below the recovery point are
            // trusted.
            let file = files.open_or_create(FileKind::TransactionIndex)?;
            let entries: Vec<u8> = aborted.iter().flat_map(AbortedEntry::encode).collect();
            file.write_all_at(&entries, 0)?;
            file.set_len(entries.len() as u64)?;
            self.unsynced.files.push(file);
            segment.set_aborted(aborted);
        }
        Ok(())
    }

    /// Quarantines the `.log` files of these segments and deletes their indexes. The newest segment
    /// goes first, and its `.log` last, so that a crash leaves nothing that looks like a lost
    /// segment.
    fn quarantine_segments<'s>(
        &mut self,
        dropped: impl DoubleEndedIterator<Item = &'s Arc<Segment>>,
    ) -> io::Result<()> {
        for segment in dropped.rev() {
            warn!(directory = %self.directory.display(), base = %segment.base_offset, "removing a segment that follows lost records or is below the log start offset; its .log file is quarantined");
            for kind in [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TransactionIndex] {
                self.env.files.remove_if_there(&segment.files.path(kind))?;
            }
            quarantine::move_file(self.env.files.as_ref(), &segment.files.path(FileKind::Log))?;
            segment.files.close();
            self.unsynced.directories.push(self.directory.to_path_buf());
        }
        Ok(())
    }
}
