//! The entry point for opening a log: finds or creates the directory, runs recovery and assembles
//! the [`Log`].

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_config::TopicSettings;
use highwater_env::{Env, FileSystem, is_resource_exhausted};
use highwater_observe::warn;
use highwater_records::format::leader_epochs;
use highwater_storage::remote::BlockCache;
use highwater_types::{LeaderEpoch, Offset, TopicId};

use super::complete_swaps::complete_swaps;
use super::damage::{Corruption, DamageRules, Evidence};
use super::loader::{LoadedLog, Recovery, SyncFailed};
use super::partition_directory::{PartitionDirectory, SyncTime};
use super::{lost_segments, tier_manifest};
use crate::error::OpenError;
use crate::leader_epochs::LeaderEpochCache;
use crate::producer_state::snapshots::SnapshotBatches;
use crate::producer_state::unreplicated::UnreplicatedTxns;
use crate::read::view::{LogView, gaps_below, index_gap_bytes_max};
use crate::segment::active::{ActiveSegment, ActiveState};
use crate::segment::index::{EntryCounts, SegmentIndex};
use crate::segment::{Segment, SegmentFiles, SegmentList};
use crate::tail::TailWriter;
use crate::tail::pool::TailPool;
use crate::write::append::LEADER_EPOCH_CHECKPOINT;
use crate::write::directory_sync::Unsynced;
use crate::write::log::Log;
use crate::write::remote::RemotePart;
use crate::write::retention::AppendBound;
use crate::{divergence_mark, round_mark};

/// How the previous run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartMode {
    /// Clean shutdown: nothing is scanned.
    Clean,
    /// Crash: everything from the recovery point on is scanned.
    Unclean {
        /// First offset not known to be synced.
        recovery_point: Offset,
    },
}

/// The state of the log directory's `log-start-offset-checkpoint`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogStartCheckpoint {
    /// The checkpoint was read. After Kafka was killed it may lack the deletions of the last
    /// minute.
    Read,
    /// The file is missing although the directory is not new.
    Lost,
}

#[derive(Clone, Debug)]
pub struct OpenLog {
    pub env: Env,
    /// Directory of the partition; created if missing.
    pub directory: PathBuf,
    /// Written to `partition.metadata`.
    pub topic_id: TopicId,
    /// The current leader epoch, if known. A new log checkpoints it at once, so that the first
    /// append need not.
    pub leader_epoch: Option<LeaderEpoch>,
    pub settings: Arc<TopicSettings>,
    /// Memory for the tail cache; one pool for all logs of a broker.
    pub tail_pool: Arc<TailPool>,
    /// The state of producers that are idle for longer is dropped.
    pub producer_id_expiration_ms: i64,
    pub start: StartMode,
    /// The checkpointed log start offset. Recovery raises it if the segments or leader epochs start
    /// later.
    pub log_start: Offset,
    pub log_start_checkpoint: LogStartCheckpoint,
    /// The cleaner checkpoint. Gaps below it are legitimate, whatever the cleanup policy is now.
    pub cleaned_to: Offset,
}

impl OpenLog {
    /// For a log without a leader epoch, whose producers do not expire while it is opened.
    pub fn of_new_log(
        env: Env,
        directory: PathBuf,
        topic_id: TopicId,
        settings: Arc<TopicSettings>,
        tail_pool: Arc<TailPool>,
    ) -> Self {
        Self {
            env,
            directory,
            topic_id,
            leader_epoch: None,
            settings,
            tail_pool,
            producer_id_expiration_ms: i64::MAX,
            start: StartMode::Clean,
            log_start: Offset::ZERO,
            log_start_checkpoint: LogStartCheckpoint::Read,
            cleaned_to: Offset::ZERO,
        }
    }

    pub(super) fn damage_rules(&self, evidence: &Evidence) -> DamageRules {
        let Self { start, log_start, log_start_checkpoint, cleaned_to, .. } = *self;
        DamageRules::new(
            &self.settings,
            start,
            evidence,
            log_start,
            log_start_checkpoint,
            cleaned_to,
        )
    }

    /// Fails if the oldest segments are lost, because a group whose position was in them would also
    /// skip the intact ones. Must precede recovery, which removes the `.deleted` files.
    fn check_start(&self, evidence: &Evidence, names: &BTreeSet<String>) -> io::Result<()> {
        let files = self.env.files.as_ref();
        let lost = self.damage_rules(evidence).lost_start(files, &self.directory, names);
        if let Err(error) = lost_segments::replace(files, &self.directory, names, lost.as_ref()) {
            let directory = self.directory.display();
            warn!(%directory, %error, "failed to record the loss of the oldest segments; a later startup may not notice it");
        }
        let Some(lost) = lost else { return Ok(()) };
        let last = lost.end.plus(-1);
        let cause =
            format!("the oldest segments, with offsets {} to {last}, are missing", lost.start);
        Err(Corruption::error(self.directory.clone(), &cause))
    }
}

impl OpenError {
    fn from_io(error: io::Error, directory: &Path) -> Self {
        let directory = directory.to_owned();
        let error = match error.downcast() {
            Ok(Corruption { file, reason }) => return Self::Damaged { file, reason },
            Err(error) => error,
        };
        match error.downcast() {
            // Retriable: the next attempt rereads the disk and rewrites everything.
            Ok(SyncFailed(source)) if is_resource_exhausted(&source) => {
                Self::Io { directory, source }
            }
            Ok(SyncFailed(source)) => Self::Sync { directory, source },
            Err(source) => Self::Io { directory, source },
        }
    }
}

impl Log {
    /// Opens the log in a directory and recovers it according to `args.start`. For a new log,
    /// creates the directory and an empty first segment. Blocks.
    pub fn open(args: OpenLog) -> Result<Self, OpenError> {
        Self::open_with_progress(args, &NoProgress)
    }

    pub fn open_with_progress(
        args: OpenLog,
        progress: &dyn RecoveryProgress,
    ) -> Result<Self, OpenError> {
        Self::open_checked(args, &Evidence::NONE, None, progress)
    }

    /// As [`Log::open_with_progress`], and also fails if the log contradicts `evidence`. Remote
    /// segments are read through `cache`.
    pub fn open_checked(
        args: OpenLog,
        evidence: &Evidence,
        cache: Option<Arc<BlockCache>>,
        progress: &dyn RecoveryProgress,
    ) -> Result<Self, OpenError> {
        let found = PartitionDirectory::find_or_create(&args)?;
        Self::open_found(args, found, evidence, cache, progress)
    }

    /// Creates an empty log in a directory that does not exist yet, and syncs nothing. The log's
    /// own syncs do not make it durable; [`sync_new_log`](crate::sync_new_log) does. Blocks.
    pub fn create_unsynced(args: OpenLog) -> Result<Self, OpenError> {
        let found = PartitionDirectory::create(&args, SyncTime::Later)?;
        let mut log = Self::open_found(args, found, &Evidence::NONE, None, &NoProgress)?;
        log.active.mark_created();
        log.directory_is_new = false;
        Ok(log)
    }

    fn open_found(
        args: OpenLog,
        found: PartitionDirectory,
        evidence: &Evidence,
        cache: Option<Arc<BlockCache>>,
        progress: &dyn RecoveryProgress,
    ) -> Result<Self, OpenError> {
        let round_end = round_mark::highest_end(&found.names).unwrap_or(Offset::ZERO);
        let args = OpenLog { cleaned_to: args.cleaned_to.max(round_end), ..args };
        let diverged = divergence_mark::parse_all(&found.names);
        let directory: Arc<Path> = args.directory.clone().into();
        let failed = |source| OpenError::Io { directory: args.directory.clone(), source };
        let files = args.env.files.as_ref();
        let checked = args.check_start(evidence, &found.names);
        checked.map_err(|error| OpenError::from_io(error, &args.directory))?;
        let mut names = complete_swaps(files, &directory, found.names).map_err(failed)?;
        let remote = tier_manifest::load(&args, &mut names, cache);
        let remote = remote.map_err(|error| OpenError::from_io(error, &args.directory))?;
        let saved_epochs = read_leader_epoch_checkpoint(files, &directory)?;
        let saved_epochs = Arc::new(saved_epochs.with_marks(&diverged));

        let mut recovery =
            Recovery::new(&args, Arc::clone(&directory), names, &saved_epochs, evidence, progress);
        recovery.remote_start =
            remote.as_ref().and_then(|remote| Some(remote.manifest.segments.first()?.base_offset));
        let loaded = recovery.run().map_err(|error| OpenError::from_io(error, &args.directory))?;
        let log_end_offset = loaded.log_end_offset;
        let unsynced = recovery.take_unsynced();
        // The initial epoch of a new log starts at the log end offset, and must not be truncated.
        let truncate = |epochs: &LeaderEpochCache| match found.is_new {
            true => epochs.clone(),
            false => epochs.truncated(loaded.log_start_offset, log_end_offset),
        };
        let epochs = Arc::new(truncate(&recovery.into_leader_epoch_cache()).with_marks(&diverged));
        let recovery_point = match args.start {
            StartMode::Clean => log_end_offset,
            StartMode::Unclean { recovery_point } => recovery_point.min(log_end_offset),
        };
        let rewrite_epochs = epochs != saved_epochs && recovery_point < log_end_offset;
        let last_saved = saved_epochs.entries().last();
        let has_stale_epochs = last_saved.is_some_and(|entry| entry.start >= log_end_offset);
        // Entries that are merely outside the log are no reason to rewrite the checkpoint.
        let saved_epochs = Arc::new(truncate(&saved_epochs));
        let mut log = Self::from_loaded(args, directory, loaded, epochs, unsynced);
        log.has_metadata = found.has_metadata;
        // A directory that a previous run created but never wrote to may not have been synced;
        // treat it as new.
        log.directory_is_new = found.is_new || saved_epochs.entries().is_empty();
        log.recovery_point = recovery_point;
        if log.unsynced.is_empty() {
            log.sealed_synced_offset = log.active_base_offset();
        }
        log.checkpointed_epochs = saved_epochs;
        log.has_stale_epochs = has_stale_epochs;
        let directory = log.directory.to_path_buf();
        let finished = log.finish_opening(remote, rewrite_epochs);
        finished.map(|()| log).map_err(|source| OpenError::Io { directory, source })
    }

    fn finish_opening(
        &mut self,
        remote: Option<RemotePart>,
        rewrite_epochs: bool,
    ) -> io::Result<()> {
        remote.map_or(Ok(()), |remote| self.attach_remote(remote))?;
        self.repair_partition_metadata()?;
        // These epochs were found above the recovery point, and once it advances the next recovery
        // will not scan those batches. On a full disk they are written with the next leader epoch
        // or at shutdown.
        if rewrite_epochs
            && let Err(error) = self.save_leader_epochs()
            && !is_resource_exhausted(&error)
        {
            return Err(error);
        }
        if self.is_snapshot_interval_reached() {
            // Replace recovery's snapshot with one that has all recent batches: producers may not
            // have retried theirs before the next crash.
            self.take_interim_snapshot();
        }
        self.publish();
        Ok(())
    }

    pub(crate) fn from_loaded(
        args: OpenLog,
        directory: Arc<Path>,
        loaded: LoadedLog,
        epochs: Arc<LeaderEpochCache>,
        unsynced: Unsynced,
    ) -> Self {
        let active = Arc::clone(&loaded.active.segment);
        let bases = loaded.sealed.iter().chain([&active]).map(|segment| segment.base_offset);
        assert!(bases.is_sorted_by(|a, b| a < b), "segment base offsets must increase");
        let segments = Arc::new(SegmentList::new(loaded.sealed, active));
        let tail = TailWriter::new(args.tail_pool);
        Self {
            view: Arc::new(LogView {
                log_start: loaded.log_start_offset,
                log_end: loaded.log_end_offset,
                first_open: None,
                segments: Arc::clone(&segments),
                active_len: loaded.active.position,
                active_largest: loaded.active.largest,
                tail: Arc::clone(tail.tail()),
                gaps_below: gaps_below(&args.settings, args.cleaned_to),
                tiered_end: Offset::NONE,
                index_gap_bytes_max: index_gap_bytes_max(&args.settings),
                leader_epoch_cache: Arc::clone(&epochs),
            }),
            append_bound: AppendBound {
                offset: loaded.log_end_offset,
                time: args.env.clock.steady().now(),
            },
            env: args.env,
            directory,
            topic_id: args.topic_id,
            settings: args.settings,
            formerly_compacted_to: args.cleaned_to,
            segments,
            active: loaded.active,
            tail,
            log_start_offset: loaded.log_start_offset,
            log_end_offset: loaded.log_end_offset,
            checkpointed_epochs: Arc::clone(&epochs),
            has_stale_epochs: false,
            leader_epoch_cache: epochs,
            producer_state: loaded.producer_state,
            unreplicated_txns: UnreplicatedTxns::default(),
            recovery_point: loaded.log_end_offset,
            sealed_synced_offset: Offset::ZERO,
            unsynced,
            has_metadata: false,
            is_cache: false,
            directory_is_new: false,
            snapshot_offset: loaded.snapshot_offset,
            snapshot_batches: SnapshotBatches::Newest,
            lacks_base_snapshot: loaded.lacks_base_snapshot,
            interim_snapshots: loaded.interim,
            pending_deletions: Vec::new(),
            failure: None,
            remote: None,
            first_damaged_offset: loaded.first_damaged,
            unlisted_below: Offset::ZERO,
        }
    }
}

/// Creates an empty active segment at `base_offset`, without files.
pub(crate) fn empty_segment(
    args: &OpenLog,
    directory: &Arc<Path>,
    base_offset: Offset,
) -> ActiveSegment {
    let files = SegmentFiles::new(Arc::clone(&args.env.files), Arc::clone(directory), base_offset);
    let index = SegmentIndex::new(base_offset, EntryCounts::default());
    let segment = Arc::new(Segment::new(base_offset, Arc::new(files), Arc::new(index), 0));
    let state = ActiveState::empty(base_offset, args.env.clock.wall());
    ActiveSegment::new(segment, state, &args.settings, args.env.random.next_u64())
}

fn read_leader_epoch_checkpoint(
    files: &dyn FileSystem,
    directory: &Path,
) -> Result<LeaderEpochCache, OpenError> {
    let file = directory.join(LEADER_EPOCH_CHECKPOINT);
    let io = |source| OpenError::Io { directory: directory.to_owned(), source };
    let Some(bytes) = files.read(&file).map_err(io)? else {
        return Ok(LeaderEpochCache::default());
    };
    leader_epochs::decode(&bytes).map(LeaderEpochCache::new).or_else(|damage| {
        warn!(file = %file.display(), %damage, "corrupt leader epoch checkpoint; rebuilding the leader epoch cache from the log");
        // Kafka takes the whole log directory offline for a corrupt checkpoint, but starts without
        // one.
        if let Err(error) = files.remove_file(&file) {
            warn!(file = %file.display(), %error, "failed to delete the corrupt leader epoch checkpoint; Kafka would take the log directory offline for it");
        }
        Ok(LeaderEpochCache::default())
    })
}

pub trait RecoveryProgress: Debug {
    /// Called before the scan: recovery is about to scan this many segments, with this many bytes
    /// in total.
    fn begins(&self, segments: usize, bytes: u64);
    /// This many more bytes have been scanned.
    fn scanned(&self, bytes: u64);
    fn segment_done(&self);
}

#[derive(Debug)]
struct NoProgress;

impl RecoveryProgress for NoProgress {
    fn begins(&self, _segments: usize, _bytes: u64) {}
    fn scanned(&self, _bytes: u64) {}
    fn segment_done(&self) {}
}
